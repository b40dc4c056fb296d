use std::assert_matches;
use std::time::Duration;

use portolan::core::well_known::SECRET;
use portolan::prelude::*;
use portolan::tracked::PartState::{Failed, Live, Nacked, Pending, Unused, Withheld};
use portolan::tracked::{PartState, Reader, Tracked};
use portolan::translator::WaitError;
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep};

use super::gateway::{
    CERTIFICATE, FAILING, HOST, HOSTS, Plane, ack_all, delete, envoy, next_of, put, start,
};

const DEADLINE: Duration = Duration::from_mins(1);

/// Starts a wait for a host. It yields the state, and whether the deadline has ended the wait.
fn verdict(plane: &Plane, name: &'static str) -> JoinHandle<(PartState, bool)> {
    let publisher = plane.publisher().clone();
    let started = Instant::now();
    tokio::spawn(async move {
        let status = publisher.wait_for_part(HOST, name, DEADLINE).await.unwrap();
        (status.state(), started.elapsed() >= DEADLINE)
    })
}

#[tokio::test(start_paused = true)]
async fn each_edit_gets_its_own_verdict() {
    let plane = start(&["shop"]).await;
    let mut client = envoy(&plane, &["shop"]).await;
    for (revision, error, expected) in [(1, Some("invalid"), Nacked), (2, None, Live)] {
        let publisher = plane.publisher();
        let queued = publisher.queue_edit(Change::config(), |model| {
            model.insert(HOSTS, "shop", revision)
        });
        queued.unwrap();
        let verdict = verdict(&plane, "shop");
        let secrets = next_of(&mut client, &SECRET).await;
        ack_all(&mut client).await;
        sleep(Duration::from_secs(2)).await;
        assert!(!verdict.is_finished(), "revision {revision}");
        client.answer(&secrets, error);
        ack_all(&mut client).await;
        assert_eq!(verdict.await.unwrap(), (expected, false));
    }
    put(&plane, "shop", FAILING).await;
    assert_eq!(verdict(&plane, "shop").await.unwrap(), (Failed, false));
}

#[tokio::test(start_paused = true)]
async fn an_unanswered_edit_is_pending_at_the_deadline() {
    let plane = start(&["shop"]).await;
    let _silent = envoy(&plane, &["shop"]).await;
    put(&plane, "shop", 1).await;
    assert_eq!(verdict(&plane, "shop").await.unwrap(), (Pending, true));
}

#[tokio::test(start_paused = true)]
async fn a_deadline_before_the_translation_does_not_return_the_earlier_live() {
    let plane = start(&["shop"]).await;
    let _client = envoy(&plane, &["shop"]).await;
    let publisher = plane.publisher();
    let queued = publisher.queue_edit(Change::config(), |model| model.insert(HOSTS, "shop", 1));
    queued.unwrap();
    assert_eq!(publisher.part_status(HOST, "shop").state(), Live);
    let status = publisher.wait_for_part(HOST, "shop", Duration::ZERO).await;
    assert_eq!(status.unwrap().state(), Withheld);
}

#[tokio::test(start_paused = true)]
async fn while_the_group_function_fails_an_edit_is_live_only_if_it_is_published() {
    let translator = Tracked::new(|_: &String, model: &Reader, _: &mut SnapshotBuilder| {
        if model.get(HOSTS, "broken").is_some() {
            return Err("the model is invalid".into());
        }
        model.include(CERTIFICATE, "shop");
        Ok(())
    });
    let plane = ControlPlane::builder(NodeCluster::default(), translator).start();
    put(&plane, "shop", 0).await;
    let mut client = envoy(&plane, &["shop"]).await;
    for (name, revision) in [("broken", 0), ("shop", 1)] {
        let edit = plane.edit(|model| model.insert(HOSTS, name, revision));
        edit.await.unwrap();
    }
    ack_all(&mut client).await;
    let publisher = plane.publisher();
    let status = publisher.wait_for_part(CERTIFICATE, "shop", DEADLINE);
    let is_live = status.await.unwrap().state() == Live;
    let published = plane.snapshots().get(&"edge".to_owned()).unwrap();
    let secret = published.lookup(&SECRET, "shop").present().unwrap();
    assert_eq!(
        is_live,
        String::from_utf8_lossy(&secret.body()).contains("/1/")
    );
}

#[tokio::test(start_paused = true)]
async fn a_registered_group_waits_for_its_first_node() {
    let plane = start(&["shop"]).await;
    assert_eq!(verdict(&plane, "shop").await.unwrap(), (Pending, true));
    let verdict = verdict(&plane, "shop");
    let _client = envoy(&plane, &["shop"]).await;
    assert_eq!(verdict.await.unwrap(), (Live, false));
}

#[tokio::test(start_paused = true)]
async fn an_unknown_key_is_unused_immediately_and_a_deleted_host_after_the_ack() {
    let plane = start(&["blog", "shop"]).await;
    let mut client = envoy(&plane, &["blog", "shop"]).await;
    assert_eq!(verdict(&plane, "other").await.unwrap(), (Unused, false));

    delete(&plane, "shop").await;
    let verdict = verdict(&plane, "shop");
    sleep(Duration::from_secs(2)).await;
    assert!(!verdict.is_finished());
    ack_all(&mut client).await;
    assert_eq!(verdict.await.unwrap(), (Unused, false));
}

#[tokio::test]
async fn the_end_of_the_loop_is_an_error_and_not_unused() {
    let runtime_of_loop = tokio::runtime::Runtime::new().unwrap();
    let plane = runtime_of_loop.spawn(start(&["shop"])).await.unwrap();
    let publisher = plane.publisher();
    let shutdown = async {
        publisher.flush().await.unwrap();
        runtime_of_loop.shutdown_background();
    };
    let (status, ()) = tokio::join!(publisher.wait_for_part(HOST, "shop", DEADLINE), shutdown);
    assert_matches!(status, Err(WaitError::Closed(_)));
}
