use std::sync::{Arc, Mutex};

use etcd_client::{Txn, TxnOp};
use portolan::translator::Follower;
use portolan_adapter_examples::local::{EtcdCluster, until};
use portolan_adapter_examples::services::{self, PREFIX};
use portolan_adapter_tests::{Network, TestError};
use portolan_etcd::{Entries, Etcd, EtcdSource};
use tokio::time::Instant;

use crate::{TestResult, reports};

/// Follows the prefix. The function returns the number of keys in each model so far.
fn count_keys(urls: Vec<String>) -> (Follower, impl Fn() -> Vec<usize>) {
    let count = |entries: &Entries| Ok::<_, TestError>(entries.len());
    let source = EtcdSource::new(&Etcd::new(urls), PREFIX, count);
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
        // One page exceeds the default size limit of gRPC.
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
    let network = Network::to(&etcd.ports[..1]).await?;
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
