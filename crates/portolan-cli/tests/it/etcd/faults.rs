//! A group has Envoys on two replicas while etcd or a replica fails. No running proxy steps back, and no new one gets a failed change.

use portolan_harness::{Backend, Forwarder};

use super::bed::{Etcd, Files, INVALID, Proxy, Replica};
use crate::operate::expect;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs etcd and Envoy"]
async fn replicas_judge_a_rollout_together_although_etcd_is_killed() {
    let old = Backend::start("old").await.unwrap();
    let new = Backend::start("new").await.unwrap();
    let files = Files::new(old.address());
    let mut etcd = Etcd::start("http", &[]).await;
    let flags = ["--rollout=canary=true", "--soak=10s"];
    let first = Replica::with_etcd(&files, &etcd, &flags).await;
    let mut second = Replica::with_etcd(&files, &etcd, &flags).await;
    let canary = Proxy::start("canary", first.xds).await;
    let mut others = vec![
        Proxy::start("a", second.xds).await,
        Proxy::start("b", second.xds).await,
    ];
    for replica in [&first, &second] {
        replica.shows(&["status"], "3 on the latest");
    }

    // The rollout pauses, and endpoints do not.
    files.set_hosts("1", "2");
    canary.reaches("shop", "2").await;
    etcd.kill();
    for replica in [&first, &second] {
        assert_eq!(replica.shows(&["status"], "etcd at "), 1);
    }
    second.kill();
    second.start();
    files.set_backend(new.address());
    others.push(Proxy::start("during-the-outage", second.xds).await);
    for proxy in others.iter().chain([&canary]) {
        proxy.reaches("api", "new").await;
    }
    for proxy in &others {
        assert_eq!(proxy.history().await, ["1"]);
    }

    // The second replica has no canary, and takes the verdict of the first one.
    etcd.restart();
    for proxy in &others {
        proxy.reaches("shop", "2").await;
    }
    // The next change would overtake a rollout that has not ended, and its failure would return to the configuration before.
    second.shows(&["history", "edge"], "completed");

    files.set_hosts(INVALID, "3");
    second.shows(&["status"], "A rollback is in effect");
    let late = Proxy::start("after-the-failure", second.xds).await;
    assert_eq!(late.history().await, ["2"]);
    for proxy in others.iter().chain([&canary]) {
        assert_eq!(proxy.history().await, ["1", "2"]);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs etcd and Envoy"]
async fn a_quarantine_outlasts_its_replica_and_a_command_acts_on_all() {
    let backend = Backend::start("api").await.unwrap();
    let files = Files::new(backend.address());
    let etcd = Etcd::start("http", &[]).await;
    let mut owner = Replica::with_etcd(&files, &etcd, &["--quarantine"]).await;
    let other = Replica::with_etcd(&files, &etcd, &["--quarantine"]).await;
    let mut address = Forwarder::to(owner.xds).await.unwrap();
    let mut proxies = Vec::new();
    for id in ["a", "b", "c"] {
        proxies.push(Proxy::start(id, address.address()).await);
    }
    files.set_hosts(INVALID, "2");
    other.shows(&["status"], "is quarantined");
    // A probe of the search may have taken the change back for a moment, so the comparison starts here.
    let mut before = Vec::new();
    for proxy in &proxies {
        proxy.reaches("shop", "2").await;
        before.push(proxy.history().await.len());
    }

    owner.kill();
    address.redirect(other.xds).await.unwrap();
    let new = Proxy::start("new", other.xds).await;
    new.reaches("blog", "1").await;
    files.set_hosts(INVALID, "3");
    for (proxy, before) in proxies.iter().zip(before) {
        proxy.reaches("shop", "3").await;
        proxy.reaches("blog", "1").await;
        assert_eq!(proxy.history().await[before - 1..], ["2", "3"]);
    }
    new.reaches("shop", "3").await;
    assert_eq!(new.history().await, ["2", "3"]);

    // The replica that takes the commands has no nodes.
    owner.start();
    files.set_hosts("4", "4");
    new.reaches("shop", "4").await;
    // A replica can only return to a configuration that it has read.
    owner.shows(&["diff", "edge"], "\"4\"");
    files.set_hosts("4", "5");
    owner.shows(&["diff", "edge"], "\"5\"");
    new.reaches("shop", "5").await;
    owner.shows(&["status"], "4 on the latest");
    expect(&owner.url, &["rollback", "edge", "--yes"], "", 0, "4 nodes");
    new.reaches("shop", "4").await;
    expect(&other.url, &["release", "edge", "--yes"], "", 0, "4 nodes");
    new.reaches("shop", "5").await;
}
