//! Tracks the publication that each stream has settled on, and the waits for it.

mod answers;
mod departures;
mod group;
mod nacks;
mod outcome;
mod reply;
mod scope;
#[cfg(test)]
mod tests;
mod wait;

use std::collections::BTreeMap;
use std::fmt;
use std::panic::AssertUnwindSafe;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use dashmap::DashMap;
use portolan_core::internal::lock;
use portolan_core::{
    Delivery, DeliveryOutcome, DeliverySink, Generation, GroupKey, Node, Settlement, Standing,
    TurnEnd, ViewId,
};
use tokio::sync::watch;
use tokio::time::{Instant, timeout};

pub(crate) use self::answers::{Culprit, Evidence, Place, Window};
use self::departures::Departures;
use self::group::Group;
pub(crate) use self::nacks::Subject;
pub use self::outcome::{NodeOutcome, Rejection};
use self::reply::Reply;
pub use self::scope::WaitScope;
use self::wait::PendingGroups;
pub(crate) use self::wait::Wait;
use crate::tracked::PartStatus;

/// *For implementers:* Tracks the publication that each stream of each group has settled on, so that
/// [`Publisher::wait`](crate::Publisher::wait) can wait until nodes have ACKed a model. It is a
/// [delivery sink](DeliverySink) of the cache.
///
/// For each open stream the tracker keeps the node id, the last settled publication and the client's newest NACKs. It
/// deletes them ten minutes after the node has disconnected, and keeps at most 10,000 such nodes. A wait keeps the ids of
/// its nodes. Locks are held only for map operations.
///
/// ```
/// use std::time::Duration;
///
/// use portolan_core::{DeliverySink, Generation, Node, Settlement, ViewId};
/// use portolan_translator::{DeliveryTracker, NodeOutcome};
///
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() {
/// let tracker = DeliveryTracker::new();
/// let (group, published) = ("edge", Generation::default().next());
///
/// // A cache makes these calls for each stream.
/// tracker.opened(&group, ViewId::new(1), &Node::new("edge-1"));
/// tracker.settled(&group, ViewId::new(1), Settlement::new(published, false));
///
/// let nodes = tracker.wait(&group, published, Duration::from_secs(10)).await;
/// assert_eq!(nodes["edge-1"], NodeOutcome::Acked);
/// # }
/// ```
pub struct DeliveryTracker<G> {
    groups: DashMap<G, Group>,
    /// Boxed, so that the tracker is `Unpin` for each `G`.
    departures: Box<Mutex<Departures<G>>>,
    waits: AtomicU64,
    /// Notifies the watches of parts. The value counts the events that can change a status that all nodes had ACKed.
    changes: AssertUnwindSafe<watch::Sender<u64>>,
}

impl<G: GroupKey> DeliveryTracker<G> {
    /// Creates a tracker without streams.
    #[must_use]
    pub fn new() -> Self {
        Self {
            groups: DashMap::new(),
            departures: Box::new(Mutex::new(Departures::new())),
            waits: AtomicU64::new(0),
            changes: AssertUnwindSafe(watch::Sender::new(0)),
        }
    }

    /// Waits until the connected nodes of `group` have settled on its publication `generation`, at most for `deadline`.
    /// For groups of a publish loop use [`Publisher::wait`](crate::Publisher::wait), which determines the publication
    /// itself.
    pub async fn wait(
        &self,
        group: &G,
        generation: Generation,
        deadline: Duration,
    ) -> BTreeMap<Arc<str>, NodeOutcome> {
        let wait = self.begin(&WaitScope::groups([group.clone()]));
        wait.set_target(group, generation);
        // After a timeout, `end` returns the outcome `Pending` for nodes that have not settled.
        let _elapsed = timeout(deadline, wait.settled()).await;
        wait.end().remove(group).unwrap_or_default()
    }

    /// Starts a wait for the connected nodes of a scope. The caller sets the publication of each group later.
    pub(crate) fn begin(&self, scope: &WaitScope<G>) -> Wait<'_, G> {
        let number = self.waits.fetch_add(1, Ordering::Relaxed);
        let pending = Arc::new(PendingGroups::default());
        let mut groups = Vec::new();
        let mut join = |name: &G, group: &mut Group| {
            if group.begin_wait(number, scope.node_ids(), &pending) {
                groups.push(name.clone());
            }
        };
        match scope.group_names() {
            Some(names) => {
                for name in names {
                    if let Some(mut group) = self.groups.get_mut(name) {
                        join(name, &mut group);
                    }
                }
            }
            None => {
                for mut group in self.groups.iter_mut() {
                    let (name, group) = group.pair_mut();
                    join(name, group);
                }
            }
        }
        Wait::new(self, number, groups, pending)
    }

    /// Adds the nodes of a group to the status of a part. `subjects` is `None` if the group has not published all its results.
    pub(crate) fn count(
        &self,
        group: &G,
        subjects: Option<&[Subject<'_>]>,
        evidence: &dyn Evidence,
        status: &mut PartStatus,
    ) {
        let departed = lock(&self.departures).of_group(group, Instant::now());
        let connected = self.groups.get(group);
        if let Some(connected) = &connected {
            connected.count(subjects, evidence, status);
        }
        for stream in departed {
            // The end of a stream can be noted after the start of its successor.
            if connected
                .as_ref()
                .is_some_and(|group| group.has_node(&stream.node))
            {
                continue;
            }
            let reply = subjects.map(|subjects| stream.reply(subjects, evidence));
            if !matches!(reply, Some(Reply::Acked)) {
                status.disconnected += 1;
            }
        }
    }

    pub(crate) fn subscribe(&self) -> watch::Receiver<u64> {
        self.changes.subscribe()
    }

    fn notify_watches(&self, affects_all_parts: bool) {
        if self.changes.receiver_count() > 0 {
            (self.changes).send_modify(|count| *count += u64::from(affects_all_parts));
        }
    }

    /// Changes the state of a group, deletes the group if it is empty, and notifies the waits that are complete.
    fn edit<T: Default>(&self, name: &G, edit: impl FnOnce(&mut Group) -> T) -> T {
        let Some(mut group) = self.groups.get_mut(name) else {
            return T::default();
        };
        let result = edit(&mut group);
        let complete = group.take_complete();
        drop(group);
        drop(self.groups.remove_if(name, |_, group| group.is_empty()));
        complete
            .into_iter()
            .for_each(|pending| pending.complete_group());
        result
    }
}

impl<G: GroupKey> DeliverySink<G> for DeliveryTracker<G> {
    fn opened(&self, group: &G, view: ViewId, node: &Node) {
        let mut group = self.groups.entry(group.clone()).or_default();
        group.opened(view, node.id());
        drop(group);
        lock(&self.departures).returned(node.id());
        self.notify_watches(true);
    }

    fn delivered(&self, group: &G, view: ViewId, delivery: &Delivery<'_>) {
        match delivery.outcome {
            DeliveryOutcome::Acked => self.edit(group, |g| g.accepted(view, delivery.type_url)),
            DeliveryOutcome::Nacked(message) => {
                let rejection = Rejection::new(delivery.type_url.clone(), message);
                self.edit(group, |g| g.rejected(view, rejection, delivery.generation));
                self.notify_watches(true);
            }
            _ => {}
        }
    }

    fn settled(&self, group: &G, view: ViewId, settlement: Settlement) {
        self.notify_watches(self.edit(group, |g| g.settled(view, settlement)));
    }

    fn answered(&self, group: &G, view: ViewId, generation: Generation, turn: &TurnEnd<'_>) {
        let Some(record) = turn.record else {
            return;
        };
        let affects_all_parts = self.edit(group, |group| {
            group.answered(view, generation, turn, record)
        });
        self.notify_watches(affects_all_parts);
    }

    fn closed(&self, group: &G, view: ViewId) {
        if let Some(last_stream) = self.edit(group, |group| group.closed(view)) {
            lock(&self.departures).left(group, last_stream, Instant::now());
        }
        self.notify_watches(true);
    }

    fn needs_every_settlement(&self) -> bool {
        false
    }

    fn woken_selectively(&self, group: &G, view: ViewId, standing: &Arc<dyn Standing>) {
        self.edit(group, |g| g.set_standing(view, Arc::clone(standing)));
    }

    fn announced(&self, group: &G, through: Generation) {
        self.edit(group, |g| g.announced(through));
        self.notify_watches(false);
    }
}

impl<G: GroupKey> Default for DeliveryTracker<G> {
    fn default() -> Self {
        Self::new()
    }
}

impl<G: GroupKey> fmt::Debug for DeliveryTracker<G> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("DeliveryTracker")
            .field("groups", &self.groups.len())
            .finish_non_exhaustive()
    }
}
