use std::fs;
use std::future::pending;

use k8s_openapi::api::core::v1::Secret;
use kube::Api;
use kube::api::PostParams;
use kube::core::Request;
use kube::runtime::watcher::Config;
use portolan::prelude::*;
use portolan::translator::{BoxError, Follower};
use portolan_adapter_examples::gateway;
use portolan_adapter_examples::local::{ApiServer, SimulatedNode, until};
use portolan_harness::Forwarder;
use portolan_kubernetes::{KubernetesSource, Watches};
use portolan_replicas::Replica;
use serde_json::json;
use tempfile::NamedTempFile;
use tracing_subscriber::util::SubscriberInitExt;

use crate::{TestResult, confirms, outage, reports};

/// One test, because the API server takes long to start.
#[tokio::test]
#[ignore = "needs kube-apiserver"]
async fn a_node_follows_an_outage_a_restart_and_an_expired_watch() -> TestResult {
    let log = NamedTempFile::new()?;
    tracing_subscriber::fmt()
        .with_writer(log.reopen()?)
        .finish()
        .init();
    let mut server = ApiServer::start().await?;
    server.permit_gateway().await?;
    let route = |service| json!({"prefix": "/", "service": service});
    server.put_route("all", route("web")).await?;
    server.put_endpoint("web", 1).await?;
    // After an outage, the watch of the routes can recover first. The new route then needs an earlier endpoint.
    server.put_endpoint("shop", 9).await?;

    let network = Forwarder::to_ports(&[server.port]).await?;
    let source = gateway::source(
        &server.client(network.address().port())?,
        &Config::default().timeout(5),
    );
    let plane = ControlPlane::builder(
        NodeId::default(),
        gateway::translator(([127, 0, 0, 1], 0).into()),
    )
    .start();
    let source = plane.publisher().follow("kubernetes", source);
    let incoming = Incoming::bind("127.0.0.1:0")?;
    let address = [Replica::new("127.0.0.1", incoming.local_addr()?.port())];
    tokio::spawn(plane.serve(incoming).until(pending::<()>()));
    let node = SimulatedNode::start("first", "edge", &address);
    node.routes_to("web", 1).await?;

    let mut times = Vec::new();
    for port in 2..=21 {
        let write = server.put_endpoint("web", port);
        times.push(tokio::try_join!(node.routes_to("web", port), write)?.0);
    }
    times.sort();
    println!(
        "20 changes of endpoints: median {:.0?}, maximum {:.0?}",
        times[10], times[19]
    );

    network.cut();
    server.put_endpoint("shop", 1).await?;
    server.put_route("all", route("shop")).await?;
    outage(&source).await?;
    SimulatedNode::start("second", "edge", &address)
        .routes_to("web", 21)
        .await?;
    network.heal();
    println!("after the outage: {:.1?}", node.routes_to("shop", 1).await?);

    // Without the cache of the API server, a compaction of etcd expires the version of each watch.
    server.restart("--watch-cache=false").await?;
    reports(&source, "unavailable").await?;
    server.put_endpoint("shop", 2).await?;
    println!(
        "after the restart: {:.1?}",
        node.routes_to("shop", 2).await?
    );

    let expired = || {
        fs::read_to_string(&log)
            .unwrap()
            .matches("watch expired")
            .count()
    };
    // Each kind recovers alone, and a list after the compaction would not expire.
    reports(&source, "current").await?;
    let before = expired();
    server.etcd.compact().await?;
    until("two expired watches", || expired() >= before + 2).await?;
    server.put_endpoint("shop", 3).await?;
    println!("after the expiry: {:.1?}", node.routes_to("shop", 3).await?);

    {
        let holdings = node.holdings();
        assert_eq!(
            (holdings.resent.len(), holdings.broken.len()),
            (0, 0),
            "{holdings:?}"
        );
    }
    a_selector_without_a_match_causes_no_scan(&server).await
}

/// The server must have no cache.
async fn a_selector_without_a_match_causes_no_scan(server: &ApiServer) -> TestResult {
    const SECRETS: u64 = 100;
    let all = Api::<Secret>::namespaced(server.admin.clone(), "default");
    for number in 0..SECRETS {
        let mut secret = Secret::default();
        secret.metadata.name = Some(format!("s{number}"));
        all.create(&PostParams::default(), &secret).await?;
    }
    let rule = json!({"apiGroups": [""], "resources": ["secrets"], "resourceNames": ["missing"], "verbs": ["list", "watch"]});
    let role = json!({"apiVersion": "rbac.authorization.k8s.io/v1", "kind": "Role", "metadata": {"name": "gateway"}, "rules": [rule]});
    server.permit(&role.to_string()).await?;
    let restricted = Api::namespaced(server.client(server.port)?, "default");
    for (api, fields) in [(all, "type=missing"), (restricted, "metadata.name=missing")] {
        let mut watches = Watches::default();
        watches.add(api, Config::default().fields(fields));
        let source = KubernetesSource::new(watches, || Ok::<_, BoxError>(()));
        let source = Follower::spawn("secrets", source, drop);
        source.loaded().await;
        let before = fetched_secrets(server).await?;
        confirms(&source).await?;
        let fetched = fetched_secrets(server).await? - before;
        assert!(fetched < SECRETS, "{fields}: {fetched}");
    }
    Ok(())
}

/// The number of Secrets that lists have read from etcd.
async fn fetched_secrets(server: &ApiServer) -> TestResult<u64> {
    let request = Request::new("").get("metrics", &kube::api::GetParams::default())?;
    let metrics = server.admin.request_text(request).await?;
    let line = metrics.lines().find(|line| {
        line.starts_with("apiserver_storage_list_fetched_objects_total") && line.contains("secrets")
    });
    let (_, count) = line.and_then(|it| it.rsplit_once(' ')).ok_or("no metric")?;
    Ok(count.parse()?)
}
