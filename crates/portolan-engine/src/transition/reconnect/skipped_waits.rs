//! Reports the updates that would have waited if the client had not reconnected.
//!
//! Each resumed cluster gets its endpoints again, so the answers of a new stream do not show which clusters are active. The report of
//! the client does: Envoy requests clusters only while none is warming (`ClusterManagerImpl::updateClusterCounts`).

use portolan_core::internal::NewReference;
use portolan_core::{Name, ReadyWhen, ResourceSet};

use crate::StepAsideReason::Reconnect;
use crate::transition::changes::{ChangedTypes, TypeChange};
use crate::transition::context::Context;
use crate::transition::empty_clusters::is_empty;
use crate::transition::plan::Plan;
use crate::transition::units::Obstacle;

/// Adds at most one event for each type. `reported` has the client's clusters, or is `None` while one of them is warming.
pub(in crate::transition) fn report_skipped_waits(
    cx: &Context<'_>,
    changes: &ChangedTypes<'_>,
    reported: Option<&ResourceSet>,
    plan: &mut Plan,
) {
    for change in &changes.referrers {
        let mut first: Option<(Name, Name)> = None;
        change.new_references(cx, |reference| {
            if first.is_none() && may_fail(cx, change, reference, reported) {
                first = Some((reference.referrer().clone(), reference.name().clone()));
            }
        });
        let Some((referrer, cluster)) = first else {
            continue;
        };
        // Without the client's version of the referrer, each of its clusters looks new.
        let is_cluster_known = reported.is_some() || change.from.contains(&referrer);
        let awaits = is_cluster_known.then_some(cluster);
        plan.events
            .push(Obstacle::from(Reconnect).event(change.key(&referrer), awaits));
    }
}

/// Whether the requests along a new reference can fail because its cluster is not active.
fn may_fail(
    cx: &Context<'_>,
    change: &TypeChange<'_>,
    reference: &NewReference,
    reported: Option<&ResourceSet>,
) -> bool {
    let referrer = reference.referrer();
    let has_old_version = change.from.held(referrer).is_some() && change.is_subscribed(referrer);
    if reference.target() != cx.cluster_type.url() || !has_old_version {
        return false;
    }
    let Some(cluster) = cx
        .target
        .lookup(reference.target(), reference.name())
        .present()
    else {
        return false;
    };
    let is_reported = reported.is_some_and(|clusters| clusters.held(cluster.name()).is_some());
    if is_reported {
        return change.from.contains(referrer) && is_empty(cx, cluster);
    }
    !cluster.on_demand() && cx.facts(cluster).ready_when() != ReadyWhen::Sent
}
