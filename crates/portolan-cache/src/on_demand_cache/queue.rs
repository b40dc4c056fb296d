use std::collections::BTreeMap;

use super::resolution::Ticket;

/// Tickets without duplicates, ordered by round and then by insertion. Removing a ticket costs O(log n), because a closing
/// stream removes all its names at once while others wait for the lock.
#[derive(Debug, Default)]
pub(super) struct Queue {
    by_place: BTreeMap<QueuePosition, Ticket>,
    places: BTreeMap<Ticket, QueuePosition>,
    given: u64,
    /// The round of the last popped ticket.
    round: u64,
}

/// A round, and the number of the insertion.
type QueuePosition = (u64, u64);

impl Queue {
    /// Appends a ticket to a round, or to the current one if that round is over. Returns the next round. Groups that append
    /// each of their tickets to the next round get equal shares of the queue.
    ///
    /// If the ticket is already queued, it moves.
    pub(super) fn push(&mut self, ticket: Ticket, round: u64) -> u64 {
        self.remove(ticket);
        self.given += 1;
        let round = round.max(self.round);
        self.by_place.insert((round, self.given), ticket);
        self.places.insert(ticket, (round, self.given));
        round + 1
    }

    pub(super) fn pop(&mut self) -> Option<Ticket> {
        let ((round, _), ticket) = self.by_place.pop_first()?;
        self.round = round;
        self.places.remove(&ticket);
        Some(ticket)
    }

    pub(super) fn remove(&mut self, ticket: Ticket) {
        if let Some(place) = self.places.remove(&ticket) {
            self.by_place.remove(&place);
        }
    }

    pub(super) fn contains(&self, ticket: Ticket) -> bool {
        self.places.contains_key(&ticket)
    }

    pub(super) fn first(&self) -> Option<Ticket> {
        self.by_place.values().next().copied()
    }

    pub(super) fn len(&self) -> usize {
        self.by_place.len()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.by_place.is_empty()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_ticket_that_is_queued_again_moves_to_the_end() {
        let mut queue = Queue::default();
        for ticket in [1, 2, 3, 1] {
            queue.push(Ticket(ticket), 0);
        }
        assert_eq!((queue.len(), queue.first()), (3, Some(Ticket(2))));
        queue.remove(Ticket(3));
        queue.remove(Ticket(9));
        assert_eq!(queue.pop(), Some(Ticket(2)));
        assert_eq!(queue.pop(), Some(Ticket(1)));
        assert_eq!(queue.pop(), None);
        assert!(queue.is_empty() && queue.places.is_empty());
    }

    #[test]
    fn rounds_share_the_queue() {
        let mut queue = Queue::default();
        let push = |queue: &mut Queue, tickets: &[u64]| {
            let push = |round, ticket: &u64| queue.push(Ticket(*ticket), round);
            tickets.iter().fold(0, push)
        };
        push(&mut queue, &[1, 2, 3, 4]);
        push(&mut queue, &[11, 12]);
        let mut order = vec![queue.pop(), queue.pop(), queue.pop()];
        push(&mut queue, &[21]);
        order.extend(std::iter::from_fn(|| queue.pop()).map(Some));
        let order: Vec<_> = order.into_iter().flatten().map(|t| t.0).collect();
        assert_eq!(order, [1, 11, 2, 12, 21, 3, 4]);
    }
}
