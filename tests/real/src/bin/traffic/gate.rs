//! The short form for CI. Its result does not depend on the speed of the machine.

use portolan_tests::{Bootstrap, Runner, TestError, ensure, note};

use crate::mode::Mode;
use crate::tally::{Pace, Tally};
use crate::{Bench, edge_gateway, large_gateway, scenarios};

/// The runs, and whether they must lose requests. The run that must lose some shows that a loss is detected.
const RUNS: [(&str, Mode, Expected); 6] = [
    ("endpoints_late", Mode::Ordered, Expected::Losses),
    ("endpoints_late", Mode::Safe, Expected::Nothing),
    ("move_and_retire", Mode::Safe, Expected::Nothing),
    ("all_names", Mode::Safe, Expected::Nothing),
    ("repair_moves", Mode::Safe, Expected::Nothing),
    ("restart", Mode::Stored, Expected::Nothing),
];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Expected {
    Nothing,
    Losses,
}

/// Adds each scenario in both variants, which can run concurrently.
pub(crate) fn add(runner: &mut Runner, bench: &'static Bench) {
    let variants = [("sotw", Bootstrap::SOTW), ("delta", Bootstrap::DELTA)];
    for (name, mode, expected) in RUNS {
        for (variant, bootstrap) in variants {
            let case = format!("{name} {variant} {}", mode.name());
            runner.add(case.clone(), async move || {
                let scenario = scenarios::ALL.iter().find(|s| s.name == name);
                let scenario = scenario.ok_or("there is no such scenario")?;
                report(
                    &case,
                    &bench.run(scenario, bootstrap, mode).await?,
                    expected,
                )
            });
        }
    }
    for (variant, bootstrap) in variants {
        let case = format!("{} {variant} Safe", edge_gateway::NAME);
        runner.add(case.clone(), async move || {
            let tally = edge_gateway::run(bench, bootstrap).await?;
            report(&case, &tally, Expected::Nothing)
        });
    }
    // VHDS needs delta.
    for bootstrap in [Bootstrap::DELTA, Bootstrap::DELTA.unified_mux()] {
        let case = format!("large_gateway {}", bootstrap.name());
        runner.add_blocking(case, move || large_gateway::run(bench, bootstrap));
    }
}

fn report(case: &str, tally: &Tally, expected: Expected) -> Result<(), TestError> {
    note(format!("{case:<30} {tally}{}", Pace(tally)));
    ensure(
        is_right(tally, expected),
        format!("expected {expected:?}, but lost {tally}"),
    )
}

fn is_right(tally: &Tally, expected: Expected) -> bool {
    match expected {
        Expected::Nothing => tally.failed + tally.wrong() == 0 && tally.total > tally.unanswered,
        Expected::Losses => tally.failed > 0,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::lab::Counts;
    use portolan_tests::load::{Answer, Kind, Outcome, Record};

    fn tally(status: u16, due: f64) -> Tally {
        let now = std::time::Instant::now();
        let record = Record {
            kind: Kind::Kept,
            path: "/".into(),
            started: now,
            ended: now,
            answer: Answer::Response(status, String::new()),
        };
        let records = vec![record];
        let during = now..now;
        let outcome = Outcome {
            records,
            due,
            during,
        };
        Tally::of(&[(outcome, Counts::All)])
    }

    #[test]
    fn the_verdict_does_not_depend_on_the_load() {
        let cases = [
            (503, 1.0, false, true),
            (503, 9.0, false, true),
            (200, 1.0, true, false),
            (200, 9.0, true, false),
        ];
        for (status, due, safe, ordered) in cases {
            let tally = tally(status, due);
            assert_eq!(is_right(&tally, Expected::Nothing), safe);
            assert_eq!(is_right(&tally, Expected::Losses), ordered);
        }
    }

    #[test]
    fn a_run_without_answers_or_with_a_wrong_one_fails() {
        assert!(!is_right(&Tally::default(), Expected::Nothing));
        let mut misrouted = tally(200, 1.0);
        misrouted.misrouted = 1;
        assert!(!is_right(&misrouted, Expected::Nothing));
    }
}
