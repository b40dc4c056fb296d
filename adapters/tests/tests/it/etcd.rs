use std::sync::{Arc, Mutex};
use std::time::Duration;

use etcd_client::{CompactionOptions, Txn, TxnOp};
use portolan::prelude::*;
use portolan::tracked::{Part, Reader, Table, Tracked};
use portolan::translator::{Follower, SourceState};
use portolan_adapter_examples::local::{EtcdCluster, until};
use portolan_adapter_examples::services::{self, PREFIX};
use portolan_etcd::{Entries, Etcd, EtcdSource};
use portolan_harness::{Forwarder, TestError};
use tokio::time::{Instant, sleep};

use crate::{PATIENCE, TestResult, confirms, reports};

/// Follows the prefix. The function returns the number of keys in each model so far.
fn count_keys(urls: Vec<String>) -> (Follower, impl Fn() -> Vec<usize>) {
    count_keys_in(&Etcd::new(urls))
}

pub(crate) fn count_keys_in(etcd: &Etcd) -> (Follower, impl Fn() -> Vec<usize> + use<>) {
    let count = |entries: &Entries| Ok::<_, TestError>(entries.len());
    let source = EtcdSource::new(etcd, PREFIX, count);
    let counts = Arc::new(Mutex::new(Vec::new()));
    let shared = Arc::clone(&counts);
    let sink = move |count| shared.lock().unwrap().push(count);
    (Follower::spawn("keys", source, sink), move || {
        counts.lock().unwrap().clone()
    })
}

#[tokio::test]
async fn each_model_has_all_pages_and_whole_transactions() -> TestResult {
    let etcd = EtcdCluster::start(1).await?;
    let mut client = etcd.client().kv_client();
    let keys = |hundred| (0..100).map(move |number| format!("{PREFIX}{hundred}/{number}"));
    for hundred in 0..11 {
        // The values need several pages.
        let puts = keys(hundred).map(|key| TxnOp::put(key, vec![0; 9000], None));
        client
            .txn(Txn::new().and_then(Vec::from_iter(puts)))
            .await?;
    }
    client.put("/portolan/services0", "", None).await?;
    let (source, counts) = count_keys(etcd.urls());
    reports(&source, "current").await?;
    let deletions = keys(3).map(|key| TxnOp::delete(key, None));
    client
        .txn(Txn::new().and_then(Vec::from_iter(deletions)))
        .await?;
    until("the deletion", || counts().contains(&1000)).await?;
    let mut counts = counts();
    counts.dedup();
    assert_eq!(counts, [1100, 1000]);
    Ok(())
}

#[tokio::test]
async fn the_source_continues_after_a_silent_member_and_a_killed_leader() -> TestResult {
    let etcd = EtcdCluster::start(3).await?;
    let leader = etcd.leader().await?;
    let network = Forwarder::to_ports(&etcd.ports[..1]).await?;
    let mut urls = etcd.urls();
    urls.rotate_left(leader);
    let (source, counts) = count_keys([network.urls(), urls].concat());
    reports(&source, "current").await?;
    network.cut();
    etcd.put("a", &[]).await?;
    until("the first key", || counts().contains(&1)).await?;
    etcd.kill(leader).await?;
    etcd.put("b", &[]).await?;
    until("the second key", || counts().contains(&2)).await?;
    Ok(())
}

#[tokio::test]
async fn an_unchanged_model_is_confirmed_without_reading_it_again() -> TestResult {
    let etcd = EtcdCluster::start(1).await?;
    let (source, counts) = count_keys(etcd.urls());
    reports(&source, "current").await?;
    // A busy machine can cause a timeout, after which the source reads the keys again.
    for _ in 0..5 {
        etcd.client().kv_client().put("/other", "", None).await?;
        let (written, before) = (Instant::now(), counts());
        until("a confirmation", || {
            written.elapsed() > source.status().lag()
        })
        .await?;
        if counts() == before {
            return Ok(());
        }
    }
    Err("each confirmation built a model".into())
}

#[tokio::test]
async fn an_invalid_value_is_reported_with_its_key() -> TestResult {
    let etcd = EtcdCluster::start(1).await?;
    let source = EtcdSource::new(&Etcd::new(etcd.urls()), PREFIX, services::read);
    let source = Follower::spawn("services", source, drop);
    etcd.client()
        .kv_client()
        .put(format!("{PREFIX}edge"), "[", None)
        .await?;
    reports(&source, "/portolan/services/edge: EOF").await?;
    assert!(!source.status().has_model());
    etcd.put("edge", &[]).await?;
    reports(&source, "current").await.map(drop)
}

#[tokio::test]
async fn large_values_load_on_a_slow_network() -> TestResult {
    let etcd = EtcdCluster::start(1).await?;
    let mut client = etcd.client().kv_client();
    // The small values come first, so that the pages have grown when they reach the large ones.
    for (group, size) in [("a", 1), ("b", 1), ("c", 30_000)] {
        for number in 0..100 {
            client
                .put(format!("{PREFIX}{group}{number}"), vec![0; size], None)
                .await?;
        }
    }
    let network = Forwarder::to_ports(&etcd.ports).await?;
    network.limit(700_000);
    let (_source, counts) = count_keys(network.urls());
    until("all keys", || counts().contains(&300))
        .await
        .map(drop)
}

#[tokio::test]
async fn a_deletion_that_is_compacted_before_the_watch_reaches_the_model() -> TestResult {
    let etcd = EtcdCluster::start(1).await?;
    etcd.put("kept", &[]).await?;
    etcd.put("deleted", &[]).await?;
    let network = Forwarder::to_ports(&etcd.ports).await?;
    let list = network.hold("services/deleted");
    let (source, counts) = count_keys_in(&Etcd::new(network.urls()).with_timeout(PATIENCE));
    list.await;
    let mut client = etcd.client().kv_client();
    let deleted = client.delete(format!("{PREFIX}deleted"), None).await?;
    let physical = CompactionOptions::new().with_physical();
    client
        .compact(deleted.header().unwrap().revision(), Some(physical))
        .await?;
    network.release();
    confirms(&source).await?;
    assert_eq!(counts().last(), Some(&1));
    Ok(())
}

#[tokio::test]
async fn behind_a_grpc_proxy_other_keys_cause_no_outage() -> TestResult {
    let etcd = EtcdCluster::start(1).await?;
    etcd.put("a", &[]).await?;
    let (_proxy, url) = etcd.start_proxy()?;
    let (source, counts) = count_keys_in(&Etcd::new([url]).with_timeout(PATIENCE));
    reports(&source, "current").await?;
    etcd.client().kv_client().put("/other", "", None).await?;
    confirms(&source).await?;
    etcd.put("b", &[]).await?;
    confirms(&source).await?;
    // An outage would repeat a model.
    assert_eq!(counts(), [1, 2]);
    Ok(())
}

#[tokio::test]
async fn a_current_source_has_each_change_up_to_its_lag() -> TestResult {
    let etcd = EtcdCluster::start(1).await?;
    let network = Forwarder::to_ports(&etcd.ports).await?;
    let (source, counts) = count_keys(network.urls());
    reports(&source, "current").await?;
    // The writes are faster than the network, so events keep arriving while the watch falls behind.
    network.limit(100_000);
    let (mut client, mut writes) = (etcd.client().kv_client(), Vec::new());
    for number in 0..200 {
        client
            .put(format!("{PREFIX}{number}"), vec![0; 2000], None)
            .await?;
        writes.push(Instant::now());
        sleep(Duration::from_millis(5)).await;
    }
    until("all keys", || {
        let (now, status) = (Instant::now(), source.status());
        let confirmed = now - status.lag();
        let due = writes
            .iter()
            .filter(|written| **written < confirmed)
            .count();
        let found = *counts().last().unwrap();
        assert!(
            *status.state() != SourceState::Current || found >= due,
            "{found} of {due}: {status}"
        );
        due == writes.len()
    })
    .await
    .map(drop)
}

#[tokio::test]
async fn a_changed_key_runs_one_part_and_an_invalid_one_fails_alone() -> TestResult {
    const PORTS: Table<Vec<u8>> = Table::new("ports");
    const SERVICE: Part = Part::new("service", service);
    static RUNS: Mutex<Vec<String>> = Mutex::new(Vec::new());
    fn service(name: &str, model: &Reader, out: &mut SnapshotBuilder) -> TestResult {
        RUNS.lock().unwrap().push(name.to_owned());
        let port = str::from_utf8(model.get(PORTS, name).ok_or("unknown")?)?.parse()?;
        out.add(&build::static_cluster(
            name,
            [([127, 0, 0, 1], port).into()],
        ))?;
        Ok(())
    }
    let all = Tracked::new(|_: &String, model: &Reader, _: &mut SnapshotBuilder| {
        model
            .keys(PORTS, "")
            .for_each(|name| model.include(SERVICE, name));
        Ok(())
    });
    let etcd = EtcdCluster::start(1).await?;
    let mut client = etcd.client().kv_client();
    for name in ["a", "b", "c", "d"] {
        client.put(format!("/ports/{name}"), "1", None).await?;
    }
    let network = Forwarder::to_ports(&etcd.ports).await?;
    let plane = ControlPlane::builder(NodeId::default(), all).start();
    let publisher = plane.publisher();
    publisher.serve_group(&"all".to_owned());
    let source = publisher.follow(
        "etcd",
        EtcdSource::for_table(&Etcd::new(network.urls()), "/ports/", PORTS),
    );
    let runs = async || {
        confirms(&source).await?;
        publisher.flush().await?;
        let mut runs = std::mem::take(&mut *RUNS.lock().unwrap());
        runs.sort();
        TestResult::Ok(runs)
    };
    assert_eq!(runs().await?, ["a", "b", "c", "d"]);
    client.put("/ports/a", "one", None).await?;
    assert_eq!(runs().await?, ["a"]);
    assert!(publisher.part_status(SERVICE, "a").error.is_some());

    // The source lists the keys again after the outage.
    network.cut();
    client.put("/ports/b", "2", None).await?;
    client.delete("/ports/c", None).await?;
    network.heal();
    assert_eq!(runs().await?, ["b"]);
    client.delete("/ports/d", None).await?;
    assert_eq!(runs().await?, [""; 0]);
    let groups = ["b", "c", "d"].map(|name| publisher.part_status(SERVICE, name).groups);
    assert_eq!(groups, [1, 0, 0]);
    Ok(())
}
