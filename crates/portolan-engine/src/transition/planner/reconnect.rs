//! Passes the state of a transition from one stream of a client to its next one.

use alloc::boxed::Box;

use portolan_core::{Draining, Name, TypeUrl, Version, View};

use super::{Permitted, Planner};
use crate::Nonce;
use crate::transition::context::{Context, clusters_of, is_cluster};
use crate::transition::resume::Delayable;
use crate::transition::routes_first::RoutesFirst;
use crate::transition::{Claim, ClientState, Clocks};

impl Planner {
    /// Handles the first request for a type.
    pub(crate) fn add_type(&mut self, client: &dyn ClientState, claim: Claim) {
        if self.config.is_none() {
            return;
        }
        if is_cluster(client.resource_type()) && claim != Claim::Nothing && !client.is_wildcard() {
            self.routes_first = RoutesFirst::Reconnected;
        }
        self.resume.add(client.url(), claim);
    }

    /// Notes that the client NACKed listeners or scopes on its previous stream. It may combine two configurations, so no unit
    /// waits while it reconnects.
    pub(crate) fn note_earlier_nack(&mut self) {
        self.updates.has_given_up = true;
    }

    /// Whether the previous stream ended during a transition, and the client has not requested clusters on this one. Envoy does not
    /// while a cluster is warming, so it lacks a part of the publication although it has answered all responses.
    pub(crate) fn awaits_clusters(&self) -> bool {
        self.restored.as_ref().is_some_and(|of| of.had_clusters)
            && (self.resume.has_claims() || self.is_overridden)
    }

    /// Whether the client requested a type since the last plan. It may have resources that must not be removed yet.
    pub(crate) fn has_new_type(&self) -> bool {
        self.resume.has_new_claim()
    }

    /// Continues from the resources that a reconnecting client has. Returns what the server may still delay.
    pub(super) fn read_claims(&mut self, cx: &Context<'_>, view: &dyn View) -> Delayable {
        let mut delayable = Delayable::All;
        let listeners = cx.listener_type();
        for (client, has_any, set) in self.resume.read_claims(cx, view) {
            if is_cluster(client.resource_type()) {
                if set.is_none() {
                    return Delayable::Nothing;
                }
                // Until now, the delayed resources only waited for this request.
                self.updates.waits.restart(cx.now);
            } else if cx.is_referrer(client.resource_type()) {
                if set.is_none() {
                    self.users.add_unknown(cx, client.url());
                } else if has_any {
                    self.users.add_resumed(cx, client);
                }
                // Unknown resources are replaced now, and so were those of a unit that did not wait. The new type may have
                // other parts of their units. A client without any resource of a type has a listener that waits for them.
                let is_replaced = set.is_none() && !self.resume.is_unknown(client);
                let is_awaited =
                    !has_any && client.is_wildcard() && Some(client.url()) != listeners;
                delayable = delayable.max(
                    match self.updates.has_given_up || is_replaced || is_awaited {
                        true => Delayable::Removals,
                        false => Delayable::IntactUnits,
                    },
                );
            }
            let Some(set) = set else { continue };
            let others = self.permitted().cloned().unwrap_or_else(|| {
                let types = cx.types.iter();
                cx.target.with_sets(
                    types.filter_map(|of| Some((of.url().clone(), of.delivered().base()?.clone()))),
                )
            });
            self.permitted = Permitted::Part(others.with_sets([(client.url().clone(), set)]));
        }
        delayable
    }

    /// The version of the route configurations that the client may request. If the stream ends now, the client may have
    /// a listener or scope that lacks one of them. Returns `None` if they may refer to a cluster in a response after `read`.
    pub(crate) fn permitted_routes(
        &self,
        client: &[impl ClientState],
        read: Option<Nonce>,
    ) -> Option<Version> {
        if !self.updates.warming.is_proven(client, read) {
            return None;
        }
        let url = self
            .config
            .as_ref()?
            .type_with(Draining::KeepsSubscription)?;
        let mut sent = client.iter().filter(|of| of.delivered().base().is_some());
        let is_sent = sent.any(|of| of.resource_type().url() == url);
        let previous = self.resume.routes.as_ref().filter(|_| !is_sent);
        previous
            .or_else(|| Some(self.permitted()?.set(url)?.version()))
            .cloned()
    }

    /// Sets the [permitted routes](Self::permitted_routes) of the client's previous stream.
    pub(crate) fn restore_routes(&mut self, version: Option<Version>) {
        self.resume.routes = version;
    }

    /// The clocks of the running delays, including those of the previous stream that this one has not taken over yet.
    pub(crate) fn clocks(&self, client: &[impl ClientState], read: Option<Nonce>) -> Clocks {
        let mut clocks = self.restored.as_deref().cloned().unwrap_or_default();
        clocks.had_clusters |= clusters_of(client).is_some();
        clocks.has_given_up =
            self.updates.has_given_up || self.updates.warming.is_still_assumed(client, read);
        if !self.updates.waits.is_empty() {
            clocks.waits = self.updates.waits.clone();
        }
        let mut types = self.config.iter().flat_map(|config| config.types().iter());
        if let Some(clusters) = types.find(|of| is_cluster(of)) {
            let own = self.removals.clocks();
            let own = own.map(|(name, clock)| ((clusters.url().clone(), name.clone()), clock));
            clocks.removals.extend(own.chain(self.drains.clocks()));
        }
        clocks
    }

    /// Sets the [clocks](Self::clocks) of the client's previous stream.
    pub(crate) fn restore_clocks(&mut self, clocks: Option<Box<Clocks>>) {
        self.restored = clocks.filter(|_| self.config.is_some());
        self.updates.has_given_up |= self.restored.as_ref().is_some_and(|of| of.has_given_up);
    }

    /// The resources whose removal the previous stream delayed.
    pub(crate) fn restored_removals(&self, url: &TypeUrl) -> impl Iterator<Item = &Name> {
        let keys = self.restored.iter().flat_map(|of| of.removals.keys());
        keys.filter_map(move |(of, name)| (of == url).then_some(name))
    }
}
