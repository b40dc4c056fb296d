//! Checks the invariants that the module documents.

use std::assert_matches;

use portolan_core::well_known::CLUSTER;
use proptest::prelude::*;

use super::*;
use crate::on_demand_cache::resolution::{Keep, Resolution};

const NAMES: [&str; 4] = ["a", "b", "c", "d"];

#[derive(Clone, Debug)]
enum Action {
    Subscribe,
    Unsubscribe,
    /// Makes the name the only one in its group's base.
    Rebase,
    Next {
        seconds: u64,
    },
    Answer(Resolution),
    Revise(Resolution),
    Fail,
    Outdate,
}

fn resolutions() -> impl Strategy<Value = Resolution> {
    let aliased = Resource::builder(CLUSTER, "a", "body")
        .alias("b")
        .alias("c");
    let found = Resolution::found(aliased.build().unwrap());
    let results = prop_oneof![Just(found), Just(Resolution::absent())];
    let keeps = prop_oneof![
        Just(Keep::WhileSubscribed),
        Just(Keep::For(Duration::from_secs(8)))
    ];
    (results, keeps).prop_map(|(result, keep)| result.keep(keep))
}

fn actions() -> impl Strategy<Value = Action> {
    prop_oneof![
        3 => Just(Action::Subscribe),
        3 => Just(Action::Unsubscribe),
        1 => Just(Action::Rebase),
        3 => (0..3_u64).prop_map(|seconds| Action::Next { seconds }),
        4 => resolutions().prop_map(Action::Answer),
        2 => resolutions().prop_map(Action::Revise),
        1 => Just(Action::Fail),
        2 => Just(Action::Outdate),
    ]
}

fn apply(names: &mut Names<u8>, requested: RequestedName<u8>, action: Action) {
    let group = names.groups.get(&requested.group);
    let entry = group.and_then(|group| group.entries.get(&requested.key()));
    // Late calls can refer to a ticket that no longer exists.
    let ticket = entry.map_or(Ticket(0), |entry| entry.ticket);
    match action {
        Action::Subscribe => drop(names.subscribe(requested, false)),
        Action::Unsubscribe => drop(names.unsubscribe(&requested)),
        Action::Rebase => names.rebase(&requested.group, |_, name| *name == requested.name),
        Action::Next { seconds } => drop(names.next(names.now + Duration::from_secs(seconds))),
        Action::Answer(resolution) => drop(names.answer(ticket, resolution)),
        Action::Revise(resolution) => drop(names.revise(&requested, resolution)),
        Action::Fail => drop(names.fail(ticket)),
        Action::Outdate => drop(names.mark_outdated(ticket)),
    }
}

fn is_waiting(entry: &NameEntry) -> bool {
    matches!(entry.stage, Stage::Queued | Stage::Running)
}

fn check_entry(names: &Names<u8>, entry: &NameEntry) {
    let ticket = entry.ticket;
    assert_eq!(names.queue.contains(ticket), entry.stage == Stage::Queued);
    assert_eq!(names.idle.contains(ticket), entry.subscribers == 0);
    if let Some(at) = entry.timer {
        assert!(names.timers.contains(&(at, ticket)));
        assert_ne!(entry.stage, Stage::InBase);
    }
    if names.unstamped.contains(&ticket) {
        assert!(is_waiting(entry));
    } else if is_waiting(entry) {
        assert!(entry.timer.is_some());
    }
    if names.outdated.contains(ticket) {
        assert_matches!(entry.stage, Stage::Running | Stage::Known);
    }
}

fn check(names: &Names<u8>) {
    let mut entries = Vec::new();
    for (group_key, group) in &names.groups {
        assert!(!group.entries.is_empty());
        let waiting = group.entries.values().filter(|entry| is_waiting(entry));
        assert_eq!(group.waiting, waiting.count());
        for (key, entry) in &group.entries {
            let requested = &names.tickets[&entry.ticket];
            assert_eq!((&requested.group, &requested.key()), (group_key, key));
            check_entry(names, entry);
            entries.push(entry);
        }
    }
    let count =
        |counts: fn(&NameEntry) -> bool| entries.iter().filter(|entry| counts(entry)).count();
    assert_eq!(names.tickets.len(), entries.len());
    assert_eq!(names.waiting, count(is_waiting));
    assert_eq!(names.running, count(|entry| entry.stage == Stage::Running));
    assert_eq!(names.queue.len(), names.waiting - names.running);
    assert_eq!(names.timers.len(), count(|entry| entry.timer.is_some()));
    assert_eq!(names.idle.len(), count(|entry| entry.subscribers == 0));
    assert!(names.running <= names.limits.at_once());
    assert!(names.idle.len() <= names.limits.kept());
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(portolan_cases::count(1024)))]

    #[test]
    fn counters_queues_and_timers_agree_with_the_stages(
        history in prop::collection::vec((0..2_u8, 0..NAMES.len(), actions()), 0..200),
    ) {
        let limits = OnDemandLimits::default().with_at_once(2).with_waiting(5).with_kept(1);
        let mut names = Names::new(limits);
        for (group, name, action) in history {
            apply(&mut names, RequestedName::new(group, CLUSTER, NAMES[name].into()), action);
            check(&names);
        }
    }
}
