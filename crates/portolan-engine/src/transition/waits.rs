//! The clocks of delayed units. They continue through later publications, and through a reconnect to the same process.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;
use core::time::Duration;

use portolan_core::{Name, Resource, TypeUrl, Version};

use super::Status;
use super::cluster_stream::ClusterStream;
use super::context::Context;
use super::plan::Key;
use super::times::{BRIEF, Limit};
use super::units::Unit;
use super::warming::Need;

/// The clocks of a stream's delays, for its next stream.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Clocks {
    pub(super) waits: Waits,
    pub(super) removals: BTreeMap<Key, RemovalClock>,
    /// A unit was sent before its clusters were active, and they may still be warming. The client's version of it may not work,
    /// so no unit waits while the client reconnects.
    pub(super) has_stepped_aside: bool,
    /// Whether the next stream can expect a request for clusters.
    pub(super) cluster_stream: ClusterStream,
    /// The client has not answered a response with clusters. If one of them is warming, the next stream starts without clusters.
    pub(super) may_be_warming: bool,
}

/// The times of one delayed removal.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct RemovalClock {
    /// The start of the time limit for a client that does not answer or unsubscribe.
    pub(super) since: Option<Duration>,
    /// The end of the grace period or drain time, once it has started.
    pub(super) due: Option<Duration>,
}

/// The delayed units of one plan.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Waits {
    units: Vec<Wait>,
    /// The position of each delayed resource's unit, and the published version that waits.
    members: BTreeMap<Key, (usize, Option<Version>)>,
    /// The versions of the published sets.
    sets: Vec<(TypeUrl, Version)>,
}

/// The clocks of one unit.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Wait {
    since: Duration,
    /// Whether the wait began on an earlier stream.
    is_restored: bool,
    /// The clusters to which the unit newly refers.
    clusters: BTreeMap<Name, Clock>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Clock {
    /// When the unit first needed the cluster. The clusters of one publication have the same time.
    began: Duration,
    /// The start of the time limit.
    since: Duration,
    /// Since when the wait is at the cost of others, for example because a later publication changed the unit again.
    changed: Option<Duration>,
    /// Since when the cluster of another change keeps the client from ACKing this one.
    hidden: Option<Duration>,
    /// The client NACKed the cluster at the last plan, so the time limit starts with the next version.
    is_stopped: bool,
}

/// The end of a unit's wait for one cluster.
#[derive(Debug)]
pub(super) struct Due {
    /// `Duration::MAX` if there is no limit.
    pub(super) at: Duration,
    pub(super) cluster: Name,
    pub(super) limit: Limit,
}

impl Clocks {
    /// Whether the next stream needs none of this.
    pub(crate) fn is_empty(&self) -> bool {
        let may_start_without_clusters =
            self.may_be_warming || self.cluster_stream == ClusterStream::Elsewhere;
        self.waits.is_empty()
            && self.removals.is_empty()
            && !self.has_stepped_aside
            && !may_start_without_clusters
    }

    /// The approximate size in memory, in bytes.
    pub(crate) fn size(&self) -> usize {
        let keys = self.waits.members.keys().chain(self.removals.keys());
        let clusters = self
            .waits
            .units
            .iter()
            .flat_map(|wait| wait.clusters.keys());
        let names = keys.map(|(_, name)| name).chain(clusters);
        names
            .map(|name| name.len() + size_of::<(Key, Clock)>())
            .sum()
    }
}

impl Waits {
    pub(super) fn is_empty(&self) -> bool {
        self.members.is_empty()
    }

    pub(super) fn contains(&self, key: &Key) -> bool {
        self.members.contains_key(key)
    }

    pub(super) fn keys(&self) -> impl Iterator<Item = &Key> {
        self.members.keys()
    }

    /// The sorted names of the delayed resources of a type.
    pub(super) fn names<'a>(&'a self, url: &'a TypeUrl) -> impl Iterator<Item = &'a Name> {
        let keys = self.members.keys();
        keys.filter(move |(type_url, _)| type_url == url)
            .map(|(_, name)| name)
    }

    pub(super) fn add(&mut self, cx: &Context<'_>, unit: Unit, wait: Wait) {
        if self.is_empty() {
            let sets = cx.target.sets();
            self.sets = sets
                .map(|(url, set)| (url.clone(), set.version().clone()))
                .collect();
        }
        let members = unit.members.into_iter();
        self.members
            .extend(members.map(|(key, version)| (key, (self.units.len(), version))));
        self.units.push(wait);
    }

    /// Starts the time limits again, unless they come from an earlier stream: a client could otherwise extend them by each
    /// reconnect.
    pub(super) fn restart(&mut self, now: Duration) {
        for wait in self.units.iter_mut().filter(|wait| !wait.is_restored) {
            wait.since = now;
            for clock in wait.clusters.values_mut() {
                clock.since = now;
            }
        }
    }

    /// Notes which units the publication changes again.
    pub(super) fn note_changes(&mut self, cx: &Context<'_>) {
        let mut changed = BTreeSet::new();
        for ((url, name), (position, delayed_version)) in &self.members {
            let published = cx.target.set(url).and_then(|set| set.entry(name));
            if published.map(Resource::version) != delayed_version.as_ref() {
                changed.insert(*position);
            }
        }
        for position in changed {
            for clock in self.units[position].clusters.values_mut() {
                // Only the first further change starts the short wait. Later ones must not extend it.
                clock.changed.get_or_insert(cx.now);
            }
        }
    }

    /// Whether the publication adds a resource to a unit. After a reconnect, a resource can also join because the client's
    /// version of it became known.
    fn is_joined(&self, cx: &Context<'_>, unit: &Unit) -> bool {
        let mut new = unit.members.iter().filter(|(key, _)| !self.contains(key));
        new.any(|((url, _), _)| {
            let before = self.sets.iter().find(|(type_url, _)| type_url == url);
            let now = cx.target.sets().find(|(type_url, _)| *type_url == url);
            before.map(|(_, version)| version) != now.map(|(_, set)| set.version())
        })
    }
}

impl Wait {
    /// The clocks of a unit continue from the earliest ones of its resources, in the last plan or on the previous stream.
    pub(super) fn of(
        cx: &Context<'_>,
        unit: &Unit,
        needs: &BTreeMap<Name, Need>,
        last: &Waits,
        restored: &Waits,
    ) -> Self {
        let mut wait = Self {
            since: cx.now,
            is_restored: false,
            clusters: BTreeMap::new(),
        };
        for (waits, is_restored) in [(last, false), (restored, true)] {
            let members = unit.keys().filter_map(|key| waits.members.get(key));
            let positions: BTreeSet<_> = members.map(|(position, _)| *position).collect();
            let is_changed = !positions.is_empty() && waits.is_joined(cx, unit);
            let is_first = wait.clusters.is_empty();
            for position in positions {
                let earlier = &waits.units[position];
                if is_restored && earlier.is_over(cx, needs) {
                    continue;
                }
                if is_first {
                    wait.since = wait.since.min(earlier.since);
                }
                wait.is_restored |= is_restored || earlier.is_restored;
                for (name, clock) in &earlier.clusters {
                    let own = wait.clusters.entry(name.clone()).or_insert(*clock);
                    own.changed = [own.changed, clock.changed].into_iter().flatten().min();
                    if is_changed {
                        own.changed = Some(own.changed.unwrap_or(cx.now).min(cx.now));
                    }
                    // The clock of an earlier stream can be ahead if the caller's time starts again.
                    own.since = own.since.min(cx.now);
                }
            }
        }
        wait
    }

    /// Whether this wait of an earlier stream has expired, and was for other clusters than the unit `needs` now. The client may
    /// have finished that move at another replica, and the next move needs its own time.
    fn is_over(&self, cx: &Context<'_>, needs: &BTreeMap<Name, Need>) -> bool {
        let is_needed = |name: &Name| {
            needs
                .get(name)
                .is_some_and(|need| need.status != Status::Acked)
        };
        cx.has_passed(self.since, cx.times.max_update_delay())
            && !self.clusters.keys().any(is_needed)
    }

    /// Returns until when the unit waits for each of its new clusters that is not active. `warming` has clusters that may keep
    /// the client from ACKing others.
    pub(super) fn update(
        &mut self,
        cx: &Context<'_>,
        unit: &Unit,
        clusters: &BTreeMap<Name, Need>,
        warming: &BTreeSet<Name>,
    ) -> Vec<Due> {
        self.clusters.retain(|name, _| clusters.contains_key(name));
        // After a NACK, a unit keeps its old version without a limit. But a guessed unit may contain changes that do not need the
        // cluster, and an added listener has no old version.
        let can_outlast_nack = !unit.is_guessed && !unit.adds_listener;
        for (name, need) in clusters {
            let clock = self
                .clusters
                .entry(name.clone())
                .or_insert_with(|| Clock::start(cx.now, *need));
            if unit.short_wait_cause.is_some() {
                clock.changed.get_or_insert(cx.now);
            }
            // A repaired cluster gets the full time, unless a later change of the unit has already used up its own.
            let is_used_up = clock.changed.is_some_and(|at| cx.has_passed(at, BRIEF));
            if clock.is_stopped && !is_used_up {
                clock.since = cx.now;
                self.since = cx.now;
            }
            clock.is_stopped = need.status == Status::Nacked && can_outlast_nack;
        }
        if self.holds_finished_change(clusters) {
            for clock in self.clusters.values_mut() {
                clock.changed.get_or_insert(cx.now);
            }
        }
        let is_of_other_change = |name| {
            self.clusters
                .get(name)
                .is_none_or(|clock: &Clock| clock.changed.is_some())
        };
        let is_hidden = warming.iter().any(is_of_other_change);
        // The limit of the unit also bounds clusters that join later. Constant changes could otherwise delay it forever.
        let latest = self.since.saturating_add(cx.times.max_update_delay());
        let mut dues = Vec::new();
        for ((name, need), clock) in clusters.iter().zip(self.clusters.values_mut()) {
            if is_hidden && need.awaits_ack() {
                clock.hidden.get_or_insert(cx.now);
            } else {
                clock.hidden = None;
            }
            if need.status != Status::Acked {
                dues.push(clock.due(cx, name, need.limit(), latest));
            }
        }
        dues
    }

    /// Whether all clusters of an earlier publication are active, so that its changes only wait for those of a later one.
    fn holds_finished_change(&self, clusters: &BTreeMap<Name, Need>) -> bool {
        let all = || clusters.values().zip(self.clusters.values());
        let inactive = all().filter(|(need, _)| need.status != Status::Acked);
        let unfinished = BTreeSet::from_iter(inactive.map(|(_, clock)| clock.began));
        all().any(|(_, clock)| clock.changed.is_some() && !unfinished.contains(&clock.began))
    }
}

impl Clock {
    fn start(now: Duration, need: Need) -> Self {
        Self {
            began: now,
            since: now,
            changed: if need.is_inherited { Some(now) } else { None },
            hidden: None,
            is_stopped: false,
        }
    }

    fn due(&self, cx: &Context<'_>, cluster: &Name, limit: Limit, latest: Duration) -> Due {
        let own = if self.is_stopped {
            Duration::MAX
        } else {
            self.since.saturating_add(cx.times.limit(limit)).min(latest)
        };
        // The short wait runs from the first of its two causes.
        let since = [self.changed, self.hidden].into_iter().flatten().min();
        let brief = since.map_or(Duration::MAX, |start| start.saturating_add(BRIEF));
        let ends_by_short_wait = brief < own && limit != Limit::Nack;
        Due {
            at: own.min(brief),
            cluster: cluster.clone(),
            limit: if ends_by_short_wait {
                Limit::Brief
            } else {
                limit
            },
        }
    }
}
