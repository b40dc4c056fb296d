use std::collections::{BTreeMap, BTreeSet};
use std::str::FromStr;
use std::time::Duration;

use portolan_core::{Name, Snapshot, TypeUrl};
use portolan_engine::internal::{Request, Response};
use portolan_engine::{Event, SafeTimes, StepAsideReason, Transitions, Variant};
use portolan_testkit::fixture::{self, Fixture};
use portolan_testkit::{Client, EnvoyClient, EnvoyMux, Pair, PlainClient, Setup, TestSource};
use proptest::prelude::ProptestConfig;
use proptest::test_runner::RngSeed;

/// How long connections of old listeners drain in these tests.
pub(crate) const DRAIN: Duration = Duration::from_secs(30);

/// How long a change may wait unless it belongs to a moving host.
pub(crate) const SHORT_WAIT: Duration = Duration::from_secs(2);

pub(crate) const fn secs(secs: u64) -> Duration {
    Duration::from_secs(secs)
}

pub(crate) fn times() -> SafeTimes {
    SafeTimes::default().with_drain_time(DRAIN)
}

/// The values of the words `key=value` in the body of a fixture.
pub(crate) fn values<'a>(body: &'a str, key: &'a str) -> impl Iterator<Item = &'a str> {
    let pairs = body.split(' ').filter_map(|word| word.split_once('='));
    pairs.filter_map(move |(found, value)| (found == key).then_some(value))
}

/// Streams with safe transitions.
pub(crate) fn setup() -> Setup {
    let config = Setup::default_config().with_transitions(Transitions::Safe(times()));
    Setup::default().with_config(config)
}

/// Streams that send types in order, without safe transitions.
pub(crate) fn ordered() -> Setup {
    let config = Setup::default_config().with_transitions(Transitions::Ordered);
    Setup::default().with_config(config)
}

/// An Envoy that records each moment at which it would fail a request.
#[derive(Debug)]
pub(crate) struct CheckedEnvoy {
    pub(crate) envoy: EnvoyClient,
    /// Clusters in the configuration of each active listener itself.
    inline: BTreeMap<Name, BTreeSet<Name>>,
    draining: Vec<(Duration, BTreeSet<Name>)>,
    /// Bodies of listeners that are not checked.
    replaced: BTreeMap<Name, String>,
    /// Resources that active listeners and clusters refer to and Envoy does not have, and since when.
    missing: Option<(Duration, Vec<(TypeUrl, Name)>)>,
    /// Whether no server could prevent that resources are missing: Envoy rejected one, so that listeners do not wait
    /// for others of its type, or its stream ended while a listener was warming.
    tolerated: bool,
    pub(crate) faults: Vec<String>,
}

impl CheckedEnvoy {
    pub(crate) fn new(kind: EnvoyMux) -> Self {
        Self {
            envoy: EnvoyClient::new(kind).with_drain_time(DRAIN),
            inline: BTreeMap::new(),
            draining: Vec::new(),
            replaced: BTreeMap::new(),
            missing: None,
            tolerated: false,
            faults: Vec::new(),
        }
    }

    /// Stops checking listeners that were replaced, or are about to be. A server knows the clusters in such a listener
    /// only during the same stream.
    pub(crate) fn ignore_replaced_listeners(&mut self) {
        self.draining.clear();
        let warming = self.envoy.warming_listeners();
        let serving = self.envoy.listeners().into_iter();
        let replaced = serving.filter(|(name, _)| warming.contains(name));
        self.replaced.extend(replaced);
        self.inline.retain(|name, _| !warming.contains(name));
        self.tolerated |= !warming.is_empty();
    }

    /// Tolerates the resources that Envoy lacks now. A restarted server only knows their newest versions, whose clusters
    /// Envoy may not have.
    pub(crate) fn tolerate_missing(&mut self) {
        self.tolerated |= !self.envoy.missing().is_empty();
    }

    fn note_listeners(&mut self, now: Duration) {
        let serving = self.envoy.listeners();
        let mut inline = BTreeMap::new();
        let is_known = |(name, body): &(&Name, &String)| self.replaced.get(*name) != Some(*body);
        for (name, body) in serving.iter().filter(is_known) {
            inline.insert(name.clone(), named(body, "to="));
        }
        for (name, before) in std::mem::replace(&mut self.inline, inline) {
            if self.inline.get(&name) != Some(&before) {
                self.draining.push((now + DRAIN, before));
            }
        }
        self.draining.retain(|(until, _)| *until > now);
    }

    /// Clusters to which active and draining listeners may send requests.
    fn destinations(&self) -> BTreeSet<Name> {
        let routes = self.envoy.routes().into_values();
        let routed = routes.flat_map(|body| named(&body, "to="));
        let inline = self.inline.values().flatten().cloned();
        let draining = self.draining.iter().flat_map(|(_, names)| names).cloned();
        let serving = !self.envoy.listeners().is_empty() || !self.draining.is_empty();
        let routed = routed.filter(|_| serving);
        routed.chain(inline).chain(draining).collect()
    }

    /// Listeners without their route configuration answer 404, and those without a secret or filter fail too. A scope that
    /// moves to a new route configuration lacks it until Envoy has requested it.
    fn check_missing(&mut self, now: Duration) {
        let long = self
            .missing
            .iter()
            .filter(|(since, _)| *since + secs(1) < now);
        for (since, missing) in long.filter(|_| !self.tolerated) {
            let fault = format!("{since:?} to {now:?}: served without {missing:?}");
            self.faults.push(fault);
        }
        let missing = self.envoy.missing();
        if missing.is_empty() {
            self.missing = None;
            self.tolerated &= !self.envoy.warming_listeners().is_empty();
        } else {
            self.missing.get_or_insert((now, missing));
        }
    }

    fn check(&mut self, now: Duration, cause: &Response) {
        let mut resources = cause.resources.iter();
        self.tolerated |= resources.any(|r| r.body().ends_with(b"bad"));
        self.check_missing(now);
        self.note_listeners(now);
        let clusters = self.envoy.clusters();
        for name in self.destinations() {
            let why = match clusters.get(&name) {
                None => "there is no such cluster",
                Some(body) if !body.contains("eds=") => continue,
                Some(_) => match self.envoy.endpoints(&name) {
                    Some(endpoints) if endpoints.contains("host=") => continue,
                    _ => "it has no endpoints",
                },
            };
            let (url, nonce) = (cause.type_url.message_name(), &cause.nonce);
            self.faults
                .push(format!("{now:?} {url} {nonce}: {name}: {why}"));
        }
    }
}

/// The names that follow a key in the body of a resource.
fn named(body: &str, key: &str) -> BTreeSet<Name> {
    let words = body.split(' ').filter_map(|word| word.strip_prefix(key));
    words.map(Name::from).collect()
}

impl Client for CheckedEnvoy {
    fn variant(&self) -> Variant {
        self.envoy.variant()
    }

    fn awaits_first_response(&self) -> bool {
        false
    }

    fn handle_connected(&mut self, now: Duration) {
        self.envoy.handle_connected(now);
    }

    fn handle_response(&mut self, now: Duration, response: &Response) {
        self.envoy.handle_response(now, response);
        self.check(now, response);
    }

    fn handle_timeout(&mut self, now: Duration) {
        self.envoy.handle_timeout(now);
        self.check_missing(now);
    }

    fn poll_request(&mut self) -> Option<Request> {
        self.envoy.poll_request()
    }

    fn poll_timeout(&self) -> Option<Duration> {
        self.envoy.poll_timeout()
    }
}

/// Publishes exactly these resources.
pub(crate) fn publish(source: &TestSource, resources: impl IntoIterator<Item = Fixture>) {
    let before = source.snapshot().unwrap_or_else(Snapshot::empty);
    let mut builder = Snapshot::builder_from(&before);
    for resource in resources {
        builder.insert(resource.into()).expect("names differ");
    }
    source.publish(builder.build());
}

/// A listener whose route configuration `r` routes to one cluster with endpoints.
pub(crate) fn routed_to(cluster: &str) -> Vec<Fixture> {
    vec![
        fixture::cluster(cluster),
        fixture::endpoints(cluster, "1"),
        fixture::listener("l", "r"),
        fixture::route("r", [cluster]),
    ]
}

/// A listener with a scope, whose route configuration routes to one cluster with endpoints.
pub(crate) fn scope_to(routes: &str, cluster: &str) -> Vec<Fixture> {
    vec![
        fixture::cluster(cluster),
        fixture::endpoints(cluster, "1"),
        fixture::tcp_listener("l").uses_scopes(),
        fixture::scoped_route("s", routes),
        fixture::route(routes, [cluster]),
    ]
}

/// These clusters, with endpoints, and a listener that routes to one of them without RDS.
pub(crate) fn inline(names: &[&str], to: &str) -> Vec<Fixture> {
    let clusters = names.iter().map(|name| fixture::cluster(*name));
    let endpoints = names.iter().map(|name| fixture::endpoints(*name, "1"));
    let listener = fixture::tcp_listener("l").routes_to(to);
    clusters.chain(endpoints).chain([listener]).collect()
}

/// A client of each protocol variant.
pub(crate) fn both() -> [PlainClient; 2] {
    [PlainClient::sotw(), PlainClient::delta()]
}

/// An Envoy that serves these resources.
pub(crate) fn serving(
    kind: EnvoyMux,
    resources: impl IntoIterator<Item = Fixture>,
) -> (TestSource, Pair<CheckedEnvoy>) {
    serving_with(kind, setup(), resources)
}

pub(crate) fn serving_with(
    kind: EnvoyMux,
    setup: Setup,
    resources: impl IntoIterator<Item = Fixture>,
) -> (TestSource, Pair<CheckedEnvoy>) {
    let source = TestSource::new();
    publish(&source, resources);
    let mut pair = Pair::open(CheckedEnvoy::new(kind), &source, setup);
    pair.drive();
    pair.skip();
    pair.take_events();
    (source, pair)
}

/// Asserts that no request failed.
#[track_caller]
pub(crate) fn expect_no_faults(pair: &Pair<CheckedEnvoy>) {
    assert!(
        pair.client.faults.is_empty(),
        "{:#?}\n{}",
        pair.client.faults,
        pair.transcript()
    );
}

/// Asserts that requests failed only for a new cluster, for which nothing waits after a reconnect.
#[track_caller]
pub(crate) fn expect_faults_only_for(pair: &Pair<CheckedEnvoy>, new_cluster: &str) {
    let faults = &pair.client.faults;
    let marker = format!(": {new_cluster}: ");
    assert!(
        faults.iter().all(|fault| fault.contains(&marker)),
        "{faults:#?}\n{}",
        pair.transcript()
    );
}

/// Asserts that Envoy has no other cluster, and that no request failed.
#[track_caller]
pub(crate) fn expect_only(pair: &Pair<CheckedEnvoy>, cluster: &str) {
    assert_eq!(clusters(pair), [cluster], "{}", pair.transcript());
    expect_no_faults(pair);
}

/// Number of NACKed responses.
pub(crate) fn nacks(events: &[Event]) -> usize {
    let is_nack = |event: &&Event| matches!(event, Event::Nacked { .. });
    events.iter().filter(is_nack).count()
}

/// Names of the clusters that Envoy uses.
pub(crate) fn clusters(pair: &Pair<CheckedEnvoy>) -> Vec<String> {
    let clusters = pair.client.envoy.clusters().into_keys();
    clusters.map(|name| name.to_string()).collect()
}

/// Number of delayed updates that were sent because of a timeout.
pub(crate) fn timeouts(events: &[Event]) -> usize {
    let is_timeout = |event: &&Event| matches!(event, Event::UpdateDelayEnded { ready: false, .. });
    events.iter().filter(is_timeout).count()
}

/// The reason and the cause of each step aside.
pub(crate) fn steps_aside(events: &[Event]) -> Vec<(StepAsideReason, Option<&str>)> {
    let found = events.iter().filter_map(|event| match event {
        Event::SteppedAside { reason, cause, .. } => Some((*reason, cause.as_deref())),
        _ => None,
    });
    found.collect()
}

/// Settings for random histories. The environment can override the number of cases and the seed.
pub(crate) fn histories(cases: u32) -> ProptestConfig {
    let cases = portolan_cases::count(cases);
    ProptestConfig {
        failure_persistence: None,
        rng_seed: RngSeed::Fixed(setting("PORTOLAN_TRANSITION_SEED", 1)),
        max_shrink_iters: setting("PORTOLAN_TRANSITION_SHRINKS", 20_000),
        ..ProptestConfig::with_cases(setting("PORTOLAN_TRANSITION_CASES", cases))
    }
}

fn setting<T: FromStr>(name: &str, default: T) -> T {
    let set = std::env::var(name).ok();
    set.and_then(|text| text.parse().ok()).unwrap_or(default)
}
