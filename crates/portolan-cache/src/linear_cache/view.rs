use std::fmt;
use std::sync::Arc;
use std::task::Waker;

use portolan_core::{Publication, SubscriptionChange, View, ViewId};

use super::store::LinearStore;
use crate::subscription::{Subscription, Watch};

/// A stream's view of the cache. Dropping it removes the stream.
pub(super) struct LinearView {
    store: Arc<LinearStore>,
    view: ViewId,
    subscription: Subscription,
}

impl LinearView {
    pub(super) fn open(store: Arc<LinearStore>, waker: Waker) -> Self {
        Self {
            view: store.join(waker),
            store,
            subscription: Subscription::default(),
        }
    }
}

impl View for LinearView {
    fn load(&self) -> Option<Publication> {
        let publication = self.store.streams().load(self.view)?;
        Some(Publication::clone(&publication))
    }

    fn subscription_changed(&mut self, change: &SubscriptionChange<'_>) {
        if change.type_url != self.store.type_url() {
            return;
        }
        let streams = self.store.streams();
        let view = self.view;
        match self.subscription.apply(change) {
            Watch::Names { added, removed } => {
                streams.unwatch(view, &removed);
                streams.watch(view, &added);
                if !added.is_empty() {
                    streams.catch_up(view);
                }
            }
            // The order of the calls, here and in the next case, ensures that no change is missed.
            Watch::Everything { instead_of } => {
                streams.set_broad(view, true);
                streams.unwatch(view, &instead_of);
                streams.catch_up(view);
            }
            Watch::Only { names } => {
                streams.watch(view, &names);
                streams.set_broad(view, false);
                streams.catch_up(view);
            }
            Watch::Same => {}
        }
    }
}

impl Drop for LinearView {
    fn drop(&mut self) {
        let streams = self.store.streams();
        streams.unwatch(self.view, &self.subscription.watched());
        streams.leave(self.view);
    }
}

impl fmt::Debug for LinearView {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("LinearView")
            .field("view", &self.view)
            .field("subscription", &self.subscription)
            .finish_non_exhaustive()
    }
}
