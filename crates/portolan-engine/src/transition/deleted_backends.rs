//! Remembers which clusters the draining connections of replaced listeners reach only through deleted routes and TCP proxies.
//!
//! Such a cluster is removed after the grace period, or an open connection would reach a deleted backend for the whole drain time.
//! Several versions of a listener can drain together, so one change does not decide that:
//!
//! | time | change of the listener | the cluster `a` |
//! |---|---|---|
//! | 0 s | `/x` moves from `a` to `b`. | is needed for the drain time |
//! | 10 s | `/y` is deleted together with `a`. | stays, because the first connections still send `/x` there |

use alloc::collections::VecDeque;
use alloc::sync::Arc;
use core::time::Duration;

use portolan_analysis::pieces::{DrainingUses, Pieces};
use portolan_core::{Draining, Name};

use super::changes::{TypeChange, snapshot_before};
use super::context::Context;
use super::waits::Waits;

/// The effect of each recent change of listeners, with the end of its drain time. Oldest first. Streams share the effects.
#[derive(Debug, Default)]
pub(super) struct DeletedBackends(VecDeque<(Duration, Arc<DrainingUses>)>);

impl DeletedBackends {
    /// Notes the listeners and filter chains that this plan replaces.
    pub(super) fn plan(&mut self, cx: &Context<'_>, changes: &[TypeChange<'_>], waits: &Waits) {
        while self.0.front().is_some_and(|(until, _)| *until <= cx.now) {
            self.0.pop_front();
        }
        let starts_draining = |change: &TypeChange<'_>| {
            let is_replaced =
                |name: &Name| change.from.contains(name) && !waits.contains(&change.key(name));
            change.resource_type.draining() == Draining::KeepsVersion
                && change.client.is_some()
                && change.diff.names().any(is_replaced)
        };
        if !cx.has_cluster_wildcard() && cx.clusters().is_some() {
            // A gRPC client has no connections of replaced listeners.
            return;
        }
        if !changes.iter().any(starts_draining) {
            return;
        }
        let old = snapshot_before(cx, changes);
        let reader = cx.config.shared_references();
        let uses = Pieces::shared(&old, cx.target, &reader).draining_uses();
        if uses.is_empty() {
            return;
        }
        // Each edit of a chain with an authorization service has the same effect.
        if self.0.back().is_some_and(|(_, last)| *last == uses) {
            self.0.pop_back();
        }
        let until = cx.now.saturating_add(cx.times.route_drain_time());
        self.0.push_back((until, uses));
    }

    /// Whether a recent change has deleted a route or TCP proxy with this cluster, and no draining version needs the cluster.
    pub(super) fn contains(&self, cluster: &Name) -> bool {
        let mut changes = self.0.iter().map(|(_, uses)| uses);
        changes.clone().any(|uses| uses.deleted.contains(cluster))
            && !changes.any(|uses| uses.needed.contains(cluster))
    }
}
