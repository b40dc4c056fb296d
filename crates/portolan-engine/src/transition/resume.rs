//! Follows a reconnecting client while it requests its types. Its transition starts from the resources that it has.

use alloc::vec::Vec;
use core::time::Duration;

use portolan_core::{Name, Resource, ResourceSet, TypeUrl, Version, View};

use super::changes::TypeChange;
use super::context::{Context, is_cluster};
use super::units::Knowledge;
use super::{Claim, ClientState, other_replica, resumed_resources};

/// The time that a reconnecting client has to request all its types. The server removes none of its clusters earlier.
pub(super) const RESUME_TIME: Duration = Duration::from_secs(1);

/// The changes that the server may delay for a reconnecting client.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Delayable {
    All,
    /// The client requested further referrers. They may use clusters that an earlier plan of this stream replaced.
    IntactUnits,
    Removals,
    /// The client's clusters are unknown, so the next response may remove some that it uses.
    Nothing,
}

/// The resources of one type that a reconnecting client has.
pub(super) struct Resumed<'a> {
    pub(super) client: &'a dyn ClientState,
    pub(super) reports_version: bool,
    /// `None` if the resources are unknown.
    pub(super) set: Option<ResourceSet>,
    /// The set that a SotW client ACKed last, if `set` has resources in an unknown version.
    pub(super) acked: Option<ResourceSet>,
}

/// The progress of a reconnect.
#[derive(Debug, Default)]
pub(super) struct Resume {
    /// They are final when the client has requested clusters, and are then removed.
    claims: Vec<(TypeUrl, Claim)>,
    /// Whether a claim was added since the last plan.
    has_new_claim: bool,
    /// Whether the client has known clusters from an earlier stream. Other types only matter then.
    has_clusters: bool,
    /// Until this time, the client may have resources of types that it has not requested yet.
    until: Option<Duration>,
    /// The clusters from the earlier stream, until the same time.
    clusters: Option<ResourceSet>,
    /// The version of the client's clusters is unknown, and all responses are delayed until this time.
    paused_until: Option<Duration>,
    /// The route configurations that were permitted at the end of the previous stream.
    pub(super) routes: Option<Version>,
}

impl Resume {
    pub(super) fn add(&mut self, url: &TypeUrl, claim: Claim) {
        self.claims.reserve_exact(1);
        self.claims.push((url.clone(), claim));
        self.has_new_claim = true;
    }

    /// Makes the next plan treat the client as a new one.
    pub(super) fn forget_claims(&mut self) {
        self.claims = Vec::new();
        self.has_new_claim = true;
    }

    pub(super) fn has_new_claim(&self) -> bool {
        self.has_new_claim
    }

    /// Whether the client may have resources of types that it has not requested yet.
    pub(super) fn is_running(&self, now: Duration) -> bool {
        self.until.is_some_and(|until| now < until)
    }

    /// The clusters from the earlier stream, while the client reconnects.
    pub(super) fn clusters(&self) -> Option<&ResourceSet> {
        self.clusters.as_ref()
    }

    pub(super) fn deadline(&self) -> Option<Duration> {
        self.until.or(self.paused_until)
    }

    pub(super) fn is_paused(&self) -> bool {
        self.paused_until.is_some()
    }

    pub(super) fn expire(&mut self, now: Duration) {
        self.has_new_claim |= self.paused_until.is_some_and(|until| until <= now);
        if !self.is_running(now) {
            self.until = None;
            self.clusters = None;
        }
    }

    fn claim(&self, client: &dyn ClientState) -> Option<&Claim> {
        let (_, claim) = self.claims.iter().find(|(url, _)| url == client.url())?;
        Some(claim)
    }

    /// Whether the client's resources of this type are unknown, and the client has not requested clusters yet.
    pub(super) fn is_unknown(&self, client: &dyn ClientState) -> bool {
        self.claim(client) == Some(&Claim::Unknown) && client.delivered().base().is_none()
    }

    /// How much the server knows of the client's previous resources.
    pub(super) fn knowledge(&self, cx: &Context<'_>, changes: &[TypeChange<'_>]) -> Knowledge {
        if cx.referrers().any(|client| self.is_unknown(client)) {
            return Knowledge::UnknownType;
        }
        if !self.is_running(cx.now) && cx.clusters().is_some() {
            return Knowledge::Complete;
        }
        // The client will request the published types, and those to which only its previous resources refer.
        let mut published = cx.target.sets().filter(|(_, set)| !set.is_empty());
        let mut is_missing = published.any(|(url, _)| cx.is_unrequested_referrer(url));
        for TypeChange { from, to, .. } in changes {
            to.for_each_dropped_reference(from, cx.config.references(), |reference| {
                is_missing |= cx.is_unrequested_referrer(reference.target());
            });
        }
        if is_missing {
            Knowledge::Arriving
        } else {
            Knowledge::Complete
        }
    }

    /// Whether the client has resources from an earlier stream, but has not requested clusters yet.
    pub(super) fn has_claims(&self) -> bool {
        self.claims
            .iter()
            .any(|(_, claim)| *claim != Claim::Nothing)
    }

    /// Whether the client will request clusters that it has from an earlier stream. Envoy requests endpoints and listeners
    /// first while one of its clusters is warming.
    pub(super) fn expects_clusters(&self, cx: &Context<'_>) -> bool {
        let listeners = cx.referrers().filter(|client| client.is_wildcard());
        let mut first = listeners.chain(cx.endpoints());
        first.any(|client| {
            self.claim(client)
                .is_some_and(|claim| *claim != Claim::Nothing)
        })
    }

    /// Returns the client's resources of the types that were not sent on this stream yet.
    pub(super) fn read_claims<'a>(
        &mut self,
        cx: &Context<'a>,
        view: &dyn View,
    ) -> Vec<Resumed<'a>> {
        self.has_new_claim = false;
        let paused_until = self.paused_until.take();
        let is_final = cx.clusters().is_some();
        let expects_clusters = self.expects_clusters(cx);
        let mut read = Vec::new();
        for &client in &cx.types {
            let Some(at) = self.claims.iter().position(|(url, _)| url == client.url()) else {
                continue;
            };
            let claim = &self.claims[at].1;
            let has_version = *claim != Claim::Nothing;
            let is_clusters = is_cluster(client.resource_type());
            let is_referrer = cx.is_referrer(client.resource_type());
            let matters = if !is_final {
                // Before the request for clusters, only referrers can wait.
                expects_clusters && is_referrer
            } else if is_clusters {
                // `RoutesFirst` handles a client that subscribes to clusters by name.
                has_version && client.is_wildcard()
            } else {
                self.has_clusters && (has_version || self.is_running(cx.now))
            };
            if !matters || client.delivered().base().is_some() {
                continue;
            }
            let new = || self.with_new_clusters(cx, client.url());
            let mut set =
                resumed_resources::reconstruct(cx, client, claim, view, self.routes.as_ref(), new);
            let mut acked = None;
            if is_referrer && set.as_ref().is_some_and(ResourceSet::has_pending) {
                acked = resumed_resources::acked_set(cx, client, claim, view);
            }
            if set.is_none() && is_clusters && matches!(claim, Claim::Version(_)) {
                set = self.infer_clusters(cx, view, paused_until);
            }
            match &set {
                // The claim is read again after the pause.
                None if is_clusters && self.is_paused() => continue,
                None if !is_clusters => self.claims[at].1 = Claim::Unknown,
                Some(clusters) if is_clusters => {
                    self.has_clusters = true;
                    self.clusters = Some(clusters.clone());
                }
                _ => {}
            }
            // Each such request gives the client more time for its next one.
            if is_final && (is_referrer || (is_clusters && set.is_some())) {
                self.until = Some(cx.now.saturating_add(RESUME_TIME));
            }
            let reports_version = self.claims[at].1 != Claim::Nothing;
            read.push(Resumed {
                client,
                reports_version,
                set,
                acked,
            });
        }
        if is_final && !self.is_paused() {
            self.claims = Vec::new();
        }
        read
    }

    /// Infers the clusters of a SotW client with an unknown version. A new stream pauses first: the client has to request
    /// its endpoints, and this server may be about to publish the clusters that another replica sent.
    fn infer_clusters(
        &mut self,
        cx: &Context<'_>,
        view: &dyn View,
        paused_until: Option<Duration>,
    ) -> Option<ResourceSet> {
        let removed = other_replica::removed_clusters(cx, view);
        let until = paused_until.unwrap_or_else(|| cx.now.saturating_add(RESUME_TIME));
        let is_new = cx
            .referrers()
            .all(|client| client.delivered().base().is_none());
        if is_new && !removed.is_empty() && cx.now < until {
            self.paused_until = Some(until);
            return None;
        }
        other_replica::by_endpoints(cx, removed)
    }

    /// The resources of a type that refer to clusters which the client did not have when it reconnected, or whose endpoints
    /// are missing. Unless the client has these resources, they are new to it, regardless of when it subscribes to them.
    ///
    /// Costs O(clusters) before the client requests clusters.
    pub(super) fn with_new_clusters(&self, cx: &Context<'_>, url: &TypeUrl) -> Vec<Name> {
        let cluster_url = cx.cluster_type.url();
        let referrers = |referrer_type: &TypeUrl, target: &TypeUrl, name: &Name| -> Vec<Name> {
            let all = cx.target.referrers(cx.config.references(), target, name);
            let of_type = all.filter(|referrer| referrer.type_url() == referrer_type);
            of_type.map(|referrer| referrer.name().clone()).collect()
        };
        let had = match cx.clusters() {
            Some(_) => self.clusters.clone(),
            None => Some(ResourceSet::empty()),
        };
        let mut clusters = Vec::new();
        if let Some((had, to)) = had.zip(cx.target.set(cluster_url)) {
            let diff = to.diff_from(&had);
            clusters.extend(diff.upserts().iter().map(Resource::name).cloned());
        }
        if let Some((client, to)) = cx.endpoints().zip(cx.target.set(cx.endpoint_type)) {
            for name in client.subscription().names().missing_in(to) {
                clusters.extend(referrers(cluster_url, cx.endpoint_type, &name));
                // The client may have a removed cluster of this name, and keeps it until it requests clusters.
                if cx.clusters().is_none() {
                    clusters.push(name);
                }
            }
        }
        let of_cluster = |name| referrers(url, cluster_url, name);
        clusters.iter().flat_map(of_cluster).collect()
    }
}
