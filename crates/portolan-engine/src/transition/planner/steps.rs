//! The steps of one plan: find the changes, delay units, and then delay removals.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;

use portolan_core::{Draining, Name, ResourceSet, TypeUrl, View};
use portolan_references::pieces::{Piece, Pieces};

use super::{Permitted, Planner};
use crate::RemovalDelayEnd;
use crate::StepAsideReason::{self, Overridden, Oversized, Reconnect};
use crate::transition::backends::{Affected, ReplacedBackends};
use crate::transition::changes::TypeChange;
use crate::transition::context::Context;
use crate::transition::delayed_removals::Holders;
use crate::transition::plan::Plan;
use crate::transition::preconditions::Preconditions;
use crate::transition::resume::Delayable;
use crate::transition::size::is_oversized;
use crate::transition::units::{self, Knowledge, Obstacle};
use crate::transition::warming::{Need, Warming};
use crate::transition::{Clocks, Status, empty_clusters, resumed_resources};

impl Planner {
    /// Plans updates before removals, because each delayed update keeps the clusters of its previous version.
    pub(super) fn plan_transition(&mut self, cx: &Context<'_>, view: &dyn View, plan: &mut Plan) {
        self.review_cluster_stream(cx);
        let has_new_type = self.has_new_type();
        let mut delayable = Delayable::All;
        if has_new_type {
            delayable = self.read_claims(cx, view);
        }
        if delayable == Delayable::Nothing {
            // Without a reported delay, `step_aside` has no unit to name, so one event covers all clusters.
            if !self.updates.any_subscribed() {
                let all = (cx.cluster_type.url().clone(), "*".into());
                plan.events.push(Obstacle::from(Reconnect).event(all, None));
            }
            return self.step_aside(cx, Reconnect, plan);
        }
        // Without the client's clusters, the planner knows neither which ones are new nor which ones to keep.
        let Some(clusters) = self.cluster_change(cx).filter(|_| !self.resume.is_paused()) else {
            self.updates.clear(cx, None, plan);
            self.clear_removals(cx, RemovalDelayEnd::Unsubscribed, plan);
            self.permitted = Permitted::Unknown;
            return;
        };
        let mut changes = self.referrer_changes(cx, has_new_type);
        // The types of a reconnecting client arrive one by one, and each has to see all changes of clusters.
        let had = self.resume.clusters();
        let had = had.filter(|_| delayable == Delayable::IntactUnits);
        let had = had.unwrap_or(&clusters.from).clone();
        let veto = match delayable {
            Delayable::Removals => Some(Reconnect),
            _ => None,
        };
        self.plan_updates(cx, (&clusters, &changes), &had, veto, plan);
        if veto.is_some() {
            self.updates.clear(cx, veto, plan);
        }
        // An unknown type has no previous versions to keep. `FormerUsers` counts it as a user of all clusters instead.
        changes.retain(|change| {
            !change
                .client
                .is_some_and(|client| self.resume.is_unknown(client))
        });
        self.plan_removals(cx, &clusters, &changes, plan);
        if is_oversized(cx, &plan.permitted) {
            // Old and new resources together exceed the limit of a response.
            self.step_aside(cx, Oversized, plan);
        }
    }

    /// Permits the whole publication, and reports the units that would have waited.
    pub(super) fn plan_override(&mut self, cx: &Context<'_>, plan: &mut Plan) {
        if let Some(clusters) = self.cluster_change(cx) {
            let changes = self.referrer_changes(cx, false);
            self.plan_updates(
                cx,
                (&clusters, &changes),
                &clusters.from,
                Some(Overridden),
                plan,
            );
        }
        self.step_aside(cx, Overridden, plan);
    }

    /// The change of the client's clusters, if they are known. It is empty before a reconnecting client requests them.
    fn cluster_change<'a>(&self, cx: &Context<'a>) -> Option<TypeChange<'a>> {
        if let Some(client) = cx.clusters() {
            return TypeChange::of(cx, client, self.permitted());
        }
        let url = cx.cluster_type.url();
        let is_expected = |to: &&ResourceSet| !to.is_empty() && self.resume.expects_clusters(cx);
        TypeChange::new(cx, url, cx.target.set(url).filter(is_expected)?.clone())
    }

    /// The changes of all types that may refer to clusters. Requested types come first, in rank order.
    fn referrer_changes<'a>(&self, cx: &Context<'a>, has_new_type: bool) -> Vec<TypeChange<'a>> {
        let of_requested = |client| {
            if self.resume.is_unknown(client) {
                // The client may lack any of the published resources.
                TypeChange::new(cx, client.url(), ResourceSet::empty())
            } else {
                TypeChange::of_referrers(cx, client, self.permitted())
            }
        };
        let mut changes: Vec<_> = cx.referrers().filter_map(of_requested).collect();
        let is_unrequested = |url: &TypeUrl| cx.is_unrequested_referrer(url);
        let is_first = has_new_type || self.permitted().is_none();
        // A type that the client has not requested can still belong to a unit, such as the routes of a new listener. A
        // reconnecting client has no earlier plan, so only the resources with clusters that it lacks count as changes.
        if self.resume.clusters().is_some() || (cx.clusters().is_none() && is_first) {
            for (url, to) in cx.target.sets().filter(|(url, _)| is_unrequested(url)) {
                let mut from = to.edit();
                for name in self.resume.with_new_clusters(cx, url) {
                    from.remove(name);
                }
                changes.extend(TypeChange::new(cx, url, from.finish()));
            }
        } else if let Some(permitted) = self.permitted() {
            cx.target.all_changed_sets(permitted, |url, from, _| {
                if is_unrequested(url) {
                    changes.extend(TypeChange::new(cx, url, from.clone()));
                }
                true
            });
        }
        changes
    }

    /// Decides which units wait for their clusters. The client `had` these clusters. With a `veto`, no unit waits.
    fn plan_updates(
        &mut self,
        cx: &Context<'_>,
        (clusters, changes): (&TypeChange<'_>, &[TypeChange<'_>]),
        had: &ResourceSet,
        veto: Option<StepAsideReason>,
        plan: &mut Plan,
    ) {
        let resume = &self.resume;
        let baseline = &self.baseline;
        let awaited_request = self.awaited_request.as_deref();
        let acked_sets = self.updates.acked_sets.clone();
        let sent = self.permitted().cloned();
        let resumes = resume.is_running(cx.now);
        let reconnects = resumes || clusters.client.is_none();
        let spans_reconnect = reconnects || self.updates.spans_reconnect;
        let units = |needs: &mut BTreeMap<Name, Need>, warming: &Warming| {
            // Endpoints on another stream follow the publications too.
            let endpoints = TypeChange::of_endpoints(cx, sent.as_ref());
            let old = units::previous(cx, changes.iter().chain([clusters]).chain(&endpoints));
            let old = units::with_acked(&old, &acked_sets);
            let pieces = Pieces::new(&old, cx.target, cx.config.references());
            let knowledge = resume.knowledge(cx, changes);
            let mut units = units::divide(cx, &pieces, changes, knowledge, spans_reconnect);
            if let Some(reason) = veto {
                for unit in &mut units {
                    unit.obstacle = Some(reason.into());
                }
                return units;
            }
            let preconditions = Preconditions {
                cx,
                changes,
                old: &old,
                has_all_types: !reconnects,
                spans_reconnect,
            };
            preconditions.mark(&mut units);
            baseline.mark(cx, sent.as_ref(), &mut units);
            let affected = match knowledge {
                Knowledge::Complete => Affected::Differing,
                _ => Affected::All,
            };
            let replaced = ReplacedBackends::of(cx, clusters, had, endpoints.as_ref());
            replaced.mark(cx, &pieces, &old, affected, &mut units);
            for (name, need) in needs
                .iter_mut()
                .filter(|(_, need)| need.status != Status::Acked)
            {
                if !reconnects {
                    need.is_inherited = had_other_user(&pieces, clusters, name);
                } else if let (Some(awaited), Some(cluster)) =
                    (awaited_request, clusters.to.get(name))
                {
                    // The client may get its clusters elsewhere. Then it has an older cluster, unless it lacks the endpoints.
                    let has_endpoints =
                        warming.endpoints_status(cx, cluster, true) == Status::Acked;
                    need.is_inherited = has_endpoints && awaited.is_older_than_change(cx, cluster);
                }
            }
            units
        };
        let nothing = Clocks::default();
        let restored = self.restored.as_deref().unwrap_or(&nothing);
        self.updates
            .plan(cx, (clusters, changes), (resumes, restored), units, plan);
        self.updates.spans_reconnect = spans_reconnect && !self.updates.waits.is_empty();
        // A change that is sent before the client has requested all its types may belong to a unit with resources of those.
        let is_sent = |change: &TypeChange<'_>| change.client.is_some() && !change.diff.is_empty();
        self.updates.has_stepped_aside |= self.updates.waits.is_empty()
            && changes.iter().any(is_sent)
            && resume.knowledge(cx, changes) == Knowledge::Arriving;
    }

    /// Permits the referrers, and then plans the removals that depend on them.
    fn plan_removals(
        &mut self,
        cx: &Context<'_>,
        clusters: &TypeChange<'_>,
        changes: &[TypeChange<'_>],
        plan: &mut Plan,
    ) {
        let resumes = self.resume.is_running(cx.now);
        let has_stepped_aside = self.has_stepped_aside();
        let restored = self.restored.take();
        let nothing = Clocks::default();
        let clocks = restored.as_deref().unwrap_or(&nothing);
        let mut holders = Holders {
            resumes,
            earlier: self.resume.clusters().cloned(),
            is_changing: !self.updates.waits.is_empty(),
            ..Holders::default()
        };
        self.users.review(cx, false);
        let mut is_keeping = false;
        for change in changes {
            let kept = self.plan_referrers(cx, clusters, change, clocks, plan);
            is_keeping |= !kept.is_empty();
            if clusters.diff.removals().is_empty() {
                // Holders only matter for removed clusters.
                continue;
            }
            for name in &kept {
                holders.is_unknown |= change.from.is_pending(name);
                holders
                    .clusters
                    .extend(change.previous_clusters(cx, clusters, name));
            }
        }
        if clusters.client.is_some() {
            self.removals.plan_clusters(
                cx,
                clusters,
                &holders,
                &self.users,
                &clocks.removals,
                plan,
            );
            // A client that keeps a removed cluster may request its endpoints only later.
            if (cx.endpoints().is_some() || !self.removals.is_empty())
                && let Some(endpoints) = TypeChange::of_endpoints(cx, self.permitted())
            {
                self.removals
                    .plan_endpoints(cx, clusters, &endpoints, resumes, plan);
            }
        } else if holders.is_changing && !has_stepped_aside {
            resumed_resources::keep_endpoints(cx, plan);
        }
        self.restored = restored;
        // `All` lets later publications skip the plan, so it requires that nothing waits for a timer or an ACK.
        let is_over = clusters.client.is_some()
            && self.updates.waits.is_empty()
            && !self.is_delaying()
            && !is_keeping;
        if is_over {
            self.permitted = Permitted::All(plan.permitted.clone());
        } else {
            self.permitted = Permitted::Partial(plan.permitted.clone());
        }
    }

    /// Permits a set for one type of referrers. Returns the sorted names that keep their previous state.
    fn plan_referrers(
        &mut self,
        cx: &Context<'_>,
        clusters: &TypeChange<'_>,
        change: &TypeChange<'_>,
        restored: &Clocks,
        plan: &mut Plan,
    ) -> Vec<Name> {
        let mut kept: Vec<_> = self.updates.waits.names(change.url()).cloned().collect();
        let removed = change.diff.removals().iter();
        let used = removed.filter(|name| self.users.is_used_after_nack(cx, change.key(name)));
        let used: Vec<_> = used.cloned().collect();
        match (change.client, change.resource_type.draining()) {
            (Some(client), Draining::KeepsSubscription) => {
                kept.extend(self.drains.plan_routes(
                    cx,
                    client,
                    change,
                    &used,
                    &restored.removals,
                    plan,
                ));
            }
            _ => kept.extend(used),
        }
        kept.extend(self.drains.hosts(cx, change, &plan.permitted));
        kept.sort_unstable();
        kept.dedup();
        let permitted = change.keeping(&kept);
        // The references that this plan drops keep their clusters until the client has ACKed the change.
        self.users.add(cx, change, &permitted);
        plan.permit(change.url(), permitted);
        let Some(client) = change.client else {
            return kept;
        };
        plan.events
            .extend(empty_clusters::referenced(cx, change, &kept));
        // The rest of a NACKed response may be valid after one of its resources was removed or replaced. Without a new answer, it
        // would delay the removal of clusters until the end of the stream. No other case needs this answer (C-111).
        if !clusters.diff.removals().is_empty() {
            let exists = |name: &Name| change.to.held(name).is_some() && change.is_subscribed(name);
            for name in client.unreplaced().left_behind(exists) {
                plan.resends.push((change.url().clone(), name));
            }
        }
        kept
    }
}

/// Whether an earlier publication brought the cluster for another resource than a cluster.
fn had_other_user(pieces: &Pieces<'_>, clusters: &TypeChange<'_>, name: &Name) -> bool {
    if !clusters.from.contains(name) {
        return false;
    }
    let users = pieces.old_users([Piece::whole(clusters.url(), name.clone())]);
    users.iter().any(|user| user.type_url != *clusters.url())
}
