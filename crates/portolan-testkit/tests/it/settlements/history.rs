//! Seeded histories of publications, reconnects, restarts and stalls.

use std::ops::Range;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use portolan_core::internal::lock;
use portolan_core::{Generation, Node, Settlement};
use portolan_testkit::{EnvoyMux, Pair};
use proptest::prelude::*;

use super::kind::Kind;
use super::oracle::{Findings, Oracle};
use super::site::{self, Edit, Site};
use super::slow_client::{Gaps, Observed, SlowClient};
use crate::seeded;
use crate::transitions::harness::{DRAIN, secs, setup};

/// For each kind of client.
const ALL_HISTORIES: u32 = 5_000;
/// The same outside the nightly run.
const FEW_HISTORIES: u32 = 100;

/// This history of a delta Envoy shows a known limit: the removal of an assignment is NACKed and then lost, its cluster changes, and
/// the assignment returns unchanged. Envoy still claims that version, so the server does not re-send it.
const SEED_OF_LOST_REMOVAL: u32 = 2647;

const LATENCY: Duration = Duration::from_millis(1);

#[test]
fn a_delta_envoy_has_applied_each_acked_publication() {
    check(Kind::Envoy(EnvoyMux::Delta));
}

#[test]
fn a_sotw_envoy_has_applied_each_acked_publication() {
    check(Kind::Envoy(EnvoyMux::Legacy));
}

#[test]
fn an_envoy_with_the_unified_mux_has_applied_each_acked_publication() {
    check(Kind::Envoy(EnvoyMux::Unified));
}

#[test]
fn a_grpc_client_has_applied_each_acked_publication() {
    check(Kind::Grpc);
}

#[test]
fn each_grpc_job_has_applied_each_acked_publication_and_starts_without_a_delay() {
    check(Kind::GrpcJobs);
}

#[test]
fn an_envoy_with_a_static_listener_has_applied_each_acked_publication() {
    check(Kind::StaticListener(EnvoyMux::Delta));
    check(Kind::StaticListener(EnvoyMux::Legacy));
}

#[derive(Debug)]
struct History {
    gaps: Gaps,
    /// gRPC only: the order of its first requests.
    clusters_first: bool,
    /// The client connects with the first step.
    steps: Vec<Step>,
}

impl History {
    fn may_delete_nacked_listener(&self) -> bool {
        let edits = || self.steps.iter().flat_map(|step| &step.edits);
        edits().any(|edit| matches!(edit, Edit::Break(site::Kind::Listener, _)))
            && edits().any(|edit| matches!(edit, Edit::ToggleListener(_)))
    }
}

#[derive(Debug)]
struct Step {
    edits: Vec<Edit>,
    link: Link,
    /// The time until the next step.
    pause: Duration,
}

#[derive(Clone, Copy, Debug)]
enum Link {
    Stable,
    /// The transport takes one response, and no further one for a second. The server reads requests meanwhile.
    Stalls,
    /// The client is disconnected during the publication.
    Reconnects,
    /// The stream ends this long after the publication.
    Cut(Duration),
    /// Like `Reconnects`, to a server that does not know the previous stream.
    Restarts,
}

fn millis(choices: &'static [u64]) -> impl Strategy<Value = Duration> + Clone {
    prop::sample::select(choices).prop_map(Duration::from_millis)
}

/// The gaps between requests stay below the time limits, because a slower client is a documented limit.
fn histories(kind: Kind) -> impl Strategy<Value = History> {
    let opening = if kind.is_envoy() {
        millis(&[0, 5, 300, 2_000])
    } else {
        millis(&[0, 5, 300, 900])
    };
    let link = prop_oneof![
        4 => Just(Link::Stable),
        2 => Just(Link::Stalls),
        2 => Just(Link::Reconnects),
        2 => millis(&[0, 1, 2, 100, 3_000]).prop_map(Link::Cut),
        1 => Just(Link::Restarts),
    ];
    let edits = prop::collection::vec(Edit::strategy(), 0..3).prop_map(|edits| edits.concat());
    let step = (edits, link, millis(&[1, 50, 500, 1_500, 7_000, 40_000]))
        .prop_map(|(edits, link, pause)| Step { edits, link, pause });
    let steps = prop::collection::vec(step, 2..7);
    let gaps = (opening, millis(&[0, 5, 200]), any::<bool>()).prop_map(
        |(opening, later, splits_names)| Gaps {
            opening,
            later,
            splits_names,
        },
    );
    (gaps, any::<bool>(), steps).prop_map(|(gaps, clusters_first, steps)| History {
        gaps,
        clusters_first,
        steps,
    })
}

/// The range in `PORTOLAN_SEEDS`, such as `7..8`, or else the first seeds.
fn seeds() -> Range<u32> {
    if let Ok(seeds) = std::env::var("PORTOLAN_SEEDS") {
        let (first, end) = seeds.split_once("..").expect("PORTOLAN_SEEDS is a range");
        return first.parse().expect("a seed")..end.parse().expect("a seed");
    }
    if portolan_cases::is_full_run() {
        return 0..ALL_HISTORIES;
    }
    0..FEW_HISTORIES
}

fn check(kind: Kind) {
    let count = seeds().len();
    let histories = histories(kind);
    let mut settlements = 0;
    let mut early_acks = 0;
    let mut failures = Vec::new();
    for seed in seeds() {
        let history = seeded::value(&histories, seed);
        let mut run = Run::new(kind, &history);
        let last = run.play(&history);
        let findings = run.oracle.take_findings();
        settlements += findings.settlements;
        early_acks += findings.early_acks;
        let is_delta = matches!(
            kind,
            Kind::Envoy(EnvoyMux::Delta) | Kind::StaticListener(EnvoyMux::Delta)
        );
        if is_delta && seed == SEED_OF_LOST_REMOVAL {
            assert!(
                !findings.false_acks.is_empty(),
                "the limit no longer applies"
            );
            continue;
        }
        if let Some(fault) = fault(kind, &history, &findings, last) {
            println!("{kind:?}, seed {seed}: {fault}");
            let events = run.pair.take_events();
            let last_events = &events[events.len().saturating_sub(20)..];
            let transcript = format!("{}{last_events:?}", run.pair.transcript());
            failures.push(format!("seed {seed}: {fault}\n{history:?}\n{transcript}"));
        }
    }
    failures.sort_by_key(String::len);
    assert!(
        failures.is_empty(),
        "{} of {count} histories fail. The shortest ones:\n{}",
        failures.len(),
        failures[..failures.len().min(5)].join("\n")
    );
    println!(
        "{kind:?}: {settlements} true settlements and {early_acks} earlier ACKs in {count} histories"
    );
}

/// `last` is the publication on which the stream must settle in the end.
fn fault(kind: Kind, history: &History, findings: &Findings, last: Generation) -> Option<String> {
    if let Some(false_ack) = findings.false_acks.first() {
        return Some(false_ack.clone());
    }
    if findings.longest_silence > kind.time_limit() + LATENCY {
        return Some(format!("answered after {:?}", findings.longest_silence));
    }
    if findings.longest_start > LATENCY {
        return Some(format!("started after {:?}", findings.longest_start));
    }
    if findings.last_answered != Some(last) {
        return Some(format!("has last answered {:?}", findings.last_answered));
    }
    // A known limit: gRPC may keep a deleted listener, so after its NACK, the removal of its routes is delayed without an end.
    if !kind.is_envoy() && history.may_delete_nacked_listener() {
        return None;
    }
    // The simulated unified mux NACKs valid secrets when a draining listener's secret is deleted, and not in Envoy's words.
    let may_reject = matches!(kind, Kind::Envoy(EnvoyMux::Unified));
    let is_final = |settlement: Settlement| {
        settlement.generation() == last && (may_reject || !settlement.is_rejecting())
    };
    if !findings.last_settlement.is_some_and(is_final) {
        return Some(format!("ends with {:?}", findings.last_settlement));
    }
    None
}

struct Run {
    site: Site,
    client: Arc<Mutex<Observed>>,
    oracle: Oracle,
    pair: Pair<SlowClient>,
}

impl Run {
    fn new(kind: Kind, history: &History) -> Self {
        let observed = Arc::new(Mutex::new(Observed {
            kind,
            simulated: kind.start(history.clusters_first),
            is_new_process: false,
            now: Duration::ZERO,
            last_activity: Duration::ZERO,
        }));
        let oracle = Oracle::new(&observed);
        let node = Node::new("client").with_user_agent(kind.user_agent(), "1.40.0");
        let setup = setup().with_node(node).with_latency(LATENCY);
        Self {
            site: Site::new(kind),
            pair: Pair::open(SlowClient::new(&observed, history.gaps), &oracle, setup),
            client: observed,
            oracle,
        }
    }

    /// Plays the steps, and then repairs the site. Returns that last publication.
    fn play(&mut self, history: &History) -> Generation {
        for step in &history.steps {
            for edit in &step.edits {
                self.site.apply(*edit);
            }
            self.pair.note(format!("{:?} {:?}", step.edits, step.link));
            self.oracle.publish(self.pair.now(), self.site.snapshot());
            self.disturb(step.link);
            self.pair.advance(step.pause);
        }
        self.site.repair();
        self.pair.note("repair");
        let last = self.oracle.publish(self.pair.now(), self.site.snapshot());
        self.pair.advance(DRAIN * 2 + secs(120));
        last
    }

    fn disturb(&mut self, link: Link) {
        let pair = &mut self.pair;
        if let Link::Cut(after) = link {
            pair.advance(after);
        }
        // A known limit: the requests of such an Envoy look like those of one that gets its clusters from elsewhere.
        let is_warming = lock(&self.client).warms_without_listeners();
        let is_job = matches!(lock(&self.client).kind, Kind::GrpcJobs);
        match link {
            Link::Stable => {}
            Link::Stalls => {
                pair.set_window(1);
                pair.advance(Duration::ZERO);
                pair.set_window(0);
                pair.advance(secs(1));
                pair.set_window(usize::MAX);
                lock(&self.client).last_activity = pair.now();
            }
            Link::Reconnects | Link::Cut(_) | Link::Restarts if is_warming => {}
            Link::Reconnects | Link::Cut(_) | Link::Restarts if is_job => {
                let mut client = lock(&self.client);
                // A new process has no earlier requests to repeat, so their order does not matter.
                let clusters_first = false;
                client.simulated = client.kind.start(clusters_first);
                client.is_new_process = true;
                drop(client);
                pair.connect_to(&self.oracle);
            }
            Link::Reconnects | Link::Cut(_) => pair.connect(),
            Link::Restarts => pair.connect_to(&self.oracle),
        }
    }
}
