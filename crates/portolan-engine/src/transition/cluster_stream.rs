//! Finds out whether a client that has not requested clusters will request them on this stream.
//!
//! A reconnecting Envoy requests listeners and no clusters in two cases. Either one of its clusters is warming, and then new routes
//! must wait. Or it gets its clusters from another stream or from its bootstrap, and then a wait protects nothing. These facts
//! decide between the two:
//!
//! | fact | conclusion |
//! |---|---|
//! | A new process requests listeners or routes first. | elsewhere, because Envoy initialises its clusters before |
//! | The previous stream knew the answer. | the same |
//! | The node has a CDS stream to this server. | elsewhere |
//! | No request for clusters follows within the time limit of a wait. | elsewhere |

use alloc::boxed::Box;
use core::time::Duration;

use portolan_core::{Resource, ResourceSet};

use super::context::Context;
use super::resume::RESUME_TIME;

/// The source of a client's clusters.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum ClusterStream {
    #[default]
    Unknown,
    /// The client requested clusters on its previous stream, but not yet on this one.
    Expected,
    Requested,
    /// Another stream, or the bootstrap.
    Elsewhere,
}

/// The wait for the request of clusters, while their stream is [unknown](ClusterStream::Unknown).
#[derive(Debug)]
pub(super) struct AwaitedRequest {
    since: Duration,
    /// The published clusters at that time.
    clusters: ResourceSet,
}

impl AwaitedRequest {
    pub(super) fn start(cx: &Context<'_>) -> Box<Self> {
        let clusters = cx.target.set(cx.cluster_type.url());
        Box::new(Self {
            since: cx.now,
            clusters: clusters.cloned().unwrap_or_default(),
        })
    }

    /// Whether a warming Envoy would have requested clusters by now.
    pub(super) fn is_overdue(&self, cx: &Context<'_>) -> bool {
        cx.has_passed(self.since, cx.times.max_update_delay())
    }

    /// Whether a cluster is older than the change that now refers to it, so that the client probably has it.
    pub(super) fn is_older_than_change(&self, cx: &Context<'_>, cluster: &Resource) -> bool {
        // The changes of the first second were published while the client was disconnected.
        let is_later_change = cx.has_passed(self.since, RESUME_TIME);
        let before = self.clusters.get(cluster.name());
        is_later_change && before.is_some_and(|before| before.same_content(cluster))
    }
}
