use std::collections::{BTreeSet, HashMap};
use std::net::SocketAddr;

use portolan_core::internal::{PeerQueue, QueuePlace};

/// For each of its groups, a change lets about this many jobs of later and smaller changes pass.
const PASSING_PER_GROUP: u64 = 8;

/// The queued groups, in two classes: groups without a snapshot, and groups with an outdated one. The classes
/// alternate, so that neither starves the other. The clients of new groups are served round-robin, because a client can invent any
/// number of groups. Outdated groups are served by their [`Turn`], and otherwise first in, first out.
#[derive(Debug)]
pub(super) struct Queue<G> {
    groups: HashMap<Ticket, G>,
    order: Order,
}

/// The order of the queue. It holds tickets instead of groups, so that its trees are not compiled again for each type of group.
#[derive(Debug, Default)]
struct Order {
    new: PeerQueue<Ticket>,
    stale: BTreeSet<(Turn, Ticket)>,
    pushed: u64,
    popped: u64,
}

/// The number of a call of `push`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub(super) struct Ticket(u64);

/// The number of started jobs after which a change precedes all later ones.
///
/// The turn of a change is later if the change has more groups. So the endpoints of one service pass a change of all groups,
/// changes of equal size keep their order, and constant small changes cannot starve a large one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Turn(u64);

impl Turn {
    pub(super) const FIRST: Self = Self(0);
    pub(super) const LAST: Self = Self(u64::MAX);
}

#[derive(Clone, Copy, Debug)]
pub(super) enum Class {
    /// The address is that of the group's first node.
    New(Option<SocketAddr>),
    Stale(Turn),
}

/// A place in the queue.
#[derive(Clone, Copy, Debug)]
pub(super) enum QueuePosition {
    New(QueuePlace),
    Stale(Turn, Ticket),
}

impl<G> Queue<G> {
    /// The turn of a change that arrives now, and affects this number of groups.
    pub(super) fn turn_of(&self, groups: usize) -> Turn {
        Turn(self.order.popped + PASSING_PER_GROUP * groups as u64)
    }

    pub(super) fn push(&mut self, group: G, class: Class) -> QueuePosition {
        let (ticket, place) = self.order.push(class);
        self.groups.insert(ticket, group);
        place
    }

    pub(super) fn remove(&mut self, place: QueuePosition) {
        if let Some(ticket) = self.order.remove(place) {
            self.groups.remove(&ticket);
        }
    }

    pub(super) fn pop(&mut self) -> Option<G> {
        let ticket = self.order.pop()?;
        self.groups.remove(&ticket)
    }

    pub(super) fn len(&self) -> usize {
        self.groups.len()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.groups.is_empty()
    }
}

impl<G> Default for Queue<G> {
    fn default() -> Self {
        Self {
            groups: HashMap::new(),
            order: Order::default(),
        }
    }
}

impl Order {
    fn push(&mut self, class: Class) -> (Ticket, QueuePosition) {
        self.pushed += 1;
        let ticket = Ticket(self.pushed);
        let place = match class {
            Class::New(peer) => QueuePosition::New(self.new.push(peer, ticket)),
            Class::Stale(turn) => {
                self.stale.insert((turn, ticket));
                QueuePosition::Stale(turn, ticket)
            }
        };
        (ticket, place)
    }

    fn remove(&mut self, place: QueuePosition) -> Option<Ticket> {
        match place {
            QueuePosition::New(place) => self.new.remove(place),
            QueuePosition::Stale(turn, ticket) => {
                self.stale.remove(&(turn, ticket));
                Some(ticket)
            }
        }
    }

    fn pop(&mut self) -> Option<Ticket> {
        let new_groups_are_next = self.popped.is_multiple_of(2);
        let ticket = if new_groups_are_next {
            self.new.pop().or_else(|| self.pop_stale())?
        } else {
            self.pop_stale().or_else(|| self.new.pop())?
        };
        self.popped += 1;
        Some(ticket)
    }

    fn pop_stale(&mut self) -> Option<Ticket> {
        let (_, ticket) = self.stale.pop_first()?;
        Some(ticket)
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
            ("stale 1", Class::Stale(Turn::FIRST)),
            ("stale 2", Class::Stale(Turn::FIRST)),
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
