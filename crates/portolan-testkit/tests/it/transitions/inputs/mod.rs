//! Secrets, runtime layers and endpoints change while a unit waits for a slow cluster.
//!
//! The judge sends probes through the resources that a simulated Envoy has applied. A result is *wrong* if no publication so far
//! gives it.
//!
//! | finding | meaning |
//! |---|---|
//! | `invented` | a probe has a wrong result that it does not have with ordered transitions |
//! | `lost` | a move beside renewals and rolling updates gives a probe a wrong result, such as a 503 |
//! | `unconverged` | the probes do not end with the results of the last publication |

mod encoding;
mod run;
mod site;

use std::time::Duration;

use portolan_engine::Transitions;
use portolan_testkit::EnvoyMux;
use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::{Index, select, subsequence};

use self::run::{History, Link, Run, Step, TICK};
use self::site::Edit::{
    self, AddService, FlipFlag, Input, Move, Renew, RollPods, ToggleVendor, User,
};
use self::site::{Health, PROBES, Probe, Restriction, Routes, Secrets, Topic};
use super::harness::{histories, secs, times};
use crate::record::{self, Behaviour};

const ROUTINE: [Edit; 4] = [Renew, FlipFlag, RollPods, ToggleVendor];

const TOPICS: [Topic; 9] = [
    Topic::Bundle(Restriction::Socket),
    Topic::Bundle(Restriction::Filter),
    Topic::Bundle(Restriction::Route),
    Topic::Certificate,
    Topic::Flag,
    Topic::HostName,
    Topic::Subset(Health::Unhealthy),
    Topic::Subset(Health::Draining),
    Topic::Bundle(Restriction::WeightedCluster),
];

/// A further topic would change all recorded histories.
const RECORDED_TOPICS: &[Topic] = TOPICS.split_at(8).0;

/// The restrictions that add no RBAC or external authorization.
const FILTER_TOPICS: [Topic; 2] = [
    Topic::Bundle(Restriction::JwtFilter),
    Topic::Bundle(Restriction::EnabledFilter),
];

/// The first step brings a slow cluster by one of these edits. All steps have routine edits, and end before the cluster is active.
fn routine_histories(
    topics: &'static [Topic],
    slow: Vec<Edit>,
    links: Vec<Link>,
) -> impl Strategy<Value = History> {
    let edits = subsequence(ROUTINE.to_vec(), 0..=2);
    let step = (select(links), edits, select(vec![1, 3, 6, 10]));
    let step = step.prop_map(|(link, edits, ticks)| Step { link, edits, ticks });
    let parts = (
        select(EnvoyMux::ALL.to_vec()),
        select(vec![Routes::Rds, Routes::Inline]),
        select(vec![Secrets::OnAds, Secrets::OnAds, Secrets::OnOwnStream]),
        select(topics),
        select(slow),
        vec(step, 1..4),
    );
    parts.prop_map(|(mux, routes, secrets, topic, slow, mut steps)| {
        steps[0].edits.push(slow);
        History {
            mux,
            routes,
            secrets,
            topic,
            steps,
        }
    })
}

fn all_links() -> Vec<Link> {
    [
        vec![Link::Connected; 4],
        vec![Link::Reconnect, Link::Reconnect, Link::Restart],
    ]
    .concat()
}

/// One step also changes the user of the topic, and the same or a later one changes its input.
fn mixed_histories(topics: &'static [Topic]) -> impl Strategy<Value = History> {
    let routine = routine_histories(topics, vec![Move, AddService], all_links());
    (routine, any::<[Index; 2]>()).prop_map(|(mut history, positions)| {
        let mut positions = positions.map(|position| position.index(history.steps.len()));
        positions.sort_unstable();
        history.steps[positions[0]].edits.push(User);
        history.steps[positions[1]].edits.push(Input);
        history
    })
}

fn play_safely(history: &History) -> Run {
    Run::play(history, Transitions::Safe(times()))
}

/// The tick and the probe of each wrong result.
fn wrong_results(run: &Run) -> Vec<(usize, usize)> {
    let mut wrong = Vec::new();
    for (tick, (outcomes, publications)) in run.samples.iter().enumerate() {
        for (probe, outcome) in outcomes.iter().enumerate() {
            let published = &run.published[..*publications];
            if published.iter().all(|valid| valid[probe] != *outcome) {
                wrong.push((tick, probe));
            }
        }
    }
    wrong
}

/// Fails if the results last longer than `allowed`.
fn limit(
    kind: &str,
    run: &Run,
    results: &[(usize, usize)],
    allowed: Duration,
) -> Result<(), String> {
    let time = TICK * results.len() as u32;
    match results.first() {
        Some(&(tick, probe)) if time > allowed => Err(format!(
            "{kind}: {:?} has the result {:?} from tick {tick}, for {time:?}; stepped aside: {:?}\n{}",
            PROBES[probe],
            run.samples[tick].0[probe],
            run.steps_aside,
            run.pair.transcript()
        )),
        _ => Ok(()),
    }
}

fn judge_mix(history: &History) -> Result<Run, String> {
    let safe = play_safely(history);
    if safe.samples.last().map(|(outcomes, _)| outcomes) != safe.published.last() {
        return Err(format!("unconverged:\n{}", safe.pair.transcript()));
    }
    let ordered = Run::play(history, Transitions::Ordered);
    let mut invented = wrong_results(&safe);
    invented.retain(|&(tick, probe)| safe.samples[tick].0[probe] != ordered.samples[tick].0[probe]);
    let mut allowed = Duration::ZERO;
    if matches!(history.topic, Topic::Subset(_)) {
        // The short wait.
        allowed += secs(2);
    }
    limit("invented", &safe, &invented, allowed)?;
    Ok(safe)
}

fn judge_routine(history: &History) -> Result<(), String> {
    let safe = play_safely(history);
    limit("lost", &safe, &wrong_results(&safe), Duration::ZERO)
}

proptest! {
    #![proptest_config(histories(256))]

    #[test]
    fn a_wait_prolongs_no_mix_of_an_old_user_and_a_new_input(history in mixed_histories(&TOPICS)) {
        judge_mix(&history).map_err(TestCaseError::fail)?;
    }

    #[test]
    fn a_move_beside_renewals_and_rolling_updates_loses_no_request(
        mut history in routine_histories(&TOPICS, vec![Move], vec![Link::Connected]),
    ) {
        for step in &mut history.steps {
            step.edits.retain(|edit| ![FlipFlag, ToggleVendor].contains(edit));
        }
        judge_routine(&history).map_err(TestCaseError::fail)?;
    }
}

/// A history with a second between its steps.
fn history(topic: Topic, steps: &[(Link, &[Edit])]) -> History {
    let steps = steps.iter().map(|(link, edits)| Step {
        link: *link,
        edits: edits.to_vec(),
        ticks: 4,
    });
    History {
        mux: EnvoyMux::Delta,
        routes: Routes::Rds,
        secrets: Secrets::OnAds,
        topic,
        steps: steps.collect(),
    }
}

/// The same history in delta and SotW, with secrets on either stream.
fn variants(history: &History) -> Vec<History> {
    let mut all = Vec::new();
    for mux in [EnvoyMux::Delta, EnvoyMux::Legacy] {
        for secrets in [Secrets::OnAds, Secrets::OnOwnStream] {
            all.push(History {
                mux,
                secrets,
                ..history.clone()
            });
        }
    }
    all
}

#[track_caller]
fn expect_no_finding<T>(history: &History, verdict: Result<T, String>) -> T {
    verdict.unwrap_or_else(|finding| panic!("{history:?}\n{finding}"))
}

#[test]
fn the_event_names_the_input_that_ended_a_wait() {
    for topic in TOPICS {
        let (reason, cause) = match topic {
            Topic::Bundle(_) => ("input_changed", "clients"),
            Topic::Certificate => ("input_changed", "shared"),
            Topic::Flag => ("input_changed", "flags"),
            Topic::HostName => ("input_changed", "wiki"),
            Topic::Subset(_) => ("time_limit", ""),
        };
        let history = history(topic, &[(Link::Connected, &[AddService, User, Input])]);
        let run = expect_no_finding(&history, judge_mix(&history));
        assert_eq!(run.steps_aside, [(reason, cause.to_owned())], "{topic:?}");
    }
}

fn expect_no_mix(steps: &[(Link, &[Edit])]) {
    for topic in TOPICS {
        for history in portolan_cases::share(variants(&history(topic, steps))) {
            expect_no_finding(&history, judge_mix(&history));
        }
    }
}

#[test]
fn an_input_of_a_later_publication_ends_the_wait_of_its_user() {
    expect_no_mix(&[
        (Link::Connected, &[Move, User]),
        (Link::Connected, &[Input]),
    ]);
}

#[test]
fn an_input_that_changed_during_a_disconnect_ends_the_wait_of_its_user() {
    expect_no_mix(&[(Link::Reconnect, &[Move, User, Input])]);
    expect_no_mix(&[
        (Link::Connected, &[Move, User]),
        (Link::Reconnect, &[Input]),
    ]);
}

#[test]
fn an_input_that_changed_during_a_restart_ends_the_wait_of_an_unknown_version() {
    expect_no_mix(&[(Link::Restart, &[Move, User, Input])]);
}

#[test]
fn a_bundle_on_a_separate_stream_ends_the_wait_of_a_restriction() {
    let topic = Topic::Bundle(Restriction::Filter);
    for link in [Link::Connected, Link::Reconnect, Link::Restart] {
        let mut history = history(topic, &[(Link::Connected, &[Move, User]), (link, &[Input])]);
        history.secrets = Secrets::OnOwnStream;
        expect_no_finding(&history, judge_mix(&history));
    }
}

#[test]
fn a_bundle_in_doubt_ends_the_wait_of_any_changed_filter() {
    for topic in FILTER_TOPICS {
        for link in [Link::Reconnect, Link::Restart] {
            for history in variants(&history(topic, &[(link, &[AddService, User, Input])])) {
                expect_no_finding(&history, judge_mix(&history));
            }
        }
    }
}

#[test]
fn an_override_in_the_entry_of_the_new_cluster_is_more_than_a_move() {
    let topic = Topic::Bundle(Restriction::WeightedCluster);
    for link in [Link::Connected, Link::Reconnect] {
        for history in variants(&history(topic, &[(link, &[Move, User, Input])])) {
            expect_no_finding(&history, judge_mix(&history));
        }
    }
}

fn measure(history: &History) -> Behaviour {
    behaviour_of(&play_safely(history))
}

fn behaviour_of(run: &Run) -> Behaviour {
    let mut outdated = 0;
    for (outcomes, publications) in &run.samples {
        let newest = &run.published[publications - 1];
        outdated += outcomes
            .iter()
            .zip(newest)
            .filter(|(seen, wanted)| seen != wanted)
            .count();
    }
    Behaviour {
        conversation: format!(
            "{}steps aside: {:?}\n",
            run.pair.transcript(),
            run.steps_aside
        ),
        failed: TICK * wrong_results(run).len() as u32,
        outdated: TICK * outdated as u32,
    }
}

/// A wrong result counts as a failure, even if it is an admitted request.
#[test]
fn the_record_of_mixed_inputs_is_unchanged() {
    record::compare(
        "mixed_inputs",
        96,
        &mixed_histories(RECORDED_TOPICS),
        measure,
    );
}

#[test]
fn the_record_of_routine_inputs_is_unchanged() {
    let histories = routine_histories(RECORDED_TOPICS, vec![Move, Move, AddService], all_links());
    record::compare("routine_inputs", 96, &histories, measure);
}

/// Only the partner's admission counts as a failure. A wait that ends for its sake costs other requests, as with a plain server.
#[test]
fn the_record_of_filters_beside_bundles_is_unchanged() {
    let histories = mixed_histories(&FILTER_TOPICS);
    record::compare("filters_beside_bundles", 64, &histories, |history| {
        let run = play_safely(history);
        let mut admissions = wrong_results(&run);
        admissions.retain(|&(_, probe)| PROBES[probe] == Probe::Partner);
        Behaviour {
            failed: TICK * admissions.len() as u32,
            ..behaviour_of(&run)
        }
    });
}
