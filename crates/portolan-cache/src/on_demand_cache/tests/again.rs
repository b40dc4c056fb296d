//! Names are resolved again after their source has changed.

use std::collections::BTreeMap;

use portolan_core::FailureCode;

use super::*;

fn found(name: &str, body: &str) -> Resolution {
    let resource = Resource::builder(CLUSTER, name, body.as_bytes().to_vec());
    Resolution::found(resource.build().unwrap())
}

/// The name without its group.
fn name_of(shown: &str) -> &str {
    shown.split_once(' ').unwrap().1
}

impl Bed {
    /// Answers resolutions until none is left, and returns their number.
    pub(super) fn answer_all(&self, now: Duration, answer: impl Fn(&str) -> Resolution) -> usize {
        let mut answered = 0;
        loop {
            let (resolve, ..) = self.steps(now);
            if resolve.is_empty() {
                return answered;
            }
            for (ticket, shown) in resolve {
                self.resolutions
                    .answer(ticket, answer(name_of(&shown)), now);
                answered += 1;
            }
        }
    }
}

/// A stream that has the resource `old`, and for which `new` does not exist.
fn resolved() -> (Bed, Stream) {
    let bed = bed(OnDemandLimits::default());
    let mut stream = bed.open("x");
    stream.subscribe(&["old", "new"]);
    bed.answer_all(SECOND, |name| match name {
        "old" => found(name, "1"),
        _ => Resolution::absent(),
    });
    (bed, stream)
}

#[test]
fn a_resource_appears_changes_and_is_deleted() {
    let (bed, stream) = resolved();
    bed.writer.resolve_again();
    assert_eq!([stream.sees("old"), stream.sees("new")], ["1", "-"]);
    assert_eq!(bed.answer_all(SECOND, |name| found(name, "2")), 2);
    assert_eq!([stream.sees("old"), stream.sees("new")], ["2", "2"]);
    bed.writer.resolve_again();
    bed.answer_all(SECOND, |_| Resolution::absent());
    assert_eq!([stream.sees("old"), stream.sees("new")], ["-", "-"]);
}

#[test]
fn a_predicate_selects_the_names_and_may_use_the_writer() {
    let (bed, stream) = resolved();
    bed.writer.resolve_again_if(|requested| {
        bed.writer.get(&requested.group).is_none() && requested.name.as_str() == "new"
    });
    assert_eq!(bed.answer_all(SECOND, |name| found(name, "2")), 1);
    assert_eq!([stream.sees("old"), stream.sees("new")], ["1", "2"]);
}

#[test]
fn an_equal_result_causes_no_publication() {
    let (bed, stream) = resolved();
    let generation = || stream.0.load().unwrap().generation();
    let before = generation();
    bed.writer
        .resolve_again_if(|requested| requested.name.as_str() == "old");
    assert_eq!(bed.answer_all(SECOND, |name| found(name, "1")), 1);
    assert_eq!(generation(), before);
}

#[test]
fn a_failed_resolution_keeps_the_previous_result_and_is_repeated() {
    let (bed, stream) = resolved();
    let unavailable = |_: &str| Resolution::failed(ResourceFailure::unavailable("down"));
    bed.writer.resolve_again();
    assert_eq!(bed.answer_all(SECOND, unavailable), 2);
    assert_eq!(bed.answer_all(SECOND * 11, unavailable), 2);
    assert_eq!(bed.answer_all(SECOND * 21, |_| found("other", "2")), 2);
    assert_eq!([stream.sees("old"), stream.sees("new")], ["1", "-"]);
    bed.answer_all(SECOND * 31, |name| found(name, "2"));
    assert_eq!([stream.sees("old"), stream.sees("new")], ["2", "2"]);
}

#[test]
fn a_deletion_or_revocation_replaces_the_previous_result() {
    for code in [FailureCode::NotFound, FailureCode::PermissionDenied] {
        let (bed, stream) = resolved();
        bed.writer.resolve_again();
        bed.answer_all(SECOND, |_| {
            Resolution::failed(ResourceFailure::new(code, "no"))
        });
        assert_eq!(stream.sees("old"), code.to_string());
    }
}

#[test]
fn a_resolution_that_runs_during_the_change_is_followed_by_another() {
    let bed = bed(OnDemandLimits::default());
    let mut stream = bed.open("x");
    stream.subscribe(&["od"]);
    let ticket = bed.resolve_one(SECOND);
    bed.writer.resolve_again();
    bed.writer.resolve_again();
    bed.resolutions.answer(ticket, found("od", "1"), SECOND);
    assert_eq!(stream.sees("od"), "1");
    assert_eq!(bed.answer_all(SECOND, |name| found(name, "2")), 1);
    assert_eq!(stream.sees("od"), "2");
}

#[test]
fn a_kept_result_without_a_subscription_is_released() {
    let bed = bed(OnDemandLimits::default());
    let mut stream = bed.open("x");
    stream.subscribe(&["before", "after"]);
    bed.answer_all(SECOND, |name| found(name, "1").keep(Keep::For(SECOND * 60)));
    stream.unsubscribe(&["before"]);
    bed.writer.resolve_again();
    stream.unsubscribe(&["after"]);
    let (resolve, _, released) = bed.steps(SECOND);
    assert_eq!(resolve, []);
    assert_eq!(released, ["x before", "x after"]);
}

#[test]
fn outdated_names_exceed_no_limit_and_leave_room_for_a_new_name() {
    let bed = bed(OnDemandLimits::default().with_at_once(4).with_waiting(8));
    let mut stream = bed.open("x");
    for number in 0..100 {
        stream.subscribe(&[&format!("n{number}")]);
        bed.answer_all(SECOND, |name| found(name, "1"));
    }
    bed.writer.resolve_again();
    let (running, ..) = bed.steps(SECOND);
    assert_eq!(running.len(), 2);
    stream.subscribe(&["new"]);
    let ticket = bed.resolve_one(SECOND);
    bed.resolutions.answer(ticket, found("new", "2"), SECOND);
    assert_eq!(stream.sees("new"), "2");

    // Each resolution takes a second, and the source changes each time. All together take far longer than the deadline.
    let mut running = running;
    for second in 2..=51 {
        for (ticket, shown) in running {
            bed.resolutions
                .answer(ticket, found(name_of(&shown), "2"), SECOND * second);
        }
        bed.writer.resolve_again();
        running = bed.steps(SECOND * second).0;
    }
    for number in 0..100 {
        assert_eq!(stream.sees(&format!("n{number}")), "2", "n{number}");
    }
}

#[test]
fn retries_and_expiries_use_half_of_the_slots_and_the_groups_take_turns() {
    let failed = Resolution::failed(ResourceFailure::unavailable("down"));
    let expiring = Resolution::absent().keep(Keep::For(SECOND * 10));
    for result in [failed, expiring] {
        let bed = bed(OnDemandLimits::default().with_at_once(4));
        let mut large = bed.open("x");
        let mut small = bed.open("y");
        large.subscribe(&["a", "b", "c", "d", "e"]);
        small.subscribe(&["a"]);
        bed.answer_all(SECOND, |_| result.clone());
        let (running, ..) = bed.steps(SECOND * 11);
        let mut names: Vec<_> = running.iter().map(|(_, name)| name.as_str()).collect();
        names.sort_unstable();
        assert_eq!(names, ["x a", "y a"]);
        large.subscribe(&["new"]);
        assert_eq!(bed.steps(SECOND * 11).0[0].1, "x new");
    }
}

/// Each resolution reads the source when it starts, and ends at a random later step.
#[test]
fn results_converge_on_the_source_after_any_history() {
    const NAMES: [&str; 5] = ["a", "b", "c", "d", "e"];
    for seed in 1..=200_u64 {
        let mut state = seed;
        let mut random = |below: usize| {
            state = state
                .wrapping_mul(6_364_136_223_846_793_005)
                .wrapping_add(1);
            usize::try_from(state >> 33).unwrap() % below
        };
        let bed = bed(OnDemandLimits::default().with_at_once(3));
        let mut stream = bed.open("x");
        let mut source = BTreeMap::from(NAMES.map(|name| (name, "0".to_owned())));
        let mut running = BTreeMap::new();
        let mut now = SECOND;
        for step in 1..80 {
            let name = NAMES[random(NAMES.len())];
            match random(7) {
                0 | 1 => stream.subscribe(&[name]),
                2 => stream.unsubscribe(&[name]),
                3 => {
                    source.insert(name, step.to_string());
                    bed.writer
                        .resolve_again_if(|requested| requested.name.as_str() == name);
                }
                4 => now += SECOND,
                _ => {
                    if let Some((ticket, resolution)) = running.pop_first() {
                        bed.resolutions.answer(ticket, resolution, now);
                    }
                }
            }
            let (resolve, cancelled, _) = bed.steps(now);
            running.retain(|ticket, _| !cancelled.contains(ticket));
            for (ticket, shown) in resolve {
                let name = name_of(&shown);
                let resolution = match random(6) {
                    0 => Resolution::failed(ResourceFailure::unavailable("down")),
                    1 => found(name, &source[name]).keep(Keep::For(SECOND * 600)),
                    _ => found(name, &source[name]),
                };
                running.insert(ticket, resolution);
            }
        }
        for (ticket, resolution) in running {
            bed.resolutions.answer(ticket, resolution, now);
        }
        stream.subscribe(&NAMES);
        bed.answer_all(now, |name| found(name, &source[name]));
        bed.answer_all(now + SECOND * 11, |name| found(name, &source[name]));
        for name in NAMES {
            assert_eq!(stream.sees(name), source[name], "seed {seed}, name {name}");
        }
        drop(stream);
        bed.writer.resolve_again();
        assert!(bed.writer.store_is_empty(), "seed {seed}");
    }
}
