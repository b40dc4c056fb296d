use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};
use std::task::Waker;
use std::time::{Duration, SystemTime};

use portolan_core::internal::{NodeStreams, StreamKind, lock};
use portolan_core::well_known::{CLUSTER, ENDPOINT, LISTENER, SECRET};
use portolan_core::{Node, TypeUrl};
use portolan_engine::internal::Arrival;

use super::StreamProgress;
use super::commands::{Commands, Inspection, Mailbox};
use crate::StreamInfo;

/// The number of [root streams](Slot::is_root) whose proxies share their arrivals. A hot restart has up to four.
const MAX_ROOT_STREAMS: usize = 8;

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
    /// Counts the changes of `progress`. `NodeSummaries` reuses its copy while this stays equal, so writers must use `progress_mut`.
    updates: AtomicUsize,
    /// Whether the node has had a stream for a single type, and another stream, while this one was open. Only then is an arrival shared.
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

    pub(super) fn resend(&self) {
        self.mailbox.resend_nacked();
        self.task.wake_by_ref();
    }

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

    /// Whether a proxy has only one stream of this kind. It can have one for each resource of the other types.
    fn is_root(&self) -> bool {
        let url = self.only_type();
        url.is_none_or(|url| *url == CLUSTER || *url == LISTENER)
    }

    fn address(&self) -> Option<SocketAddr> {
        self.info.peer().address()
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

    /// Passes an *arrival* (new clusters, or corrected secrets or extension configurations) to the node's other streams. These re-send the
    /// NACKed resources that may have lacked them. A surplus arrival can cost another NACK, but a missing one leaves a NACK unrepaired.
    pub(super) fn share_arrival(&self, from: &Arc<Slot>, arrival: &Arrival) {
        if !from.has_siblings.load(Ordering::Relaxed) {
            return;
        }
        for slot in self.of_same_proxy(from) {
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

    /// The streams that may belong to the proxy of `from`.
    ///
    /// A whole fleet can have one node ID, and each new proxy would then make all others receive their NACKed resources again. Only
    /// the address tells such proxies apart, so this takes the widest set of streams that has few of them.
    fn of_same_proxy(&self, from: &Slot) -> Vec<Arc<Slot>> {
        let ip_of = |slot: &Slot| slot.address().map(|address| address.ip());
        let same_host = |slot: &Slot| ip_of(slot) == ip_of(from);
        let same_connection = |slot: &Slot| slot.address() == from.address();
        let same_node = |_: &Slot| true;
        let scopes: [&dyn Fn(&Slot) -> bool; 3] = [&same_node, &same_host, &same_connection];

        let nodes = self.lock();
        let Some(slots) = nodes.get(from.node.id()) else {
            return Vec::new();
        };
        for is_in_scope in scopes {
            let in_scope = slots.iter().filter(|slot| is_in_scope(slot));
            let mut roots = in_scope.clone().filter(|slot| slot.is_root());
            if roots.nth(MAX_ROOT_STREAMS).is_none() {
                return in_scope.cloned().collect();
            }
        }
        Vec::new()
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

#[cfg(test)]
mod tests {
    use portolan_core::Peer;
    use portolan_core::well_known::ROUTE;

    use super::*;
    use crate::Method;

    fn open(index: &Index, url: TypeUrl, host: u8, port: u16) -> Arc<Slot> {
        let peer = Peer::unknown()
            .with_address(SocketAddr::from(([192, 0, 2, host], port)))
            .with_stream_kind(StreamKind::Single(url));
        let info = StreamInfo::new("s", Method::Delta, peer, Arc::default());
        let node = Arc::new(Node::new("envoy"));
        let slot = Arc::new(Slot::new(node, info, Waker::noop().clone()));
        index.add(&slot);
        slot
    }

    /// The number of streams that belong to the last proxy. Each has a host, and a port for each of its three streams.
    fn reached(proxies: impl IntoIterator<Item = (u8, [u16; 3])>) -> usize {
        let index = Index::default();
        let mut last = None;
        for (host, ports) in proxies {
            for (url, port) in [ROUTE, LISTENER, CLUSTER].into_iter().zip(ports) {
                last = Some(open(&index, url, host, port));
            }
        }
        last.map_or(0, |clusters| index.of_same_proxy(&clusters).len())
    }

    #[test]
    fn an_arrival_reaches_few_of_the_proxies_that_share_a_node_id() {
        let hot_restart = [(1, [1, 2, 3]), (1, [4, 5, 6])];
        assert_eq!(reached(hot_restart), 6);
        let own_hosts = (1..=50).map(|host| (host, [1, 2, 3]));
        assert_eq!(reached(own_hosts.clone()), 3);
        assert_eq!(reached(own_hosts.chain([(50, [4, 5, 6])])), 6);
        let one_host = (1..=50).map(|port| (1, [port; 3]));
        assert_eq!(reached(one_host), 3);
        let one_connection = [(1, [1; 3]); 50];
        assert_eq!(reached(one_connection), 0);
    }
}
