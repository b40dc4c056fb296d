//! The versions that each node received, ACKed and NACKed.
//!
//! Each stream has its own record, which its task writes and readers copy. The index is only locked when a stream opens
//! or closes, and while a reader, or a stream of a node with several, copies pointers.
//!
//! The registry stores versions, NACKs, delays and ended streams, but no resources. For those, a reader wakes the task of a stream, which
//! answers between two responses. A copy would cost time for each publication, and a lock would let a reader delay a stream. The answer
//! can lack the resources of a stream that is busy for seconds.

mod commands;
mod ended;
mod entry;
mod extensions;
mod index;
mod node_status;
mod oversized;
mod progress;
mod record_summary;
mod secret_files;
mod summaries;
#[cfg(test)]
mod tests;
mod transition_status;
mod type_status;
mod unreported;

use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::task::Waker;

use portolan_core::{Node, ResourceTypes};
use portolan_engine::Holdings;
use tokio::sync::oneshot;

pub(crate) use self::commands::Commands;
pub use self::commands::StreamInspection;
pub use self::ended::EndedStream;
use self::ended::EndedStreams;
pub(super) use self::entry::Entry;
use self::extensions::ExtensionIndex;
pub(crate) use self::extensions::ExtensionIndexEntry;
pub use self::extensions::{ExtensionCohort, ExtensionTypes};
use self::index::{Index, Slot};
pub use self::node_status::{NodeStatus, StreamStatus};
pub use self::oversized::{OversizedFailure, OversizedResponse};
use self::progress::StreamProgress;
pub(crate) use self::record_summary::RecordSummary;
pub use self::summaries::NodeSummaries;
pub use self::transition_status::{DelayedRemoval, DelayedUpdate, StepAside, TransitionStatus};
pub use self::type_status::{RejectionStatus, ResponseStatus, TypeStatus};
use crate::StreamInfo;

/// The status of all connected nodes, see [`XdsServer::status`](crate::XdsServer::status). It contains the versions
/// that each node received, ACKed and NACKed.
///
/// The registry contains open streams, but no [`Method::Fetch`](crate::Method::Fetch) calls, because clients do not ACK
/// their responses. Streams with the same node id belong to one node. The registry is updated before callbacks are
/// called. In [`Callbacks::stream_closed`](crate::Callbacks::stream_closed), it still contains the stream.
///
/// Reading copies the record of one stream at a time, so it does not delay the streams. The data of one stream is
/// consistent.
///
/// ```
/// use portolan_server::XdsServer;
///
/// fn report(xds: &XdsServer) {
///     for node in xds.status().rejecting() {
///         for (stream, rejected) in node.types().filter(|(_, ty)| ty.is_rejecting()) {
///             let Some(rejection) = rejected.rejection() else { continue };
///             println!(
///                 "{} ({:?}) rejects {} {}: {}",
///                 node.id(),
///                 stream.info().peer().address(),
///                 rejected.type_url(),
///                 rejection.version(),
///                 rejection.message(),
///             );
///         }
///     }
/// }
/// ```
#[derive(Clone, Debug)]
pub struct StatusRegistry {
    index: Arc<Index>,
    ended: Arc<EndedStreams>,
    types: Arc<ResourceTypes>,
    extensions: Arc<ExtensionIndex>,
    has_error_rate_check: Arc<AtomicBool>,
}

impl StatusRegistry {
    pub(super) fn new(types: ResourceTypes) -> Self {
        Self {
            index: Arc::default(),
            ended: Arc::default(),
            types: Arc::new(types),
            extensions: Arc::default(),
            has_error_rate_check: Arc::default(),
        }
    }

    /// Adds a stream. `task` wakes its task.
    pub(super) fn entry(&self, stream: &StreamInfo, task: Waker) -> Entry {
        let Self {
            index,
            ended,
            types,
            ..
        } = self.clone();
        Entry::new(index, ended, types, stream, task)
    }

    /// Re-sends the NACKed resources of these nodes. Returns the number of streams.
    pub(crate) fn resend_nacked(&self, is_meant: impl Fn(&Node) -> bool) -> usize {
        let slots = self.index.nodes().into_iter().flatten();
        let slots = slots.filter(|slot| is_meant(&slot.node) && slot.progress().is_rejecting());
        slots.inspect(|slot| slot.resend()).count()
    }

    /// Ends the delays of these streams. Returns the number of those that had one.
    pub(crate) fn end_delays(&self, is_meant: impl Fn(&StreamInfo) -> bool) -> usize {
        let slots = self.index.nodes().into_iter().flatten();
        let had_delays = |slot: &Arc<Slot>| {
            let had = slot.progress().is_delaying();
            slot.end_delays();
            had
        };
        slots
            .filter(|slot| is_meant(&slot.info))
            .filter(had_delays)
            .count()
    }

    /// The registered types, with their short names.
    #[doc(hidden)]
    #[must_use]
    pub fn resource_types(&self) -> &ResourceTypes {
        &self.types
    }

    /// One node, or `None` if it has no open stream.
    #[must_use]
    pub fn node(&self, id: &str) -> Option<NodeStatus> {
        NodeStatus::of(&self.index.of_node(id), &self.index)
    }

    /// The streams of a node that ended, oldest first. The registry remembers the last 1,024 streams of all nodes that sent
    /// their node, whether the server accepted them or not.
    #[must_use]
    pub fn ended_streams(&self, node: &str) -> Vec<EndedStream> {
        self.ended.of_node(node)
    }

    /// The remembered streams of all nodes, see [`ended_streams`](Self::ended_streams).
    #[must_use]
    pub fn all_ended_streams(&self) -> Vec<EndedStream> {
        self.ended.all()
    }

    /// The resources that a node has, by the number of its stream: what the server sent, and what the node resumed with. Each
    /// stream answers between two responses. The result lacks streams that end in the meantime.
    pub async fn holdings(&self, node: &str) -> Vec<(u64, Vec<Holdings>)> {
        let streams = self.inspect(node).await.into_iter();
        streams
            .map(|found| (found.stream, found.holdings))
            .collect()
    }

    /// Like [`holdings`](Self::holdings), with the published resources.
    #[doc(hidden)]
    pub async fn inspect(&self, node: &str) -> Vec<StreamInspection> {
        let inspect = |slot: Arc<Slot>| {
            let (inspection, answer) = oneshot::channel();
            slot.inspect(inspection);
            answer
        };
        let answers: Vec<_> = self.index.of_node(node).into_iter().map(inspect).collect();
        let mut found = Vec::with_capacity(answers.len());
        for answer in answers {
            found.extend(answer.await.ok());
        }
        found
    }

    /// All nodes, ordered by id. The iterator reads each node when it reaches it.
    pub fn nodes(&self) -> impl Iterator<Item = NodeStatus> + use<> {
        self.nodes_with(|_, _| true)
    }

    /// The nodes that reject a resource. Use their number for an alert.
    pub fn rejecting(&self) -> impl Iterator<Item = NodeStatus> + use<> {
        self.nodes_with(|slots, _| slots.iter().any(|slot| slot.progress().is_rejecting()))
    }

    /// The nodes that have not completely received and answered the latest publication, or that have none. A client
    /// delays its ACK while resources are warming.
    pub fn unsettled(&self) -> impl Iterator<Item = NodeStatus> + use<> {
        self.nodes_with(|slots, index| {
            let has_unsettled_stream = slots.iter().any(|slot| !slot.progress().is_settled());
            has_unsettled_stream || index.lost_stream(slots).is_some()
        })
    }

    /// The nodes whose streams match the condition.
    fn nodes_with(
        &self,
        matches: fn(&[Arc<Slot>], &Index) -> bool,
    ) -> impl Iterator<Item = NodeStatus> + use<> {
        let index = Arc::clone(&self.index);
        self.index.nodes().into_iter().filter_map(move |slots| {
            if !matches(&slots, &index) {
                return None;
            }
            NodeStatus::of(&slots, &index)
        })
    }
}
