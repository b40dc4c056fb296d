use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};

/// A queue that serves IP addresses round-robin, and within an address its connections. A client with many items therefore
/// delays another client by only one of them. Items without an address count as one connection.
///
/// ```
/// use portolan_core::internal::PeerQueue;
///
/// let mut queue = PeerQueue::default();
/// for (peer, item) in [("10.0.0.1:1", "a"), ("10.0.0.1:1", "b"), ("10.0.0.1:2", "c"), ("10.0.0.2:1", "d")] {
///     queue.push(peer.parse().ok(), item);
/// }
/// let order: Vec<_> = std::iter::from_fn(|| queue.pop()).collect();
/// assert_eq!(order, ["a", "d", "c", "b"]);
/// ```
#[derive(Debug)]
pub struct PeerQueue<T> {
    items: BTreeMap<QueuePlace, T>,
    addresses: Ring<Option<IpAddr>, Ring<Option<SocketAddr>, ()>>,
    pushed: u64,
}

/// Identifies an item of a [`PeerQueue`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct QueuePlace {
    peer: Option<SocketAddr>,
    number: u64,
}

impl<T> PeerQueue<T> {
    /// Adds an item behind the others of its connection.
    pub fn push(&mut self, peer: Option<SocketAddr>, item: T) -> QueuePlace {
        self.pushed += 1;
        let number = self.pushed;
        let place = QueuePlace { peer, number };
        self.addresses.join(peer.map(|peer| peer.ip())).join(peer);
        self.items.insert(place, item);
        place
    }

    /// Removes the next item.
    pub fn pop(&mut self) -> Option<T> {
        self.pop_from(|_| true)
    }

    /// Removes the next item of an address for which `is_allowed` returns `true`. Other addresses keep their turn.
    pub fn pop_from(&mut self, is_allowed: impl Fn(Option<IpAddr>) -> bool) -> Option<T> {
        let (_, connections) = self.addresses.next(is_allowed)?;
        let (peer, ()) = connections.next(|_| true)?;
        self.remove(self.first_of(peer)?)
    }

    /// Removes an item, if it is still in the queue.
    pub fn remove(&mut self, place: QueuePlace) -> Option<T> {
        let item = self.items.remove(&place)?;
        if self.first_of(place.peer).is_none() {
            let address = place.peer.map(|peer| peer.ip());
            let connections = self.addresses.join(address);
            connections.leave(place.peer);
            if connections.members.is_empty() {
                self.addresses.leave(address);
            }
        }
        Some(item)
    }

    /// The number of items.
    #[must_use]
    pub fn len(&self) -> usize {
        self.items.len()
    }

    /// Whether there are no items.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.items.is_empty()
    }

    fn first_of(&self, peer: Option<SocketAddr>) -> Option<QueuePlace> {
        let (place, _) = self.items.range(QueuePlace { peer, number: 0 }..).next()?;
        (place.peer == peer).then_some(*place)
    }
}

impl<T> Default for PeerQueue<T> {
    fn default() -> Self {
        Self {
            items: BTreeMap::new(),
            addresses: Ring::default(),
            pushed: 0,
        }
    }
}

/// Members in round-robin order, each with a value.
#[derive(Debug, Default)]
struct Ring<K, V> {
    order: BTreeMap<u64, K>,
    members: BTreeMap<K, (u64, V)>,
    last: u64,
}

impl<K: Copy + Ord, V: Default> Ring<K, V> {
    /// Returns the value of a member. A new member is the last one.
    fn join(&mut self, key: K) -> &mut V {
        let (_, value) = self.members.entry(key).or_insert_with(|| {
            self.last += 1;
            self.order.insert(self.last, key);
            (self.last, V::default())
        });
        value
    }

    fn leave(&mut self, key: K) -> Option<V> {
        let (place, value) = self.members.remove(&key)?;
        self.order.remove(&place);
        Some(value)
    }

    /// Moves the first allowed member to the end, and returns it.
    fn next(&mut self, is_allowed: impl Fn(K) -> bool) -> Option<(K, &mut V)> {
        let key = self.order.values().copied().find(|key| is_allowed(*key))?;
        let value = self.leave(key)?;
        let moved = self.join(key);
        *moved = value;
        Some((key, moved))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_removed_item_leaves_nothing_of_its_peer() {
        let mut queue = PeerQueue::default();
        let place = queue.push("10.0.0.1:1".parse().ok(), "a");
        queue.push(None, "b");
        assert_eq!(
            (queue.remove(place), queue.remove(place)),
            (Some("a"), None)
        );
        assert_eq!((queue.pop(), queue.pop()), (Some("b"), None));
        assert!(queue.addresses.members.is_empty() && queue.addresses.order.is_empty());
    }
}
