//! Envoy's rate limit service, which reconnects with the version that it received last, even if it has NACKed that version.

use std::time::Duration;

use portolan_core::well_known::RATE_LIMIT_CONFIG;
use portolan_engine::Event;
use portolan_testkit::{Pair, PlainClient, TestSource};

use super::reconnects::{PAUSE, Step, histories};
use crate::record::{self, Behaviour};

/// The probe reads the status. It fails unless the status has a NACK exactly for the invalid publications.
fn play(steps: &[Step]) -> Behaviour {
    let source = TestSource::new();
    let mut pair = Pair::new(PlainClient::sotw(), &source);
    let mut failed = Duration::ZERO;
    let mut shows_nack = false;
    for step in steps {
        if step.take(&RATE_LIMIT_CONFIG, &source, &mut pair) {
            let mut request = pair.client.sotw_request(&RATE_LIMIT_CONFIG, [""; 0]);
            if let Some(last) = pair.client.received().last() {
                request.version = last.version.to_string();
            }
            pair.client.send(request);
        }
        pair.advance(PAUSE);
        for event in pair.take_events() {
            if let Event::Settled { rejecting, .. } = event {
                shows_nack = rejecting;
            }
        }
        if shows_nack == step.is_valid() {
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
fn the_record_of_rate_limit_service_is_unchanged() {
    record::compare("rate_limit_service", 200, &histories(), |steps| play(steps));
}

proptest::proptest! {
    #![proptest_config(crate::seeded::config(500))]

    #[test]
    fn c086_the_nack_of_a_rate_limit_service_survives_a_restart(steps in histories()) {
        let behaviour = play(&steps);
        proptest::prop_assert!(behaviour.failed.is_zero(), "{}", behaviour.conversation);
    }
}
