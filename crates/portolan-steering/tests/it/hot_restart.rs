//! The quarantine beside the old processes of a hot restart, which ACK every listener.

use std::time::Duration;

use portolan_core::{Node, Snapshot};
use portolan_steering::EventKind::Quarantined;
use portolan_steering::{Steering, SteeringBuilder};
use portolan_testkit::{EnvoyClient, EnvoyMux, Pair, Setup, fixture};

use crate::bed::{Envoy, Replica, fleet, model, run, with};

fn with_quorum_of_one() -> SteeringBuilder {
    Steering::builder().with_quarantine().with_quorum(1)
}

/// An invalid listener `bad`, and a valid one beside it.
fn with_bad_listener() -> Snapshot {
    let listeners = [
        fixture::listener("bad", "r").bad(),
        fixture::listener("good", "r"),
    ];
    with(&model("a"), listeners)
}

fn acking_all(replica: &Replica, node: &str) -> Envoy {
    let mut envoy = replica.connect(Node::new(node), EnvoyMux::Delta);
    envoy.client.reject_when(|_| false);
    envoy
}

fn has_quarantine(replica: &Replica) -> bool {
    !replica.status().quarantine.is_empty()
}

#[tokio::test(start_paused = true)]
async fn an_old_process_does_not_outvote_the_nack_of_its_node() {
    let (replica, mut fleet) = fleet(with_quorum_of_one(), 1).await;
    fleet.push(acking_all(&replica, "n0"));
    run(&mut fleet, 1).await;
    replica.publish(&with_bad_listener());
    run(&mut fleet, 30).await;
    assert_eq!(replica.events(), [Quarantined]);
    assert!(has_quarantine(&replica));
    assert!(fleet[0].client.listeners().contains_key("good"));
}

#[tokio::test(start_paused = true)]
async fn an_old_process_has_no_vote_while_the_new_process_has_not_answered() {
    let (replica, mut fleet) = fleet(with_quorum_of_one(), 1).await;
    fleet.push(acking_all(&replica, "slow"));
    fleet.push(replica.connect(Node::new("slow"), EnvoyMux::Delta));
    run(&mut fleet, 1).await;
    replica.publish(&with_bad_listener());
    // The new process of `slow` does not run.
    run(&mut fleet[..2], 10).await;
    assert!(has_quarantine(&replica));
}

#[tokio::test(start_paused = true)]
async fn a_new_process_that_starts_with_an_invalid_listener_searches_beside_its_old_process() {
    let replica = Replica::start(with_quorum_of_one());
    replica.publish(&with_bad_listener());
    let mut fleet = vec![acking_all(&replica, "n0")];
    run(&mut fleet, 1).await;
    let setup = Setup::default()
        .with_node(Node::new("n0"))
        .with_latency(Duration::from_millis(100));
    fleet.push(Pair::open(
        EnvoyClient::new(EnvoyMux::Delta),
        &replica.0,
        setup,
    ));
    run(&mut fleet, 30).await;
    assert!(has_quarantine(&replica));
}

#[tokio::test(start_paused = true)]
async fn a_node_whose_processes_both_ack_a_listener_outvotes_a_nack() {
    let (replica, mut fleet) = fleet(with_quorum_of_one(), 1).await;
    fleet.extend([acking_all(&replica, "n1"), acking_all(&replica, "n1")]);
    run(&mut fleet, 1).await;
    replica.publish(&with_bad_listener());
    run(&mut fleet, 30).await;
    assert!(!has_quarantine(&replica));
}

#[tokio::test(start_paused = true)]
async fn another_node_of_the_same_voter_outvotes_the_nack_of_a_listener() {
    let steering = with_quorum_of_one().with_voter(|_, _| "one identity".to_owned());
    let (replica, mut fleet) = fleet(steering, 1).await;
    fleet.push(acking_all(&replica, "n1"));
    run(&mut fleet, 1).await;
    replica.publish(&with_bad_listener());
    run(&mut fleet, 30).await;
    assert!(!has_quarantine(&replica));
}
