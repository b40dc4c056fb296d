use std::fmt;
use std::sync::Arc;
use std::task::Waker;

use portolan_core::{Announced, Node, Peer, Source, StreamError, View};

use super::store::LinearStore;
use super::view::LinearView;

/// The reader of a [`LinearCache`](super::LinearCache), which implements [`Source`] for servers. Clones share the
/// cache.
///
/// A stream is woken if a name, alias or glob changes that its client is subscribed to ([`View::subscription_changed`]). With a
/// wildcard or more than a thousand names, it is woken by every change. A stream is also woken occasionally without a
/// change, so that it does not keep old sets in memory.
#[derive(Clone)]
pub struct LinearCacheReader {
    store: Arc<LinearStore>,
}

impl LinearCacheReader {
    pub(super) fn new(store: Arc<LinearStore>) -> Self {
        Self { store }
    }
}

impl Source for LinearCacheReader {
    /// Opens a view. All nodes see the same resources. Never returns an error.
    fn open(&self, _: &Arc<Node>, _: &Peer, waker: Waker) -> Result<Box<dyn View>, StreamError> {
        Ok(Box::new(LinearView::open(Arc::clone(&self.store), waker)))
    }

    fn announce(&self, budget: usize) -> Announced {
        self.store.announce(budget)
    }

    fn register_announcer(&self, waker: Waker) {
        self.store.register_announcer(waker);
    }
}

impl fmt::Debug for LinearCacheReader {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.store
            .describe(&mut f.debug_struct("LinearCacheReader"))
    }
}
