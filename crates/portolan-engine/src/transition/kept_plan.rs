//! Keeps a plan while its updates wait, so that the requests and ACKs for their clusters cost no further one.
//!
//! Suppose a publication adds a service. Envoy then causes five turns:
//!
//! | turn | the new cluster | work |
//! |---|---|---|
//! | The publication arrives. | is unsent | a plan, which delays the routes |
//! | The cluster was sent. | lacks its endpoints | a review |
//! | Envoy requests the endpoints. | lacks its endpoints | a review |
//! | Envoy ACKs the cluster. | awaits the ACK of its endpoints | a review |
//! | Envoy ACKs the endpoints. | is active | a review, and a plan that compares no hosts |
//!
//! A review must have the result of a new plan. The conditions here therefore list what is known to be harmless, and any other event
//! costs a plan.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;

use portolan_core::internal::ValueId;
use portolan_core::{Name, ResourceSet, Snapshot};

use super::context::Context;
use super::empty_clusters::lacks_endpoints;
use super::warming::{NewCluster, Warming};
use crate::Nonce;

/// The inputs of the last plan that can change before the next publication.
#[derive(Debug)]
pub(super) struct KeptPlan {
    target: ValueId,
    client: ClientMark,
    /// The clusters to which the changed resources newly refer, in the state on which the plan relies.
    new_clusters: Vec<(Name, NewCluster)>,
}

/// The result of a review.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Review {
    /// A new plan would equal the kept one.
    StillWaits,
    /// All new clusters are active, so no update waits any longer.
    Ready,
    Outdated,
}

impl KeptPlan {
    /// Keeps a plan that permits `after` in place of `before`, unless the next one can differ although no cluster has made progress.
    ///
    /// The plan must delay no removal, and must not belong to a reconnect. Those depend on the answers for all types.
    pub(super) fn new(
        cx: &Context<'_>,
        before: &Snapshot,
        after: &Snapshot,
        new_clusters: BTreeMap<Name, NewCluster>,
    ) -> Option<Self> {
        let client = ClientMark::of(cx)?;
        let published = cx.published_clusters()?;
        for name in new_clusters.keys() {
            // The wait for an empty cluster also depends on the endpoints of the clusters that lose requests to it.
            if lacks_endpoints(cx, published.get(name)?) {
                return None;
            }
        }
        if !only_adds_backends(cx, before, after) {
            return None;
        }
        Some(Self {
            target: cx.target.id(),
            client,
            new_clusters: Vec::from_iter(new_clusters),
        })
    }

    /// Compares the client with the plan's inputs. Unless the plan is outdated, `warming` catches up as it does in a plan.
    pub(super) fn review(&mut self, cx: &Context<'_>, warming: &mut Warming) -> Review {
        if cx.target.id() != self.target || ClientMark::of(cx) != Some(self.client) {
            return Review::Outdated;
        }
        let Some(published) = cx.published_clusters() else {
            return Review::Outdated;
        };
        warming.begin_plan(cx);
        let mut are_all_active = true;
        let mut are_all_alike = true;
        for (name, planned) in &mut self.new_clusters {
            let cluster = published.get(name);
            let Some(cluster) = cluster.filter(|cluster| !lacks_endpoints(cx, cluster)) else {
                return Review::Outdated;
            };
            let present = warming.new_cluster(cx, cluster);
            are_all_active &= present.is_active();
            are_all_alike &= present.waits_like(planned);
            *planned = present;
        }
        // If only some clusters have changed their state, a new plan may release some of the updates.
        if !are_all_active && !are_all_alike {
            return Review::Outdated;
        }
        let states = self.new_clusters.iter().map(|(name, state)| (name, state));
        warming.note_sent(cx, states);
        if are_all_active {
            Review::Ready
        } else {
            Review::StillWaits
        }
    }
}

/// Changes with each event that can affect a wait, other than the progress of clusters.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct ClientMark {
    /// The sum of the revisions of the subscriptions to clusters and referrers.
    subscriptions: u32,
    /// The newest response with referrers.
    newest_response: Option<Nonce>,
}

impl ClientMark {
    /// `None` unless the client has ACKed all its referrers. Their answers decide which old versions can wait.
    fn of(cx: &Context<'_>) -> Option<Self> {
        let mut mark = Self {
            subscriptions: cx.clusters()?.subscription().revision(),
            newest_response: None,
        };
        for client in cx.referrers() {
            if client.oldest_in_flight().is_some() || !client.unreplaced().is_empty() {
                return None;
            }
            let revision = client.subscription().revision();
            mark.subscriptions = mark.subscriptions.wrapping_add(revision);
            mark.newest_response = mark.newest_response.max(client.newest_response());
        }
        Some(mark)
    }
}

/// Whether a plan has permitted no change of a referrer, and has replaced no backend. The next plan starts from `after`, so it would
/// otherwise find other changes, and could divide them into other units.
fn only_adds_backends(cx: &Context<'_>, before: &Snapshot, after: &Snapshot) -> bool {
    let [old_types, new_types] = [before, after].map(|all| all.sets().map(|(url, _)| url));
    if !old_types.eq(new_types) {
        return false;
    }
    after.all_changed_sets(before, |url, from, to| {
        if url == cx.cluster_type.url() || url == cx.endpoint_type {
            only_adds(from, to)
        } else {
            !cx.is_referrer(&cx.config.types().get(url))
        }
    })
}

fn only_adds(from: &ResourceSet, to: &ResourceSet) -> bool {
    let diff = to.diff_from(from);
    let mut upserts = diff.upserts().iter();
    diff.removals().is_empty() && upserts.all(|added| from.held(added.name()).is_none())
}
