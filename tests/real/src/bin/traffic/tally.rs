//! The counts of a run.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::{self, Display};
use std::time::{Duration, Instant};

use crate::lab::Counts;
use portolan_tests::load::{Answer, Outcome};

/// Failures with shorter pauses than this belong to one outage.
const APART: Duration = Duration::from_millis(100);

/// The share of due requests that must have been made for a result without losses to count.
const PACE: f64 = 0.8;

/// The longest pause between requests for a result without losses to count. An error that lasts only a round trip must
/// not be missed.
const PAUSE: Duration = Duration::from_millis(100);

/// The names of the upstreams that may answer each path, by any publication.
pub(crate) type Permitted = BTreeMap<&'static str, BTreeSet<&'static str>>;

/// Counts of requests.
#[derive(Clone, Debug, Default)]
pub(crate) struct Tally {
    pub(crate) total: usize,
    pub(crate) failed: usize,
    /// Requests that a backend answered to which no publication routes their path.
    pub(crate) misrouted: usize,
    /// Requests that a backend answered although every publication denies their path, or has no route for it.
    pub(crate) unauthorized: usize,
    /// Failed requests by kind.
    pub(crate) kinds: BTreeMap<String, usize>,
    /// The time from the first to the last of consecutive failures of paced requests.
    pub(crate) outage: Duration,
    /// Requests that this program gave up waiting for.
    pub(crate) unanswered: usize,
    /// The longest time without a new paced request.
    pub(crate) pause: Duration,
    paced: usize,
    due: f64,
}

impl Tally {
    pub(crate) fn of(outcomes: &[(Outcome, Counts)]) -> Self {
        let mut tally = Self::default();
        for (outcome, counts) in outcomes {
            tally.count(outcome, *counts);
        }
        tally
    }

    fn count(&mut self, outcome: &Outcome, counts: Counts) {
        self.due += outcome.due;
        let mut ends = Vec::new();
        for record in &outcome.records {
            self.paced += usize::from(record.kind.is_paced());
            let is_broken = matches!(record.answer, Answer::Transport(_));
            if is_broken && counts == Counts::Status {
                continue;
            }
            self.total += 1;
            self.unanswered += usize::from(record.answer == Answer::None);
            if !record.answer.is_failure() {
                continue;
            }
            self.failed += 1;
            let kind = record.answer.failure().unwrap_or_default();
            *self.kinds.entry(kind).or_default() += 1;
            if record.kind.is_paced() {
                ends.push(record.ended);
            }
        }
        self.outage = self.outage.max(longest(ends));
        self.pause = self.pause.max(pause(outcome));
    }

    /// Counts the requests that succeeded although they should not have.
    pub(crate) fn count_wrong(&mut self, outcomes: &[(Outcome, Counts)], permitted: &Permitted) {
        for record in outcomes.iter().flat_map(|(outcome, _)| &outcome.records) {
            let Answer::Response(200, upstream) = &record.answer else {
                continue;
            };
            match permitted.get(&*record.path) {
                Some(upstreams) => {
                    self.misrouted += usize::from(!upstreams.contains(upstream.as_str()))
                }
                None => self.unauthorized += 1,
            }
        }
    }

    pub(crate) fn wrong(&self) -> usize {
        self.misrouted + self.unauthorized
    }

    /// Adds the counts of another run of the scenario.
    pub(crate) fn add(&mut self, other: Self) {
        self.total += other.total;
        self.failed += other.failed;
        self.misrouted += other.misrouted;
        self.unauthorized += other.unauthorized;
        self.outage = self.outage.max(other.outage);
        for (kind, count) in other.kinds {
            *self.kinds.entry(kind).or_default() += count;
        }
    }

    /// The share of the due paced requests that were made.
    pub(crate) fn pace(&self) -> f64 {
        self.paced as f64 / self.due.max(1.0)
    }

    /// Whether the load was high enough for a result without losses to count.
    pub(crate) fn kept_pace(&self) -> bool {
        self.pace() >= PACE && self.pause <= PAUSE && self.unanswered == 0
    }

    /// Whether there were no losses, but too little load for that to count.
    pub(crate) fn is_inconclusive(&self) -> bool {
        self.failed + self.wrong() == 0 && !self.kept_pace()
    }
}

/// Shows how far a run fell behind, after its tally.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Pace<'a>(pub(crate) &'a Tally);

impl Display for Pace<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self(tally) = self;
        if tally.kept_pace() {
            return Ok(());
        }
        let (pace, pause) = (tally.pace() * 100.0, tally.pause.as_millis());
        write!(
            f,
            " BEHIND: {pace:.0} % of the pace, no request for {pause} ms"
        )?;
        match tally.unanswered {
            0 => Ok(()),
            unanswered => write!(f, ", {unanswered} given up"),
        }
    }
}

impl Display for Tally {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} of {}", self.failed, self.total)?;
        let mut kinds: Vec<_> = self.kinds.iter().collect();
        kinds.sort_by_key(|(_, count)| std::cmp::Reverse(**count));
        let kinds: Vec<_> = kinds
            .iter()
            .map(|(kind, n)| format!("{kind} {n}"))
            .collect();
        if !kinds.is_empty() {
            write!(f, ": {}; {} ms", kinds.join(", "), self.outage.as_millis())?;
        }
        let wrong = [
            (self.misrouted, "to the wrong backend"),
            (self.unauthorized, "unauthorized"),
        ];
        for (count, what) in wrong.into_iter().filter(|(count, _)| *count > 0) {
            write!(f, "; {count} {what}")?;
        }
        Ok(())
    }
}

fn longest(mut ends: Vec<Instant>) -> Duration {
    ends.sort();
    let outages = ends.chunk_by(|a, b| b.duration_since(*a) <= APART);
    let length = |outage: &[Instant]| match outage {
        [first, .., last] => last.duration_since(*first),
        _ => Duration::ZERO,
    };
    outages.map(length).max().unwrap_or_default()
}

fn pause(outcome: &Outcome) -> Duration {
    let paced = outcome.records.iter().filter(|r| r.kind.is_paced());
    let mut starts: Vec<_> = paced.map(|record| record.started).collect();
    starts.extend([outcome.during.start, outcome.during.end]);
    starts.sort();
    let pauses = starts
        .windows(2)
        .map(|pair| pair[1].duration_since(pair[0]));
    pauses.max().unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;
    use portolan_tests::load::{Kind, Record};

    fn outcome(answers: impl IntoIterator<Item = (u64, Answer)>, due: f64) -> Outcome {
        let start = Instant::now();
        let records = answers.into_iter().map(|(at, answer)| Record {
            kind: Kind::Kept,
            path: "/".into(),
            started: start + Duration::from_millis(at),
            ended: start + Duration::from_millis(at),
            answer,
        });
        let records: Vec<_> = records.collect();
        let end = records.last().map_or(start, |record| record.started);
        Outcome {
            records,
            due,
            during: start..end,
        }
    }

    fn answered(status: u16, body: &str) -> Answer {
        Answer::Response(status, body.to_owned())
    }

    #[test]
    fn statuses_of_a_server_and_broken_connections_are_failures() {
        let answers = [
            (0, answered(200, "one")),
            (10, answered(404, "")),
            (20, answered(500, "")),
            (30, answered(503, "by Envoy: DI,NC cluster_not_found")),
            (40, Answer::Transport("connect: refused".to_owned())),
        ];
        let all = Tally::of(&[(outcome(answers.clone(), 5.0), Counts::All)]);
        assert_eq!((all.total, all.failed), (5, 3));
        let kinds: Vec<_> = all.kinds.into_keys().collect();
        assert_eq!(kinds, ["500", "NC", "connect: refused"]);
        let status = Tally::of(&[(outcome(answers, 5.0), Counts::Status)]);
        assert_eq!((status.total, status.failed), (4, 2));
    }

    #[test]
    fn answers_of_backends_that_no_publication_permits_are_wrong() {
        let answers = [
            (0, answered(200, "one")),
            (1, answered(200, "two")),
            (2, answered(403, "")),
        ];
        let outcomes = [(outcome(answers, 3.0), Counts::All)];
        let text = |permitted: Permitted| {
            let mut tally = Tally::of(&outcomes);
            tally.count_wrong(&outcomes, &permitted);
            tally.to_string()
        };
        assert_eq!(text([("/", ["one", "two"].into())].into()), "0 of 3");
        assert_eq!(
            text([("/", ["one"].into())].into()),
            "0 of 3; 1 to the wrong backend"
        );
        assert_eq!(text(Permitted::new()), "0 of 3; 2 unauthorized");
    }

    #[test]
    fn an_outage_ends_when_nothing_fails_for_a_while() {
        let at = [0, 90, 150, 400, 420].map(|at| (at, answered(503, "")));
        let tally = Tally::of(&[(outcome(at, 5.0), Counts::All)]);
        assert_eq!(tally.outage, Duration::from_millis(150));
    }

    #[test]
    fn skipped_and_abandoned_requests_are_reported_but_are_no_failures() {
        let few = Tally::of(&[(outcome([(0, answered(200, ""))], 10.0), Counts::All)]);
        assert_eq!((few.failed, few.kept_pace()), (0, false));
        assert!(few.is_inconclusive());
        assert!(Pace(&few).to_string().contains("BEHIND: 10 % of the pace"));
        let given_up = Tally::of(&[(outcome([(0, Answer::None)], 1.0), Counts::All)]);
        assert_eq!((given_up.failed, given_up.kept_pace()), (0, false));
    }

    #[test]
    fn a_pause_without_requests_makes_a_run_inconclusive_at_any_pace() {
        let often = |at: [u64; 3]| {
            let answers = at.map(|at| (at, answered(200, "")));
            Tally::of(&[(outcome(answers, 3.0), Counts::All)])
        };
        assert!(!often([0, 90, 180]).is_inconclusive());
        assert!(often([0, 10, 180]).is_inconclusive());
    }
}
