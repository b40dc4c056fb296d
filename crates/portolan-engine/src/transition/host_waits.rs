//! Lets a virtual host keep its old version until its new clusters are active, while the rest of its route configuration is sent.
//!
//! [`MovingHosts`] has the hosts whose change allows that. This module adds what the stream knows about its client. With the default
//! times:
//!
//! | time | event | the client gets |
//! |---|---|---|
//! | 0 s | The host `web` moves to `v2`, which stays warming. | nothing |
//! | 5 s | The host `blog` blocks a path. | the new `blog` beside the old `web` |
//! | 9 s | `web` moves to `v3` instead, which stays warming too. | nothing |
//! | 20 s | The clock of `web` runs out. | the published route configuration |

use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use core::cell::LazyCell;

use portolan_analysis::pieces::{HostId, MovingHost, MovingHosts};
use portolan_core::well_known::{ROUTE, VIRTUAL_HOST};

use super::candidates::Candidates;
use super::client_state::Status;
use super::context::{Context, Key};
use super::empty_clusters::is_failing;
use super::units::{Obstacle, Unit};
use super::waits::{EarlyEnd, HostClocks, LongClock, Mix, WaitEnd};
use super::warming::AwaitedClusters;
use crate::StepAsideReason::TimeLimit;

/// The decisions about the moving hosts of one unit whose new clusters are not active.
#[derive(Debug, Default)]
pub(super) struct HostWaits {
    /// By resource, the hosts that wait by themselves.
    waiting: BTreeMap<Key, Vec<(HostId, WaitEnd)>>,
    /// By resource, the first host whose wait is over.
    pub(super) ended: BTreeMap<Key, EarlyEnd>,
    /// Why a host must not even wait with its unit.
    pub(super) obstacle: Option<Obstacle>,
    /// The clusters of the hosts that can only wait with their unit.
    pub(super) clusters_of_unit: AwaitedClusters,
    /// The clocks of all these hosts. They run on while the whole unit waits, so that no publication restarts one.
    clocks: HostClocks,
}

impl HostWaits {
    /// `last_clocks` are those of the last plan.
    pub(super) fn decide(
        cx: &Context<'_>,
        candidates: &Candidates<'_>,
        unit: &Unit,
        last_clocks: &HostClocks,
    ) -> Self {
        let mut waits = Self::default();
        let open = LazyCell::new(|| OpenMembers::find(cx, candidates, unit));
        for resource in unit.keys() {
            let Some(moving) = candidates.moving_hosts.get(resource) else {
                continue;
            };
            let search = HostSearch {
                cx,
                candidates,
                unit,
                resource,
                moving,
                evidence: RunEvidence::find(cx, candidates, resource, &open),
            };
            for host in moving.hosts() {
                let last_clock = last_clocks.get(&(resource.clone(), host.id.clone()));
                search.decide(host, last_clock.copied(), &mut waits);
            }
        }
        waits
    }

    /// The clocks to keep if the whole unit waits.
    pub(super) fn into_clocks(self) -> HostClocks {
        self.clocks
    }

    /// The mix of a resource, if one of its hosts waits. Adds the clocks of these hosts to `clocks`.
    pub(super) fn take_mix(
        &mut self,
        cx: &Context<'_>,
        candidates: &Candidates<'_>,
        key @ (url, name): &Key,
        clocks: &mut HostClocks,
    ) -> Option<Mix> {
        let hosts = self.waiting.remove(key)?;
        let ids = Vec::from_iter(hosts.iter().map(|(host, _)| host.clone()));
        let old = candidates.old.lookup(url, name).present()?;
        let published = cx.target.lookup(url, name).present()?;
        let resource = candidates.moving_hosts.get(key)?.mix(old, published, &ids);
        for host in ids {
            clocks.extend(self.clocks.remove_entry(&(key.clone(), host)));
        }
        Some(Mix { resource, hosts })
    }
}

/// The inputs of the decisions about one resource.
struct HostSearch<'a> {
    cx: &'a Context<'a>,
    candidates: &'a Candidates<'a>,
    unit: &'a Unit,
    resource: &'a Key,
    moving: &'a MovingHosts,
    evidence: RunEvidence,
}

impl HostSearch<'_> {
    /// Ends the wait of a host, lets it wait by itself, or else leaves its clusters to the shorter wait of its unit.
    fn decide(&self, host: &MovingHost, last_clock: Option<LongClock>, waits: &mut HostWaits) {
        let cx = self.cx;
        let clusters = self.candidates.new_clusters.of_host(self.resource, host);
        // An added route has no old version that a wait without a limit could protect.
        let is_unlimited = clusters.has_nacked() && !host.adds_routes;
        let clock = LongClock::advance(last_clock, is_unlimited, cx.now);
        let Some(end) = clusters.wait_until(clock.end(cx)) else {
            return;
        };

        let obstacle = self.obstacle(host);
        // An empty cluster may have been scaled to zero, while the old pods of the ready move may stop soon.
        let gaining = host.shifts.iter().flat_map(|shift| &shift.gaining);
        let may_harm =
            clusters.hold_ready_move_for_endpoints(gaining) || self.leaves_failing_cluster(host);
        let may_wait_alone = !may_harm && self.has_run(host, last_clock.is_some());
        // A running clock is kept even if the host now waits with its unit, so that no publication restarts it.
        if may_wait_alone || last_clock.is_some() {
            waits
                .clocks
                .insert((self.resource.clone(), host.id.clone()), clock);
        }
        if obstacle.is_some() || end.at <= cx.now {
            let why = obstacle.clone().unwrap_or_else(|| TimeLimit.into());
            if let Some(early_end) = clusters.end_early(why) {
                waits
                    .ended
                    .entry(self.resource.clone())
                    .or_insert(early_end);
            }
            waits.obstacle = waits.obstacle.take().or(obstacle);
        } else if may_wait_alone {
            let waiting = waits.waiting.entry(self.resource.clone()).or_default();
            waiting.push((host.id.clone(), end));
        } else {
            waits.clusters_of_unit.append(clusters);
        }
    }

    /// Why the old version of a host must not serve another request.
    fn obstacle(&self, host: &MovingHost) -> Option<Obstacle> {
        if let Some(obstacle) = &self.unit.obstacle_for_hosts {
            return Some(obstacle.clone());
        }
        self.candidates
            .replaced
            .obstacle(self.moving.backends_of(host))
    }

    /// Whether the client has run the old version of a host behind the published listeners. A mix would otherwise start a version
    /// that the client has only NACKed.
    fn has_run(&self, host: &MovingHost, has_waited: bool) -> bool {
        match self.evidence {
            RunEvidence::NotSubscribed => false,
            RunEvidence::AllAcked => true,
            RunEvidence::OnlyOwnOpen if has_waited => true,
            RunEvidence::OnlyOwnOpen | RunEvidence::OthersOpen => {
                let since_baseline = self
                    .candidates
                    .moving_hosts_since_baseline(self.cx)
                    .get(self.resource);
                let earlier = since_baseline.and_then(|moving| moving.get(&host.id));
                earlier.is_some_and(|earlier| earlier.starts_like(host))
            }
        }
    }

    /// Whether a route leaves a cluster without healthy endpoints. A long wait would only prolong its failures.
    fn leaves_failing_cluster(&self, host: &MovingHost) -> bool {
        let mut losing = host.shifts.iter().flat_map(|shift| &shift.losing);
        losing.any(|name| {
            let cluster = self.candidates.old.lookup(self.cx.cluster_type.url(), name);
            cluster
                .present()
                .is_some_and(|cluster| is_failing(self.cx, cluster))
        })
    }
}

/// What the client's answers show about the old version of a resource with moving hosts. A member of its unit is *open* if its old
/// version has no ACK.
#[derive(Clone, Copy)]
enum RunEvidence {
    /// The stream does not deliver the resource.
    NotSubscribed,
    AllAcked,
    /// The resource itself is open.
    OnlyOwnOpen,
    /// A member that may be above the resource is open.
    OthersOpen,
}

impl RunEvidence {
    fn find(
        cx: &Context<'_>,
        candidates: &Candidates<'_>,
        resource @ (url, name): &Key,
        open: &OpenMembers,
    ) -> Self {
        let is_discovered = *url == VIRTUAL_HOST;
        // A client can request a discovered host at any time, and the old version then works.
        if !cx
            .requested(url)
            .is_some_and(|client| is_discovered || client.has(name))
        {
            Self::NotSubscribed
        } else if open.above_routes || (is_discovered && open.routes) {
            Self::OthersOpen
        } else if is_open(cx, candidates, resource) {
            Self::OnlyOwnOpen
        } else {
            Self::AllAcked
        }
    }
}

/// The kinds of open members in a unit.
#[derive(Default)]
struct OpenMembers {
    routes: bool,
    above_routes: bool,
}

impl OpenMembers {
    fn find(cx: &Context<'_>, candidates: &Candidates<'_>, unit: &Unit) -> Self {
        let mut open = Self::default();
        for key @ (url, _) in unit.keys() {
            if *url == ROUTE {
                open.routes |= is_open(cx, candidates, key);
            } else if *url != VIRTUAL_HOST {
                open.above_routes |= is_open(cx, candidates, key);
            }
        }
        open
    }
}

fn is_open(cx: &Context<'_>, candidates: &Candidates<'_>, (url, name): &Key) -> bool {
    let (Some(client), Some(old)) = (
        cx.requested(url),
        candidates.old.lookup(url, name).present(),
    ) else {
        return false;
    };
    if !client.subscription().covers(old) {
        return false;
    }
    client.uses_previous(name)
        || !client.has_version(old)
        || client.status(name, None) != Status::Acked
}
