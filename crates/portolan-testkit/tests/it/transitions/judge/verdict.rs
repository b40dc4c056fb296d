//! Compares the outcomes under safe transitions with the published ones, and with those under ordered transitions.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use portolan_core::well_known::{CLUSTER, ENDPOINT, ROUTE};
use portolan_engine::{Transitions, Variant};
use portolan_testkit::Client;

use super::history::{History, How, Run};
use super::lateness::{Lateness, Scene};
use super::probe::{Bodies, Key, Moment, Outcome, PROBES, is_bad};
use super::protection::check_protection;
use crate::transitions::harness::{SHORT_WAIT, secs, times};

/// The one-way trips that a commit may take, including the search for the invalid resource of a NACKed response.
const TRIPS: u32 = 12;

/// How long a change of clusters can wait for a client that withholds its ACK, with any kind of transitions.
const PACING: Duration = secs(5);

/// A server that does not know the clusters of a SotW client sends nothing for this long. A health check then ends that much later,
/// and so do the failures that ordered transitions have too.
const PAUSE: Duration = secs(1);

/// Plays the history with both kinds of transitions. Returns the first finding.
pub(super) fn judge(history: &History) -> Result<(), String> {
    let (safe, ordered) = (
        Run::play(history, Transitions::Safe(times())),
        Run::play(history, Transitions::Ordered),
    );
    let court = Court {
        expected: safe
            .published
            .iter()
            .map(|of| of.bodies.outcomes())
            .collect(),
        round_trips: history.latency * TRIPS,
        safe: &safe,
        ordered: &ordered,
    };
    let finding = court.check_starvation();
    let finding = finding.and_then(|()| court.check_outcomes());
    let finding = finding.and_then(|()| court.check_arrivals());
    let finding = finding.and_then(|()| court.check_end());
    let finding = finding.and_then(|()| check_protection(&safe));
    finding.map_err(|finding| {
        let published = safe.published.iter().enumerate();
        let published = published.map(|(at, of)| {
            let bodies = of
                .bodies
                .0
                .iter()
                .map(|((_, name), body)| format!("{name}({body})"));
            format!(
                "{at} at {:?} {:?}: {}\n",
                of.at,
                of.how,
                Vec::from_iter(bodies).join(" ")
            )
        });
        format!(
            "{finding}\n{}{}",
            String::from_iter(published),
            safe.pair.transcript()
        )
    })
}

struct Court<'a> {
    safe: &'a Run,
    ordered: &'a Run,
    /// The outcomes of each publication.
    expected: Vec<Vec<Outcome>>,
    round_trips: Duration,
}

/// A time in which nothing changes.
struct Period<'a> {
    from: Duration,
    to: Duration,
    newest: usize,
    safe: &'a Moment,
    ordered: &'a Moment,
}

impl Period<'_> {
    fn finding(&self, kind: &str, probe: usize) -> String {
        let (from, to) = (self.from, self.to);
        let [safe, ordered] = [self.safe, self.ordered].map(|moment| &moment.outcomes[probe]);
        format!("{kind}: probe {probe} from {from:?} to {to:?} has {safe:?}, ordered {ordered:?}")
    }
}

impl<'a> Court<'a> {
    fn periods(&self) -> Vec<Period<'a>> {
        let (safe, ordered) = (
            &self.safe.pair.client.moments,
            &self.ordered.pair.client.moments,
        );
        let published = &self.safe.published;
        let changes = safe.iter().chain(ordered).map(|moment| moment.since);
        let changes = changes.chain(published.iter().map(|of| of.at));
        // Envoy has started with the second publication.
        let changes = changes
            .chain([self.safe.pair.now()])
            .filter(|at| *at >= published[1].at);
        let changes = Vec::from_iter(BTreeSet::from_iter(changes));
        let at = |moments: &'a [Moment], time| {
            &moments[moments.partition_point(|of| of.since <= time) - 1]
        };
        let period = |pair: &[Duration]| Period {
            from: pair[0],
            to: pair[1],
            newest: published.partition_point(|of| of.at <= pair[0]) - 1,
            safe: at(safe, pair[0]),
            ordered: at(ordered, pair[0]),
        };
        changes.windows(2).map(period).collect()
    }

    /// Envoy must not stay without a listener or a route configuration that serves requests under ordered transitions. No NACK
    /// of a cluster excuses that, because Envoy has no old version that a delay could protect.
    fn check_starvation(&self) -> Result<(), String> {
        let mut lacking = [Duration::ZERO; PROBES];
        for period in self.periods() {
            let published = &self.safe.published[period.newest];
            if period.from == published.at && published.is_on_new_stream {
                lacking = Default::default();
            }
            let limit = match published.how {
                How::NewProxy => Duration::ZERO,
                _ => SHORT_WAIT,
            };
            for (probe, lacking) in lacking.iter_mut().enumerate() {
                let Some((_, name)) = self.lacking_resource(&period, probe) else {
                    *lacking = Duration::ZERO;
                    continue;
                };
                *lacking += period.to - period.from;
                if *lacking > limit + PACING + self.round_trips {
                    let until = period.to;
                    return Err(format!(
                        "starved: probe {probe} lacks {name} for {lacking:?}, until {until:?}"
                    ));
                }
            }
        }
        Ok(())
    }

    /// The listener or route configuration for lack of which a probe fails, although it succeeds under ordered transitions.
    fn lacking_resource(&self, period: &Period<'_>, probe: usize) -> Option<Key> {
        if !period.safe.outcomes[probe].is_failure() || self.is_as_ordered(period, probe) {
            return None;
        }
        let bodies = &period.safe.bodies;
        let needed = match bodies.probe(probe).1.pop() {
            Some(last) if last.0 == ROUTE => last,
            Some(_) => return None,
            None => period.ordered.bodies.listener(probe)?.clone(),
        };
        (!bodies.0.contains_key(&needed)).then_some(needed)
    }

    /// Each outcome is that of ordered transitions, of the newest publication, or of one that Envoy has run for the probe.
    fn check_outcomes(&self) -> Result<(), String> {
        let published = &self.safe.published;
        // The oldest publication that Envoy may still follow.
        let mut oldest = 0;
        let mut has_run = [(); PROBES].map(|()| BTreeSet::from([0]));
        let mut invented = [Duration::ZERO; PROBES];
        for period in self.periods() {
            let newest = period.newest;
            let is_reached =
                |at: &usize| (0..PROBES).all(|probe| self.has_reached(period.safe, *at, probe));
            oldest = (oldest..=newest).find(is_reached).unwrap_or(oldest);
            if period.from == published[newest].at {
                // The round trips start again.
                invented = Default::default();
            }
            // A response can still be on its way when the next publication arrives.
            let may_arrive = |at: &usize| {
                *at == newest || period.from <= published[at + 1].at + self.round_trips
            };
            for probe in 0..PROBES {
                for at in (oldest..=newest).filter(may_arrive) {
                    if !has_run[probe].contains(&at)
                        && period.safe.bodies.routes_like(&published[at].bodies, probe)
                    {
                        has_run[probe].insert(at);
                    }
                }
                let mut candidates = has_run[probe].range(oldest..).chain([&newest]);
                if self.is_as_ordered(&period, probe)
                    || candidates.any(|at| self.follows(&period, *at, probe))
                {
                    invented[probe] = Duration::ZERO;
                    continue;
                }
                invented[probe] += period.to - period.from;
                let mut allowed = self.round_trips;
                if period.safe.outcomes[probe].is_failure() && self.may_have_paused(&period) {
                    allowed += PAUSE;
                }
                if invented[probe] > allowed {
                    return Err(period.finding("invented", probe));
                }
            }
        }
        Ok(())
    }

    /// Whether the server may have [paused](PAUSE) a stream.
    fn may_have_paused(&self, period: &Period<'_>) -> bool {
        let mut so_far = self.safe.published[..=period.newest].iter();
        self.safe.pair.client.variant() == Variant::Sotw
            && so_far.any(|published| published.is_on_new_stream)
    }

    /// Each change arrives in time, and an event shows each delay.
    fn check_arrivals(&self) -> Result<(), String> {
        let published = &self.safe.published;
        let mut lateness = [Lateness::default(); PROBES];
        let mut behind = [Duration::ZERO; PROBES];
        for period in self.periods() {
            let newest = &published[period.newest];
            if period.from == newest.at {
                behind = Default::default();
            }
            for probe in 0..PROBES {
                let scene = self.scene(&period, probe);
                if lateness[probe].is_overdue(&scene, self.round_trips) {
                    return Err(period.finding("late", probe));
                }
                let is_current = self.is_as_ordered(&period, probe)
                    || self.follows(&period, period.newest, probe);
                if is_current || !self.has_reached(period.ordered, period.newest, probe) {
                    behind[probe] = Duration::ZERO;
                    continue;
                }
                behind[probe] += period.to - period.from;
                let is_sampled = published
                    .get(period.newest + 1)
                    .is_some_and(|next| next.at == period.to);
                if is_sampled && behind[probe] > PACING + self.round_trips && !newest.is_shown() {
                    return Err(period.finding("invisible", probe));
                }
            }
        }
        Ok(())
    }

    fn scene<'s>(&'s self, period: &Period<'s>, probe: usize) -> Scene<'s> {
        let published = &self.safe.published;
        let reached = |envoy: &Moment| {
            let is_followed = |at: &usize| envoy.bodies.routes_like(&published[*at].bodies, probe);
            (0..=period.newest)
                .rev()
                .find(is_followed)
                .unwrap_or_default()
        };
        let own = reached(period.safe);
        Scene {
            from: period.from,
            to: period.to,
            probe,
            envoy: period.safe,
            newest: &published[period.newest],
            clusters: self.safe.clusters,
            reached: own,
            is_behind: own < period.newest
                && own < reached(period.ordered)
                && !self.is_rejected_by_both(period, probe),
        }
    }

    /// Whether Envoy has the outcome of a publication. Requests fail for many reasons, so a failure only counts if it has the
    /// same cause.
    fn has_reached(&self, envoy: &Moment, at: usize, probe: usize) -> bool {
        let (outcome, published) = (&envoy.outcomes[probe], &self.safe.published[at].bodies);
        self.expected[at][probe] == *outcome
            && (!outcome.is_failure() || published.probe(probe).1 == envoy.bodies.probe(probe).1)
    }

    /// Whether ordered transitions have the same outcome or lose the request too, or a NACK decides the outcome.
    fn is_as_ordered(&self, period: &Period<'_>, probe: usize) -> bool {
        let outcomes = [
            &period.safe.outcomes[probe],
            &period.ordered.outcomes[probe],
        ];
        outcomes[0] == outcomes[1]
            || outcomes.iter().all(|outcome| outcome.is_failure())
            || self.is_rejected_by_both(period, probe)
    }

    /// Whether the outcome depends on a resource that Envoy rejects with both kinds of transitions. It then keeps the last valid
    /// version that it received, and a delay can skip a version.
    fn is_rejected_by_both(&self, period: &Period<'_>, probe: usize) -> bool {
        let (safe, ordered) = (period.safe, period.ordered);
        let newest = &self.safe.published[period.newest].bodies;
        let visited = safe.bodies.probe(probe).1;
        let is_rejected = |key| safe.rejected.contains(key) && ordered.rejected.contains(key);
        newest.listener(probe).is_some_and(is_rejected)
            || visited
                .iter()
                .any(|key| key.0 != CLUSTER && is_rejected(key))
    }

    /// Whether the outcome is that of a publication. In place of an invalid cluster, Envoy keeps the last valid version.
    ///
    /// Endpoints follow the source beside an older configuration. That counts only for endpoints that the older one lacked, and
    /// after a reconnect, because the server does not know the previous endpoints of a new stream.
    fn follows(&self, period: &Period<'_>, at: usize, probe: usize) -> bool {
        let (outcome, published) = (&period.safe.outcomes[probe], &self.safe.published);
        if self.expected[at][probe] == *outcome {
            return true;
        }
        let mut later = published[..=period.newest].iter().skip(at + 1);
        let has_reconnected = later.any(|of| of.is_on_new_stream);
        let mut bodies = published[at].bodies.clone();
        for (key, body) in &period.safe.bodies.0 {
            let own = bodies.0.get(key);
            let is_newer =
                key.0 == ENDPOINT && at < period.newest && (has_reconnected || own.is_none());
            if is_newer || (key.0 == CLUSTER && own.is_some_and(|own| is_bad(own))) {
                bodies.0.insert(key.clone(), body.clone());
            }
        }
        bodies.probe(probe).0 == *outcome
    }

    /// In the end Envoy has exactly the last publication, unless ordered transitions do not achieve that either.
    fn check_end(&self) -> Result<(), String> {
        let mut overridden = self.safe.published.iter().filter(|of| of.is_overridden());
        if let Some(published) = overridden.find(|of| of.shows_delay) {
            return Err(format!(
                "not overridden: the publication at {:?}",
                published.at
            ));
        }
        let last = self.safe.published.last().expect("a publication");
        let has_converged =
            |run: &Run| run.is_settled && Bodies::of(&run.pair.client) == last.bodies;
        if last.shows_delay || (has_converged(self.ordered) && !has_converged(self.safe)) {
            let has = Bodies::of(&self.safe.pair.client).0.into_iter();
            let other: BTreeMap<_, _> = has
                .filter(|(key, body)| last.bodies.0.get(key) != Some(body))
                .collect();
            return Err(format!("unconverged: Envoy has {other:?}"));
        }
        Ok(())
    }
}
