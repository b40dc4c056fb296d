use std::future::pending;
use std::time::Duration;

use portolan::steering::{Steering, SteeringBuilder};
use portolan_adapter_examples::local::{EtcdCluster, SimulatedNode, free_ports, until};
use portolan_adapter_examples::replica::{Instance, Options};
use portolan_adapter_examples::services::Service;
use portolan_harness::{Forwarder, ensure, eventually, get};
use portolan_replicas::{Replica, rank};

use crate::{PATIENCE, TestResult, outage, reports};

/// A replica in this process.
pub(crate) struct Running {
    pub(crate) instance: Instance,
    address: Replica,
    /// To etcd.
    network: Forwarder,
}

impl Running {
    pub(crate) async fn start(etcd: &EtcdCluster, steering: SteeringBuilder) -> TestResult<Self> {
        let network = Forwarder::to_ports(&etcd.ports).await?;
        let options = Options {
            etcd: network.urls(),
            port: free_ports(),
        };
        let address = options.replica();
        let instance = Instance::start(options, steering);
        tokio::spawn(instance.clone().serve(pending::<()>()));
        Ok(Self {
            instance,
            address,
            network,
        })
    }

    /// A node of the group `edge` that uses only this replica.
    pub(crate) fn node(&self, id: &str) -> SimulatedNode {
        SimulatedNode::start(id, "edge", std::slice::from_ref(&self.address))
    }
}

pub(crate) async fn route(etcd: &EtcdCluster, cluster: &str, port: u16) -> TestResult {
    etcd.put("edge", &[Service::local(cluster, "/", port)])
        .await
}

/// Two replicas that route `edge` to `web` on port 1. The first one owns the group.
pub(crate) async fn pair(
    steering: fn() -> SteeringBuilder,
) -> TestResult<(EtcdCluster, [Running; 2])> {
    let etcd = EtcdCluster::start(1).await?;
    route(&etcd, "web", 1).await?;
    let mut pair = [
        Running::start(&etcd, steering()).await?,
        Running::start(&etcd, steering()).await?,
    ];
    if *rank(pair.iter().map(|one| &one.address), "edge")[0] != pair[0].address {
        pair.reverse();
    }
    for replica in &pair {
        replica.node("first").routes_to("web", 1).await?;
    }
    Ok((etcd, pair))
}

#[tokio::test]
async fn during_an_outage_of_etcd_all_replicas_serve_the_last_model() -> TestResult {
    let (etcd, [a, b]) = pair(Steering::builder).await?;
    a.network.cut();
    b.network.cut();
    route(&etcd, "shop", 2).await?;
    etcd.compact().await?;
    etcd.kill(0).await?;
    outage(&a.instance.source).await?;
    let nodes = [a.node("a"), b.node("b")];
    for node in &nodes {
        node.routes_to("web", 1).await?;
    }
    assert_eq!(nodes[0].holdings().versions, nodes[1].holdings().versions);

    etcd.start_member(0)?;
    a.network.heal();
    b.network.heal();
    let times = tokio::try_join!(nodes[0].routes_to("shop", 2), nodes[1].routes_to("shop", 2))?;
    println!("the nodes have caught up with etcd after {times:.1?}");
    reports(&a.instance.source, "current").await.map(drop)
}

#[tokio::test]
async fn a_replica_without_etcd_hands_over_its_clients_until_it_has_caught_up() -> TestResult {
    let (etcd, [owner, other]) = pair(Steering::builder).await?;
    show_each_other([&owner, &other]).await?;
    let node = SimulatedNode::start("n", "edge", &[owner.address.clone(), other.address.clone()]);
    let is_on = |replica: &Running| node.holdings().replica == Some(replica.address.port());
    node.routes_to("web", 1).await?;
    assert!(is_on(&owner));

    owner.network.cut();
    // Only endpoints change, because a move does not wait for its cluster across a reconnect.
    route(&etcd, "web", 2).await?;
    node.routes_to("web", 2).await?;
    assert!(is_on(&other));

    owner.network.heal();
    until("the move to the owner", || is_on(&owner)).await?;
    route(&etcd, "web", 3).await?;
    node.routes_to("web", 3).await?;
    let holdings = node.holdings();
    assert_eq!(
        (holdings.received, holdings.broken.len()),
        (4 + 1 + 1, 0),
        "{holdings:?}"
    );
    Ok(())
}

#[tokio::test]
async fn the_fleet_page_of_each_replica_has_the_nodes_of_both() -> TestResult {
    let (_etcd, pair) = pair(Steering::builder).await?;
    show_each_other(pair.each_ref()).await
}

#[tokio::test]
async fn a_replica_restores_its_deleted_or_changed_key() -> TestResult {
    let etcd = EtcdCluster::start(1).await?;
    let replica = Running::start(&etcd, Steering::builder()).await?;
    let key = format!("/portolan/replicas/{}", replica.address.authority());
    let registered = || {
        eventually("the key", PATIENCE, || async {
            let found = etcd.client().kv_client().get(&*key, None).await?;
            let is_own = found.kvs().iter().any(|pair| pair.lease() != 0);
            ensure(is_own, format!("{found:?}"))
        })
    };
    registered().await?;
    etcd.client().kv_client().delete(&*key, None).await?;
    registered().await?;
    etcd.client().kv_client().put(&*key, "{}", None).await?;
    Ok(registered().await?)
}

async fn show_each_other(pair: [&Running; 2]) -> TestResult {
    let _nodes = [pair[0].node("on-owner"), pair[1].node("on-other")];
    for replica in pair {
        let page = ([127, 0, 0, 1], replica.address.port() + 1).into();
        eventually("both nodes", Duration::from_secs(120), || async {
            let fleet = get(page, "/api/v1/fleet").await?.body;
            ensure(
                fleet.contains("on-owner") && fleet.contains("on-other"),
                fleet,
            )
        })
        .await?;
    }
    Ok(())
}
