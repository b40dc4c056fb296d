//! A SotW Envoy with `rate_limit_settings`. Each of its requests has the newest nonce of its type, and only the last error.

use std::collections::VecDeque;
use std::time::Duration;

use portolan_core::Node;
use portolan_engine::internal::{Request, Response, SotwRequest};
use portolan_engine::{Event, Variant};
use portolan_testkit::{Client, EnvoyClient, EnvoyMux, Pair, Setup, TestSource, fixture};
use proptest::prelude::*;
use proptest::sample::select;

use crate::record::{self, Behaviour};

const SERVICES: [&str; 4] = ["a", "b", "c", "d"];
const SECOND: Duration = Duration::from_secs(1);
/// Enough seconds for each search to end.
const REST: u32 = 150;

#[derive(Debug)]
struct ThrottledEnvoy {
    envoy: EnvoyClient,
    /// At most one request for each type.
    unsent: VecDeque<SotwRequest>,
    interval: Duration,
    next_request_at: Duration,
    now: Duration,
}

impl Client for ThrottledEnvoy {
    fn variant(&self) -> Variant {
        Variant::Sotw
    }

    fn handle_connected(&mut self, now: Duration) {
        self.unsent.clear();
        self.envoy.handle_connected(now);
    }

    fn handle_response(&mut self, now: Duration, response: &Response) {
        self.now = now;
        self.envoy.handle_response(now, response);
    }

    fn handle_timeout(&mut self, now: Duration) {
        self.now = now;
        self.envoy.handle_timeout(now);
    }

    fn poll_request(&mut self) -> Option<Request> {
        while let Some(Request::Sotw(mut newer)) = self.envoy.poll_request() {
            let mut unsent = self.unsent.iter_mut();
            match unsent.find(|older| older.type_url == newer.type_url) {
                Some(older) => {
                    newer.error = newer.error.or_else(|| older.error.take());
                    *older = newer;
                }
                None => self.unsent.push_back(newer),
            }
        }
        if self.now < self.next_request_at {
            return None;
        }
        let request = self.unsent.pop_front()?;
        self.next_request_at = self.now + self.interval;
        Some(request.into())
    }

    fn poll_timeout(&self) -> Option<Duration> {
        let request = self.unsent.front().map(|_| self.next_request_at);
        request.into_iter().chain(self.envoy.poll_timeout()).min()
    }
}

/// The next assignment of a service.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Edit {
    Keep,
    NewPod,
    Invalid,
}

#[derive(Clone, Debug)]
struct History {
    /// The seconds between two requests.
    interval: u32,
    /// The edits of each publication, and the seconds until the next one.
    steps: Vec<([Edit; 4], u32)>,
}

fn histories() -> impl Strategy<Value = History> {
    let edit =
        prop_oneof![2 => Just(Edit::Keep), 1 => Just(Edit::NewPod), 1 => Just(Edit::Invalid)];
    let step = (prop::array::uniform4(edit), select(vec![1, 6, 20]));
    let steps = prop::collection::vec(step, 1..6);
    (select(vec![2, 8, 12]), steps).prop_map(|(interval, steps)| History { interval, steps })
}

struct Run {
    source: TestSource,
    pair: Pair<ThrottledEnvoy>,
    /// The pod of each service, unless its published assignment is invalid. The previous pod ends with the publication.
    pods: [Option<usize>; 4],
    failed: Duration,
}

impl Run {
    fn play(history: &History) -> Self {
        let mut run = Self::start(history.interval * SECOND);
        for (pod, (edits, seconds)) in (1..).zip(&history.steps) {
            run.publish(*edits, pod);
            run.probe(*seconds);
        }
        run.probe(REST);
        run
    }

    /// An Envoy that has its configuration, and has just used up its reserve of requests.
    fn start(interval: Duration) -> Self {
        let source = TestSource::new();
        source.put(SERVICES.map(fixture::cluster));
        source.put(SERVICES.map(|name| fixture::endpoints(name, 0)));
        let envoy = ThrottledEnvoy {
            envoy: EnvoyClient::new(EnvoyMux::Legacy),
            unsent: VecDeque::new(),
            interval: Duration::ZERO,
            next_request_at: Duration::ZERO,
            now: Duration::ZERO,
        };
        let node = Node::new("proxy").with_user_agent("envoy", "1.40.0");
        let mut pair = Pair::open(envoy, &source, Setup::default().with_node(node));
        pair.drive();
        pair.client.interval = interval;
        pair.client.next_request_at = interval;
        Self {
            source,
            pair,
            pods: [Some(0); 4],
            failed: Duration::ZERO,
        }
    }

    fn publish(&mut self, edits: [Edit; 4], pod: usize) {
        let mut changed = Vec::new();
        for (service, edit) in edits.into_iter().enumerate() {
            let assignment = fixture::endpoints(SERVICES[service], pod);
            match edit {
                Edit::Keep => {}
                Edit::NewPod => {
                    self.pods[service] = Some(pod);
                    changed.push(assignment);
                }
                Edit::Invalid => {
                    self.pods[service] = None;
                    changed.push(assignment.bad());
                }
            }
        }
        self.source.put(changed);
        self.pair.drive();
    }

    /// Sends a request to each service in each second.
    fn probe(&mut self, seconds: u32) {
        for _ in 0..seconds {
            self.failed += self.stale_services() * SECOND;
            self.pair.advance(SECOND);
        }
    }

    /// The number of valid assignments that Envoy lacks.
    fn stale_services(&self) -> u32 {
        let mut stale = 0;
        for (name, pod) in SERVICES.into_iter().zip(self.pods) {
            if let Some(pod) = pod
                && self.pair.client.envoy.endpoints(name) != Some(&format!("host={pod}"))
            {
                stale += 1;
            }
        }
        stale
    }
}

#[test]
fn the_record_of_throttled_envoy_is_unchanged() {
    record::compare("throttled_envoy", 120, &histories(), |history| {
        let run = Run::play(history);
        Behaviour {
            conversation: run.pair.transcript().to_string(),
            failed: run.failed,
            outdated: run.failed,
        }
    });
}

/// Whether the last settlement since the previous call has a NACK.
fn shows_nack(run: &mut Run) -> bool {
    for event in run.pair.take_events().into_iter().rev() {
        if let Event::Settled { rejecting, .. } = event {
            return rejecting;
        }
    }
    panic!("Envoy has not settled:\n{}", run.pair.transcript());
}

proptest! {
    #![proptest_config(crate::seeded::config(200))]

    #[test]
    fn a_throttled_envoy_stops_nacking_and_has_no_nack_without_an_invalid_resource(history in histories()) {
        let mut run = Run::play(&history);
        let has_invalid = run.pods.contains(&None);
        prop_assert!(has_invalid || !shows_nack(&mut run), "{}", run.pair.transcript());
        run.pair.skip();
        run.probe(REST);
        run.pair.expect_quiet();
    }
}
