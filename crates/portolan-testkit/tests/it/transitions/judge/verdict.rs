//! Compares the outcomes under safe transitions with the published ones, and with those under ordered transitions.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use portolan_core::well_known::{CLUSTER, ENDPOINT, ROUTE};
use portolan_engine::Transitions;

use super::evidence::{Scene, Waits};
use super::history::{Clusters, History, How, Published, Run};
use super::probe::{Bodies, Key, Moment, Outcome, PROBES, is_bad, needed_clusters};
use super::protection::check_protection;
use crate::transitions::harness::{secs, times};

/// The one-way trips that a commit may take, including the search for the invalid resource of a NACKed response.
const TRIPS: u32 = 12;

/// How long a change can wait for a client that withholds its ACK, with any kind of transitions.
const PACING: Duration = secs(5);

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
    let finding = finding.and_then(|()| court.follow());
    let finding = finding.and_then(|()| court.check_end());
    let finding = finding.and_then(|()| court.check_evidence());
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
                _ => times().max_update_delay() * 2,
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

    /// Judges the waits of the safe run by its messages.
    fn check_evidence(&self) -> Result<(), String> {
        let published = &self.safe.published;
        let runs = [self.safe, self.ordered].map(|run| &run.pair.client.observations);
        let mut changes = BTreeSet::from([self.safe.pair.now()]);
        changes.extend(runs.into_iter().flatten().map(|(since, _)| *since));
        changes.extend(published.iter().map(|publication| publication.at));
        let moments = &self.safe.pair.client.moments;
        changes.extend(moments.iter().map(|moment| moment.since));
        let changes = Vec::from_iter(changes);

        let mut waits = Waits::new(self.round_trips);
        for (&from, &to) in changes.iter().zip(&changes[1..]) {
            let [safe, ordered] = runs.map(|observations| {
                let count = observations.partition_point(|(since, _)| *since <= from);
                &observations[count - 1].1
            });
            let count = published.partition_point(|publication| publication.at <= from);
            let past_moments = moments.partition_point(|moment| moment.since <= from);
            waits.check(&Scene {
                from,
                to,
                published: &published[count - 1],
                safe,
                ordered,
                active: &moments[past_moments - 1].bodies,
            })?;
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

    fn follow(&self) -> Result<(), String> {
        // The oldest publication that the client may still follow.
        let mut oldest = 0;
        let (mut invented, mut behind) = ([Duration::ZERO; PROBES], [Duration::ZERO; PROBES]);
        for period in self.periods() {
            let (newest, time) = (period.newest, period.to - period.from);
            let is_reached =
                |at: &usize| (0..PROBES).all(|probe| self.has_reached(period.safe, *at, probe));
            oldest = (oldest..=newest).find(is_reached).unwrap_or(oldest);
            if period.from == self.safe.published[newest].at {
                // The round trips start again.
                (invented, behind) = Default::default();
            }
            for probe in 0..PROBES {
                let outcome = &period.safe.outcomes[probe];
                if self.is_as_ordered(&period, probe) || self.follows(&period, newest, probe) {
                    (invented[probe], behind[probe]) = Default::default();
                    continue;
                }
                let finding = |kind: &str| {
                    let (from, to, ordered) =
                        (period.from, period.to, &period.ordered.outcomes[probe]);
                    Err(format!(
                        "{kind}: probe {probe} from {from:?} to {to:?} has {outcome:?}, ordered {ordered:?}"
                    ))
                };
                if !self.is_published(&period, oldest, probe) {
                    invented[probe] += time;
                    if invented[probe] > self.round_trips {
                        return finding("invented");
                    }
                }
                if !self.has_reached(period.ordered, newest, probe) {
                    continue;
                }
                behind[probe] += time;
                let slack = PACING + self.round_trips;
                if behind[probe] > self.limit(&period, probe).saturating_add(slack) {
                    return finding("late");
                }
                let is_sampled = self
                    .safe
                    .published
                    .get(newest + 1)
                    .is_some_and(|next| next.at == period.to);
                if is_sampled && behind[probe] > slack && !self.safe.published[newest].is_shown() {
                    return finding("invisible");
                }
            }
        }
        Ok(())
    }

    /// Whether Envoy has the outcome of a publication. Requests fail for many reasons, so a failure only counts if it has the
    /// same cause.
    fn has_reached(&self, envoy: &Moment, at: usize, probe: usize) -> bool {
        let (outcome, published) = (&envoy.outcomes[probe], &self.safe.published[at].bodies);
        self.expected[at][probe] == *outcome
            && (!outcome.is_failure() || published.probe(probe).1 == envoy.bodies.probe(probe).1)
    }

    /// Whether ordered transitions have the same outcome or lose the request too, or the outcome depends on a resource that Envoy
    /// rejects with both. In that case it keeps the last valid version that it received, and a delay can skip a version.
    fn is_as_ordered(&self, period: &Period<'_>, probe: usize) -> bool {
        let (safe, ordered) = (period.safe, period.ordered);
        let newest = &self.safe.published[period.newest].bodies;
        let visited = safe.bodies.probe(probe).1;
        let is_rejected = |key| safe.rejected.contains(key) && ordered.rejected.contains(key);
        let outcomes = [&safe.outcomes[probe], &ordered.outcomes[probe]];
        outcomes[0] == outcomes[1]
            || outcomes.iter().all(|outcome| outcome.is_failure())
            || newest.listener(probe).is_some_and(is_rejected)
            || visited
                .iter()
                .any(|key| key.0 != CLUSTER && is_rejected(key))
    }

    /// Whether a publication since `oldest` has the outcome.
    fn is_published(&self, period: &Period<'_>, oldest: usize, probe: usize) -> bool {
        (oldest..=period.newest).any(|at| self.follows(period, at, probe))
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

    /// For how long a publication may be delayed for a probe.
    fn limit(&self, period: &Period<'_>, probe: usize) -> Duration {
        let at = period.newest;
        let (before, published) = (&self.safe.published[at - 1], &self.safe.published[at]);
        let (old, new) = (&before.bodies, &published.bodies);
        let needs_cluster = new.0.iter().any(|(key, body)| {
            let former = old.0.get(key).map_or("", String::as_str);
            let is_new = |to: &&str| !needed_clusters(former).contains(to);
            body != former
                && ([CLUSTER, ENDPOINT].contains(&key.0)
                    || needed_clusters(body).iter().any(is_new))
        });
        let is_edited =
            |key: &Key| ![CLUSTER, ENDPOINT].contains(&key.0) && old.0.get(key) != new.0.get(key);
        let is_dropped =
            |key: &Key| key.0 == CLUSTER && old.0.contains_key(key) && !new.0.contains_key(key);
        let (used, published_path) = (period.safe.bodies.probe(probe).1, new.probe(probe).1);
        let changes_outcome = old
            .probe(probe)
            .1
            .iter()
            .chain(&published_path)
            .any(is_edited)
            || published_path
                .iter()
                .any(|key| is_dropped(key) && used.contains(key));
        let has_no_old_version = published.how == How::NewProxy;
        if published.is_overridden()
            || has_no_old_version
            || self.safe.clusters == Clusters::Elsewhere
        {
            Duration::ZERO
        } else if changes_outcome && !needs_cluster && !published.is_on_new_stream {
            // A later change does not inherit a wait.
            secs(2)
        } else if uses_invalid_cluster(new) {
            Duration::MAX
        } else if self.safe.published[..=at]
            .iter()
            .any(|of| of.is_on_new_stream)
        {
            // The limit starts again when a reconnected Envoy requests clusters.
            times().max_update_delay() * 2
        } else {
            times().max_update_delay()
        }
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

impl Published {
    fn is_overridden(&self) -> bool {
        matches!(self.how, How::Urgent | How::Overridden)
    }

    fn is_shown(&self) -> bool {
        self.shows_delay || self.showed_delay
    }
}

fn uses_invalid_cluster(bodies: &Bodies) -> bool {
    let mut used = bodies.0.values().flat_map(|body| needed_clusters(body));
    used.any(|name| {
        bodies
            .0
            .get(&(CLUSTER, name.into()))
            .is_some_and(|body| is_bad(body))
    })
}
