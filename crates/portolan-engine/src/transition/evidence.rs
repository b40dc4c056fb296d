//! A long wait needs evidence: a unit waits at most the short wait for a cluster, unless the server has [`Evidence`] for this cluster.
//!
//! Suppose a publication changes the route for `/search`, which goes to the working cluster `v1`. With the default times:
//!
//! | the route now goes to | evidence | wait |
//! |---|---|---|
//! | the new cluster `v2`, whose first health check takes 6 s | `v2` is on its way | 6 s |
//! | 95 % `v1` and 5 % `v2`, whose assignment is empty | the change is only a canary | until `v2` has endpoints, at most 20 s |
//! | the same, and the publication also blocks `/admin` | none | 2 s |
//! | the cluster `old`, which the client ACKed yesterday and which has no assignment | none | 2 s |
//!
//! Evidence only permits the long wait. The preconditions of a delay and the changes of others can still end it earlier. So a case that
//! this file does not know costs 2 s, and a new reason for a long wait belongs here and nowhere else.

use portolan_core::Name;
use portolan_references::Moves;

use super::changes::TypeChange;
use super::client_state::Status;
use super::context::Context;
use super::empty_clusters::{is_working, lacks_endpoints};
use super::known_clusters::Novelty;
use super::warming::NewCluster;

/// Why a unit may wait for a cluster for longer than the short wait.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Evidence {
    /// The cluster is [new to the client](super::known_clusters), and is not active yet.
    OnItsWay,
    /// The same as a guess. A resumed Envoy that has not requested clusters is warming one, and the change was pending at its
    /// reconnect. The server does not know the previous stream.
    PendingAtReconnect,
    /// The cluster is empty, and the unit [only shifts requests](is_only_a_canary) to such clusters.
    Canary,
    /// The client NACKed the cluster, so the new version of the unit cannot work.
    Nack,
    /// The cluster is removed, and the server cannot send that before the client requests clusters.
    PendingRemoval,
}

impl Evidence {
    /// The evidence for the wait of one unit for a cluster. `before` is the result of the last plan, which can belong to the
    /// previous stream.
    ///
    /// With `is_ack_hidden`, the cluster of another change keeps the client from ACKing this one, which may be active already.
    pub(super) fn find(
        cx: &Context<'_>,
        cluster: &NewCluster,
        before: Option<Self>,
        is_ack_hidden: bool,
    ) -> Option<Self> {
        if cluster.status == Status::Nacked {
            return Some(Self::Nack);
        }
        if cluster.novelty == Novelty::Removed {
            return Some(Self::PendingRemoval);
        }
        if cluster.status != Status::Acked && !is_ack_hidden {
            // A running wait keeps its evidence until the client has the assignment too. Envoy ACKs and reports a cluster without
            // one after its fetch timeout, and other clients do at once.
            if cluster.novelty == Novelty::New || before == Some(Self::OnItsWay) {
                return Some(Self::OnItsWay);
            }
            // The request for clusters shows which ones the client has, and so ends the guess.
            let is_guessed =
                cluster.novelty == Novelty::Unknown || before == Some(Self::PendingAtReconnect);
            if is_guessed && cx.clusters().is_none() {
                return Some(Self::PendingAtReconnect);
            }
        }
        if cluster.is_empty_target && cluster.is_in_canary {
            return Some(Self::Canary);
        }
        None
    }
}

/// Whether the change of a resource only shifts requests from clusters with endpoints to empty ones. A wait then withholds nothing
/// but failures.
pub(super) fn is_only_a_canary(cx: &Context<'_>, clusters: &TypeChange<'_>, moves: &Moves) -> bool {
    if moves.has_other_change {
        return false;
    }
    let is_empty = |name: &Name| {
        let cluster = clusters.to.get(name);
        cluster.is_some_and(|cluster| lacks_endpoints(cx, cluster))
    };
    for shift in &moves.shifts {
        let mut losing = shift.losing.iter();
        let leaves_endpoints = losing.any(|name| is_working(cx, clusters, name));
        if !leaves_endpoints || !shift.gaining.iter().all(is_empty) {
            return false;
        }
    }
    true
}
