//! A cluster that answers no request can still keep Envoy from ACKing the cluster of a move.

use std::sync::Arc;

use bytes::Bytes;
use portolan_core::{Facts, References, TypeUrl};
use portolan_engine::{StepAsideReason, Transitions};
use portolan_testkit::fixture::{self, FixtureReferences};
use portolan_testkit::{EnvoyClient, EnvoyMux, Pair, Setup, TestSource};

use crate::transitions::harness::*;

/// Reads each reference to `shadow` as a mirror.
#[derive(Debug)]
struct WithMirror;

impl References for WithMirror {
    fn facts(&self, url: &TypeUrl, body: &Bytes) -> Facts {
        let facts = FixtureReferences::default().facts(url, body);
        let mut references = Vec::new();
        for reference in facts.references() {
            references.push(
                reference
                    .clone()
                    .with_mirror(reference.name().as_str() == "shadow"),
            );
        }
        Facts::new(references, facts.ready_when())
    }
}

/// Moves the routes from `a` to these clusters, and returns the reasons to step aside. `shadow` stays warming.
fn move_beside_shadow(kind: EnvoyMux, targets: &[&str]) -> Vec<StepAsideReason> {
    let config = Setup::default_config()
        .with_references(Arc::new(WithMirror))
        .with_transitions(Transitions::Safe(times()));
    let source = TestSource::new();
    publish(&source, routed_to("a"));
    let mut pair = Pair::open(
        EnvoyClient::new(kind),
        &source,
        Setup::default().with_config(config),
    );
    pair.advance(secs(1));
    source.put([
        fixture::cluster("b").health_checked(),
        fixture::endpoints("b", "2"),
        fixture::cluster("shadow").service("missing"),
        fixture::route("r", targets.iter().copied()),
    ]);
    pair.advance(secs(30));
    let events = pair.take_events();
    steps_aside(&events)
        .into_iter()
        .map(|(reason, _)| reason)
        .collect()
}

#[test]
fn a_warming_cluster_shortens_a_wait_only_if_it_belongs_to_another_change() {
    for kind in EnvoyMux::ALL {
        assert_eq!(move_beside_shadow(kind, &["b", "shadow"]), []);
        assert_eq!(
            move_beside_shadow(kind, &["b"]),
            [StepAsideReason::OtherChange]
        );
    }
}
