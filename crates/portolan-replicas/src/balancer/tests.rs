use std::time::Duration;

use super::*;
use crate::rank;

/// Two replicas. All clients start on the first one.
struct Pair {
    plan: Plan,
    replicas: [Replica; 2],
    own: Vec<Client>,
    other: Vec<Client>,
    now: Instant,
}

impl Pair {
    fn new(policy: Policy, clients: u16) -> Self {
        let client = |number| Client {
            address: ([10, 0, 0, 1], number).into(),
            node: format!("node-{number}"),
            group: format!("group-{}", number % 20),
            streams: 1,
        };
        let mut plan = Plan::new();
        plan.policy = policy;
        Self {
            plan,
            replicas: ["a", "b"].map(|host| Replica::new(host, 1)),
            own: (0..clients).map(client).collect(),
            other: Vec::new(),
            now: Instant::now(),
        }
    }

    /// Returns the number of moves in each second. A moved client reaches the other replica if `leaves` returns `true`.
    fn run(&mut self, seconds: usize, leaves: impl Fn(&Client) -> bool) -> Vec<usize> {
        let step = |_| {
            self.now += Duration::from_secs(1);
            let others = [(self.replicas[1].clone(), self.other.len())];
            let list = || self.own.clone();
            let moves = self
                .plan
                .balance(self.now, &self.replicas[0], &others, list);
            let has_left = |client: &mut Client| moves.contains(&client.address) && leaves(client);
            self.other.extend(self.own.extract_if(.., has_left));
            moves.len()
        };
        (0..seconds).map(step).collect()
    }
}

#[test]
fn a_new_replica_behind_a_load_balancer_receives_its_share_gradually() {
    let mut pair = Pair::new(Policy::Load, 1000);
    let moves = pair.run(200, |client| client.address.port() % 2 == 0);
    assert_eq!(moves[..10], [0; 10]);
    assert_eq!(moves.iter().max(), Some(&50));
    assert_eq!(moves[30..], [0; 170]);
    assert!((500..=550).contains(&pair.own.len()), "{}", pair.own.len());
}

#[test]
fn the_share_of_streams_depends_on_the_weight() {
    let mut pair = Pair::new(Policy::Load, 400);
    pair.replicas[1] = Replica::new("b", 1).with_weight(3.try_into().unwrap());
    pair.run(60, |_| true);
    assert_eq!(pair.own.len(), 100);
}

#[test]
fn a_connection_with_more_streams_than_the_excess_is_not_moved() {
    let mut pair = Pair::new(Policy::Load, 1);
    pair.own[0].streams = 100;
    assert_eq!(pair.run(60, |_| true), [0; 60]);
}

#[test]
fn clients_move_to_the_owner_of_their_group() {
    let mut pair = Pair::new(Policy::Owners, 200);
    pair.run(20, |_| true);
    for (clients, host) in [(&pair.own, "a"), (&pair.other, "b")] {
        let is_owned = |client: &Client| rank(&pair.replicas, &client.group)[0].host() == host;
        assert!(!clients.is_empty() && clients.iter().all(is_owned));
    }
}

#[test]
fn a_client_that_cannot_reach_its_owner_is_moved_once_per_minute() {
    let moves = Pair::new(Policy::Owners, 20).run(180, |_| false);
    assert_eq!(moves.iter().filter(|moves| **moves > 0).count(), 3);
}

#[test]
fn a_hand_over_takes_five_equal_steps() {
    let mut pair = Pair::new(Policy::Load, 1000);
    for _ in 0..5 {
        let moves = pair.plan.hand_over(&pair.own);
        assert_eq!(moves.len(), 200);
        pair.own.retain(|client| !moves.contains(&client.address));
    }
}
