//! Tests of waits. `replies.rs` tests the status of a part.

mod replies;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use portolan_core::internal::{Blame, ClientProgress, RejectedVersion, TypeNack, TypeProgress};
use portolan_core::well_known::{CLUSTER, LISTENER};
use portolan_core::{RejectedResource, Resource, Settlement, TypeUrl};
use proptest::prelude::*;
use tokio::time::timeout;

use super::*;

const FOREVER: Duration = Duration::from_hours(1);

type Tracker = DeliveryTracker<&'static str>;
type Outcomes = BTreeMap<Arc<str>, NodeOutcome>;

impl Tracker {
    fn settled(&self, group: &&'static str, view: ViewId, settlement: Settlement) {
        let progress = GroupProgress {
            settlement: Some(settlement),
            ..GroupProgress::default()
        };
        self.turn_ended(group, view, &progress);
    }

    async fn wait(
        &self,
        group: &&'static str,
        generation: Generation,
        deadline: Duration,
    ) -> Outcomes {
        let wait = self.begin(&WaitScope::groups([*group]));
        wait.set_target(group, generation, None);
        let _elapsed = timeout(deadline, wait.settled()).await;
        wait.end().remove(group).unwrap_or_default().nodes
    }
}

fn generation(number: u64) -> Generation {
    (0..number).fold(Generation::default(), |generation, _| generation.next())
}

fn open(tracker: &Tracker, view: u64, node: &str) {
    tracker.opened(&"g", ViewId::new(view), &Node::new(node));
}

fn close(tracker: &Tracker, view: u64) {
    tracker.closed(&"g", ViewId::new(view));
}

fn settle(tracker: &Tracker, view: u64, number: u64, rejecting: bool) {
    let settlement = Settlement::new(generation(number), rejecting);
    tracker.settled(&"g", ViewId::new(view), settlement);
}

/// The progress in a type whose resource `x` is invalid.
fn rejecting(url: TypeUrl, message: Option<&str>) -> TypeProgress {
    let message = message.map(Arc::from);
    let mut progress = TypeProgress::new(url.clone(), None);
    progress.rejected.push(RejectedVersion {
        listed: RejectedResource::new(url.clone(), "x".into(), Blame::Invalid, message),
        version: Resource::builder(url, "x", Vec::new()).build().unwrap(),
        is_removed: false,
    });
    progress
}

fn settle_rejecting(tracker: &Tracker, view: u64, number: u64, types: Vec<TypeProgress>) {
    let client = ClientProgress {
        types,
        ..ClientProgress::default()
    };
    let progress = GroupProgress {
        settlement: Some(Settlement::new(generation(number), true)),
        client: Some(&Arc::new(client)),
        ..GroupProgress::default()
    };
    tracker.turn_ended(&"g", ViewId::new(view), &progress);
}

fn begin(tracker: &Tracker, number: u64) -> Wait<'_, &'static str> {
    let wait = tracker.begin(&WaitScope::all());
    wait.set_target(&"g", generation(number), None);
    wait
}

fn end(wait: Wait<'_, &'static str>) -> Outcomes {
    wait.end().remove("g").unwrap_or_default().nodes
}

fn is_over(wait: &Wait<'_, &'static str>) -> bool {
    let mut settled = std::pin::pin!(wait.pending.all_complete());
    let mut context = std::task::Context::from_waker(std::task::Waker::noop());
    settled.as_mut().poll(&mut context).is_ready()
}

fn nacked(rejections: &[(&TypeUrl, &str)]) -> NodeOutcome {
    let rejections = rejections.iter();
    NodeOutcome::Nacked {
        rejections: rejections
            .map(|(url, text)| Rejection::new((*url).clone(), *text))
            .collect(),
    }
}

#[test]
fn a_node_is_acked_when_all_its_streams_acked() {
    let tracker = Tracker::new();
    open(&tracker, 1, "a");
    open(&tracker, 2, "a");
    settle(&tracker, 1, 3, false);
    let wait = begin(&tracker, 3);
    assert!(!is_over(&wait));
    settle(&tracker, 2, 3, false);
    assert!(is_over(&wait));
    assert_eq!(end(wait)["a"], NodeOutcome::Acked);
}

#[test]
fn an_ack_from_before_the_wait_counts() {
    let tracker = Tracker::new();
    open(&tracker, 1, "a");
    settle(&tracker, 1, 3, false);
    let wait = begin(&tracker, 3);
    assert!(is_over(&wait));
    assert_eq!(end(wait)["a"], NodeOutcome::Acked);
}

#[test]
fn settling_on_an_older_publication_does_not_count() {
    let tracker = Tracker::new();
    open(&tracker, 1, "a");
    settle(&tracker, 1, 2, false);
    let wait = begin(&tracker, 3);
    settle(&tracker, 1, 2, true);
    assert!(!is_over(&wait));
    assert_eq!(end(wait)["a"], NodeOutcome::Pending);
}

#[test]
fn a_node_that_skips_the_publication_is_superseded() {
    let tracker = Tracker::new();
    open(&tracker, 1, "a");
    let wait = begin(&tracker, 3);
    settle_rejecting(&tracker, 1, 5, vec![rejecting(CLUSTER, Some("no"))]);
    assert!(is_over(&wait));
    let expected = NodeOutcome::Superseded {
        by: generation(5),
        rejections: vec![Rejection::new(CLUSTER, "no")],
    };
    assert_eq!(end(wait)["a"], expected);
}

#[test]
fn the_first_settlement_of_each_stream_counts() {
    let tracker = Tracker::new();
    open(&tracker, 1, "a");
    open(&tracker, 2, "a");
    let wait = begin(&tracker, 3);
    settle(&tracker, 1, 3, false);
    settle(&tracker, 1, 4, true);
    settle(&tracker, 2, 3, false);
    settle(&tracker, 2, 4, true);
    assert_eq!(end(wait)["a"], NodeOutcome::Acked);
}

#[test]
fn a_nack_on_one_stream_makes_the_node_nacked() {
    let tracker = Tracker::new();
    for view in 1..=3 {
        open(&tracker, view, "a");
    }
    let wait = begin(&tracker, 3);
    settle(&tracker, 1, 3, false);
    settle_rejecting(
        &tracker,
        2,
        3,
        vec![rejecting(CLUSTER, Some("no such filter"))],
    );
    assert!(is_over(&wait));
    settle(&tracker, 3, 4, false);
    assert_eq!(end(wait)["a"], nacked(&[(&CLUSTER, "no such filter")]));
}

#[test]
fn a_reconnected_node_counts() {
    let tracker = Tracker::new();
    open(&tracker, 1, "a");
    let wait = begin(&tracker, 3);
    close(&tracker, 1);
    assert!(!is_over(&wait), "the node may reconnect");
    open(&tracker, 2, "a");
    settle(&tracker, 2, 3, false);
    assert!(is_over(&wait));
    assert_eq!(end(wait)["a"], NodeOutcome::Acked);
}

#[test]
fn a_node_that_does_not_reconnect_is_reported_as_gone() {
    let tracker = Tracker::new();
    open(&tracker, 1, "a");
    open(&tracker, 2, "b");
    let wait = begin(&tracker, 3);
    settle(&tracker, 2, 3, false);
    close(&tracker, 1);
    close(&tracker, 2);
    let outcomes = end(wait);
    assert_eq!(outcomes["a"], NodeOutcome::Disconnected);
    assert_eq!(
        outcomes["b"],
        NodeOutcome::Acked,
        "the node ACKed the publication before it disconnected"
    );
    assert_eq!(tracker.groups.len(), 0);
}

#[test]
fn closed_streams_are_ignored() {
    let tracker = Tracker::new();
    open(&tracker, 1, "a");
    open(&tracker, 2, "a");
    let wait = begin(&tracker, 3);
    settle(&tracker, 1, 3, false);
    close(&tracker, 2);
    assert!(is_over(&wait));
    assert_eq!(end(wait)["a"], NodeOutcome::Acked);
}

#[test]
fn nodes_that_connect_during_the_wait_are_ignored() {
    let tracker = Tracker::new();
    open(&tracker, 1, "a");
    let wait = begin(&tracker, 3);
    open(&tracker, 2, "b");
    settle(&tracker, 1, 3, false);
    assert!(is_over(&wait));
    assert_eq!(end(wait).len(), 1);
}

#[test]
fn a_scope_selects_all_nodes_or_groups_or_node_ids() {
    let tracker = Tracker::new();
    for (view, (group, node)) in [("g", "a"), ("g", "b"), ("h", "b"), ("i", "c")]
        .into_iter()
        .enumerate()
    {
        tracker.opened(&group, ViewId::new(view as u64), &Node::new(node));
    }
    let in_scope = |scope: WaitScope<&'static str>| -> Vec<String> {
        let outcomes = tracker.begin(&scope).end().into_iter();
        let nodes = outcomes.flat_map(|(group, outcome)| {
            outcome
                .nodes
                .into_keys()
                .map(move |node| format!("{group}/{node}"))
        });
        nodes.collect()
    };
    assert_eq!(in_scope(WaitScope::all()), ["g/a", "g/b", "h/b", "i/c"]);
    assert_eq!(in_scope(WaitScope::groups(["g", "x"])), ["g/a", "g/b"]);
    assert_eq!(in_scope(WaitScope::nodes(["b", "x"])), ["g/b", "h/b"]);
    assert!(in_scope(WaitScope::nodes([""; 0])).is_empty());
}

#[tokio::test(start_paused = true)]
async fn a_wait_ends_with_the_last_node_or_the_deadline() {
    let tracker = Arc::new(Tracker::new());
    open(&tracker, 1, "a");
    let waiting = tokio::spawn({
        let tracker = Arc::clone(&tracker);
        async move { tracker.wait(&"g", generation(1), FOREVER).await }
    });
    tokio::task::yield_now().await;
    settle(&tracker, 1, 1, false);
    assert_eq!(waiting.await.unwrap()["a"], NodeOutcome::Acked);
    let outcomes = tracker.wait(&"g", generation(2), FOREVER).await;
    assert_eq!(outcomes["a"], NodeOutcome::Pending);
    assert!(
        tracker
            .wait(&"unknown", generation(1), FOREVER)
            .await
            .is_empty()
    );
}

#[test]
fn dropping_a_wait_removes_it() {
    let tracker = Tracker::new();
    open(&tracker, 1, "a");
    drop(begin(&tracker, 1));
    close(&tracker, 1);
    assert_eq!(tracker.groups.len(), 0);
}

#[test]
fn a_skipped_group_does_not_delay_the_wait() {
    let tracker = Tracker::new();
    open(&tracker, 1, "a");
    let wait = begin(&tracker, 1);
    wait.end_of(&"g");
    assert!(is_over(&wait));
    assert!(end(wait).is_empty());
}

#[test]
fn a_settlement_keeps_the_last_nacks_of_the_types_that_it_rejects() {
    let tracker = Tracker::new();
    open(&tracker, 1, "a");
    let with_nack = |mut progress: TypeProgress, message: &str| {
        progress.last_nack = Some(TypeNack {
            message: message.into(),
            sent_in: generation(1),
            is_decisive: false,
        });
        progress
    };
    let clusters = with_nack(rejecting(CLUSTER, None), "new");
    let listeners = with_nack(TypeProgress::new(LISTENER, None), "port in use");
    settle_rejecting(&tracker, 1, 1, vec![clusters, listeners]);
    assert_eq!(end(begin(&tracker, 1))["a"], nacked(&[(&CLUSTER, "new")]));

    let corrected = GroupProgress {
        client: Some(&Arc::default()),
        ..GroupProgress::default()
    };
    tracker.turn_ended(&"g", ViewId::new(1), &corrected);
    assert_eq!(end(begin(&tracker, 1))["a"], nacked(&[(&CLUSTER, "new")]));

    settle(&tracker, 1, 3, false);
    settle(&tracker, 1, 4, true);
    assert_eq!(end(begin(&tracker, 4))["a"], nacked(&[]));
}

#[test]
fn concurrent_streams_and_waits_leave_no_state() {
    let tracker = Tracker::new();
    let groups = ["g", "h", "i"];
    std::thread::scope(|scope| {
        for thread in 0..4_u64 {
            let tracker = &tracker;
            scope.spawn(move || {
                for round in 0..500 {
                    let view = ViewId::new(thread * 1000 + round);
                    let group = groups[(thread + round) as usize % groups.len()];
                    tracker.opened(&group, view, &Node::new(format!("n{}", round % 7)));
                    for number in 1..4 {
                        tracker.settled(&group, view, Settlement::new(generation(number), false));
                    }
                    tracker.closed(&group, view);
                }
            });
            scope.spawn(move || {
                for _ in 0..500 {
                    let wait = tracker.begin(&WaitScope::all());
                    for group in wait.groups() {
                        wait.set_target(group, generation(thread % 4), None);
                    }
                    let over = is_over(&wait);
                    let mut outcomes = wait
                        .end()
                        .into_values()
                        .flat_map(|group| group.nodes.into_values());
                    assert!(!over || outcomes.all(|outcome| outcome.is_accepted()));
                }
            });
        }
    });
    assert_eq!(tracker.groups.len(), 0);
}

#[derive(Clone, Debug)]
enum Step {
    Open(usize),
    Close(usize),
    Settle {
        view: usize,
        skip: u64,
        rejecting: bool,
    },
    Publish,
    Begin,
    SetTarget(usize),
}

fn step() -> impl Strategy<Value = Step> {
    let view = any::<usize>();
    prop_oneof![
        2 => (0..NODES.len()).prop_map(Step::Open),
        2 => view.prop_map(Step::Close),
        6 => (view, 0..3_u64, any::<bool>())
            .prop_map(|(view, skip, rejecting)| Step::Settle { view, skip, rejecting }),
        2 => Just(Step::Publish),
        1 => Just(Step::Begin),
        2 => view.prop_map(Step::SetTarget),
    ]
}

const NODES: [&str; 3] = ["a", "b", "c"];

/// A wait, its nodes, and the publication and step of its target.
type Waiting<'a> = (
    Wait<'a, &'static str>,
    BTreeSet<&'static str>,
    Option<(u64, usize)>,
);

/// The history of a stream, by step numbers.
#[derive(Debug)]
struct History {
    node: &'static str,
    opened: usize,
    closed: usize,
    settled: Vec<(usize, u64, bool)>,
}

impl History {
    fn is_open(&self, at: usize) -> bool {
        self.opened <= at && at < self.closed
    }

    /// The first settlement on `target` or a newer publication that a wait with this target observes until step `at`.
    fn settlement(&self, target: u64, aimed: usize, at: usize) -> Option<(u64, bool)> {
        let before = self.settled.iter().rev().find(|(step, ..)| *step <= aimed);
        let after = self
            .settled
            .iter()
            .filter(|(step, ..)| aimed < *step && *step <= at);
        let far_enough = |(_, number, _): &&(usize, u64, bool)| *number >= target;
        let settlement = before.into_iter().chain(after).find(far_enough);
        settlement.map(|(_, number, rejecting)| (*number, *rejecting))
    }
}

/// Computes the outcome for a node from the histories of all streams.
fn expected(histories: &[History], node: &str, aimed: Option<(u64, usize)>, now: usize) -> String {
    let streams: Vec<_> = histories
        .iter()
        .filter(|history| history.node == node)
        .collect();
    if let Some((target, aimed)) = aimed {
        for at in aimed..=now {
            let open: Vec<_> = streams
                .iter()
                .filter(|history| history.is_open(at))
                .collect();
            let has_nacked =
                |history: &&&History| history.settlement(target, aimed, at) == Some((target, true));
            if open.iter().any(has_nacked) {
                return "NACKed".to_owned();
            }
            let settlements: Option<Vec<_>> = open
                .iter()
                .map(|history| history.settlement(target, aimed, at))
                .collect();
            let Some(settlements) = settlements.filter(|settlements| !settlements.is_empty())
            else {
                continue;
            };
            let newest = settlements
                .iter()
                .map(|settlement| settlement.0)
                .max()
                .unwrap_or(target);
            if newest > target {
                return format!("superseded by {newest}");
            }
            return "ACKed".to_owned();
        }
    }
    match streams.iter().any(|history| history.is_open(now)) {
        true => "pending".to_owned(),
        false => "disconnected".to_owned(),
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(portolan_cases::count(1024)))]

    #[test]
    fn every_outcome_matches_the_stream_histories(steps in prop::collection::vec(step(), 0..80)) {
        let tracker = Tracker::new();
        let mut histories: Vec<History> = Vec::new();
        let mut waits: Vec<Waiting<'_>> = Vec::new();
        let (mut newest, mut now) = (1, 0);
        for step in steps {
            now += 1;
            let open: Vec<_> = (0..histories.len()).filter(|at| histories[*at].is_open(now)).collect();
            let pick = |index: usize| open.get(index % open.len().max(1)).copied();
            match step {
                Step::Open(node) => {
                    self::open(&tracker, histories.len() as u64, NODES[node]);
                    histories.push(History { node: NODES[node], opened: now, closed: usize::MAX, settled: Vec::new() });
                }
                Step::Close(index) => if let Some(at) = pick(index) {
                    close(&tracker, at as u64);
                    histories[at].closed = now;
                },
                Step::Settle { view, skip, rejecting } => if let Some(at) = pick(view) {
                    let last = histories[at].settled.last().map_or(1, |last| last.1);
                    let number = (last + skip).min(newest);
                    settle(&tracker, at as u64, number, rejecting);
                    histories[at].settled.push((now, number, rejecting));
                },
                Step::Publish => newest += 1,
                Step::Begin => {
                    let nodes = open.iter().map(|at| histories[*at].node).collect();
                    waits.push((tracker.begin(&WaitScope::all()), nodes, None));
                }
                Step::SetTarget(index) => {
                    let without_target = waits.iter_mut().filter(|(.., aimed)| aimed.is_none());
                    let mut without_target: Vec<_> = without_target.collect();
                    let at = index % without_target.len().max(1);
                    if let Some((wait, _, aimed)) = without_target.get_mut(at) {
                        wait.set_target(&"g", generation(newest), None);
                        *aimed = Some((newest, now));
                    }
                }
            }
        }
        for (wait, nodes, aimed) in waits {
            let over = is_over(&wait);
            let outcomes = wait.end().remove("g").unwrap_or_default().nodes;
            let found: BTreeMap<_, _> = outcomes.iter().map(|(node, outcome)| {
                let text = outcome.to_string();
                (&**node, text.split(',').next().unwrap_or_default().to_owned())
            }).collect();
            let expected: BTreeMap<_, _> =
                nodes.iter().map(|node| (*node, expected(&histories, node, aimed, now))).collect();
            prop_assert_eq!(over, expected.values().all(|outcome| !["pending", "disconnected"].contains(&&**outcome)));
            prop_assert_eq!(found, expected);
        }
        for at in (0..histories.len()).filter(|at| histories[*at].is_open(now)) {
            close(&tracker, at as u64);
        }
        prop_assert_eq!(tracker.groups.len(), 0, "the tracker has streams or waits left");
    }
}
