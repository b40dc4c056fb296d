//! Resolutions that end without an answer of the source.

use std::fmt::{Debug, Write};

use tracing::field::Field;
use tracing::span::{Attributes, Id, Record};
use tracing::{Event, Metadata, Subscriber};

use super::*;

fn unavailable() -> Resolution {
    Resolution::failed(ResourceFailure::unavailable("down"))
}

/// `NOT_FOUND` would take the resource from a client that has kept it over a restart.
#[test]
fn an_unavailable_name_does_not_become_missing_without_an_answer() {
    let bed = bed(OnDemandLimits::default().with_waiting(1));
    let mut stream = bed.open("x");
    stream.subscribe(&["od"]);
    let ticket = bed.resolve_one(SECOND);
    bed.resolutions.answer(ticket, unavailable(), SECOND);

    assert_eq!(bed.resolve_one(SECOND * 11), ticket);
    assert_eq!(bed.steps(SECOND * 15).1, [ticket]);
    assert_eq!(stream.sees("od"), "UNAVAILABLE", "after the deadline");

    assert_eq!(bed.resolve_one(SECOND * 25), ticket);
    bed.resolutions.fail(ticket, SECOND * 25);
    assert_eq!(stream.sees("od"), "UNAVAILABLE", "after a panic");

    stream.subscribe(&["other"]);
    stream.subscribe(&["beyond the limit"]);
    assert_eq!(stream.sees("beyond the limit"), "UNAVAILABLE");
}

#[test]
fn a_change_during_a_resolution_is_resolved_as_soon_as_that_fails() {
    for end in ["error", "panic", "deadline"] {
        let bed = bed(OnDemandLimits::default());
        let mut stream = bed.open("x");
        stream.subscribe(&["od"]);
        let ticket = bed.resolve_one(SECOND);
        bed.writer.resolve_again();
        match end {
            "error" => bed.resolutions.answer(ticket, unavailable(), SECOND * 5),
            "panic" => bed.resolutions.fail(ticket, SECOND * 5),
            _ => {}
        }
        assert_eq!(bed.steps(SECOND * 5).0.len(), 1, "{end}");
        // Without a further change, the next failure waits for the retry.
        assert_eq!(bed.steps(SECOND * 9), (vec![], vec![ticket], vec![]));
        assert_eq!(bed.resolutions.deadline(), Some(SECOND * 19), "{end}");
    }
}

/// Collects the fields of each event.
#[derive(Default)]
struct Lines(Mutex<Vec<String>>);

impl Subscriber for Lines {
    fn enabled(&self, _: &Metadata<'_>) -> bool {
        true
    }

    fn event(&self, event: &Event<'_>) {
        let mut line = String::new();
        event.record(&mut |field: &Field, value: &dyn Debug| {
            write!(line, "{field}={value:?} ").unwrap();
        });
        lock(&self.0).push(line);
    }

    fn new_span(&self, _: &Attributes<'_>) -> Id {
        Id::from_u64(1)
    }

    fn record(&self, _: &Id, _: &Record<'_>) {}

    fn record_follows_from(&self, _: &Id, _: &Id) {}

    fn enter(&self, _: &Id) {}

    fn exit(&self, _: &Id) {}
}

#[test]
fn each_reason_of_a_failure_is_logged_once_per_minute() {
    // With a subscriber for this thread alone, another test could disable the event by reaching it first.
    let lines = Arc::new(Lines::default());
    tracing::subscriber::set_global_default(Arc::clone(&lines)).unwrap();
    let take = || {
        let mut taken = std::mem::take(&mut *lock(&lines.0));
        taken.retain(|line| line.contains(r#"group="logged""#));
        taken
    };
    let bed = bed(OnDemandLimits::default().with_waiting(12));
    let mut stream = bed.open("logged");
    stream.subscribe(&["a", "b", "c", "d", "e", "f", "over", "over too"]);
    let (running, ..) = bed.steps(SECOND);
    let answer = |at: usize, resolution| bed.resolutions.answer(running[at].0, resolution, SECOND);
    answer(0, Resolution::absent());
    answer(1, Resolution::failed(ResourceFailure::not_found("no")));
    answer(2, unavailable());
    answer(3, Resolution::found(cluster("other", b"1")));
    bed.resolutions.fail(running[4].0, SECOND);
    bed.steps(SECOND * 5);
    let logged = take();
    let expected = [
        ("over", "too many names"),
        ("c", "down"),
        ("d", "neither the requested name"),
        ("e", "panicked"),
        ("f", "not resolved in time"),
    ];
    assert_eq!(logged.len(), expected.len(), "{logged:#?}");
    for (name, text) in expected {
        let name = format!("name={name:?}");
        let is_expected = |line: &String| line.contains(&name) && line.contains(text);
        assert!(logged.iter().any(is_expected), "{name}: {logged:#?}");
    }

    // All six names are retried, and exceed the deadline.
    assert_eq!(bed.steps(SECOND * 20).0.len(), 6);
    bed.steps(SECOND * 24);
    assert_eq!(take(), [""; 0]);
    bed.steps(SECOND * 60);
    bed.steps(SECOND * 64);
    let logged = take();
    assert_eq!(logged.len(), 1, "{logged:#?}");
    assert!(logged[0].contains("suppressed=6"), "{logged:#?}");
}

#[test]
fn the_limits_set_when_a_lookup_fails_and_when_it_is_retried() {
    let defaults = OnDemandLimits::default;
    for (limits, fails_at, retried_at) in [
        (defaults(), 4, 14),
        (defaults().with_deadline(SECOND * 7), 7, 17),
        (defaults().with_retry_after(SECOND * 2), 4, 6),
    ] {
        let bed = bed(limits);
        let mut stream = bed.open("x");
        stream.subscribe(&["od"]);
        let ticket = bed.resolve_one(Duration::ZERO);

        bed.steps(SECOND * (fails_at - 1));
        assert_eq!(stream.sees("od"), "?");
        bed.steps(SECOND * fails_at);
        assert_eq!(stream.sees("od"), "UNAVAILABLE");

        let (too_early, ..) = bed.steps(SECOND * (retried_at - 1));
        assert_eq!(too_early, []);
        assert_eq!(bed.resolve_one(SECOND * retried_at), ticket);
    }
}
