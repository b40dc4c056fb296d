//! Decides whether a cluster is new to the client. Only a new cluster can be on its way (`evidence`).
//!
//! Envoy answers clusters only while none is warming, so it has had each cluster active that it answered or reported:
//!
//! | the client | a cluster is not new if |
//! |---|---|
//! | has requested clusters on this stream | it reported or answered this version |
//! | has not, and the memory of its previous stream fits its versions | it answered this version there |
//! | has not, and its previous stream is unknown | the cluster was published at the reconnect, and a later change refers to it |

use alloc::boxed::Box;
use alloc::vec::Vec;
use core::time::Duration;

use portolan_core::{Name, Resource, ResourceSet, Snapshot, Version, View};

use super::changes::TypeChange;
use super::client_state::{ClientState, Status};
use super::context::{Context, clusters_of};
use super::resumed_resources::clusters_of_version;
use super::times::RESUME_TIME;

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
    pub(super) uncertain: Vec<Name>,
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
        let awaited = clusters.awaited();
        let responses = awaited.iter().filter(|awaited| **awaited == name).count();
        responses == 1 && clusters.has_version(cluster)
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
    }

    /// Starts from the memory of the previous stream, before the request for clusters.
    pub(super) fn restore(
        &mut self,
        cx: &Context<'_>,
        view: &dyn View,
        memory: Option<&AnsweredClusters>,
    ) {
        self.answered = None;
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

    /// The memory for the next stream.
    pub(super) fn memory(&self, clusters: &dyn ClientState) -> Option<AnsweredClusters> {
        let answered = self.answered.as_ref()?;
        let mut uncertain = Vec::from_iter(clusters.unreplaced().names());
        let sent = clusters.delivered().base().unwrap_or(answered);
        for name in sent.diff_from(answered).names() {
            if answered.held(name).is_some() {
                uncertain.push(name.clone());
            }
        }
        uncertain.sort_unstable();
        uncertain.dedup();
        if uncertain.len() > MAX_UNCERTAIN {
            return None;
        }
        Some(AnsweredClusters {
            version: answered.version().clone(),
            uncertain,
        })
    }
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
