//! Decides whether a cluster is new to the client. Only a new cluster can be on its way (`evidence`).
//!
//! Envoy answers clusters only while none is warming (`ClusterManagerImpl::updateClusterCounts`), so it has had each cluster active that
//! it answered or reported:
//!
//! | the client | a cluster is not new if |
//! |---|---|
//! | has requested clusters on this stream | it reported or answered this version |
//! | has not, and the memory of its previous stream fits its versions | it answered this version there |
//! | has not, and its previous stream is unknown | the cluster was published at the reconnect, and a later change refers to it |
//!
//! The memory also has the clusters that were in flight. They stay so until the client requests clusters, so a reconnect neither adds
//! evidence nor takes it away.

use alloc::boxed::Box;
use alloc::vec::Vec;
use core::time::Duration;

use portolan_core::{Name, Resource, ResourceSet, Snapshot, Version, View};

use super::changes::TypeChange;
use super::client_state::{ClientState, Status};
use super::context::{Context, clusters_of};
use super::reconnect::resumed_resources::clusters_of_version;
use super::times::RESUME_TIME;
use crate::Nonce;

/// The most clusters without an ACK that the next stream learns about. With more, it treats the previous stream as unknown.
const MAX_UNCERTAIN: usize = 64;

/// Whether the client has had a cluster active.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Novelty {
    New,
    Known,
    /// The client has just resumed an unknown stream, and has not requested clusters.
    Unknown,
    /// The cluster is not published, and a reconnected client keeps it until it requests clusters.
    Removed,
}

/// The clusters that the client has had active.
#[derive(Debug, Default)]
pub(super) struct KnownClusters {
    /// The clusters that the client reported, or that it had been sent when it had last answered all responses.
    answered: Option<ResourceSet>,
    /// The clusters that the previous stream sent after `answered`, until the client requests clusters.
    unanswered: Vec<UnansweredCluster>,
    /// Only while a resumed client has not requested clusters.
    reconnect: Option<Box<Reconnect>>,
    /// Since `answered`, a publication has removed an assignment without its cluster. The client keeps such endpoints.
    has_removed_assignment: bool,
}

#[derive(Debug)]
struct Reconnect {
    at: Duration,
    published: ResourceSet,
}

/// The answered clusters of a stream, for the next one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct AnsweredClusters {
    version: Version,
    /// The clusters of this version that the client has NACKed, or whose change or removal it has not answered.
    uncertain: Vec<Name>,
    unanswered: Vec<UnansweredCluster>,
}

impl AnsweredClusters {
    /// The approximate size of its lists in memory, in bytes.
    pub(super) fn size(&self) -> usize {
        let mut size = 0;
        for name in &self.uncertain {
            size += size_of::<Name>() + name.len();
        }
        for cluster in &self.unanswered {
            size += size_of::<UnansweredCluster>();
            size += cluster.name.len() + cluster.version.as_str().len();
        }
        size
    }
}

/// A new or changed cluster that was in flight at the end of a stream.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct UnansweredCluster {
    pub(super) name: Name,
    pub(super) version: Version,
    /// Otherwise its response may have been lost with the stream.
    is_received: bool,
}

impl KnownClusters {
    /// Whether the client has had this version of a published cluster active.
    pub(super) fn novelty(&self, cx: &Context<'_>, cluster: &Resource) -> Novelty {
        if self.has_answered(cluster) {
            return Novelty::Known;
        }
        if let Some(client) = cx.clusters() {
            let is_acked =
                client.has_version(cluster) && client.status(cluster.name(), None) == Status::Acked;
            return if is_acked {
                Novelty::Known
            } else {
                Novelty::New
            };
        }
        let (None, Some(reconnect)) = (&self.answered, &self.reconnect) else {
            // The memory of the previous stream lacks the cluster, and this stream cannot have sent it.
            return Novelty::New;
        };
        if !has_same(&reconnect.published, cluster) || lacks_subscription(cx, cluster) {
            Novelty::New
        } else if cx.has_passed(reconnect.at, RESUME_TIME) {
            Novelty::Known
        } else {
            // The changes of the first second were published while the client was disconnected.
            Novelty::Unknown
        }
    }

    /// Whether the client has reported or answered this version of a cluster.
    pub(super) fn has_answered(&self, cluster: &Resource) -> bool {
        // The set also has the on-demand clusters to which the client did not subscribe.
        let answered = self.answered.as_ref();
        !cluster.on_demand() && answered.is_some_and(|answered| has_same(answered, cluster))
    }

    /// Whether the client received this version of a cluster on its previous stream, and did not answer it.
    pub(super) fn was_in_flight(&self, cluster: &Resource) -> bool {
        self.unanswered.iter().any(|sent| {
            sent.is_received && sent.name == *cluster.name() && sent.version == *cluster.version()
        })
    }

    /// The clusters that the client did not answer on its previous stream. Empty once it has requested clusters.
    pub(super) fn unanswered(&self) -> &[UnansweredCluster] {
        &self.unanswered
    }

    /// Whether a cluster has certainly never served a request: the client has not answered it, and was never sent its assignment.
    pub(super) fn was_never_active(&self, cx: &Context<'_>, cluster: &Resource) -> bool {
        let (Some(answered), Some(clusters), Some(endpoints)) =
            (&self.answered, cx.clusters(), cx.endpoints())
        else {
            return false;
        };
        let name = cluster.name();
        if answered.held(name).is_some() || self.has_removed_assignment {
            return false;
        }
        let is_missing = |assignment: &Name| {
            let published = cx.published_endpoints();
            !endpoints.has(assignment) && published.is_none_or(|set| set.held(assignment).is_none())
        };
        if !cx.assignments_on_this_stream(cluster).any(is_missing) {
            return false;
        }
        // An earlier version in another unanswered response can be active.
        clusters.count_awaited(name) == 1 && clusters.has_version(cluster)
    }

    /// Starts a plan. `expects_clusters` is set if the client has resumed other types, and will request clusters.
    pub(super) fn begin_plan(
        &mut self,
        cx: &Context<'_>,
        permitted: Option<&Snapshot>,
        expects_clusters: bool,
    ) {
        if cx.clusters().is_some() || !expects_clusters {
            self.reconnect = None;
        } else if self.reconnect.is_none() {
            self.reconnect = Some(Box::new(Reconnect {
                at: cx.now,
                published: cx.published_clusters().cloned().unwrap_or_default(),
            }));
        }
        let has_unanswered_clusters = cx
            .clusters()
            .and_then(ClientState::oldest_in_flight)
            .is_some();
        if has_unanswered_clusters && let Some(endpoints) = TypeChange::of_endpoints(cx, permitted)
        {
            for name in endpoints.diff.removals() {
                if cx.referrers_of(cx.endpoint_type, name).next().is_some() {
                    self.has_removed_assignment = true;
                }
            }
        }
    }

    /// Takes the sent clusters as answered if no response with clusters is in flight.
    pub(super) fn end_turn(&mut self, client: &[impl ClientState]) {
        if let Some(clusters) = clusters_of(client)
            && clusters.oldest_in_flight().is_none()
            && let Some(sent) = clusters.delivered().base()
        {
            self.has_removed_assignment = false;
            if self.answered.as_ref().map(ResourceSet::id) != Some(sent.id()) {
                self.answered = Some(sent.clone());
            }
        }
    }

    /// Starts from the first request for clusters, which replaces the memory of the previous stream.
    pub(super) fn note_report(&mut self, reported: Option<ResourceSet>) {
        self.answered = reported;
        self.unanswered = Vec::new();
    }

    /// Starts from the memory of the previous stream, before the request for clusters.
    pub(super) fn restore(
        &mut self,
        cx: &Context<'_>,
        view: &dyn View,
        memory: Option<&AnsweredClusters>,
    ) {
        self.answered = None;
        self.unanswered = memory.map_or_else(Vec::new, |memory| memory.unanswered.clone());
        if let Some(memory) = memory
            && let Some(clusters) = clusters_of_version(cx, view, memory.version.as_str())
        {
            let mut certain = clusters.edit();
            for name in &memory.uncertain {
                certain.remove(name);
            }
            self.answered = Some(certain.finish());
        }
    }

    /// The memory for the next stream of a client that has read the responses up to `read`.
    pub(super) fn memory(
        &self,
        clusters: &dyn ClientState,
        read: Option<Nonce>,
    ) -> Option<AnsweredClusters> {
        let answered = self.answered.as_ref()?;
        let mut uncertain = Vec::from_iter(clusters.unreplaced().names());
        let sent = clusters.delivered().base().unwrap_or(answered);
        let changes = sent.diff_from(answered);
        for name in changes.names() {
            if answered.held(name).is_some() {
                uncertain.push(name.clone());
            }
        }
        uncertain.sort_unstable();
        uncertain.dedup();
        if uncertain.len() > MAX_UNCERTAIN {
            return None;
        }

        let mut unanswered = Vec::new();
        for cluster in changes.upserts() {
            let name = cluster.name();
            if !clusters.has_version(cluster) || clusters.unreplaced().contains(name) {
                continue;
            }
            if unanswered.len() == MAX_UNCERTAIN {
                return None;
            }
            unanswered.push(UnansweredCluster {
                name: name.clone(),
                version: cluster.version().clone(),
                is_received: is_received(clusters, name, read),
            });
        }
        Some(AnsweredClusters {
            version: answered.version().clone(),
            uncertain,
            unanswered,
        })
    }
}

/// Whether a client that is still warming at its reconnect has received the newest version of a cluster.
fn is_received(clusters: &dyn ClientState, name: &Name, read: Option<Nonce>) -> bool {
    // Without the oldest unanswered response, nothing would be warming.
    let received = read.max(clusters.oldest_in_flight());
    if clusters.newest_response() <= received || !clusters.awaits(name) {
        return true;
    }
    // One of the later responses may have the cluster.
    clusters.count_awaited(name) == 1 && clusters.status(name, received) == Status::InFlight
}

fn has_same(clusters: &ResourceSet, cluster: &Resource) -> bool {
    let other = clusters.get(cluster.name());
    other.is_some_and(|other| other.same_content(cluster))
}

/// Whether the client does not subscribe to the assignment of a cluster, which it would if it had the cluster.
fn lacks_subscription(cx: &Context<'_>, cluster: &Resource) -> bool {
    let Some(endpoints) = cx.endpoints() else {
        return false;
    };
    let mut assignments = cx.assignments_on_this_stream(cluster);
    assignments.any(|name| !endpoints.subscription().covers_name(name))
}
