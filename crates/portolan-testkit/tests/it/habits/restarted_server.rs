//! An Envoy whose server can restart with each publication.

use std::time::Duration;

use portolan_core::Node;
use portolan_engine::internal::Claims;
use portolan_testkit::fixture::Fixture;
use portolan_testkit::{EnvoyClient, EnvoyMux, Pair, TestSource};

use crate::record::Behaviour;
use crate::transitions::harness::{DRAIN, publish, secs, setup};

/// The seconds between two publications, which suffice for a fetch timeout and for draining.
const PAUSE: u32 = 60;
/// The seconds from a restart to the re-send.
const RESEND: u32 = 5;

/// How Envoy reaches a publication.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Link {
    Stays,
    Reconnects,
    /// The server forgets the previous stream, and all earlier publications.
    Restarts,
}

pub(super) const LINKS: &[Link] = &[Link::Stays, Link::Reconnects, Link::Restarts];

pub(super) struct Run {
    source: TestSource,
    pub(super) pair: Pair<EnvoyClient>,
    failed: Duration,
}

impl Run {
    pub(super) fn start(mux: EnvoyMux, resources: Vec<Fixture>) -> Self {
        let source = TestSource::new();
        publish(&source, resources);
        let envoy = EnvoyClient::new(mux)
            .with_named_errors(true)
            .with_drain_time(DRAIN);
        let node = Node::new("proxy").with_user_agent("envoy", "1.40.0");
        let mut pair = Pair::open(envoy, &source, setup().with_node(node));
        pair.drive();
        Self {
            source,
            pair,
            failed: Duration::ZERO,
        }
    }

    /// Publishes the resources, and then probes Envoy once a second.
    pub(super) fn step(
        &mut self,
        link: Link,
        resources: Vec<Fixture>,
        probe_fails: impl Fn(&EnvoyClient) -> bool,
    ) {
        if link == Link::Restarts {
            self.source = TestSource::new();
        }
        publish(&self.source, resources);
        match link {
            Link::Stays => {}
            Link::Reconnects => self.pair.connect(),
            Link::Restarts => self.pair.connect_to(&self.source),
        }
        for second in 0..PAUSE {
            if link == Link::Restarts && second >= RESEND {
                self.pair.resend_resumed(Claims::Doubtful);
            }
            self.pair.advance(secs(1));
            if probe_fails(&self.pair.client) {
                self.failed += secs(1);
            }
        }
    }

    pub(super) fn behaviour(&self) -> Behaviour {
        Behaviour {
            conversation: self.pair.transcript().to_string(),
            failed: self.failed,
            outdated: self.failed,
        }
    }
}
