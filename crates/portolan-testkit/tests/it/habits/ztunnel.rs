//! A delta client that is ready after its first ACK. It applies and claims the valid resources of a response that it NACKs.

use std::time::Duration;

use portolan_core::{OnInvalid, ResourceType, ResourceTypes, TypeUrl};
use portolan_testkit::{Pair, PlainClient, Setup, TestSource};
use proptest::prelude::*;
use proptest::sample::select;

use super::reconnects::{self, PAUSE, Step, is_invalid};
use crate::record::{self, Behaviour};

const POLICY: TypeUrl = TypeUrl::from_static("type.googleapis.com/istio.security.Authorization");

type History = (OnInvalid, Vec<Step>);

fn histories() -> impl Strategy<Value = History> {
    (
        select(vec![OnInvalid::Skip, OnInvalid::Stop]),
        reconnects::histories(),
    )
}

/// The probe fails while the client is not ready, although all published resources are valid.
fn play((on_invalid, steps): &History) -> Behaviour {
    let policies = ResourceType::new(POLICY, "policies")
        .with_legacy_wildcard(true)
        .with_on_invalid(*on_invalid);
    let config = Setup::default_config().with_types(ResourceTypes::well_known().with(policies));
    let source = TestSource::new();
    let mut pair = Pair::open(
        PlainClient::delta(),
        &source,
        Setup::default().with_config(config),
    );
    let mut failed = Duration::ZERO;
    for step in steps {
        if step.take(&POLICY, &source, &mut pair) {
            let held = pair.client.resources(&POLICY);
            let claims = held
                .iter()
                .map(|(name, policy)| (name.as_str(), policy.version().as_str()));
            pair.client.resume(&POLICY, [], claims);
        }
        pair.advance(PAUSE);
        let mut responses = pair.client.received().iter();
        let is_ready = responses.any(|response| !response.resources.iter().any(is_invalid));
        if step.is_valid() && !is_ready {
            failed += PAUSE;
        }
    }
    Behaviour {
        conversation: pair.transcript().to_string(),
        failed,
        outdated: Duration::ZERO,
    }
}

#[test]
fn the_record_of_ztunnel_is_unchanged() {
    record::compare("ztunnel", 300, &histories(), play);
}

proptest! {
    #![proptest_config(crate::seeded::config(1000))]

    #[test]
    fn c180_a_valid_publication_makes_ztunnel_ready(history in histories()) {
        let behaviour = play(&history);
        prop_assert!(behaviour.failed.is_zero(), "{}", behaviour.conversation);
    }
}
