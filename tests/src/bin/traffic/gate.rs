//! The short form for CI. Its result does not depend on the speed of the machine.

use std::fmt::{self, Display};
use std::process::ExitCode;

use portolan_tests::{Bootstrap, TestError};

use crate::mode::Mode;
use crate::tally::{Pace, Tally};
use crate::{Bench, edge_gateway, scenarios};

/// The runs, and whether they must lose requests. The run that must lose some shows that a loss is detected.
const RUNS: [(&str, Mode, Expected); 5] = [
    ("endpoints_late", Mode::Ordered, Expected::Losses),
    ("endpoints_late", Mode::Safe, Expected::Nothing),
    ("move_and_retire", Mode::Safe, Expected::Nothing),
    ("all_names", Mode::Safe, Expected::Nothing),
    ("restart", Mode::Stored, Expected::Nothing),
];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Expected {
    Nothing,
    Losses,
}

/// Runs each scenario in both variants concurrently.
pub(crate) async fn run(bench: &Bench) -> ExitCode {
    let mut verdicts = Vec::new();
    for (name, mode, expected) in RUNS {
        let Some(scenario) = scenarios::ALL.iter().find(|s| s.name == name) else {
            eprintln!("error: there is no scenario {name}");
            return ExitCode::FAILURE;
        };
        let both = tokio::join!(
            bench.run(scenario, Bootstrap::SOTW, mode),
            bench.run(scenario, Bootstrap::DELTA, mode),
        );
        verdicts.extend(report(name, mode, expected, both));
    }
    let both = tokio::join!(
        edge_gateway::run(bench, Bootstrap::SOTW),
        edge_gateway::run(bench, Bootstrap::DELTA),
    );
    verdicts.extend(report(
        edge_gateway::NAME,
        Mode::Safe,
        Expected::Nothing,
        both,
    ));
    if verdicts.contains(&Verdict::Wrong) {
        ExitCode::FAILURE
    } else {
        ExitCode::SUCCESS
    }
}

/// Prints the results in SotW and delta.
fn report(
    name: &str,
    mode: Mode,
    expected: Expected,
    (sotw, delta): (Result<Tally, TestError>, Result<Tally, TestError>),
) -> [Verdict; 2] {
    [("sotw", sotw), ("delta", delta)].map(|(protocol, result)| {
        let line = format!("{name:<22} {:<8} {protocol:<14}", mode.name());
        match result {
            Ok(tally) => {
                let verdict = judge(&tally, expected);
                println!("{line} {verdict:<7} {tally}{}", Pace(&tally));
                verdict
            }
            Err(error) => {
                println!("{line} wrong   {error}");
                Verdict::Wrong
            }
        }
    })
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Verdict {
    Right,
    Wrong,
}

impl Display for Verdict {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(match self {
            Self::Right => "right",
            Self::Wrong => "wrong",
        })
    }
}

fn judge(tally: &Tally, expected: Expected) -> Verdict {
    let is_right = match expected {
        Expected::Nothing => tally.failed + tally.wrong() == 0 && tally.total > tally.unanswered,
        Expected::Losses => tally.failed > 0,
    };
    match is_right {
        true => Verdict::Right,
        false => Verdict::Wrong,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::lab::Counts;
    use crate::load::{Answer, Kind, Outcome, Record};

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
            (503, 1.0, Verdict::Wrong, Verdict::Right),
            (503, 9.0, Verdict::Wrong, Verdict::Right),
            (200, 1.0, Verdict::Right, Verdict::Wrong),
            (200, 9.0, Verdict::Right, Verdict::Wrong),
        ];
        for (status, due, safe, ordered) in cases {
            let tally = tally(status, due);
            assert_eq!(judge(&tally, Expected::Nothing), safe);
            assert_eq!(judge(&tally, Expected::Losses), ordered);
        }
    }

    #[test]
    fn a_run_without_answers_or_with_a_wrong_one_fails() {
        assert_eq!(judge(&Tally::default(), Expected::Nothing), Verdict::Wrong);
        let mut misrouted = tally(200, 1.0);
        misrouted.misrouted = 1;
        assert_eq!(judge(&misrouted, Expected::Nothing), Verdict::Wrong);
    }
}
