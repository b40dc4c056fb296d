//! Finds out whether a client that has not requested clusters will request them on this stream.
//!
//! A reconnecting Envoy requests listeners and no clusters in two cases. Either one of its clusters is warming, and then new routes
//! must wait. Or it gets its clusters from another stream or from its bootstrap, and then a wait protects nothing. These facts
//! decide between the two:
//!
//! | fact | conclusion |
//! |---|---|
//! | A new process requests listeners or routes first. | elsewhere, because Envoy initialises its clusters first |
//! | The client requested clusters on its previous stream. | on this stream |
//! | The previous stream concluded that the clusters come from elsewhere. | elsewhere |
//! | The node has a CDS stream to this server. | elsewhere |
//! | No request for clusters follows within the time limit of a wait. | elsewhere |

use alloc::boxed::Box;
use core::time::Duration;

use portolan_core::{Resource, ResourceSet};

use super::context::Context;
use super::times::RESUME_TIME;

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

/// The knowledge of one stream about the request for clusters.
#[derive(Debug, Default)]
pub(super) struct ClusterRequest {
    stream: ClusterStream,
    /// Only while the stream of clusters is [unknown](ClusterStream::Unknown).
    awaited: Option<Box<Awaited>>,
}

#[derive(Debug)]
struct Awaited {
    since: Duration,
    /// The published clusters at that time.
    clusters: ResourceSet,
}

impl ClusterRequest {
    pub(super) fn stream(&self) -> ClusterStream {
        self.stream
    }

    /// Takes the answer of the previous stream.
    pub(super) fn restore(&mut self, stream: ClusterStream) {
        self.stream = stream;
    }

    pub(super) fn note_requested(&mut self) {
        self.stream = ClusterStream::Requested;
        self.awaited = None;
    }

    pub(super) fn note_elsewhere(&mut self) {
        self.stream = ClusterStream::Elsewhere;
        self.awaited = None;
    }

    /// Whether the server waits for a request that may never come.
    pub(super) fn is_awaited(&self) -> bool {
        self.awaited.is_some()
    }

    /// Starts the wait for the request, unless it is running.
    pub(super) fn start_waiting(&mut self, cx: &Context<'_>) {
        if self.awaited.is_none() {
            self.awaited = Some(Box::new(Awaited {
                since: cx.now,
                clusters: cx.published_clusters().cloned().unwrap_or_default(),
            }));
        }
    }

    /// Whether a warming Envoy would have requested clusters by now.
    pub(super) fn is_overdue(&self, cx: &Context<'_>) -> bool {
        let Some(awaited) = &self.awaited else {
            return false;
        };
        cx.has_passed(awaited.since, cx.times.max_update_delay())
    }

    /// Whether a cluster is older than the change that now refers to it, so that the client probably has it from elsewhere.
    pub(super) fn is_older_than_change(&self, cx: &Context<'_>, cluster: &Resource) -> bool {
        let Some(awaited) = &self.awaited else {
            return false;
        };
        // The changes of the first second were published while the client was disconnected.
        let is_later_change = cx.has_passed(awaited.since, RESUME_TIME);
        let before = awaited.clusters.get(cluster.name());
        is_later_change && before.is_some_and(|before| before.same_content(cluster))
    }
}
