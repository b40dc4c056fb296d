//! Each replica has its own copy of the files, and its own connection to etcd.

use std::fs;
use std::time::Duration;

use etcd_client::Client;
use portolan_harness::{Backend, Forwarder};
use tokio::time::sleep;

use super::bed::{Etcd, Files, Proxy, Replica};
use crate::operate::expect;

const FLAGS: [&str; 2] = ["--rollout=50%", "--soak=1s"];

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs etcd and Envoy"]
async fn a_rollback_after_a_lag_and_a_rolling_restart_restores_the_previous_version() {
    let backend = Backend::start("api").await.unwrap();
    let [stuck, current] = [(); 2].map(|()| Files::without_folders(backend.address()));
    let etcd = Etcd::start("http", &[]).await;
    let mut first = Replica::with_etcd(&stuck, &etcd, &FLAGS).await;
    let mut second = Replica::with_etcd(&current, &etcd, &FLAGS).await;
    let mut address = Forwarder::to(second.xds).await.unwrap();
    let mut proxies = Vec::new();
    for id in ["a", "b", "c"] {
        proxies.push(Proxy::start(id, address.address()).await);
    }
    let all_reach = async |version| {
        for proxy in &proxies {
            proxy.reaches("shop", version).await;
        }
    };
    let roll_out = async |version, replica: &Replica| {
        current.set_hosts("1", version);
        all_reach(version).await;
        replica.shows(&["cancel-rollout", "edge", "--dry-run"], "has no rollout");
    };
    roll_out("2", &second).await;
    let name = first.url.trim_start_matches("http://");
    assert_eq!(second.shows(&["status"], &format!("on {name}")), 1);

    // The rolling restart leaves the first replica with old files and without nodes.
    second.stop();
    address.redirect(first.xds).await.unwrap();
    first.shows(&["status"], "3 nodes");
    second.start();
    first.stop();
    address.redirect(second.xds).await.unwrap();
    first.start();
    roll_out("3", &second).await;
    roll_out("bad", &second).await;

    stuck.set_hosts("1", "bad");
    assert_eq!(first.shows(&["status"], "OK"), 0);
    expect(&first.url, &["rollback", "edge", "--yes"], "", 0, "Done");
    all_reach("3").await;
    for files in [&stuck, &current] {
        files.set_hosts("1", "4");
    }
    expect(&first.url, &["release", "edge", "--yes"], "", 0, "Done");
    all_reach("4").await;
    for proxy in &proxies {
        assert_eq!(proxy.history().await, ["1", "2", "3", "bad", "3", "4"]);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs etcd"]
async fn a_replica_does_not_follow_a_group_whose_folder_it_has_not_got_yet() {
    let backend = Backend::start("api").await.unwrap();
    let [late, current] = [(); 2].map(|()| Files::without_folders(backend.address()));
    current.set_hosts("1", "own");
    fs::create_dir(current.path("resources/edge")).unwrap();
    fs::copy(
        current.path("resources/routes.json"),
        current.path("resources/edge/routes.json"),
    )
    .unwrap();
    current.set_hosts("1", "1");
    let etcd = Etcd::start("http", &[]).await;
    let first = Replica::with_etcd(&current, &etcd, &FLAGS).await;
    first.shows(&["cancel-rollout", "edge", "--dry-run"], "has no rollout");
    let second = Replica::with_etcd(&late, &etcd, &FLAGS).await;
    sleep(Duration::from_secs(4)).await;
    second.shows(&["history", "edge"], "has no group");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs etcd"]
async fn a_replica_that_has_lost_etcd_and_its_key_stays_in_the_fleet() {
    let backend = Backend::start("api").await.unwrap();
    let files = Files::new(backend.address());
    let etcd = Etcd::start("http", &[]).await;
    let first = Replica::with_etcd(&files, &etcd, &FLAGS).await;
    let member = etcd.url.trim_start_matches("http://").parse().unwrap();
    let mut link = Forwarder::to(member).await.unwrap();
    let mut cut = Replica::new(&files, &FLAGS).await;
    cut.arguments
        .push(format!("--etcd=http://{}", link.address()));
    cut.arguments.push(format!("--admin-url={}", cut.url));
    cut.start();
    let name = cut.url.trim_start_matches("http://");
    first.shows(&["status", "--json"], name);

    link.close().await;
    // The lease would end after a minute.
    let mut client = Client::connect([&etcd.url], None).await.unwrap();
    let deleted = client.delete(format!("/portolan/pages/{name}"), None).await;
    assert_eq!(deleted.unwrap().deleted(), 1);
    let later = Replica::with_etcd(&files, &etcd, &FLAGS).await;
    for replica in [&later, &first] {
        assert_eq!(replica.shows(&["status"], &format!("on {name}")), 1);
    }
}
