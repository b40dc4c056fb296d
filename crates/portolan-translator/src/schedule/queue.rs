use std::net::SocketAddr;

use portolan_core::{PeerQueue, QueuePlace};

/// The queued groups, in two classes: groups without a snapshot, and groups with an outdated one. The classes
/// alternate, so that neither starves the other. The clients of new groups are served round-robin, because a client can invent any
/// number of groups. Otherwise the order is first in, first out.
#[derive(Debug)]
pub(super) struct Queue<G> {
    classes: [PeerQueue<G>; 2],
    first: usize,
}

#[derive(Clone, Copy, Debug)]
pub(super) enum Class {
    /// The address is that of the group's first node.
    New(Option<SocketAddr>),
    Stale,
}

/// A place in the queue.
#[derive(Clone, Copy, Debug)]
pub(super) struct Place {
    class: usize,
    within: QueuePlace,
}

impl<G> Queue<G> {
    pub(super) fn push(&mut self, group: G, class: Class) -> Place {
        let (class, peer) = match class {
            Class::New(peer) => (0, peer),
            Class::Stale => (1, None),
        };
        let within = self.classes[class].push(peer, group);
        Place { class, within }
    }

    pub(super) fn remove(&mut self, place: Place) {
        self.classes[place.class].remove(place.within);
    }

    pub(super) fn pop(&mut self) -> Option<G> {
        let first = self.first;
        self.first = 1 - first;
        let mut pop = |class: usize| self.classes[class].pop();
        pop(first).or_else(|| pop(1 - first))
    }

    pub(super) fn is_empty(&self) -> bool {
        self.classes.iter().all(PeerQueue::is_empty)
    }
}

impl<G> Default for Queue<G> {
    fn default() -> Self {
        Self {
            classes: Default::default(),
            first: 0,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_classes_alternate() {
        let mut queue = Queue::default();
        for (group, class) in [
            ("new 1", Class::New(None)),
            ("new 2", Class::New(None)),
            ("new 3", Class::New(None)),
            ("stale 1", Class::Stale),
            ("stale 2", Class::Stale),
        ] {
            queue.push(group, class);
        }
        let order: Vec<_> = std::iter::from_fn(|| queue.pop()).collect();
        assert_eq!(order, ["new 1", "stale 1", "new 2", "stale 2", "new 3"]);
    }

    #[test]
    fn a_removed_group_is_not_returned() {
        let mut queue = Queue::default();
        let place = queue.push("a", Class::New(None));
        queue.push("b", Class::New(None));
        queue.remove(place);
        assert_eq!(queue.pop(), Some("b"));
        assert!(queue.is_empty());
    }
}
