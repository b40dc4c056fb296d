//! Random histories: active and draining listeners of Envoy never route to a cluster that it cannot use.
//!
//! The server does not delay a unit whose clusters are replaced or whose previous version was NACKed, so requests can fail in
//! these cases. Here a cluster changes only by itself, and a NACKed route configuration is corrected before it moves again.
//! `judge` has the other histories.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use portolan_core::Name;
use portolan_engine::Event;
use portolan_testkit::fixture::{self, Fixture};
use portolan_testkit::{EnvoyMux, Pair, TestSource};
use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::select;

use crate::transitions::harness::*;

const CLUSTERS: usize = 5;
const ROUTES: usize = 3;

/// A listener.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Listener {
    /// The route configuration of the listener, or the cluster in it.
    to: Result<usize, usize>,
    revision: u32,
}

/// One publication. Every referenced cluster exists.
#[derive(Clone, Debug)]
struct Config {
    listeners: BTreeMap<usize, Listener>,
    routes: Vec<Vec<usize>>,
    /// The route configuration of the only scoped route.
    scope: usize,
    /// Clusters without references.
    spare: BTreeSet<usize>,
    /// Revisions of the endpoints. Clusters with odd numbers need none.
    revisions: Vec<u32>,
    /// The revision of all clusters.
    definition: u32,
    /// Clusters whose endpoints follow with the next publication.
    late: BTreeSet<usize>,
    /// A route configuration that Envoy rejects.
    bad: Option<usize>,
}

impl Config {
    fn clusters(&self) -> BTreeSet<usize> {
        let routes = self
            .used()
            .into_iter()
            .flat_map(|route| self.routes[route].clone());
        let inline = self
            .listeners
            .values()
            .filter_map(|listener| listener.to.err());
        routes
            .chain(inline)
            .chain(self.spare.iter().copied())
            .collect()
    }

    fn used(&self) -> BTreeSet<usize> {
        let listeners = self.listeners.values();
        let routes = listeners.filter_map(|listener| listener.to.ok());
        routes.chain([self.scope]).collect()
    }

    fn resources(&self) -> Vec<Fixture> {
        let mut resources = Vec::new();
        for cluster in self.clusters() {
            let name = format!("c{cluster}");
            let revision = self.definition;
            if cluster % 2 == 1 {
                resources.push(fixture::static_cluster(name).revision(revision));
                continue;
            }
            resources.push(fixture::cluster(&*name).revision(revision));
            if !self.late.contains(&cluster) {
                resources.push(fixture::endpoints(name, "1").revision(self.revisions[cluster]));
            }
        }
        for (at, listener) in &self.listeners {
            let name = format!("l{at}");
            let fixture = match listener.to {
                Ok(route) => fixture::listener(name, format!("r{route}")),
                Err(cluster) => fixture::tcp_listener(name).routes_to(format!("c{cluster}")),
            };
            resources.push(fixture.revision(listener.revision));
        }
        resources.push(fixture::tcp_listener("scoped").uses_scopes());
        resources.push(fixture::scoped_route("s", format!("r{}", self.scope)));
        for route in self.used() {
            let clusters = self.routes[route]
                .iter()
                .map(|cluster| format!("c{cluster}"));
            let fixture = fixture::route(format!("r{route}"), clusters);
            let is_bad = self.bad == Some(route);
            resources.push(if is_bad { fixture.bad() } else { fixture });
        }
        resources
    }

    /// Publishes the resources, and describes them in the transcript.
    fn publish(&self, source: &TestSource, pair: &mut Pair<CheckedEnvoy>) {
        pair.note(format_args!("{self:?}"));
        publish(source, self.resources());
    }

    /// The same publication with all endpoints and without the invalid route configuration.
    fn complete(&self) -> Self {
        Self {
            late: BTreeSet::new(),
            bad: None,
            ..self.clone()
        }
    }
}

#[derive(Clone, Debug)]
enum Op {
    /// Publishes, and then waits for some milliseconds.
    Publish(Config, u64),
    /// Publishes to a client that for half a second does not read, does not send, or receives only a few responses.
    Stall(Config, bool, bool, usize),
    Pass(u64),
    /// Changes all clusters, after the transitions so far have ended.
    Redefine,
    /// The client is disconnected for some milliseconds while removals are delayed. Its server may be restarted.
    Reconnect(u64, bool),
}

fn configs() -> impl Strategy<Value = Config> {
    let to = prop_oneof![
        3 => (0..ROUTES).prop_map(Ok),
        1 => (0..CLUSTERS).prop_map(Err),
    ];
    let listener = (to, 0..2u32).prop_map(|(to, revision)| Listener { to, revision });
    let listeners = proptest::collection::btree_map(0..2usize, listener, 1..3);
    let routes = vec(vec(0..CLUSTERS, 1..3), ROUTES);
    let spare = proptest::collection::btree_set(0..CLUSTERS, 0..2);
    let late = proptest::option::weighted(0.2, 0..CLUSTERS);
    let bad = proptest::option::weighted(0.1, 0..ROUTES);
    let routes = (routes, 0..ROUTES);
    let all = (listeners, routes, spare, vec(0..2u32, CLUSTERS), late, bad);
    all.prop_map(
        |(listeners, (routes, scope), spare, revisions, late, bad)| Config {
            listeners,
            routes,
            scope,
            spare,
            revisions,
            definition: 0,
            late: late.into_iter().collect(),
            bad,
        },
    )
}

fn ops() -> impl Strategy<Value = Vec<Op>> {
    let pass = || select(vec![0, 5, 30, 300, 3_000, 40_000]);
    let soon = || select(vec![0, 5, 30, 300]);
    let op = prop_oneof![
        5 => (configs(), soon()).prop_map(|(config, ms)| Op::Publish(config, ms)),
        2 => (configs(), any::<bool>(), any::<bool>(), 0..3usize)
            .prop_map(|(config, read, send, window)| Op::Stall(config, read, send, window)),
        2 => pass().prop_map(Op::Pass),
        1 => Just(Op::Redefine),
        2 => (soon(), any::<bool>()).prop_map(|(ms, restarted)| Op::Reconnect(ms, restarted)),
    ];
    vec(op, 1..20)
}

fn check(pair: &Pair<CheckedEnvoy>, why: &str) -> Result<(), String> {
    match pair.client.faults.is_empty() {
        true => Ok(()),
        false => Err(format!(
            "{why}: {:#?}\n{}",
            pair.client.faults,
            pair.transcript()
        )),
    }
}

/// A client and its current publication.
struct Run {
    source: TestSource,
    pair: Pair<CheckedEnvoy>,
    current: Config,
}

impl Run {
    fn publish(&mut self, config: &Config) {
        self.current = Config {
            definition: self.current.definition,
            ..config.clone()
        };
        self.current.publish(&self.source, &mut self.pair);
    }

    /// Publishes all endpoints and valid routes, and waits.
    fn complete(&mut self, time: Duration) {
        self.publish(&self.current.complete());
        self.pair.advance(time);
    }

    fn play(&mut self, op: &Op, can_restart: bool) {
        match op {
            Op::Publish(config, ms) => {
                self.publish(config);
                self.pair.advance(Duration::from_millis(*ms));
            }
            Op::Stall(config, read, send, window) => {
                self.pair.set_reading(*read);
                self.pair.set_sending(*send);
                self.pair.set_window(*window);
                self.publish(config);
                self.pair.advance(Duration::from_millis(500));
                self.pair.set_reading(true);
                self.pair.set_sending(true);
                self.pair.set_window(usize::MAX);
                self.pair.drive();
            }
            Op::Pass(ms) => self.complete(Duration::from_millis(*ms)),
            Op::Redefine => {
                self.complete(DRAIN * 2);
                self.current.definition += 1;
                self.complete(secs(2));
            }
            Op::Reconnect(ms, restarted) => {
                let restarted = *restarted && can_restart;
                // No update waits across a reconnect, or until the client has requested all its types.
                self.complete(secs(1));
                self.pair.disconnect();
                self.pair.client.ignore_replaced_listeners();
                self.pair.advance(Duration::from_millis(*ms));
                if restarted {
                    self.source = TestSource::new();
                    self.pair.client.tolerate_missing();
                }
                self.publish(&self.current.clone());
                if restarted {
                    self.pair.connect_to(&self.source);
                } else {
                    self.pair.connect();
                }
                self.pair.advance(secs(2));
            }
        }
    }
}

fn run(kind: EnvoyMux, latency: u64, first: &Config, ops: &[Op]) -> Result<(), String> {
    let setup = setup().with_latency(Duration::from_millis(latency));
    let current = first.complete();
    let (source, pair) = serving_with(kind, setup, current.resources());
    let mut run = Run {
        source,
        pair,
        current,
    };
    check(&run.pair, "start")?;
    // A restarted server does not know the versions of SotW clients.
    let mut can_restart = kind == EnvoyMux::Delta;
    let mut settled = run.pair.now();
    for op in ops {
        run.play(op, can_restart);
        // After a NACK the client has resources that it does not report when it reconnects, and only the server that
        // received the NACK knows that.
        can_restart &= run.current.bad.is_none();
        // A unit waits only 2 s for its clusters.
        if run.current.bad.is_some() || run.pair.now() > settled + Duration::from_millis(600) {
            let was_nacked = run.current.bad.is_some();
            // Removed route configurations of a NACKed response count as NACKed until they have drained.
            run.complete(if was_nacked { DRAIN + secs(2) } else { secs(2) });
            settled = run.pair.now();
        }
        check(&run.pair, "on the way")?;
    }
    finish(&run.source, &mut run.pair, &run.current)
}

/// Some time after the last publication the client has exactly its clusters, and no delay has timed out.
fn finish(source: &TestSource, pair: &mut Pair<CheckedEnvoy>, last: &Config) -> Result<(), String> {
    let last = last.complete();
    last.publish(source, pair);
    pair.advance(DRAIN * 3 + secs(120));
    check(pair, "at the end")?;
    let served: BTreeSet<_> = clusters(pair).into_iter().map(Name::from).collect();
    let expected: BTreeSet<_> = last
        .clusters()
        .into_iter()
        .map(|cluster| Name::from(format!("c{cluster}")))
        .collect();
    if served != expected {
        return Err(format!(
            "serves {served:?}, not {expected:?}\n{}",
            pair.transcript()
        ));
    }
    let is_timeout = |event: &Event| matches!(event, Event::UpdateDelayEnded { ready: false, waited, .. } if *waited >= secs(2));
    match pair.take_events().into_iter().filter(is_timeout).count() {
        0 => Ok(()),
        some => Err(format!("{some} delays timed out\n{}", pair.transcript())),
    }
}

proptest! {
    #![proptest_config(histories(256))]

    #[test]
    fn envoy_never_routes_to_a_cluster_that_it_cannot_use(
        kind in select(EnvoyMux::ALL.to_vec()),
        latency in select(vec![0, 10, 40]),
        first in configs(),
        ops in ops(),
    ) {
        run(kind, latency, &first, &ops).map_err(TestCaseError::fail)?;
    }
}
