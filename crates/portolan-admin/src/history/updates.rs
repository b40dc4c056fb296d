//! The changes of endpoints, secrets and other types that are no part of a configuration.

use std::time::{Duration, SystemTime};

use portolan_cache::PastPublication;
use portolan_cache::internal::CONFIGURATION;
use portolan_core::internal::LogLimit;
use portolan_core::well_known::{ENDPOINT, SECRET};
use portolan_core::{Snapshot, TypeUrl};
use portolan_steering::Steering;
use portolan_steering::internal::PastUpdate;

use crate::api::UpdateJson;
use crate::time::published_at;
use crate::type_names::type_name;

/// The number of named resources of each type.
const MAX_NAMES: usize = 3;

/// So many updates within this time are routine, as when pods are replaced.
const MIN_ROUTINE_UPDATES: usize = 5;
const ROUTINE_PERIOD: Duration = Duration::from_hours(1);

/// Whether a configuration from this time is more likely to matter than the updates after it. Takes them newest first.
///
/// In a busy group, the newest change is always one of endpoints. That must not hide a recent edit of the configuration, which is rare.
pub(super) fn are_routine(updates: &[UpdateJson], configured: SystemTime) -> bool {
    let time = |position: usize| humantime::parse_rfc3339(updates.get(position)?.at.as_ref()?).ok();
    let (Some(newest), Some(earlier)) = (time(0), time(MIN_ROUTINE_UPDATES - 1)) else {
        return false;
    };
    let is_recent = |at| {
        newest
            .duration_since(at)
            .is_ok_and(|age| age < ROUTINE_PERIOD)
    };
    is_recent(configured) && is_recent(earlier)
}

/// Whether a rollback or a rollout affects this type.
pub(crate) fn is_configuration(url: &TypeUrl, steering: Option<&Steering>) -> bool {
    steering.is_some_and(|steering| steering.steers(url)) || CONFIGURATION.contains(url)
}

/// Takes the updates oldest first, and returns them newest first.
pub(super) fn steered_updates(updates: &[PastUpdate]) -> Vec<UpdateJson> {
    let updates = updates.iter().rev().map(|update| {
        let names = update.names.iter().map(|name| name.as_str());
        let mut text = describe(&update.type_url, names);
        match (update.count, update.more) {
            (_, 0) => {}
            (1, more) => text += &format!(" and {more} more"),
            _ => text += " and others",
        }
        if update.count > 1 {
            let span = update.last.duration_since(update.first).unwrap_or_default();
            let span = humantime::format_duration(Duration::from_secs(span.as_secs() + 1));
            text += &format!(", {} times within {span}", update.count);
        }
        UpdateJson {
            publication: update.publication.unwrap_or_default(),
            at: Some(crate::time::text(update.last)),
            text,
        }
    });
    updates.collect()
}

/// Without steering, only the last publications are known. Takes them oldest first, and returns the updates newest first.
pub(super) fn published_updates(publications: &[PastPublication]) -> Vec<UpdateJson> {
    let updates = publications.windows(2).rev().filter_map(|pair| {
        Some(UpdateJson {
            text: describe_updates(pair[0].snapshot(), pair[1].snapshot(), None)?,
            publication: pair[1].generation().get(),
            at: published_at(&pair[1]),
        })
    });
    updates.collect()
}

/// Names the resources of such types that differ. A type that a store has left out of one snapshot does not count.
pub(crate) fn describe_updates(
    old: &Snapshot,
    new: &Snapshot,
    steering: Option<&Steering>,
) -> Option<String> {
    let mut urls: Vec<_> = old.sets().chain(new.sets()).map(|(url, _)| url).collect();
    urls.retain(|url| !is_configuration(url, steering));
    urls.sort_unstable();
    urls.dedup();
    let texts = urls.into_iter().filter_map(|url| {
        let diff = new.set(url)?.diff_from(old.set(url)?);
        let mut names: Vec<_> = diff.names().map(|name| name.as_str()).collect();
        names.sort_unstable();
        let more = names.len().checked_sub(1)?.saturating_sub(MAX_NAMES - 1);
        let mut text = describe(url, names.into_iter().take(MAX_NAMES));
        if more > 0 {
            text.push_str(&format!(" and {more} more"));
        }
        Some(text)
    });
    let texts: Vec<_> = texts.collect();
    if texts.is_empty() {
        return None;
    }
    Some(LogLimit::cut(texts.join("; ")))
}

fn describe<'a>(url: &TypeUrl, names: impl Iterator<Item = &'a str>) -> String {
    let names = Vec::from_iter(names.map(|name| format!("{name:?}"))).join(", ");
    match url {
        url if *url == ENDPOINT => format!("the endpoints of {names}"),
        url if *url == SECRET => format!("the secret {names}"),
        url => format!("the {} {names}", type_name(url)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_frequent_updates_after_a_recent_configuration_are_routine() {
        let minute = |minute: u64| SystemTime::UNIX_EPOCH + Duration::from_secs(minute * 60);
        let update = |at: &u64| UpdateJson {
            publication: *at,
            at: Some(crate::time::text(minute(*at))),
            text: String::new(),
        };
        let cases: [(&[u64], u64, bool); 5] = [
            (&[100, 99, 98, 97, 96], 99, true),
            (&[100, 99, 98, 97], 99, false),
            (&[100, 99, 98, 97, 30], 99, false),
            (&[100, 99, 98, 97, 96], 30, false),
            (&[100, 99, 98, 97, 96], 101, false),
        ];
        for (times, configured, expected) in cases {
            let updates = Vec::from_iter(times.iter().map(update));
            let found = are_routine(&updates, minute(configured));
            assert_eq!(found, expected, "{times:?} after {configured}");
        }
    }
}
