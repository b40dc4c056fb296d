//! The clocks of delayed units. They continue through later publications, and through a reconnect to the same process.
//!
//! A unit has a clock for each of its new clusters, and waits until the last of them ends. A clock without [`Evidence`] ends after the
//! short wait. With the default times, and two clusters that are on their way:
//!
//! | time | event | clock of `v2` | clock of `v3` |
//! |---|---|---|---|
//! | 0 s | `main` gets a route to `v2`, which stays warming. | ends at 20 s | |
//! | 5 s | `main` also gets a route to `v3`. | ends at 7 s: the later change pays at most the short wait for `v2` | ends at 20 s, the limit of the unit |
//! | 6 s | `v3` is active. | ends at 7 s | is over |
//! | 7 s | `main` is committed. | | |

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;
use core::time::Duration;

use portolan_core::{Name, Resource, Snapshot, TypeUrl, Version};

use super::client_state::Status;
use super::context::Context;
use super::evidence::Evidence;
use super::plan::Key;
use super::times::{Limit, SHORT_WAIT, earliest};
use super::units::Unit;
use super::warming::NewCluster;

/// The approximate size in memory of a clock, without the text of its name.
pub(super) const BYTES_PER_NAME: usize = size_of::<(Key, ClusterClock)>();

/// The delayed units of one plan.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Waits {
    units: Vec<Wait>,
    members: BTreeMap<Key, DelayedResource>,
    /// The versions of the sets that were published at the time of the plan.
    set_versions: Vec<(TypeUrl, Version)>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
struct DelayedResource {
    /// The position in [`Waits::units`].
    unit: usize,
    /// The published version that waits, or `None` for a removal.
    version: Option<Version>,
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

    /// Whether units wait, and their plan saw the same sets as `snapshot` has of each type that `matters`.
    pub(super) fn are_under(
        &self,
        snapshot: &Snapshot,
        matters: impl Fn(&TypeUrl) -> bool,
    ) -> bool {
        let planned = self
            .set_versions
            .iter()
            .map(|(url, version)| (url, version));
        let published = snapshot.sets().map(|(url, set)| (url, set.version()));
        !self.is_empty()
            && planned
                .filter(|(url, _)| matters(url))
                .eq(published.filter(|(url, _)| matters(url)))
    }

    /// The approximate size in memory, in bytes.
    pub(super) fn size(&self) -> usize {
        let mut size = 0;
        for (_, name) in self.members.keys() {
            size += name.len() + BYTES_PER_NAME;
        }
        for wait in &self.units {
            for name in wait.clusters.keys() {
                size += name.len() + BYTES_PER_NAME;
            }
        }
        size
    }

    pub(super) fn add(&mut self, cx: &Context<'_>, unit: Unit, wait: Wait) {
        if self.is_empty() {
            let sets = cx.target.sets();
            self.set_versions = sets
                .map(|(url, set)| (url.clone(), set.version().clone()))
                .collect();
        }
        let position = self.units.len();
        for (key, version) in unit.members {
            self.members.insert(
                key,
                DelayedResource {
                    unit: position,
                    version,
                },
            );
        }
        self.units.push(wait);
    }

    /// Starts the time limits again, when a reconnected client requests clusters.
    pub(super) fn restart(&mut self, now: Duration) {
        for wait in &mut self.units {
            if wait.is_restored {
                // A client could otherwise extend its limits by each reconnect.
                continue;
            }
            wait.since = now;
            for clock in wait.clusters.values_mut() {
                clock.since = now;
            }
        }
    }

    /// Starts the short wait of the units that the newest publication changes again. That change may block a path, and must not
    /// wait long for the clusters of an earlier one.
    pub(super) fn note_publication(&mut self, cx: &Context<'_>) {
        let mut changed_units = BTreeSet::new();
        for ((url, name), delayed) in &self.members {
            let published = cx.target.set(url).and_then(|set| set.entry(name));
            if published.map(Resource::version) != delayed.version.as_ref() {
                changed_units.insert(delayed.unit);
            }
        }
        for position in changed_units {
            self.units[position].start_short_wait(cx.now);
        }
    }

    /// The positions of the waits that share a resource with a unit. A publication can join several units into one.
    fn overlapping(&self, unit: &Unit) -> BTreeSet<usize> {
        let delayed = unit.keys().filter_map(|key| self.members.get(key));
        delayed.map(|resource| resource.unit).collect()
    }

    /// Whether a later publication has added a resource to a unit.
    fn has_gained_member(&self, cx: &Context<'_>, unit: &Unit) -> bool {
        for key @ (url, _) in unit.keys() {
            if self.contains(key) {
                continue;
            }
            // After a reconnect, a resource can also join because the client's version of it became known. Its published set is
            // then the same as before.
            let before = self.set_versions.iter().find(|(other, _)| other == url);
            let published = cx.target.sets().find(|(other, _)| *other == url);
            if before.map(|(_, version)| version) != published.map(|(_, set)| set.version()) {
                return true;
            }
        }
        false
    }
}

/// The clocks of one unit.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Wait {
    /// The start of the unit's time limit.
    since: Duration,
    /// Since when none of the unit's clusters has evidence. Clusters that join later do not start the short wait again.
    unproven_since: Option<Duration>,
    /// Whether the wait began on an earlier stream.
    is_restored: bool,
    /// The clusters to which the unit newly refers.
    clusters: BTreeMap<Name, ClusterClock>,
}

/// The origin of the waits from which a unit continues.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Origin {
    LastPlan,
    PreviousStream,
}

impl Wait {
    /// The clocks of a unit continue from the earliest ones of its resources, in the last plan or on the previous stream.
    pub(super) fn continued(
        cx: &Context<'_>,
        unit: &Unit,
        clusters: &BTreeMap<Name, NewCluster>,
        last_plan: &Waits,
        previous_stream: &Waits,
    ) -> Self {
        let mut wait = Self {
            since: cx.now,
            unproven_since: None,
            is_restored: false,
            clusters: BTreeMap::new(),
        };
        let is_in_last_plan = unit.keys().any(|key| last_plan.contains(key));
        wait.take_over(cx, unit, clusters, last_plan, Origin::LastPlan);
        let since = wait.since;
        let unproven_since = wait.unproven_since;
        wait.take_over(cx, unit, clusters, previous_stream, Origin::PreviousStream);
        if is_in_last_plan {
            // The start in the last plan is newer than that of the previous stream: a repair may have reset it.
            wait.since = since;
            wait.unproven_since = unproven_since;
        }
        wait
    }

    fn take_over(
        &mut self,
        cx: &Context<'_>,
        unit: &Unit,
        clusters: &BTreeMap<Name, NewCluster>,
        waits: &Waits,
        origin: Origin,
    ) {
        let positions = waits.overlapping(unit);
        if positions.is_empty() {
            return;
        }
        let is_changed_again = waits.has_gained_member(cx, unit);
        for position in positions {
            let earlier = &waits.units[position];
            if origin == Origin::PreviousStream && earlier.is_obsolete(cx, clusters) {
                continue;
            }
            self.since = self.since.min(earlier.since);
            self.unproven_since = earliest(self.unproven_since, earlier.unproven_since);
            if origin == Origin::PreviousStream || earlier.is_restored {
                self.is_restored = true;
            }
            for (name, earlier_clock) in earlier.clocks_of(clusters) {
                let clock = self.clusters.entry(name.clone()).or_insert(*earlier_clock);
                clock.short_since = earliest(clock.short_since, earlier_clock.short_since);
                if is_changed_again {
                    clock.short_since = earliest(clock.short_since, Some(cx.now));
                }
                // The clock of an earlier stream can be ahead if the caller's time starts again.
                clock.since = clock.since.min(cx.now);
            }
        }
    }

    /// Whether this wait of an earlier stream has expired, and was for none of the `clusters` that the unit still lacks. The client
    /// may have finished that move at another replica, and the next move needs its own time.
    fn is_obsolete(&self, cx: &Context<'_>, clusters: &BTreeMap<Name, NewCluster>) -> bool {
        if !cx.has_passed(self.since, cx.times.max_update_delay()) {
            return false;
        }
        let still_needed = self.clocks_of(clusters);
        still_needed
            .iter()
            .all(|(name, _)| clusters[*name].is_active())
    }

    /// The clocks that this wait has for some of the `clusters`. One wait can split into thousands of units after a reconnect, and
    /// thousands can join, so the search starts from the smaller side.
    fn clocks_of(&self, clusters: &BTreeMap<Name, NewCluster>) -> Vec<(&Name, &ClusterClock)> {
        if clusters.len() < self.clusters.len() {
            let names = clusters.keys();
            return names
                .filter_map(|name| self.clusters.get_key_value(name))
                .collect();
        }
        let clocks = self.clusters.iter();
        clocks
            .filter(|(name, _)| clusters.contains_key(*name))
            .collect()
    }

    /// Returns until when the unit waits for each of its new `clusters` that is not active. The `ack_blockers` are clusters that may
    /// keep the client from ACKing others.
    pub(super) fn update<'a>(
        &mut self,
        cx: &Context<'_>,
        unit: &Unit,
        clusters: &BTreeMap<Name, NewCluster>,
        ack_blockers: impl Iterator<Item = &'a Name>,
    ) -> Vec<WaitEnd> {
        self.update_clocks(cx, unit, clusters);
        if self.delays_finished_change(clusters) {
            self.start_short_wait(cx.now);
        }
        self.update_evidence(cx, clusters, ack_blockers);
        // The limit of the unit also bounds clusters that join later. Constant changes could otherwise delay it forever.
        let unit_deadline = self.since.saturating_add(cx.times.max_update_delay());

        let mut ends = Vec::new();
        for ((name, cluster), clock) in clusters.iter().zip(self.clusters.values()) {
            if !cluster.is_active() {
                ends.push(clock.end(cx, name, cluster.limit(), unit_deadline));
            }
        }
        ends
    }

    /// Afterwards there is exactly one clock for each of the `clusters`, so the two maps can be zipped.
    fn update_clocks(
        &mut self,
        cx: &Context<'_>,
        unit: &Unit,
        clusters: &BTreeMap<Name, NewCluster>,
    ) {
        // After a NACK, a unit keeps its old version without a limit. But a guessed unit may contain changes that do not need the
        // cluster, and an added listener has no old version.
        let nack_stops_clock = !unit.is_guessed && !unit.adds_listener;
        for (name, cluster) in clusters {
            let entry = self.clusters.entry(name.clone());
            let clock = entry.or_insert_with(|| ClusterClock::start(cx.now, cluster));
            if unit.short_wait_cause.is_some() {
                clock.short_since.get_or_insert(cx.now);
            }
            // A repaired cluster gets the full time, unless a later change of the unit has already used up its short wait.
            if clock.is_stopped && !clock.is_short_wait_over(cx) {
                clock.since = cx.now;
                self.since = cx.now;
            }
            clock.is_stopped = cluster.status == Status::Nacked && nack_stops_clock;
        }
    }

    /// Starts the short wait of each cluster without evidence, and stops that of the others.
    fn update_evidence<'a>(
        &mut self,
        cx: &Context<'_>,
        clusters: &BTreeMap<Name, NewCluster>,
        mut ack_blockers: impl Iterator<Item = &'a Name>,
    ) {
        let is_ack_blocked = ack_blockers.any(|name| self.is_of_other_change(name));
        let start = self.unproven_since.unwrap_or(cx.now);
        let mut has_evidence = false;
        for (cluster, clock) in clusters.values().zip(self.clusters.values_mut()) {
            let is_ack_hidden = is_ack_blocked && cluster.awaits_ack();
            clock.yields_to_other_change = is_ack_hidden || cluster.is_new_service_beside_move;
            clock.evidence = Evidence::find(cx, cluster, clock.evidence, is_ack_hidden);
            has_evidence |= clock.evidence.is_some();
            // An active cluster has no wait. Its next assignment must not find the short wait used up.
            if clock.evidence.is_some() || cluster.is_active() {
                clock.unproven_since = None;
            } else {
                clock.unproven_since.get_or_insert(start);
            }
        }
        self.unproven_since = if has_evidence { None } else { Some(start) };
    }

    /// Only the first cause starts the short wait of a cluster. Later ones must not extend it.
    fn start_short_wait(&mut self, now: Duration) {
        for clock in self.clusters.values_mut() {
            clock.short_since.get_or_insert(now);
        }
    }

    /// Whether a cluster belongs to another unit, or to an earlier publication of this one.
    fn is_of_other_change(&self, cluster: &Name) -> bool {
        match self.clusters.get(cluster) {
            Some(clock) => clock.short_since.is_some(),
            None => true,
        }
    }

    /// Whether all clusters of an earlier publication are active, so that its changes only wait for those of a later one.
    fn delays_finished_change(&self, clusters: &BTreeMap<Name, NewCluster>) -> bool {
        // The time at which a cluster was first needed identifies its publication.
        let mut unfinished = BTreeSet::new();
        for (cluster, clock) in clusters.values().zip(self.clusters.values()) {
            if !cluster.is_active() {
                unfinished.insert(clock.first_needed);
            }
        }
        let mut of_earlier = self
            .clusters
            .values()
            .filter(|clock| clock.short_since.is_some());
        of_earlier.any(|clock| !unfinished.contains(&clock.first_needed))
    }
}

/// The wait of one unit for one cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct ClusterClock {
    /// When the unit first needed the cluster. The clusters of one publication have the same time.
    first_needed: Duration,
    /// The start of the time limit.
    since: Duration,
    /// Since when the wait is at the cost of others, for example because a later publication changed the unit again.
    short_since: Option<Duration>,
    /// The evidence at the last plan.
    evidence: Option<Evidence>,
    /// Since when there is no evidence. That also starts the short wait, but can end.
    unproven_since: Option<Duration>,
    /// The cluster lacks evidence because of another change: a move of the unit, or a cluster that prevents the client's ACK.
    yields_to_other_change: bool,
    /// The client NACKed the cluster at the last plan, so the time limit starts with the next version.
    is_stopped: bool,
}

impl ClusterClock {
    fn start(now: Duration, cluster: &NewCluster) -> Self {
        let mut short_since = None;
        if cluster.is_of_earlier_change {
            short_since = Some(now);
        }
        Self {
            first_needed: now,
            since: now,
            short_since,
            evidence: None,
            unproven_since: None,
            yields_to_other_change: false,
            is_stopped: false,
        }
    }

    fn is_short_wait_over(&self, cx: &Context<'_>) -> bool {
        self.short_since
            .is_some_and(|since| cx.has_passed(since, SHORT_WAIT))
    }

    fn end(
        &self,
        cx: &Context<'_>,
        cluster: &Name,
        limit: Limit,
        unit_deadline: Duration,
    ) -> WaitEnd {
        let mut end = WaitEnd {
            at: Duration::MAX,
            cluster: cluster.clone(),
            limit,
        };
        if !self.is_stopped {
            let own_deadline = self.since.saturating_add(cx.times.limit(limit));
            end.at = own_deadline.min(unit_deadline);
        }
        // The short wait runs from the first of its two causes, and also ends the wait for a NACKed cluster.
        if let Some(since) = earliest(self.short_since, self.unproven_since) {
            let short_deadline = since.saturating_add(SHORT_WAIT);
            if short_deadline < end.at {
                end.at = short_deadline;
                // A static cluster counts as ready, whichever time ends the wait for its NACK.
                let is_for_other_change = self.short_since.is_some() || self.yields_to_other_change;
                if limit != Limit::Nack && is_for_other_change {
                    end.limit = Limit::Short;
                }
            }
        }
        end
    }
}

/// The end of a unit's wait for one cluster.
#[derive(Debug)]
pub(super) struct WaitEnd {
    /// `Duration::MAX` if there is no limit.
    pub(super) at: Duration,
    pub(super) cluster: Name,
    pub(super) limit: Limit,
}

impl WaitEnd {
    /// The time, if there is a limit.
    pub(super) fn deadline(&self) -> Option<Duration> {
        if self.at == Duration::MAX {
            return None;
        }
        Some(self.at)
    }
}
