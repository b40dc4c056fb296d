//! Random histories: soon after each change Envoy has the newest version of every valid resource, for each
//! `ConfigSource` that refers to it.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use portolan_core::well_known::{EXTENSION_CONFIG, ROUTE, SCOPED_ROUTE, SECRET};
use portolan_core::{Name, TypeUrl};
use portolan_testkit::fixture::{self, Fixture};
use portolan_testkit::{EnvoyClient, EnvoyMux, Pair, TestSource};
use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::select;

use crate::transitions::harness::*;

const SLOTS: usize = 4;

/// The time limit for a change. Envoy stops waiting for a resource after 15 s.
const SOON: Duration = Duration::from_secs(5);

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Kind {
    Endpoints,
    Route,
    Secret,
    Extension,
}

const KINDS: [Kind; 4] = [Kind::Endpoints, Kind::Route, Kind::Secret, Kind::Extension];

/// A reference to a secret, and with it to an extension configuration.
#[derive(Clone, Copy, Debug)]
struct Reference {
    to: usize,
    source: u32,
}

#[derive(Clone, Debug)]
enum Edit {
    /// Publishes the next revision of a resource, valid or invalid.
    Revise(Kind, usize, bool),
    /// A listener refers to another secret and extension configuration, or through another `ConfigSource`.
    Listener(usize, Reference),
    /// A cluster refers to another secret, or through another `ConfigSource`.
    Cluster(usize, Reference),
    /// A listener refers to all scoped routes through another `ConfigSource`.
    Scopes(u32),
}

#[derive(Clone, Debug)]
enum Op {
    Publish(Vec<Edit>),
    /// Publishes while the client is disconnected; it reconnects to the same server or to another.
    Reconnect(Vec<Edit>, bool),
}

/// All published resources. The cluster, listener and route configuration with the same number belong together.
struct World {
    listeners: [Reference; SLOTS],
    clusters: [Reference; SLOTS],
    scopes: u32,
    revisions: BTreeMap<(Kind, usize), u32>,
    bad: BTreeSet<(Kind, usize)>,
}

impl World {
    fn new() -> Self {
        let references = std::array::from_fn(|to| Reference { to, source: 0 });
        Self {
            listeners: references,
            clusters: references,
            scopes: 0,
            revisions: BTreeMap::new(),
            bad: BTreeSet::new(),
        }
    }

    fn apply(&mut self, edits: &[Edit]) {
        for edit in edits {
            match *edit {
                Edit::Revise(kind, at, is_bad) => {
                    *self.revisions.entry((kind, at)).or_default() += 1;
                    self.bad.remove(&(kind, at));
                    self.bad.extend(is_bad.then_some((kind, at)));
                }
                Edit::Listener(at, reference) => self.listeners[at] = reference,
                Edit::Cluster(at, reference) => self.clusters[at] = reference,
                Edit::Scopes(source) => self.scopes = source,
            }
        }
    }

    /// A resource that others refer to.
    fn resource(&self, kind: Kind, at: usize) -> Fixture {
        let revision = self.revisions.get(&(kind, at)).copied().unwrap_or(0);
        let fixture = match kind {
            Kind::Endpoints => fixture::endpoints(format!("c{at}"), "1"),
            Kind::Route => fixture::route(format!("r{at}"), [format!("c{at}")]),
            Kind::Secret => fixture::secret(format!("s{at}")),
            Kind::Extension => fixture::extension_config(format!("x{at}")),
        };
        let fixture = fixture.revision(revision);
        match self.bad.contains(&(kind, at)) {
            true => fixture.bad(),
            false => fixture,
        }
    }

    /// The numbers of the referenced resources of a kind.
    fn referred(&self, kind: Kind) -> BTreeSet<usize> {
        let listeners = self.listeners.iter().map(|reference| reference.to);
        let clusters = self.clusters.iter().map(|reference| reference.to);
        match kind {
            Kind::Endpoints | Kind::Route => (0..SLOTS).collect(),
            Kind::Secret => listeners.chain(clusters).collect(),
            Kind::Extension => listeners.collect(),
        }
    }

    fn resources(&self) -> Vec<Fixture> {
        let mut all = vec![
            fixture::tcp_listener("scoped")
                .uses_scopes()
                .source(self.scopes),
        ];
        for at in 0..SLOTS {
            let Reference { to, source } = self.clusters[at];
            let cluster = fixture::cluster(format!("c{at}"));
            all.push(cluster.uses_secret(format!("s{to}")).source(source));
            let Reference { to, source } = self.listeners[at];
            let listener = fixture::listener(format!("l{at}"), format!("r{at}"));
            let listener = listener.uses_secret(format!("s{to}")).source(source);
            all.push(listener.uses_extension(format!("x{to}")));
            all.push(fixture::scoped_route(format!("k{at}"), format!("r{at}")));
        }
        for kind in KINDS {
            let referred = self.referred(kind).into_iter();
            all.extend(referred.map(|at| self.resource(kind, at)));
        }
        all
    }

    /// Compares the resources of Envoy with the published ones, except for rejected resources.
    fn check(&self, envoy: &EnvoyClient) -> Result<(), String> {
        for kind in KINDS {
            let good = self.referred(kind).into_iter();
            for at in good.filter(|at| !self.bad.contains(&(kind, *at))) {
                let expected = self.resource(kind, at).build();
                let text = String::from_utf8_lossy(&expected.body()).into_owned();
                let bodies = bodies(envoy, kind, expected.name());
                if bodies.is_empty() || bodies.iter().any(|body| *body != text) {
                    return Err(format!("has {} as {bodies:?}, not {text}", expected.name()));
                }
            }
        }
        let is_good = |name: &Name| {
            let bad = self.bad.iter().map(|(kind, at)| self.resource(*kind, *at));
            bad.map(Fixture::build)
                .all(|resource| resource.name() != name)
        };
        let missing = envoy.missing().into_iter();
        let missing: Vec<_> = missing.filter(|(_, name)| is_good(name)).collect();
        let scopes = envoy.discovered(&SCOPED_ROUTE).len();
        if !missing.is_empty() || !scopes.is_multiple_of(SLOTS) {
            return Err(format!("lacks {missing:?}, has {scopes} scopes"));
        }
        let warming = (envoy.warming_clusters(), envoy.warming_listeners());
        let waits = !(warming.0.is_empty() && warming.1.is_empty());
        match self.bad.is_empty() && (waits || envoy.fetch_timeouts() > 0) {
            true => Err(format!("waits for {warming:?}, or waited in vain")),
            false => Ok(()),
        }
    }
}

/// The bodies of a resource that Envoy has, one for each `ConfigSource`.
fn bodies(envoy: &EnvoyClient, kind: Kind, name: &Name) -> Vec<String> {
    let of = |type_url: &TypeUrl| {
        let all = envoy.discovered(type_url).into_iter();
        all.filter(|(n, _)| n == name)
            .map(|(_, body)| body)
            .collect()
    };
    match kind {
        Kind::Endpoints => envoy
            .endpoints(name.as_str())
            .map(str::to_owned)
            .into_iter()
            .collect(),
        Kind::Route => of(&ROUTE),
        Kind::Secret => of(&SECRET),
        Kind::Extension => of(&EXTENSION_CONFIG),
    }
}

fn run(kind: EnvoyMux, latency: u64, ops: &[Op]) -> Result<(), String> {
    let mut source = TestSource::new();
    let mut world = World::new();
    publish(&source, world.resources());
    let setup = setup().with_latency(Duration::from_millis(latency));
    let client = EnvoyClient::new(kind).with_drain_time(DRAIN);
    let mut pair = Pair::open(client, &source, setup);
    pair.advance(SOON);
    let check = |world: &World, pair: &Pair<EnvoyClient>| {
        let checked = world.check(&pair.client);
        checked.map_err(|why| format!("{why}\n{}", pair.transcript()))
    };
    check(&world, &pair)?;
    for op in ops {
        match op {
            Op::Publish(edits) => {
                world.apply(edits);
                publish(&source, world.resources());
            }
            Op::Reconnect(edits, restarted) => {
                pair.disconnect();
                world.apply(edits);
                if *restarted {
                    source = TestSource::new();
                }
                publish(&source, world.resources());
                match *restarted {
                    true => pair.connect_to(&source),
                    false => pair.connect(),
                }
            }
        }
        pair.advance(SOON);
        check(&world, &pair)?;
    }
    Ok(())
}

fn revisions(rejected: f64) -> impl Strategy<Value = Edit> {
    let kind = select(KINDS.to_vec());
    let revision = (kind, 0..SLOTS, proptest::bool::weighted(rejected));
    revision.prop_map(|(kind, at, is_bad)| Edit::Revise(kind, at, is_bad))
}

fn references() -> impl Strategy<Value = Edit> {
    let reference = || (0..SLOTS, 0..3u32).prop_map(|(to, source)| Reference { to, source });
    prop_oneof![
        2 => (0..SLOTS, reference()).prop_map(|(at, to)| Edit::Listener(at, to)),
        2 => (0..SLOTS, reference()).prop_map(|(at, to)| Edit::Cluster(at, to)),
        1 => (0..3u32).prop_map(Edit::Scopes),
    ]
}

fn changes(edit: impl Strategy<Value = Edit>) -> impl Strategy<Value = Vec<Op>> {
    vec(vec(edit, 1..5).prop_map(Op::Publish), 1..8)
}

fn everything() -> impl Strategy<Value = Vec<Op>> {
    let edits = || vec(prop_oneof![revisions(0.0), references()], 1..5);
    let op = prop_oneof![
        2 => edits().prop_map(Op::Publish),
        1 => (edits(), any::<bool>()).prop_map(|(edits, restarted)| Op::Reconnect(edits, restarted)),
    ];
    vec(op, 1..8)
}

proptest! {
    #![proptest_config(histories(64))]

    #[test]
    fn envoy_gets_each_new_revision_of_its_resources(
        kind in select(EnvoyMux::ALL.to_vec()),
        latency in select(vec![0, 40]),
        ops in changes(revisions(0.0)),
    ) {
        run(kind, latency, &ops).map_err(TestCaseError::fail)?;
    }

    #[test]
    fn envoy_gets_valid_resources_although_others_are_invalid(
        kind in select(EnvoyMux::ALL.to_vec()),
        latency in select(vec![0, 40]),
        ops in changes(revisions(0.2)),
    ) {
        run(kind, latency, &ops).map_err(TestCaseError::fail)?;
    }

    #[test]
    fn envoy_gets_resources_that_are_referenced_through_another_config_source(
        kind in select(EnvoyMux::ALL.to_vec()),
        latency in select(vec![0, 40]),
        ops in changes(references()),
    ) {
        run(kind, latency, &ops).map_err(TestCaseError::fail)?;
    }

    #[test]
    fn a_reconnected_envoy_gets_all_its_resources(
        kind in select(EnvoyMux::ALL.to_vec()),
        latency in select(vec![0, 40]),
        ops in everything(),
    ) {
        run(kind, latency, &ops).map_err(TestCaseError::fail)?;
    }
}

/// A SotW response has the removed filter for as long as its listener drains. That filter is no cause of a NACK.
#[test]
fn an_invalid_filter_beside_a_removed_one_starts_no_loop() {
    let service = |name: &str| {
        vec![
            fixture::static_cluster(name),
            fixture::tcp_listener(name)
                .uses_extension(name)
                .routes_to(name),
            fixture::extension_config(name),
        ]
    };
    for kind in EnvoyMux::ALL {
        let (source, mut pair) = serving(kind, [service("kept"), service("removed")].concat());
        publish(&source, service("kept"));
        pair.advance(secs(1));
        source.put([fixture::extension_config("kept").bad()]);
        pair.advance(secs(1));
        assert_eq!(nacks(&pair.take_events()), 1, "{}", pair.transcript());

        publish(&source, service("kept"));
        pair.advance(DRAIN + secs(10));
        expect_only(&pair, "kept");
    }
}
