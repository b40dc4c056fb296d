//! Chooses the clients to move, without I/O.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::Duration;

use tokio::time::Instant;

use crate::{Replica, rank};

/// Two intervals of the health check in a bootstrap.
const WARM_UP: Duration = Duration::from_secs(10);
/// The minimum time between two moves of a node.
const COOL_DOWN: Duration = Duration::from_mins(1);
/// The pause after a step without moves, because listing the clients takes time.
const IDLE: Duration = Duration::from_secs(5);
const HAND_OVER_STEPS: usize = 5;

#[derive(Debug)]
pub(super) struct Plan {
    pub(super) policy: Policy,
    pub(super) max_moves: usize,
    ready_since: BTreeMap<Replica, Instant>,
    /// Limited by `max_moves` and [`COOL_DOWN`].
    moved: BTreeMap<String, Instant>,
    idle_since: Option<Instant>,
    /// The size of a step of the current hand-over, or 0.
    hand_over_moves: usize,
}

#[derive(Clone, Copy, Debug)]
pub(super) enum Policy {
    Load,
    Owners,
}

/// A connection.
#[derive(Clone, Debug)]
pub(super) struct Client {
    pub(super) address: SocketAddr,
    pub(super) node: String,
    pub(super) group: String,
    pub(super) streams: usize,
}

impl Plan {
    pub(super) fn new() -> Self {
        Self {
            policy: Policy::Load,
            max_moves: 50,
            ready_since: BTreeMap::new(),
            moved: BTreeMap::new(),
            idle_since: None,
            hand_over_moves: 0,
        }
    }

    pub(super) fn balance(
        &mut self,
        now: Instant,
        own: &Replica,
        others: &[(Replica, usize)],
        list: impl FnOnce() -> Vec<Client>,
    ) -> Vec<SocketAddr> {
        self.hand_over_moves = 0;
        self.moved.retain(|_, moved| now - *moved < COOL_DOWN);
        let others = self.warmed_up(now, others);
        if others.is_empty() || self.idle_since.is_some_and(|since| now - since < IDLE) {
            return Vec::new();
        }
        let mut clients = list();
        let streams = clients.iter().map(|client| client.streams).sum();
        clients.retain(|client| !self.moved.contains_key(&client.node));
        match self.policy {
            Policy::Load => {
                let mut excess = excess(own, streams, &others);
                clients.retain(|client| {
                    let rest = excess.checked_sub(client.streams);
                    excess = rest.unwrap_or(excess);
                    rest.is_some()
                });
            }
            Policy::Owners => {
                let all = others.iter().map(|(replica, _)| replica).chain([own]);
                clients.retain(|client| rank(all.clone(), &client.group)[0] != own);
            }
        }
        clients.truncate(self.max_moves);
        self.idle_since = clients.is_empty().then_some(now);
        let moves = clients.iter().map(|client| client.address).collect();
        self.moved
            .extend(clients.into_iter().map(|client| (client.node, now)));
        moves
    }

    pub(super) fn hand_over(&mut self, clients: &[Client]) -> Vec<SocketAddr> {
        let needed = clients.len().div_ceil(HAND_OVER_STEPS);
        self.hand_over_moves = self.hand_over_moves.max(needed).max(self.max_moves);
        let moved = clients.iter().take(self.hand_over_moves);
        moved.map(|client| client.address).collect()
    }

    fn warmed_up(&mut self, now: Instant, others: &[(Replica, usize)]) -> Vec<(Replica, usize)> {
        let before = std::mem::take(&mut self.ready_since);
        let mut warm = others.to_vec();
        warm.retain(|(replica, _)| {
            let since = before.get(replica).copied().unwrap_or(now);
            self.ready_since.insert(replica.clone(), since);
            now - since >= WARM_UP
        });
        warm
    }
}

/// The number of streams above this replica's share, or 0 within a tolerance of 10 %.
fn excess(own: &Replica, streams: usize, others: &[(Replica, usize)]) -> usize {
    let weight = |replica: &Replica| usize::from(replica.weight().get());
    let weights: usize = others.iter().map(|(replica, _)| weight(replica)).sum();
    let all = others.iter().map(|(_, streams)| *streams);
    let all = all.fold(streams, usize::saturating_add);
    let share = all
        .saturating_mul(weight(own))
        .div_ceil(weights + weight(own));
    let excess = streams.saturating_sub(share);
    if excess > share / 10 { excess } else { 0 }
}
