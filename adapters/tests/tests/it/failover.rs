//! Requests while a member of etcd stops or hangs. No test repeats a failed request, because the adapter must do that.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use etcd_client::ConnectOptions;
use portolan::steering::DecisionStore;
use portolan::translator::SourceState;
use portolan_adapter_examples::local::{EtcdCluster, until};
use portolan_etcd::{Etcd, EtcdDecisions};
use portolan_harness::Forwarder;
use tokio::time::timeout;

use crate::etcd::count_keys_in;
use crate::{PATIENCE, TestResult, confirms, reports};

/// The time limit is longer than any test, so a failover cannot depend on it.
fn store(urls: Vec<String>) -> EtcdDecisions {
    EtcdDecisions::new(&Etcd::new(urls).with_timeout(PATIENCE * 10), "/d/")
}

/// Lets the first member fail, which is also the leader. One store has a connection to that member, and one starts afterwards.
async fn survives(fail: impl AsyncFnOnce(&EtcdCluster, usize) -> TestResult) -> TestResult {
    // With this setting, an election also ends in time if it needs several rounds.
    let etcd = EtcdCluster::start_with(3, "--election-timeout 500").await?;
    let leader = etcd.leader().await?;
    let mut urls = etcd.urls();
    urls.rotate_left(leader);
    let running = store(urls.clone());
    let starting = store(urls);
    assert!(running.swap("a", 0, Some(vec![1])).await?);
    let (revision, _) = running.list("").await?;

    fail(&etcd, leader).await?;
    let requests = async {
        tokio::try_join!(
            running.swap("b", 0, Some(vec![2])),
            running.changed(revision),
            starting.get("a")
        )
    };
    let (is_written, (), found) = timeout(PATIENCE, requests).await??;
    assert!(is_written);
    assert_eq!(found, Some((revision, vec![1])));
    assert_eq!(starting.get("b").await?, Some((revision + 1, vec![2])));
    Ok(())
}

#[tokio::test]
async fn requests_succeed_if_the_first_member_is_stopped() -> TestResult {
    survives(async |etcd, member| etcd.kill(member).await).await
}

#[tokio::test]
async fn requests_succeed_if_the_first_member_hangs() -> TestResult {
    survives(async |etcd, member| etcd.freeze(member).await).await
}

#[tokio::test]
async fn a_source_changes_the_member_without_an_outage() -> TestResult {
    let etcd = EtcdCluster::start(1).await?;
    let mut first = Forwarder::to_ports(&etcd.ports).await?;
    let (source, counts) = count_keys_in(&Etcd::new([first.urls(), etcd.urls()].concat()));
    reports(&source, "current").await?;
    confirms(&source).await?;
    let failover = async {
        first.close().await;
        etcd.put("a", &[]).await?;
        until("the key", || counts().contains(&1)).await
    };
    tokio::select! {
        status = source.wait_for(|status| *status.state() != SourceState::Current) => panic!("{status}"),
        result = failover => result.map(drop),
    }
}

#[tokio::test]
async fn a_write_whose_response_is_lost_succeeds_once() -> TestResult {
    let etcd = EtcdCluster::start(1).await?;
    let other = store(etcd.urls());
    let own = Some(b"own".to_vec());
    for (key, exists, value, later_writes) in [
        ("created", false, own.clone(), 0),
        ("created and overwritten", false, own.clone(), 2),
        ("replaced", true, own.clone(), 0),
        ("replaced and overwritten", true, own, 2),
        ("deleted", true, None, 0),
    ] {
        let put = async || {
            etcd.client()
                .kv_client()
                .put(format!("/d/{key}"), "other", None)
                .await
        };
        if exists {
            put().await?;
        }
        let mut network = Forwarder::to_ports(&etcd.ports).await?;
        let writer = store(network.urls());
        let expected = writer.get(key).await?.map_or(0, |(revision, _)| revision);
        let (before, _) = other.list("").await?;

        // Each response contains the empty text.
        drop(network.hold(""));
        let mut swap = writer.swap(key, expected, value);
        tokio::select! {
            result = &mut swap => panic!("{key}: a response has arrived: {result:?}"),
            written = other.changed(before) => written?,
        }
        for _ in 0..later_writes {
            put().await?;
        }
        network.close().await;
        network.release();
        network.reopen().await?;
        assert!(swap.await?, "{key}");
        assert_eq!(other.list("").await?.0, before + 1 + later_writes, "{key}");
    }
    Ok(())
}

#[tokio::test]
async fn a_repeated_write_reports_a_conflict_with_another_writer() -> TestResult {
    let etcd = EtcdCluster::start(1).await?;
    let network = Forwarder::to_ports(&etcd.ports).await?;
    let writer = store(network.urls());
    assert!(writer.swap("a", 0, Some(b"first".to_vec())).await?);
    let (expected, _) = writer.list("").await?;
    network.cut();
    network.heal();
    // The latest value is that of the swap, but another value has replaced the expected revision.
    for value in ["other", "own"] {
        etcd.client().kv_client().put("/d/a", value, None).await?;
    }
    assert!(!writer.swap("a", expected, Some(b"own".to_vec())).await?);
    Ok(())
}

#[tokio::test]
async fn a_full_database_keeps_the_connection() -> TestResult {
    let etcd = EtcdCluster::start_with(1, "--quota-backend-bytes 100000").await?;
    let connections = Arc::new(AtomicUsize::new(0));
    let counter = Arc::clone(&connections);
    let members = Etcd::new(etcd.urls()).with_options_from(move || {
        counter.fetch_add(1, Ordering::Relaxed);
        Ok(ConnectOptions::new())
    });
    let store = EtcdDecisions::new(&members, "/d/");
    let error = store
        .swap("a", 0, Some(vec![0; 200_000]))
        .await
        .unwrap_err();
    assert!(error.to_string().contains("alarm disarm"), "{error}");
    assert_eq!(store.get("a").await?, None);
    assert_eq!(connections.load(Ordering::Relaxed), 1);
    Ok(())
}
