//! Compares the numbers in the reference of the settings with the values in the code.

use std::fmt::Debug;
use std::sync::Arc;
use std::time::Duration;

use portolan::cache::OnDemandLimits;
use portolan::engine::{Limits, SafeTimes, SessionConfig};
use portolan::prelude::*;
use portolan::translator::{DebounceConfig, MassDeletionGuard};

const PAGE: &str = include_str!("../../../docs/reference/settings.md");

/// A default that is a plain number, in the form of `Debug`.
fn value(default: &str) -> Option<String> {
    let mut words = default
        .split(' ')
        .map(|word| word.trim_end_matches([',', ':']));
    let number: u64 = words.next()?.replace(',', "").parse().ok()?;
    Some(match words.next() {
        _ if default.contains("per core") => return None,
        Some("ms") => format!("{:?}", Duration::from_millis(number)),
        Some("s") => format!("{:?}", Duration::from_secs(number)),
        Some("MiB") => (number << 20).to_string(),
        _ => number.to_string(),
    })
}

/// Each number in the table of a type must be the value of a field of its own.
#[track_caller]
fn check(name: &str, defaults: impl Debug) {
    let text = format!("{defaults:?}");
    let mut fields: Vec<_> = text.split([' ', ',', '(', ')']).collect();
    let (_, table) = PAGE.split_once(&format!("| `{name}` | effect |")).unwrap();
    let rows = table.lines().take_while(|row| !row.is_empty());
    let numbers = rows.filter_map(|row| {
        Some((
            row,
            value(row.trim_end_matches(" |").rsplit(" | ").next()?)?,
        ))
    });
    let numbers: Vec<_> = numbers.collect();
    assert!(!numbers.is_empty(), "{name}");
    for (row, number) in numbers {
        let at = fields.iter().position(|field| *field == number);
        fields.swap_remove(at.unwrap_or_else(|| panic!("{row}\nis not in {text}")));
    }
}

#[tokio::test]
async fn the_documented_defaults_are_those_of_the_code() {
    check("DebounceConfig", DebounceConfig::default());
    check("MassDeletionGuard", MassDeletionGuard::default());
    check("OnDemandLimits", OnDemandLimits::default());
    check("Limits", Limits::default());
    check("SafeTimes", SafeTimes::default());
    // The field is unset by default, because the limit depends on the client.
    let session = SessionConfig::default();
    check("SessionConfig", (session.max_response(), session));
    check("Incoming", Incoming::bind("127.0.0.1:0").unwrap());
    let (_, reader) = SnapshotCache::new(NodeId::default()).split();
    check("XdsServerBuilder", XdsServer::builder(Arc::new(reader)));
}
