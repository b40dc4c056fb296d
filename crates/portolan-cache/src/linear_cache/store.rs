use std::collections::BTreeMap;
use std::fmt;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::task::Waker;

use portolan_core::internal::lock;
use portolan_core::{
    Announced, Name, Publication, Published, Resource, ResourceSet, Snapshot, SnapshotBuilder,
    TypeUrl, Version, ViewId,
};

use super::edit::LinearEdit;
use super::streams::{Changed, Streams};
use crate::head::Head;
use crate::wake_queue::WakeQueue;

/// The state that the writer and the reader share.
#[derive(Debug)]
pub(super) struct LinearStore {
    type_url: TypeUrl,
    /// A writer holds this lock while it prepares and publishes the next snapshot. Otherwise, frequent small changes
    /// could starve a replacement of all resources. Streams do not use this lock.
    writing: Mutex<Decoration>,
    streams: Arc<Streams>,
    wake_queue: WakeQueue<Streams>,
    /// Number of views opened so far.
    opened: AtomicU64,
}

/// Published data other than resources.
#[derive(Debug, Default)]
struct Decoration {
    label: Option<Version>,
}

impl LinearStore {
    pub(super) fn new(type_url: TypeUrl) -> Self {
        Self {
            type_url,
            writing: Mutex::default(),
            streams: Arc::default(),
            wake_queue: WakeQueue::new(),
            opened: AtomicU64::new(0),
        }
    }

    pub(super) fn type_url(&self) -> &TypeUrl {
        &self.type_url
    }

    pub(super) fn streams(&self) -> &Streams {
        &self.streams
    }

    pub(super) fn resources(&self) -> Option<ResourceSet> {
        let head = self.streams.head();
        self.set_of(&head).cloned()
    }

    /// Starts an edit of the current resources. It is prepared without a lock.
    pub(super) fn edit(&self) -> LinearEdit {
        LinearEdit::new(self.type_url.clone(), self.resources().unwrap_or_default())
    }

    pub(super) fn apply(&self, edit: LinearEdit) -> Published {
        let changes = edit.into_changes();
        self.write(|held| {
            let mut next = match held {
                Some(held) => held.edit(),
                // A removal alone must not publish an empty set as the first publication.
                None if changes.values().all(Option::is_none) => return None,
                None => self.start(),
            };
            self.put(&mut next, changes);
            Some(next)
        })
    }

    pub(super) fn replace(&self, edit: LinearEdit) -> Published {
        let changes = edit.into_changes();
        self.write(|held| {
            let mut next = match held {
                Some(held) => held.rebuild([self.type_url.clone()]),
                None => self.start(),
            };
            self.put(&mut next, changes);
            Some(next)
        })
    }

    pub(super) fn set_label(&self, label: Version) {
        let mut writing = lock(&self.writing);
        let former = writing.label.replace(label);
        let relabelled = self.enter(&writing, |held| held.map(Snapshot::edit));
        drop(writing);
        drop(former);
        let _ = self.settle(relabelled);
    }

    pub(super) fn clear(&self) {
        let mut writing = lock(&self.writing);
        let label = writing.label.take();
        let former = self.streams.clear();
        drop(writing);
        drop((label, former));
    }

    pub(super) fn join(&self, waker: Waker) -> ViewId {
        let view = ViewId::new(self.opened.fetch_add(1, Ordering::Relaxed));
        self.streams.join(view, Arc::new(waker));
        view
    }

    pub(super) fn announce(&self, budget: usize) -> Announced {
        self.wake_queue.announce(budget)
    }

    pub(super) fn register_announcer(&self, waker: Waker) {
        self.wake_queue.register(waker);
    }

    pub(super) fn describe(&self, out: &mut fmt::DebugStruct<'_, '_>) -> fmt::Result {
        out.field("type_url", &self.type_url)
            .field("resources", &self.resources().map(|set| set.len()))
            .field("streams", &self.streams.len())
            .finish()
    }

    /// Publishes the result of `make` for the current snapshot. `None` leaves it unchanged.
    fn write(&self, make: impl FnOnce(Option<&Snapshot>) -> Option<SnapshotBuilder>) -> Published {
        let writing = lock(&self.writing);
        let entered = self.enter(&writing, make);
        drop(writing);
        self.settle(entered)
    }

    /// Completes a write after the lock was released. The streams may be queued even if the write changed nothing,
    /// because a stream that is about to get a wildcard counts as outdated until it is woken.
    fn settle(&self, entered: Entered) -> Published {
        if entered.enqueue {
            self.wake_queue.enqueue(Arc::clone(&self.streams));
        }
        entered.published
    }

    fn enter(
        &self,
        decoration: &Decoration,
        make: impl FnOnce(Option<&Snapshot>) -> Option<SnapshotBuilder>,
    ) -> Entered {
        let former = self.streams.head();
        let held = former.publication().map(|held| held.snapshot());
        let Some(mut next) = make(held) else {
            return Entered {
                published: Published::Unchanged(former.last()),
                enqueue: false,
                _former: former,
            };
        };
        if let Some(label) = &decoration.label {
            next.set_label(self.type_url.clone(), label.clone());
        }
        let (next, published) = former.enter(next.build());
        let enqueue = next.is_some_and(|next| {
            let changed = match (self.set_of(&former), self.set_of(&next)) {
                (Some(old), Some(new)) => Changed::between(old, new),
                _ => Changed::Everything,
            };
            self.streams.replace(next, changed)
        });
        Entered {
            published,
            enqueue,
            _former: former,
        }
    }

    fn start(&self) -> SnapshotBuilder {
        let mut start = Snapshot::builder();
        start.cover_only([self.type_url.clone()]);
        start
    }

    fn put(&self, next: &mut SnapshotBuilder, changes: BTreeMap<Name, Option<Resource>>) {
        for (name, resource) in changes {
            next.remove(&self.type_url, &name);
            if let Some(resource) = resource {
                let put = next.insert_shared(resource);
                put.expect("the previous entry was removed");
            }
        }
    }

    fn set_of<'a>(&self, head: &'a Head) -> Option<&'a ResourceSet> {
        let publication: &Publication = head.publication()?;
        publication.snapshot().set(&self.type_url)
    }
}

/// The result of a write. It contains the previous head, so that this is dropped without a lock.
#[derive(Debug)]
struct Entered {
    published: Published,
    /// Whether the writer has to queue the streams for the announcer.
    enqueue: bool,
    _former: Head,
}
