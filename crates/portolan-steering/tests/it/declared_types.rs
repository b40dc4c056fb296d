//! A type of the user's that is declared as configuration.

use portolan_core::well_known::SECRET;
use portolan_core::{Node, ResourceType, ResourceTypes, Snapshot, TypeUrl};
use portolan_steering::{ConfigId, MemoryStore, Steering, Until};
use portolan_testkit::fixture::{self, Fixture};
use portolan_testkit::{Pair, PlainClient, Setup};

use crate::bed::{GROUP, INLINE_KEY, Replica, model, with};
use crate::disk::on_disk;
use crate::rollout::{assert_failed, in_steps};
use crate::subscriptions::pass;

const POLICY: TypeUrl = TypeUrl::from_static("type.googleapis.com/example.Policy");

fn policy(revision: u32) -> Snapshot {
    with(&model("a"), [Fixture::new(POLICY, "p").revision(revision)])
}

/// They only subscribe to policies, and NACK revision 9. The first one is a canary.
fn clients(replica: &Replica) -> [Pair<PlainClient>; 2] {
    ["true", "false"].map(|canary| {
        let types = ResourceTypes::well_known().with(ResourceType::new(POLICY, "PolicyDS"));
        let setup = Setup::default()
            .with_config(Setup::default_config().with_types(types))
            .with_node(Node::new(canary).with_metadata("canary", canary));
        let mut pair = Pair::open(PlainClient::delta(), &replica.0, setup);
        pair.client.reject_when(|it| it.body().ends_with(b"rev=9"));
        pair.client.subscribe(&POLICY, ["p"]);
        pair
    })
}

/// The revision of each client's policy, or `-`.
fn revisions(clients: &[Pair<PlainClient>]) -> String {
    let revision = |it: &Pair<PlainClient>| {
        it.client
            .resources(&POLICY)
            .get("p")?
            .body()
            .last()
            .copied()
    };
    clients
        .iter()
        .map(|it| revision(it).map_or('-', char::from))
        .collect()
}

#[tokio::test(start_paused = true)]
async fn only_a_declared_type_is_rolled_out_in_steps() {
    for (is_declared, expected) in [(false, "22"), (true, "21")] {
        let replica = Replica::start(match is_declared {
            true => in_steps().with_quarantine().with_configuration_type(POLICY),
            false => in_steps(),
        });
        replica.publish(&policy(1));
        let mut clients = clients(&replica);
        pass(&mut clients, 1).await;
        replica.publish(&policy(2));
        pass(&mut clients, 5).await;
        assert_eq!(revisions(&clients), expected);
        pass(&mut clients, 10).await;
        assert_eq!(revisions(&clients), "22");
        if is_declared {
            replica.publish(&policy(9));
            pass(&mut clients, 20).await;
            assert_failed(&replica, "all labelled canaries NACKed");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_rollback_restores_or_removes_a_declared_resource_also_on_a_new_replica() {
    for (good, expected) in [(policy(1), "11"), (model("a"), "--")] {
        let store = MemoryStore::default();
        let start = || {
            let steering = Steering::builder().with_configuration_type(POLICY);
            Replica::start(steering.with_decisions(store.clone()))
        };
        let first = start();
        first.publish(&good);
        first.publish(&policy(2));
        let (steering, to) = (first.0.steering(), first.0.steering().config_id(&good));
        assert_eq!(to == ConfigId::of(&good), expected == "--");
        steering.rollback(GROUP, to, Until::Released).await.unwrap();
        let second = start();
        second.publish(&policy(2));
        for replica in [&first, &second] {
            let mut clients = clients(replica);
            pass(&mut clients, 2).await;
            assert_eq!(revisions(&clients), expected);
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_rollback_names_the_undeclared_type_that_it_leaves_alone() {
    let replica = Replica::start(Steering::builder());
    let (steering, to) = (replica.0.steering(), replica.publish(&policy(1)));
    replica.publish(&with(&policy(2), [fixture::static_cluster("x")]));
    let preview = steering.preview_rollback(GROUP, to).unwrap();
    assert_eq!(preview.left_alone, [POLICY]);
    steering.rollback(GROUP, to, Until::Released).await.unwrap();
    assert_failed(&replica, &format!("does not restore the changed {POLICY}"));
}

#[tokio::test(start_paused = true)]
async fn a_program_that_adds_or_removes_a_declaration_between_runs_loses_no_configuration() {
    for listener in [
        fixture::tcp_listener("t"),
        fixture::tcp_listener("t").source(INLINE_KEY),
    ] {
        let directory = tempfile::tempdir().unwrap();
        let mut history = Vec::new();
        for (run, is_declared) in (1..).zip([false, true, false, true]) {
            let mut steering = on_disk(&directory);
            if is_declared {
                steering = steering.with_configuration_type(POLICY);
            }
            let replica = Replica::start(steering);
            // The policy changes first by itself, and then a cluster follows.
            for cluster in [run - 1, run] {
                let cluster = fixture::static_cluster("x").revision(cluster);
                replica.publish(&with(&policy(run), [listener.clone(), cluster]));
            }
            let ids = Vec::from_iter(replica.status().history.iter().map(|config| config.id));
            assert!(ids.ends_with(&history), "{history:?} became {ids:?}");
            history = ids;

            let steering = replica.0.steering();
            let oldest = history[history.len() - 1];
            steering
                .rollback(GROUP, oldest, Until::Released)
                .await
                .unwrap();
            let mut clients = clients(&replica);
            pass(&mut clients, 2).await;
            let expected = if is_declared { 1 } else { run };
            assert_eq!(revisions(&clients), format!("{expected}{expected}"));
            steering.release(GROUP).await.unwrap();
        }
    }
}

#[test]
#[should_panic(expected = "cannot be configuration")]
fn secrets_cannot_be_declared() {
    let _ = Steering::builder().with_configuration_type(SECRET);
}
