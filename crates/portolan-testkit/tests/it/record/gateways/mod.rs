//! Histories of a gateway whose resources are all Envoy's encoded messages, with two streams of one group.
//!
//! The judge has one stream, and its listeners and clusters are words. So it reaches neither the code that compares filter chains and
//! addresses, nor mirrors, aggregate clusters and secrets, nor the comparisons that streams share. Here, one proxy can miss
//! publications, and then starts its next transition from another version than its neighbour.

mod encoding;
mod gateway;
mod proxy;

use std::collections::BTreeSet;
use std::time::Duration;

use portolan_core::well_known::CLUSTER;
use portolan_core::{Node, Resource, Snapshot};
use portolan_engine::{Event, SessionConfig, Transitions};
use portolan_testkit::{EnvoyMux, Pair, Setup, TestSource};
use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::select;

use self::gateway::{Backend, Edit, Gateway, Layout, TenantEdit};
use self::proxy::Proxy;
use super::Behaviour;
use crate::transitions::harness::{DRAIN, secs, times, values};

/// Enough tenants for sets of several chunks.
const MANY: usize = 70;

#[derive(Debug)]
struct History {
    layout: Layout,
    tenants: usize,
    muxes: [EnvoyMux; 2],
    /// The edits before the proxies start.
    first: Vec<Edit>,
    steps: Vec<Step>,
}

/// One publication, and the time until the next one.
#[derive(Debug)]
struct Step {
    edits: Vec<Edit>,
    links: [Link; 2],
    millis: u64,
}

/// The stream of a proxy during a step.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Link {
    Open,
    /// The connection takes no response.
    Stalled,
    /// The proxy reconnects after the publication.
    Reconnected,
    /// The same, and the server does not remember the previous stream.
    Forgotten,
}

fn edits() -> impl Strategy<Value = Edit> {
    use Backend::{Aggregate, Empty, HealthChecked, Invalid, Late, Neighbour, Ready};
    let backend = || {
        select(vec![
            Ready,
            Ready,
            Late,
            Late,
            Late,
            Empty,
            Empty,
            HealthChecked,
            Aggregate,
            Neighbour,
            Invalid,
        ])
    };
    let of_tenant = prop_oneof![
        6 => backend().prop_map(TenantEdit::Move),
        4 => (backend(), select(vec![0, 5, 50])).prop_map(|(to, percent)| TenantEdit::Canary(to, percent)),
        3 => proptest::option::weighted(0.7, backend()).prop_map(TenantEdit::Mirror),
        2 => proptest::option::weighted(0.7, backend()).prop_map(TenantEdit::Path),
        2 => proptest::option::weighted(0.7, backend()).prop_map(TenantEdit::Filter),
        5 => (0..4_usize).prop_map(TenantEdit::ReplacePods),
        2 => (0..4_usize).prop_map(TenantEdit::Scale),
        2 => (0..4_usize).prop_map(TenantEdit::TuneCluster),
        2 => (0..4_usize).prop_map(TenantEdit::Secret),
        2 => (0..4_usize).prop_map(TenantEdit::Address),
        4 => select(vec![TenantEdit::ClusterHeader, TenantEdit::Timeout, TenantEdit::Delete]),
    ];
    prop_oneof![
        20 => (0..3_usize, of_tenant.clone()).prop_map(|(tenant, edit)| Edit::One(tenant, edit)),
        3 => of_tenant.prop_map(Edit::EveryOther),
        3 => backend().prop_map(Edit::Add),
        3 => select(vec![Edit::Repair, Edit::ConfigSource, Edit::Port]),
    ]
}

fn histories() -> impl Strategy<Value = History> {
    let link = || {
        prop_oneof![
            10 => Just(Link::Open),
            3 => Just(Link::Stalled),
            2 => select(vec![Link::Reconnected, Link::Forgotten]),
        ]
    };
    let step = (
        vec(edits(), 1..4),
        [link(), link()],
        select(vec![15, 500, 3_000, 8_000, 40_000]),
    );
    let step = step.prop_map(|(edits, links, millis)| Step {
        edits,
        links,
        millis,
    });
    let tenants = prop_oneof![100 => 1..5_usize, 1 => Just(MANY)];
    let mux = || {
        select(vec![
            EnvoyMux::Delta,
            EnvoyMux::Delta,
            EnvoyMux::Legacy,
            EnvoyMux::Unified,
        ])
    };
    let parts = (
        select(Layout::ALL.to_vec()),
        tenants,
        [mux(), mux()],
        vec(edits(), 0..8),
        vec(step, 2..7),
    );
    parts.prop_map(|(layout, tenants, muxes, first, steps)| History {
        layout,
        tenants,
        muxes,
        first,
        steps,
    })
}

struct Fleet {
    gateway: Gateway,
    source: TestSource,
    proxies: Vec<Pair<Proxy>>,
}

impl Fleet {
    fn new(history: &History) -> Self {
        let source = TestSource::new();
        let config = SessionConfig::default().with_transitions(Transitions::Safe(times()));
        let node = Node::new("gateway").with_user_agent("envoy", "1.40.0");
        let setup = Setup::default().with_config(config).with_node(node);
        let mut proxies = Vec::new();
        for (mux, millis) in history.muxes.into_iter().zip([1, 10]) {
            let setup = setup.clone().with_latency(Duration::from_millis(millis));
            proxies.push(Pair::open(Proxy::new(mux), &source, setup));
        }
        Self {
            gateway: Gateway::new(history.layout, history.tenants),
            source,
            proxies,
        }
    }

    fn publish(&mut self, edits: &[Edit]) {
        let former_tenants = self.gateway.tenants.clone();
        for edit in edits {
            self.gateway.apply(*edit);
        }
        let before = self.source.snapshot().unwrap_or_else(Snapshot::empty);
        let mut builder = Snapshot::builder_from(&before);
        for ((url, name), message) in encoding::messages(&self.gateway) {
            for pair in &mut self.proxies {
                pair.client.learn(&message);
            }
            builder
                .insert(Resource::builder(url, name, message.bytes))
                .expect("names differ");
        }
        let snapshot = builder.build();
        let deleted = self.gateway.clusters_of_deleted_routes(&former_tenants);
        for pair in &mut self.proxies {
            let backends = &mut pair.client.deleted_backends;
            backends.extend(deleted.iter().map(|position| format!("c{position}").into()));
            backends.retain(|name| snapshot.lookup(&CLUSTER, name).present().is_none());
        }
        self.source.publish(snapshot);
    }

    fn advance(&mut self, links: [Link; 2], time: Duration) {
        for (pair, link) in self.proxies.iter_mut().zip(links) {
            pair.note(format_args!("publication, {link:?}"));
            pair.set_window(usize::MAX);
            match link {
                Link::Open => {}
                Link::Stalled => pair.set_window(0),
                Link::Reconnected => pair.connect(),
                Link::Forgotten => pair.connect_to(&self.source),
            }
            pair.advance(time);
            // Users see the reasons of a wait in the status, so these belong to the behaviour.
            for event in pair.take_events() {
                if matches!(
                    event,
                    Event::UpdateDelayed { .. }
                        | Event::RemovalDelayed { .. }
                        | Event::SteppedAside { .. }
                ) {
                    pair.note(format_args!("{event:?}"));
                }
            }
        }
    }
}

fn play(history: &History) -> Behaviour {
    let mut fleet = Fleet::new(history);
    fleet.publish(&[&history.first[..], &[Edit::Repair]].concat());
    fleet.advance([Link::Open; 2], secs(5));
    for step in &history.steps {
        fleet.publish(&step.edits);
        fleet.advance(step.links, Duration::from_millis(step.millis));
    }
    fleet.publish(&[Edit::Repair]);
    fleet.advance([Link::Open; 2], DRAIN * 2 + secs(120));

    let mut behaviour = Behaviour::without_probes(String::new());
    for (number, pair) in fleet.proxies.iter_mut().enumerate() {
        behaviour.conversation += &format!("== proxy {number}\n{}", pair.transcript());
        pair.client.count_failures(pair.now());
        behaviour.failed += pair.client.failed;
    }
    behaviour
}

#[test]
fn the_record_of_gateways_is_unchanged() {
    super::compare("gateways", 200, &histories(), play);
}

/// The first tenant leaves an aggregate cluster for a slow one, and its listener takes another address. Both are rare in `histories`.
#[test]
fn the_record_of_aggregates_and_addresses_is_unchanged() {
    let parts = (histories(), 0..4_usize);
    let inputs = parts.prop_map(|(mut history, address)| {
        history.layout = Layout::Listeners;
        history.tenants = 3;
        history
            .first
            .push(Edit::One(0, TenantEdit::Move(Backend::Aggregate)));
        history.steps.truncate(2);
        history.steps[0].edits.extend([
            Edit::One(0, TenantEdit::Move(Backend::Late)),
            Edit::One(0, TenantEdit::Address(address)),
        ]);
        history
    });
    super::compare("aggregates_and_addresses", 32, &inputs, play);
}

/// A wrong field number would hide a reference from the server, and the record would keep that mistake.
#[test]
fn the_server_and_the_simulated_envoy_read_the_same_references_of_a_gateway() {
    let config = SessionConfig::default();
    let histories = histories();
    for seed in 0..50 {
        let history = crate::seeded::value(&histories, seed);
        let mut gateway = Gateway::new(history.layout, history.tenants);
        for edit in history.first {
            gateway.apply(edit);
        }
        for ((url, name), message) in encoding::messages(&gateway) {
            let facts = config.references().facts(&url, &message.bytes.into());
            let found = facts
                .references()
                .iter()
                .map(|reference| reference.name().as_str());
            let keys = ["to", "idle", "eds", "rds", "sds", "ecds"];
            let written = keys.into_iter().flat_map(|key| values(&message.words, key));
            assert_eq!(
                BTreeSet::from_iter(found),
                BTreeSet::from_iter(written),
                "seed {seed}: {name}"
            );
        }
    }
}
