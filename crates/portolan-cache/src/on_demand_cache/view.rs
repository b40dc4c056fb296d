use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::Arc;

use portolan_core::internal::{FinalNack, IdleProgress};
use portolan_core::{
    GroupKey, Name, Publication, ReportedVersions, ResourceSet, SubscriptionChange, TurnEnd,
    TypeUrl, View,
};

use super::store::OnDemandStore;

/// A stream's view of its group. Dropping it removes its subscriptions.
pub(super) struct OnDemandView<K: GroupKey> {
    store: Arc<OnDemandStore<K>>,
    group: K,
    snapshots: Box<dyn View>,
    /// The subscribed names of types that are resolved.
    subscribed: BTreeMap<TypeUrl, BTreeSet<Name>>,
}

impl<K: GroupKey> OnDemandView<K> {
    pub(super) fn new(store: Arc<OnDemandStore<K>>, group: K, snapshots: Box<dyn View>) -> Self {
        store.joined(&group);
        Self {
            store,
            group,
            snapshots,
            subscribed: BTreeMap::new(),
        }
    }
}

#[deny(
    clippy::missing_trait_methods,
    reason = "a default would drop the call"
)]
impl<K: GroupKey> View for OnDemandView<K> {
    fn load(&self) -> Option<Publication> {
        self.snapshots.load()
    }

    fn history(&self, type_url: &TypeUrl) -> Vec<ResourceSet> {
        self.snapshots.history(type_url)
    }

    fn group(&self) -> Option<Arc<str>> {
        self.snapshots.group()
    }

    fn subscription_changed(&mut self, change: &SubscriptionChange<'_>) {
        let url = change.type_url;
        if self.store.resolves(url) {
            let subscribed = self.subscribed.entry(url.clone()).or_default();
            let removed = change.removed.iter();
            let removed: Vec<_> = removed.filter(|name| subscribed.remove(*name)).collect();
            // Glob collections only include resources of the base.
            let added = change.added.iter().filter(|name| !name.is_glob());
            let added: Vec<_> = added
                .filter(|name| subscribed.insert((*name).clone()))
                .collect();
            if !(added.is_empty() && removed.is_empty()) {
                self.store
                    .subscription_changed(&self.group, url, &added, &removed);
            }
        }
        self.snapshots.subscription_changed(change);
    }

    fn looks_up(&self, type_url: &TypeUrl) -> bool {
        self.store.resolves(type_url)
    }

    /// A subscription can cause the first publication, so the server must not postpone the request.
    fn awaits_first_publication(&self) -> bool {
        false
    }

    fn recognizes_snapshots(&self) -> bool {
        self.snapshots.recognizes_snapshots()
    }

    fn request_received(&mut self, type_url: &str, versions: ReportedVersions<'_>) {
        self.snapshots.request_received(type_url, versions);
    }

    fn turn_ended(&self, turn: &TurnEnd<'_>) {
        self.snapshots.turn_ended(turn);
    }

    fn nacked_before_close(&self, nacks: &[FinalNack]) {
        self.snapshots.nacked_before_close(nacks);
    }

    fn wake_selectively(&mut self) -> Option<Arc<dyn IdleProgress>> {
        self.snapshots.wake_selectively()
    }

    fn take_skipped(&self) -> Option<Publication> {
        self.snapshots.take_skipped()
    }

    fn take_handover(&mut self) -> bool {
        self.snapshots.take_handover()
    }

    fn hand_over(&mut self, is_settled: bool) {
        self.snapshots.hand_over(is_settled);
    }
}

impl<K: GroupKey> Drop for OnDemandView<K> {
    fn drop(&mut self) {
        for (url, names) in &self.subscribed {
            let names: Vec<_> = names.iter().collect();
            self.store
                .subscription_changed(&self.group, url, &[], &names);
        }
        self.store.left(&self.group);
    }
}

impl<K: GroupKey> fmt::Debug for OnDemandView<K> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("OnDemandView")
            .field("group", &self.group)
            .field("subscribed", &self.subscribed.len())
            .finish_non_exhaustive()
    }
}
