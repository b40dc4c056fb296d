use std::time::Duration;

use etcd_client::CompactionOptions;
use portolan::steering::{DecisionStore, GroupStatus, RolloutPlan, Steering, Step, Until};
use portolan_adapter_examples::local::{EtcdCluster, until};
use portolan_adapter_examples::services::Service;
use portolan_etcd::{Etcd, EtcdDecisions};
use portolan_harness::{Forwarder, eventually};
use tokio::time::timeout;

use crate::replicas::{Running, pair, route};
use crate::{PATIENCE, TestResult};

fn steering(replica: &Running) -> &Steering {
    replica.instance.plane.steering().unwrap()
}

fn status(replica: &Running) -> GroupStatus {
    steering(replica).status("edge").unwrap()
}

#[tokio::test]
async fn a_swap_needs_the_current_revision_and_is_a_change() -> TestResult {
    let etcd = EtcdCluster::start(1).await?;
    let store = EtcdDecisions::new(&Etcd::new(etcd.urls()).with_timeout(PATIENCE), "/d/");
    assert!(store.swap("a/1", 0, Some(vec![1])).await?);
    assert!(!store.swap("a/1", 0, Some(vec![2])).await?);
    assert!(store.swap("b", 0, Some(vec![0; 1 << 20])).await?);
    let (written, value) = store.get("a/1").await?.unwrap();
    let (listed, keys) = store.list("a/").await?;
    assert_eq!((value, keys), (vec![1], vec![("a/1".to_owned(), written)]));

    let mut changed = store.changed(listed);
    assert!(!store.swap("a/1", listed, None).await?);
    assert!(timeout(Duration::from_secs(2), &mut changed).await.is_err());
    assert!(store.swap("a/1", written, None).await?);
    timeout(PATIENCE, changed).await??;
    assert_eq!(store.get("a/1").await?, None);
    Ok(())
}

#[tokio::test]
async fn a_caller_that_drops_its_requests_leaves_a_silent_member() -> TestResult {
    let etcd = EtcdCluster::start(1).await?;
    let network = Forwarder::to_ports(&etcd.ports).await?;
    let members = Etcd::new([network.urls(), etcd.urls()].concat());
    let store = EtcdDecisions::new(&members.with_timeout(Duration::MAX), "/d/");
    store.get("a").await?;
    network.cut();
    let get = || timeout(Duration::from_secs(1), store.get("a"));
    eventually("the second member", PATIENCE, get).await??;
    Ok(())
}

#[tokio::test]
async fn a_compacted_deletion_is_a_change() -> TestResult {
    let etcd = EtcdCluster::start(1).await?;
    let store = EtcdDecisions::new(&Etcd::new(etcd.urls()).with_timeout(PATIENCE), "/d/");
    assert!(store.swap("a", 0, Some(vec![1])).await?);
    let (written, _) = store.list("").await?;
    assert!(store.swap("a", written, None).await?);
    let physical = CompactionOptions::new().with_physical();
    etcd.client()
        .compact(written.cast_signed() + 1, Some(physical))
        .await?;
    Ok(timeout(PATIENCE, store.changed(written)).await??)
}

#[tokio::test]
async fn a_rollback_applies_to_running_and_new_replicas() -> TestResult {
    let (etcd, [a, b]) = pair(Steering::builder).await?;
    let (good, node) = (status(&a).served, b.node("b"));
    node.routes_to("web", 1).await?;
    route(&etcd, "shop", 2).await?;
    node.routes_to("shop", 2).await?;
    until("the new model", || status(&a).model != good).await?;
    let rollback = || steering(&a).rollback("edge", good, Until::Released);
    eventually("the rollback", PATIENCE, rollback).await?;
    node.routes_to("web", 1).await?;

    let new = Running::start(&etcd, Steering::builder()).await?;
    let late = new.node("late");
    late.routes_to("web", 1).await?;
    assert_eq!(late.holdings().received, 4);
    eventually("the release", PATIENCE, || steering(&new).release("edge")).await?;
    node.routes_to("shop", 2).await.map(drop)
}

#[tokio::test]
async fn a_rollout_counts_and_reaches_the_nodes_of_all_replicas() -> TestResult {
    let (etcd, [a, b]) = pair(|| {
        let step = Step::nodes(|node| node.id() == "canary").with_soak_time(PATIENCE * 10);
        Steering::builder().with_rollout(RolloutPlan::new([step]))
    })
    .await?;
    let nodes = [a.node("canary"), a.node("a"), b.node("b")];
    for node in &nodes {
        node.routes_to("web", 1).await?;
    }
    route(&etcd, "shop", 2).await?;
    nodes[0].routes_to("shop", 2).await?;
    let is_acked = || status(&b).rollout.is_some_and(|rollout| rollout.acked == 1);
    until("the ACK on the other replica", is_acked).await?;
    assert!(
        nodes[1..]
            .iter()
            .all(|node| node.holdings().routed == ["web"])
    );

    let complete = || steering(&b).complete_rollout("edge");
    eventually("the completion", PATIENCE, complete).await?;
    for node in &nodes {
        node.routes_to("shop", 2).await?;
    }
    Ok(())
}

#[tokio::test]
async fn a_quarantine_protects_the_nodes_of_another_replica() -> TestResult {
    let (etcd, [a, b]) = pair(|| Steering::builder().with_quarantine()).await?;
    let voters = ["1", "2", "3"].map(|id| a.node(id));
    for node in &voters {
        node.routes_to("web", 1).await?;
    }
    let services = [
        Service::local("web", "/web", 2),
        Service::local("invalid", "/", 3),
    ];
    etcd.put("edge", &services).await?;
    let is_quarantined = || {
        status(&b)
            .quarantine
            .iter()
            .any(|one| one.name == "invalid")
    };
    until("the quarantine", is_quarantined).await?;

    let node = b.node("b");
    node.routes_to("web", 2).await?;
    assert_eq!(node.holdings().nacks, 0);
    Ok(())
}

/// `portolan-steering` tests that it reads these keys and values.
#[tokio::test]
async fn the_decisions_of_format_1_keep_their_place_in_etcd() -> TestResult {
    let etcd = EtcdCluster::start(1).await?;
    let store = EtcdDecisions::new(&Etcd::new(etcd.urls()).with_timeout(PATIENCE), "/d/");
    let stored = include_str!("../../../../crates/portolan-steering/tests/format-1/decisions.txt");
    for (key, value) in stored.lines().filter_map(|line| line.split_once(' ')) {
        etcd.client().put(format!("/d/{key}"), value, None).await?;
        assert_eq!(store.get(key).await?.unwrap().1, value.as_bytes());
    }
    assert_eq!(store.list("decisions/").await?.1.len(), 3);
    Ok(())
}
