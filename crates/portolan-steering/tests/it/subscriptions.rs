//! Nodes that only subscribe to some resources, poll, or read through a `MuxCache`.

use std::sync::Arc;
use std::task::Waker;
use std::time::Duration;

use portolan_cache::{LinearCache, MuxCache};
use portolan_core::well_known::{ENDPOINT, ROUTE};
use portolan_core::{Node, Peer, ReportedVersions, Snapshot, Source, SubscriptionChange, TurnEnd};
use portolan_steering::EventKind::{Quarantined, RolloutCompleted, RolloutFailed};
use portolan_steering::{RolloutPlan, Steering, Step};
use portolan_testkit::{EnvoyClient, EnvoyMux, Pair, PlainClient, Setup, fixture};

use crate::bed::{Replica, model, routes, run, with};
use crate::rollout::in_steps;

fn services(a: fixture::Fixture, b: u32) -> Snapshot {
    with(&Snapshot::empty(), [a, route("b").revision(b)])
}

fn route(name: &str) -> fixture::Fixture {
    fixture::route(name, [""; 0])
}

/// Each entry is the route configuration of a node. The nodes named by a capital letter are canaries.
fn clients(replica: &Replica, routes: &str) -> Vec<Pair<PlainClient>> {
    let connect = |(number, route): (usize, char)| {
        let node = Node::new(format!("n{number}"))
            .with_metadata("canary", route.is_uppercase().to_string());
        let mut pair = Pair::open(
            PlainClient::delta(),
            &replica.0,
            Setup::default().with_node(node),
        );
        pair.client
            .subscribe(&ROUTE, [&*route.to_lowercase().to_string()]);
        pair
    };
    routes.chars().enumerate().map(connect).collect()
}

pub(crate) async fn pass(clients: &mut [Pair<PlainClient>], seconds: u32) {
    const STEP: Duration = Duration::from_millis(100);
    for _ in 0..seconds * 10 {
        tokio::time::sleep(STEP).await;
        clients.iter_mut().for_each(|client| client.advance(STEP));
    }
}

fn saw(client: &Pair<PlainClient>, body: &str) -> bool {
    let mut resources = client
        .client
        .received()
        .iter()
        .flat_map(|response| response.resources.iter());
    resources.any(|resource| resource.body() == body.as_bytes())
}

#[tokio::test(start_paused = true)]
async fn a_step_tries_a_resource_that_no_canary_subscribes_to_on_few_other_nodes() {
    for (next, body, reached, end) in [
        (route("a").bad(), "bad", 2, RolloutFailed),
        (route("a").revision(3), "rev=3", 1, RolloutCompleted),
    ] {
        let replica = Replica::start(in_steps());
        replica.publish(&services(route("a"), 1));
        let mut clients = clients(&replica, "Baaaaa");
        pass(&mut clients, 1).await;
        replica.publish(&services(next, 2));
        pass(&mut clients, 10).await;
        assert_eq!(
            clients.iter().filter(|client| saw(client, body)).count(),
            reached
        );
        pass(&mut clients, 25).await;
        assert_eq!(replica.events().last(), Some(&end));
    }
}

#[tokio::test(start_paused = true)]
async fn nodes_without_a_subscription_do_not_outvote_a_quarantine() {
    let replica = Replica::start(Steering::builder().with_quarantine());
    replica.publish(&services(route("a"), 1));
    let mut clients = clients(&replica, "aaabbbb");
    pass(&mut clients, 1).await;
    replica.publish(&services(route("a").bad(), 1));
    pass(&mut clients, 5).await;
    assert_eq!(replica.status().quarantine[0].nacked_by, ["n0", "n1", "n2"]);
}

#[tokio::test(start_paused = true)]
async fn a_nack_reveals_no_version_that_the_client_never_had() {
    let replica = Replica::start(Steering::builder().with_quarantine());
    replica.publish(&services(route("a").revision(1), 1));
    let mut fleet = clients(&replica, "ab");
    pass(&mut fleet, 1).await;
    fleet[0].disconnect();
    // The second node still has the first snapshot as its last ACKed one when it subscribes.
    replica.publish(&with(
        &Snapshot::empty(),
        [route("a").bad(), route("b").bad()],
    ));
    fleet[1].client.subscribe(&ROUTE, ["a"]);
    fleet.extend(clients(&replica, "bba").pop());
    pass(&mut fleet, 10).await;
    for client in &fleet[1..] {
        assert!(saw(client, "bad"));
        assert!(
            !client.client.resources(&ROUTE).contains_key("a"),
            "{}",
            client.transcript()
        );
    }
}

/// One request of a REST client that has the route configuration with the body `has`. The server reports a NACK only once.
fn poll(replica: &Replica, node: usize, has: &mut Vec<u8>, ignored: &mut u32) {
    let node = Arc::new(Node::new(format!("n{node}")));
    let mut view = replica
        .0
        .open(&node, &Peer::unknown(), Waker::noop().clone())
        .unwrap();
    let version = if has.is_empty() { "" } else { "unknown" };
    view.request_received(ROUTE.as_str(), ReportedVersions::OfSet(version));
    view.subscription_changed(&SubscriptionChange::new(&ROUTE, &["a".into()], &[], false));
    let Some(publication) = view.load() else {
        return;
    };
    let (snapshot, nacked) = (publication.snapshot(), [ROUTE]);
    // A client that keeps its configuration gets a snapshot without routes.
    let routes = snapshot.lookup(&ROUTE, "a").present();
    let body = routes.map_or_else(|| has.clone().into(), |routes| routes.body());
    view.turn_ended(&TurnEnd::new(snapshot, snapshot, (body == has[..]).then_some(&[])).polled());
    if body != "bad" {
        *has = body.to_vec();
    } else if std::mem::replace(ignored, *ignored + 1) == 3 {
        view.turn_ended(&TurnEnd::new(snapshot, snapshot, Some(&nacked)).polled());
    }
}

#[tokio::test(start_paused = true)]
async fn polling_clients_count_between_their_requests() {
    for (next, end) in [
        (route("a").revision(2), "completed"),
        (route("a").bad(), "3 nodes NACKed"),
    ] {
        let plan = RolloutPlan::new([Step::percent(1).with_soak_time(Duration::from_secs(5))]);
        let replica = Replica::start(Steering::builder().with_rollout(plan));
        replica.publish(&services(route("a").revision(1), 1));
        let mut clients = vec![(Vec::new(), 0); 4];
        for round in 0..25 {
            if round == 2 {
                replica.publish(&services(next.clone(), 1));
            }
            for (node, (has, ignored)) in clients.iter_mut().enumerate() {
                poll(&replica, node, has, ignored);
            }
            run(&mut [], 2).await;
        }
        let last = replica.status().events.remove(0).text;
        assert!(last.contains(end), "{last}");
    }
}

#[tokio::test(start_paused = true)]
async fn rollouts_and_the_quarantine_work_behind_a_mux_cache() {
    for (steering, next, end) in [
        (in_steps(), model("b"), RolloutCompleted),
        (
            Steering::builder().with_quarantine(),
            with(&model("b"), [fixture::static_cluster("x").bad()]),
            Quarantined,
        ),
    ] {
        let replica = Replica::start(steering);
        let (endpoints, reader) = LinearCache::new(ENDPOINT).split();
        for cluster in ["a", "b"] {
            let _ = endpoints
                .upsert(fixture::endpoints(cluster, "linear").into())
                .unwrap();
        }
        let mut mux = MuxCache::builder();
        let (steered, linear) = (
            mux.part("steered", Arc::new(replica.0.clone())),
            mux.part("endpoints", Arc::new(reader)),
        );
        mux.otherwise([steered]).route(ENDPOINT, [linear]);
        let mux = mux.build();
        replica.publish(&model("a"));
        let connect = |number: usize| {
            let node =
                Node::new(format!("n{number}")).with_metadata("canary", (number == 0).to_string());
            Pair::open(
                EnvoyClient::new(EnvoyMux::ALL[number % 3]),
                &mux,
                Setup::default().with_node(node),
            )
        };
        let mut fleet: Vec<_> = (0..4).map(connect).collect();
        run(&mut fleet, 1).await;
        replica.publish(&next);
        run(&mut fleet, 30).await;
        assert_eq!(
            (&*routes(&fleet), replica.events().last()),
            ("bbbb", Some(&end))
        );
        assert_eq!(fleet[3].client.endpoints("b"), Some("host=linear"));
    }
}
