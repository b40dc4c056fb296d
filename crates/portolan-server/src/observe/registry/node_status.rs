use std::sync::Arc;
use std::time::SystemTime;

use portolan_core::internal::{
    IdleProgress, MissingResource, MissingSecret, StreamKind, WaitingHost,
};
use portolan_core::{Generation, Node, Settlement, TypeUrl};

use super::{Index, Slot, StreamProgress, TypeStatus};
use crate::StreamInfo;

/// The versions that a connected node was sent, and whether it has ACKed or NACKed them.
///
/// [`XdsServer::status`](crate::XdsServer::status) has one for each node:
///
/// ```
/// use portolan_server::XdsServer;
///
/// fn print_problems(xds: &XdsServer) {
///     for node in xds.status().nodes() {
///         if node.is_rejecting() {
///             println!("{} NACKs a resource", node.id());
///         } else if !node.is_settled() {
///             println!("{} has not ACKed the newest snapshot yet", node.id());
///         }
///     }
/// }
/// ```
///
/// The value is a copy, so it does not follow later responses. [`types`](Self::types) has the details for each resource type.
#[derive(Clone, Debug)]
pub struct NodeStatus {
    node: Arc<Node>,
    streams: Vec<StreamStatus>,
    lost_stream: Option<(StreamKind, SystemTime)>,
}

impl NodeStatus {
    /// Builds the status of a node from its streams. Returns `None` if there are none.
    pub(super) fn of(slots: &[Arc<Slot>], index: &Index) -> Option<Self> {
        let newest = slots.last()?;
        Some(Self {
            node: Arc::clone(&newest.node),
            streams: slots.iter().map(|slot| StreamStatus::of(slot)).collect(),
            lost_stream: index.lost_stream(slots),
        })
    }

    /// The node's id.
    #[must_use]
    pub fn id(&self) -> &str {
        self.node.id()
    }

    /// The node's description of itself on its newest stream.
    #[must_use]
    pub fn node(&self) -> &Arc<Node> {
        &self.node
    }

    /// The streams of the node, ordered by the time of admission. There is at least one.
    #[must_use]
    pub fn streams(&self) -> &[StreamStatus] {
        &self.streams
    }

    /// The types of all streams.
    pub fn types(&self) -> impl Iterator<Item = (&StreamStatus, &TypeStatus)> {
        let of = |stream| {
            StreamStatus::types(stream)
                .iter()
                .map(move |ty| (stream, ty))
        };
        self.streams.iter().flat_map(of)
    }

    /// Whether the node rejects a resource on one of its streams.
    #[must_use]
    pub fn is_rejecting(&self) -> bool {
        self.streams.iter().any(StreamStatus::is_rejecting)
    }

    /// Whether all streams of the node are settled. Without ADS, a node is also unsettled for up to a minute after it has lost its last
    /// stream of a type, until that type reconnects.
    #[must_use]
    pub fn is_settled(&self) -> bool {
        self.lost_stream.is_none() && self.streams.iter().all(StreamStatus::is_settled)
    }

    /// A kind of stream that the node has had and lacks now, and the time of its end.
    #[doc(hidden)]
    #[must_use]
    pub fn lost_stream(&self) -> Option<&(StreamKind, SystemTime)> {
        self.lost_stream.as_ref()
    }
}

/// A copy of the status of an open stream.
#[derive(Clone, Debug)]
pub struct StreamStatus {
    info: StreamInfo,
    connected: SystemTime,
    progress: StreamProgress,
    /// These three are in the numbers of the group. With several sources, those of `progress` differ.
    group_generation: Option<Generation>,
    group_settlement: Option<Settlement>,
    group_before_removals: Option<Settlement>,
}

impl StreamStatus {
    fn of(slot: &Slot) -> Self {
        let mut status = Self {
            info: slot.info.clone(),
            connected: slot.connected,
            group_generation: None,
            group_settlement: None,
            group_before_removals: None,
            progress: slot.progress().clone(),
        };
        let idle_progress = slot.info.idle_progress();
        let settled = idle_progress.and_then(IdleProgress::settled);
        if let Some(of_part) = idle_progress.filter(|of| of.is_of_part()) {
            // Only the cache of the group knows its numbers, and it keeps only the answers.
            status.group_settlement = settled.map(|(_, settlement)| settlement);
            status.group_before_removals = of_part.answer_before_removals();
            return status;
        }
        if let Some((since, reaching)) = settled {
            status.progress.skip_to(since, reaching.generation());
        }
        status.group_generation = status.progress.generation;
        status.group_settlement = status.progress.settlement;
        status.group_before_removals = status.progress.answers.before_removals;
        status
    }

    /// The client, the service and the method of the stream.
    #[must_use]
    pub fn info(&self) -> &StreamInfo {
        &self.info
    }

    /// When the stream was admitted.
    #[must_use]
    pub fn connected_since(&self) -> SystemTime {
        self.connected
    }

    /// The requested types, in the order of their first requests.
    #[must_use]
    pub fn types(&self) -> &[TypeStatus] {
        &self.progress.types
    }

    /// One of the types.
    #[must_use]
    pub fn of_type(&self, type_url: &TypeUrl) -> Option<&TypeStatus> {
        self.types().iter().find(|ty| ty.type_url() == type_url)
    }

    /// The last publication that the stream has loaded, or `None` if there is none for its node. A stream that has settled
    /// also counts as having loaded the later publications that do not affect it.
    #[must_use]
    pub fn generation(&self) -> Option<Generation> {
        self.progress.generation
    }

    /// The newest publication of the [group](StreamInfo::group) on which the stream settled. It differs from
    /// [`settlement`](Self::settlement) if the server has several sources, because each stream then has its own generations.
    #[must_use]
    pub fn group_settlement(&self) -> Option<Settlement> {
        self.group_settlement
    }

    /// Whether the client has ACKed or NACKed all changes up to this publication of its [group](StreamInfo::group). Unlike a
    /// settlement, this does not wait for delayed removals. Returns the answer, which can be one to a later publication.
    #[doc(hidden)]
    #[must_use]
    pub fn answer_to(&self, publication: Generation) -> Option<Settlement> {
        self.group_answer()
            .filter(|answer| answer.generation() >= publication)
    }

    /// Like [`group_settlement`](Self::group_settlement), but does not wait for delayed removals.
    #[doc(hidden)]
    #[must_use]
    pub fn group_answer(&self) -> Option<Settlement> {
        // Of two answers to one publication, the settlement is the later one, and `max_by_key` returns the last.
        let answers = self
            .group_before_removals
            .into_iter()
            .chain(self.group_settlement);
        answers.max_by_key(|answer| answer.generation())
    }

    /// Whether the stream is known to have loaded this publication of its [group](StreamInfo::group), or a later one.
    #[doc(hidden)]
    #[must_use]
    pub fn has_loaded(&self, publication: Generation) -> bool {
        self.group_generation >= Some(publication) || self.answer_to(publication).is_some()
    }

    /// The secrets that the client requests in vain although a published resource needs them, and since when there are any.
    #[doc(hidden)]
    #[must_use]
    pub fn missing_secrets(&self) -> Option<(&[MissingSecret], SystemTime)> {
        self.progress.answers.missing_secrets()
    }

    /// A resource that a gRPC client needs, but that is not published.
    #[doc(hidden)]
    #[must_use]
    pub fn missing_resource(&self) -> Option<&MissingResource> {
        self.progress.answers.missing_resource.as_deref()
    }

    /// The first virtual hosts that wait for their clusters, and the number of all.
    #[doc(hidden)]
    #[must_use]
    pub fn waiting_hosts(&self) -> (&[WaitingHost], usize) {
        self.progress.answers.waiting_hosts()
    }

    /// Whether the client rejects resources of this type, and only draining listeners use them.
    #[doc(hidden)]
    #[must_use]
    pub fn rejects_only_draining(&self, type_url: &TypeUrl) -> bool {
        self.progress.answers.rejects_only_draining(type_url)
    }

    /// Whether the client rejects a secret that names files on the proxy.
    #[doc(hidden)]
    #[must_use]
    pub fn rejects_secret_files(&self) -> bool {
        self.progress.answers.rejects_secret_files()
    }

    /// The newest publication for which the client has ACKed or NACKed all responses. Later publications count too if they changed
    /// nothing for this stream.
    #[must_use]
    pub fn settlement(&self) -> Option<Settlement> {
        self.progress.settlement
    }

    /// The type of the next request that the server expects on this stream. The stream does not settle until the request arrives
    /// or its time limit ends, because the client may still NACK the response.
    ///
    /// The server expects requests only on ADS: the other types of a client that has reconnected, the listeners of a starting
    /// Envoy, and the resources to which gRPC's new listeners, routes and clusters refer. A resource that gRPC needs
    /// counts without a time limit while it is not published.
    #[must_use]
    pub fn expected_request(&self) -> Option<&TypeUrl> {
        self.progress.answers.expected_request.as_ref()
    }

    /// Whether the stream has settled: the client has ACKed or NACKed all responses for the latest publication, and the server
    /// [expects no further request](Self::expected_request). A new publication counts as soon as the stream is notified, which
    /// is shortly after publishing.
    #[must_use]
    pub fn is_settled(&self) -> bool {
        self.progress.is_settled()
    }

    /// The time since which the stream is not settled.
    #[must_use]
    pub fn unsettled_since(&self) -> Option<SystemTime> {
        self.progress.unsettled_since
    }

    /// Whether the client rejects a resource on this stream.
    #[must_use]
    pub fn is_rejecting(&self) -> bool {
        self.progress.is_rejecting()
    }
}
