//! The metrics have no label for the group, because clients can choose their groups.

use std::sync::Arc;
use std::time::Duration;

use metrics::Unit;
use portolan_core::recording::{counter, describe_counter, describe_gauge, gauge};

use crate::{Cause, Outcome, Problem};

const TRANSLATIONS: &str = "portolan_translations_total";
const STUCK_GROUPS: &str = "portolan_stuck_groups";
const FROZEN: &str = "portolan_frozen_resources";
const AGE: &str = "portolan_unpublished_change_age_seconds";
const SOURCE_LAG: &str = "portolan_source_lag_seconds";
const SOURCE_PROBLEM: &str = "portolan_source_problem";

const OUTCOMES: [&str; 8] = [
    "published",
    "unchanged",
    "denied",
    "failed",
    "panicked",
    "timed_out",
    "not_tried",
    "no_such_group",
];

/// Creates the series of a loop, because a rate in Prometheus only includes the first event of a series that exists
/// before it.
pub(crate) fn register() {
    describe_counter!(TRANSLATIONS, "Translations of a group, by outcome");
    describe_gauge!(
        STUCK_GROUPS,
        "Groups that lack a change of the model, by cause"
    );
    describe_gauge!(
        FROZEN,
        "Assignments and secrets that no longer follow the model, summed over all groups"
    );
    describe_gauge!(
        AGE,
        Unit::Seconds,
        "Age of the oldest change of the model that a group lacks"
    );
    describe_gauge!(
        SOURCE_LAG,
        Unit::Seconds,
        "Time since a source last confirmed the served model"
    );
    describe_gauge!(SOURCE_PROBLEM, "1 while a source has this problem");
    for outcome in OUTCOMES {
        counter!(TRANSLATIONS, "outcome" => outcome).increment(0);
    }
    record_groups(&[], Duration::ZERO);
}

pub(crate) fn count(outcome: &Outcome) {
    let outcome = match outcome {
        Outcome::Published { .. } => "published",
        Outcome::Unchanged { .. } => "unchanged",
        Outcome::Denied(_) => "denied",
        Outcome::TranslateFailed(_) => "failed",
        Outcome::Panicked { .. } => "panicked",
        Outcome::TimedOut { .. } => "timed_out",
        Outcome::NotTried => "not_tried",
        Outcome::NoSuchGroup => "no_such_group",
        Outcome::Valid => return,
    };
    counter!(TRANSLATIONS, "outcome" => outcome).increment(1);
}

/// `waiting` is the age of the oldest change whose translation has not ended.
pub(crate) fn record_groups(problems: &[Problem], waiting: Duration) {
    for cause in Cause::ALL.into_iter().filter(|cause| !cause.is_in_source()) {
        let groups = problems.iter().filter(|problem| problem.cause == cause);
        gauge!(STUCK_GROUPS, "cause" => cause.name()).set(groups.count() as f64);
    }
    let frozen: usize = problems.iter().map(|problem| problem.frozen).sum();
    gauge!(FROZEN).set(frozen as f64);
    gauge!(AGE).set(
        problems
            .iter()
            .filter(|problem| !matches!(problem.cause, Cause::PartOmitted | Cause::NoSuchGroup))
            .map(Problem::age)
            .fold(waiting, Duration::max),
    );
}

pub(crate) fn record_source(source: &Arc<str>, lag: Duration, problem: Option<Cause>) {
    gauge!(SOURCE_LAG, "source" => Arc::clone(source)).set(lag);
    for cause in Cause::ALL.into_iter().filter(|cause| cause.is_in_source()) {
        gauge!(SOURCE_PROBLEM, "source" => Arc::clone(source), "cause" => cause.name())
            .set(u8::from(problem == Some(cause)));
    }
}
