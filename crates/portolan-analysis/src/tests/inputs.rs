//! The kinds of secrets, and the host names of endpoints.

use portolan_core::{Resource, Snapshot};

use super::*;
use crate::changes::inputs::{RenamedAssignments, is_certificate};

/// The type and the name of a resource, and its old and new text.
type Change = (TypeUrl, &'static str, [String; 2]);

fn snapshots(changes: &[Change]) -> [Snapshot; 2] {
    [0, 1].map(|side| {
        let mut builder = Snapshot::builder();
        for (url, name, texts) in changes {
            let resource = Resource::builder(url, *name, body(url, &texts[side]));
            builder.insert(resource).unwrap();
        }
        builder.build()
    })
}

#[test]
fn a_trust_bundle_or_a_generic_secret_is_no_certificate() {
    for (kind, expected) in [
        ("tls_certificate", true),
        ("validation_context", false),
        ("generic_secret", false),
    ] {
        let secret = Resource::builder(&SECRET, "site", body(&SECRET, &format!("{kind} {{}}")));
        assert_eq!(is_certificate(&secret.build().unwrap()), expected, "{kind}");
    }
}

#[test]
fn a_rolling_update_renames_no_endpoint() {
    let renames = |old: &[(u32, &str)], new: &[(u32, &str)]| {
        let texts = [old, new].map(|endpoints| {
            let mut text = String::new();
            for (port, name) in endpoints {
                text += &format!(
                    "lb_endpoints {{ endpoint {{ hostname: '{name}' address {{ socket_address {{ port_value: {port} }} }} }} }}"
                );
            }
            format!("endpoints {{ {text} }}")
        });
        let [old, new] = snapshots(&[(ENDPOINT, "web", texts)]);
        let [old, new] = [&old, &new].map(|snapshot| snapshot.set(&ENDPOINT).unwrap());
        !RenamedAssignments::shared(old, &new.diff_from(old))
            .names()
            .is_empty()
    };
    assert!(!renames(&[(1, "a"), (2, "b")], &[(2, "b"), (3, "c")]));
    assert!(!renames(&[(1, ""), (2, "")], &[(2, ""), (3, "")]));
    assert!(renames(&[(1, "a"), (2, "b")], &[(1, "a"), (2, "c")]));
    assert!(renames(&[(1, "a")], &[(1, "")]));
    assert!(renames(&[(1, "a")], &[(1, "a"), (2, "")]));
}
