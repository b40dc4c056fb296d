//! Random histories: active and draining listeners of Envoy never route to a cluster that it cannot use.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use portolan_core::Name;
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
    /// Revisions of the clusters. Those with odd numbers need no endpoints.
    revisions: Vec<u32>,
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
            let revision = self.revisions[cluster];
            if cluster % 2 == 1 {
                resources.push(fixture::static_cluster(name).revision(revision));
                continue;
            }
            resources.push(fixture::cluster(&*name).revision(revision));
            if !self.late.contains(&cluster) {
                resources.push(fixture::endpoints(name, revision));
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

/// The newest published revision of each cluster.
#[derive(Default)]
struct Published(BTreeMap<usize, u32>);

impl Published {
    /// The next publication. A changed cluster comes with its endpoints: otherwise Envoy would replace a cluster with
    /// endpoints by one without, as published.
    fn next(&mut self, config: &Config) -> Config {
        let mut next = config.clone();
        for cluster in config.clusters() {
            let revision = config.revisions[cluster];
            let before = self.0.insert(cluster, revision);
            if before.is_some_and(|before| before != revision) {
                next.late.remove(&cluster);
            }
        }
        next
    }
}

#[derive(Clone, Debug)]
enum Op {
    /// Publishes, and then waits for some milliseconds.
    Publish(Config, u64),
    /// Publishes to a client that for half a second does not read, does not send, or receives only a few responses.
    Stall(Config, bool, bool, usize),
    Pass(u64),
    /// Publishes clusters whose endpoints follow after Envoy has stopped waiting for them.
    Late(Config),
    /// Publishes while the client is disconnected for some milliseconds. Its server may be restarted.
    Reconnect(Config, u64, bool),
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
        2 => configs().prop_map(|config| Op::Late(Config {
            late: (0..CLUSTERS).collect(),
            bad: None,
            ..config
        })),
        2 => (configs(), soon(), any::<bool>())
            .prop_map(|(config, ms, restarted)| Op::Reconnect(config, ms, restarted)),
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

fn run(kind: EnvoyMux, latency: u64, first: &Config, ops: &[Op]) -> Result<(), String> {
    let setup = setup().with_latency(Duration::from_millis(latency));
    let mut published = Published::default();
    let mut current = published.next(&first.complete());
    let (mut source, mut pair) = serving_with(kind, setup, current.resources());
    check(&pair, "start")?;
    let mut rejected = false;
    for op in ops {
        match op {
            Op::Publish(config, ms) => {
                rejected |= config.bad.is_some();
                current = published.next(config);
                current.publish(&source, &mut pair);
                pair.advance(Duration::from_millis(*ms));
            }
            Op::Stall(config, read, send, window) => {
                rejected |= config.bad.is_some();
                current = published.next(config);
                pair.set_reading(*read);
                pair.set_sending(*send);
                pair.set_window(*window);
                current.publish(&source, &mut pair);
                pair.advance(Duration::from_millis(500));
                pair.set_reading(true);
                pair.set_sending(true);
                pair.set_window(usize::MAX);
                pair.drive();
            }
            Op::Pass(ms) => {
                // No endpoints are later than the maximum delay of routes.
                current = current.complete();
                current.publish(&source, &mut pair);
                pair.advance(Duration::from_millis(*ms));
            }
            Op::Late(config) => {
                current.complete().publish(&source, &mut pair);
                pair.advance(secs(1));
                current = published.next(config);
                current.publish(&source, &mut pair);
                pair.advance(secs(18));
                current = current.complete();
                current.publish(&source, &mut pair);
                pair.advance(secs(1));
            }
            Op::Reconnect(config, ms, restarted) => {
                // After a NACK the client has resources that it does not report when it reconnects, and only the server
                // that received the NACK knows that.
                // A restarted server does not know the versions of SotW clients.
                let restarted = *restarted && !rejected && kind == EnvoyMux::Delta;
                rejected |= config.bad.is_some();
                current = published.next(config);
                pair.disconnect();
                pair.client.ignore_replaced_listeners();
                pair.advance(Duration::from_millis(*ms));
                if restarted {
                    source = TestSource::new();
                    pair.client.tolerate_missing();
                }
                current.publish(&source, &mut pair);
                match restarted {
                    true => pair.connect_to(&source),
                    false => pair.connect(),
                }
                pair.advance(Duration::from_millis(*ms));
            }
        }
        check(&pair, "on the way")?;
    }
    finish(&source, &mut pair, &current)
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
    match timeouts(&pair.take_events()) {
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
