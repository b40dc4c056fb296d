use portolan_core::{GroupKey, Name, Snapshot, SubscriptionChange, TypeUrl};

use super::group::{Group, Place};
use crate::subscription::{MAX_WATCHED, Subscription, Watch};

/// Up to this many names of a type always wake a stream individually.
const FEW: usize = 32;

/// The subscriptions of one stream. It keeps its entries among the group's subscribers equal to them.
#[derive(Debug, Default)]
pub(super) struct StreamSubscriptions {
    /// The session limits the types.
    types: Vec<(TypeUrl, Subscription)>,
    /// Whether many names were added while the group had no snapshot, so that their share of it is unknown.
    is_provisional: bool,
}

impl StreamSubscriptions {
    pub(super) fn change<K: GroupKey>(
        &mut self,
        (group, place): (&Group<K>, &Place),
        change: &SubscriptionChange<'_>,
    ) {
        let url = change.type_url;
        let known = self.types.iter().position(|(known, _)| known == url);
        let at = known.unwrap_or_else(|| {
            self.types.reserve_exact(1);
            self.types.push((url.clone(), Subscription::default()));
            self.types.len() - 1
        });
        let subscription = &mut self.types[at].1;
        // Most changes cannot reach any limit, and need not take the group's lock for it.
        let mut max = FEW;
        if subscription.may_exceed(change.added.len(), FEW) {
            let current = group.publication();
            self.is_provisional |= current.is_none();
            max = current.map_or(MAX_WATCHED, |current| max_names(current.snapshot(), url));
        }
        let watch = subscription.apply_within(change, max);
        follow(group, place, url, watch);
    }

    /// Applies `max_names` to the names that were added before the first snapshot. The limit affects only the cost.
    pub(super) fn review<K: GroupKey>(
        &mut self,
        (group, place): (&Group<K>, &Place),
        snapshot: &Snapshot,
    ) {
        if !std::mem::take(&mut self.is_provisional) {
            return;
        }
        for (url, subscription) in &mut self.types {
            let same = SubscriptionChange::new(url, &[], &[], subscription.is_wildcard());
            let watch = subscription.apply_within(&same, max_names(snapshot, url));
            follow(group, place, url, watch);
        }
    }

    pub(super) fn clear<K: GroupKey>(&mut self, group: &Group<K>, place: &Place) {
        for (url, subscription) in self.types.drain(..) {
            let whole = subscription.is_broad().then_some(None);
            group.unsubscribe(place, &url, each(&subscription.watched()).chain(whole));
        }
    }
}

/// Envoy subscribes to all endpoints and routes by name. Entries for such names would need memory and save no wake-up.
fn max_names(snapshot: &Snapshot, url: &TypeUrl) -> usize {
    let len = snapshot.set(url).map_or(0, |set| set.entries_len());
    (len / 2).clamp(FEW, MAX_WATCHED)
}

/// New entries come before old ones are removed, so that no change is missed in between.
fn follow<K: GroupKey>(group: &Group<K>, place: &Place, url: &TypeUrl, watch: Watch) {
    match watch {
        Watch::Names { added, removed } => {
            group.subscribe(place, url, each(&added));
            group.unsubscribe(place, url, each(&removed));
        }
        Watch::Everything { instead_of } => {
            group.subscribe(place, url, [None].into_iter());
            group.unsubscribe(place, url, each(&instead_of));
        }
        Watch::Only { names } => {
            group.subscribe(place, url, each(&names));
            group.unsubscribe(place, url, [None].into_iter());
        }
        Watch::Same => {}
    }
}

fn each(names: &[Name]) -> impl Iterator<Item = Option<&Name>> {
    names.iter().map(Some)
}
