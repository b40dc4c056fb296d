use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};
use std::task::Waker;
use std::time::{Duration, SystemTime};

use portolan_core::internal::{NodeStreams, StreamKind, lock};
use portolan_core::well_known::{ENDPOINT, SECRET};
use portolan_core::{Node, TypeUrl};
use portolan_engine::internal::Arrival;

use super::StreamProgress;
use super::commands::{Commands, Inspection, Mailbox};
use crate::StreamInfo;

/// The records of all streams by node id. An ADS stream that is alone locks it only when it opens or closes.
#[derive(Debug, Default)]
pub(super) struct Index {
    nodes: Mutex<Nodes>,
    /// Locked after `nodes`. Its clock starts at the Unix epoch.
    kinds: Mutex<NodeStreams>,
}

type Nodes = BTreeMap<Arc<str>, Vec<Arc<Slot>>>;

/// The record of one stream, with its own lock.
#[derive(Debug)]
pub(super) struct Slot {
    pub(super) node: Arc<Node>,
    pub(super) info: StreamInfo,
    pub(super) connected: SystemTime,
    mailbox: Mailbox,
    task: Waker,
    progress: Mutex<StreamProgress>,
    updates: AtomicUsize,
    /// Whether the node has had a stream for a single type, and another stream, while this one was open.
    has_siblings: AtomicBool,
}

impl Slot {
    pub(super) fn new(node: Arc<Node>, info: StreamInfo, task: Waker) -> Self {
        let connected = SystemTime::now();
        Self {
            node,
            info,
            connected,
            mailbox: Mailbox::default(),
            task,
            progress: Mutex::new(StreamProgress::new(connected)),
            updates: AtomicUsize::new(0),
            has_siblings: AtomicBool::new(false),
        }
    }

    /// Makes the stream re-send the NACKed resources.
    pub(super) fn resend(&self) {
        self.mailbox.resend_nacked();
        self.task.wake_by_ref();
    }

    /// Makes the stream end its delays.
    pub(super) fn end_delays(&self) {
        self.mailbox.end_delays();
        self.task.wake_by_ref();
    }

    /// Makes the stream report the resources of its client.
    pub(super) fn inspect(&self, inspection: Inspection) {
        self.mailbox.inspect(inspection);
        self.task.wake_by_ref();
    }

    /// The type of a stream that is not aggregated.
    fn only_type(&self) -> Option<&TypeUrl> {
        match self.info.peer().stream_kind() {
            Some(StreamKind::Single(url)) => Some(url),
            _ => None,
        }
    }

    pub(super) fn take_commands(&self) -> Option<Commands> {
        self.mailbox.take()
    }

    /// Locks the progress for a change. A reader that sees the new count of [`updates`](Self::updates) also sees the change.
    pub(super) fn progress_mut(&self) -> MutexGuard<'_, StreamProgress> {
        let progress = self.progress();
        self.updates
            .store(self.updates().wrapping_add(1), Ordering::Release);
        progress
    }

    pub(super) fn updates(&self) -> usize {
        self.updates.load(Ordering::Acquire)
    }

    pub(super) fn progress(&self) -> MutexGuard<'_, StreamProgress> {
        lock(&self.progress)
    }
}

impl Index {
    /// Adds the slot of a stream. Returns whether it is the node's only one.
    pub(super) fn add(&self, slot: &Arc<Slot>) -> bool {
        let mut nodes = self.lock();
        let slots = nodes.entry(slot.node.id().into()).or_default();
        slots.push(Arc::clone(slot));
        // The first slot has the flag if any has. Two ADS streams with one ID belong to different clients.
        if slots[0].has_siblings.load(Ordering::Relaxed) {
            slot.has_siblings.store(true, Ordering::Relaxed);
        } else if slots.len() > 1 && slot.only_type().or_else(|| slots[0].only_type()).is_some() {
            for sibling in &*slots {
                sibling.has_siblings.store(true, Ordering::Relaxed);
            }
        }
        if let Some(kind) = slot.info.peer().stream_kind() {
            lock(&self.kinds).opened(slot.node.id(), kind);
        }
        slots.len() == 1
    }

    /// Passes the resources that have arrived on one stream to the node's other streams.
    pub(super) fn share_arrival(&self, from: &Arc<Slot>, arrival: &Arrival) {
        if !from.has_siblings.load(Ordering::Relaxed) {
            return;
        }
        for slot in self.of_node(from.node.id()) {
            // A node can have a stream for each assignment and secret, and none of these refers to a cluster or a secret.
            let may_need_it = match slot.only_type() {
                Some(url) => *url != ENDPOINT && *url != SECRET && Some(url) != from.only_type(),
                None => from.only_type().is_some(),
            };
            if may_need_it {
                slot.mailbox.add_arrival(arrival.clone());
                slot.task.wake_by_ref();
            }
        }
    }

    /// Removes the record of this stream. The node may have others.
    pub(super) fn remove(&self, slot: &Arc<Slot>, is_needed: bool) {
        let mut nodes = self.lock();
        let id = slot.node.id();
        if let Some(kind) = slot.info.peer().stream_kind() {
            lock(&self.kinds).closed(id, kind, is_needed, since_epoch());
        }
        let Some(slots) = nodes.get_mut(id) else {
            return;
        };
        if let Some(at) = slots.iter().position(|other| Arc::ptr_eq(other, slot)) {
            slots.remove(at);
        }
        if slots.is_empty() {
            nodes.remove(id);
        }
    }

    /// The records of a node, ordered by the time of admission.
    pub(super) fn of_node(&self, id: &str) -> Vec<Arc<Slot>> {
        self.lock().get(id).cloned().unwrap_or_default()
    }

    /// The records of each node, ordered by id.
    pub(super) fn nodes(&self) -> Vec<Vec<Arc<Slot>>> {
        self.lock().values().cloned().collect()
    }

    /// A kind of stream that the node with these records has lost, and the time of the loss.
    pub(super) fn lost_stream(&self, slots: &[Arc<Slot>]) -> Option<(StreamKind, SystemTime)> {
        let slot = slots.first()?;
        // Most nodes use ADS, and reading them needs no shared lock.
        if slot.info.peer().stream_kind() == Some(&StreamKind::Aggregated) {
            return None;
        }
        let lost = lock(&self.kinds)
            .lost(slot.node.id(), since_epoch())
            .cloned()?;
        Some((lost.kind, SystemTime::UNIX_EPOCH + lost.since))
    }

    pub(super) fn lock(&self) -> MutexGuard<'_, Nodes> {
        lock(&self.nodes)
    }
}

fn since_epoch() -> Duration {
    SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default()
}
