//! Streams that the program closes, and streams that lose their place before their first request.

use std::sync::Arc;
use std::sync::atomic::Ordering::SeqCst;
use std::sync::atomic::{AtomicBool, AtomicUsize};
use std::time::Duration;

use portolan_core::{Peer, StreamError};
use portolan_server::{Admission, AdmissionRequest, StreamInfo, XdsServer, XdsServerBuilder};
use portolan_types::envoy::service::load_stats::v3::LoadStatsRequest;
use tokio::time::sleep;
use tonic::Code;

use crate::client::{Client, SOTW, bodies, clusters, node};
use crate::source::TestSource;

#[tokio::test(start_paused = true)]
async fn a_closed_stream_receives_the_error_and_no_later_publication() {
    let source = TestSource::with_clusters(&[("a", b"1")]);
    let xds = XdsServer::builder(Arc::new(source.clone()))
        .with_peer(|extensions| extensions.get::<Peer>().unwrap().clone())
        .build();
    let mut clients = Vec::new();
    for (node, identity) in [("a", "x"), ("b", "y"), ("c", "z")] {
        let peer = Peer::unknown().with_identity(identity);
        let mut client = Client::open_with(&xds, SOTW, |call| call.extension(peer)).await;
        client.send(&clusters(node));
        let response = client.response().await;
        client.ack(&response);
        client.assert_quiet().await;
        clients.push(client);
    }
    let error = StreamError::denied("revoked");
    let by_node = |stream: &StreamInfo| stream.node().unwrap().id() == "a";
    assert_eq!(xds.close_streams(&error, by_node), 1);
    assert_eq!(xds.close_streams(&error, by_node), 0);
    assert_eq!(
        xds.close_streams(&error, |s| s.peer().identity() == Some("y")),
        1
    );
    source.publish(&[("a", b"2")]);
    for client in &mut clients[..2] {
        let ended = client.ended().await;
        assert_eq!(
            (ended.code, &*ended.message, ended.unread),
            (Code::PermissionDenied, "revoked", 0)
        );
    }
    assert_eq!(bodies(&clients[2].response().await), [b"2"]);
}

#[tokio::test(start_paused = true)]
async fn a_stream_that_closes_after_a_delay_reads_acks_and_sends_nothing() {
    let source = TestSource::with_clusters(&[("a", b"1")]);
    let xds = XdsServer::builder(Arc::new(source.clone())).build();
    let mut client = Client::open(&xds, SOTW).await;
    client.send(&clusters("n"));
    let response = client.response().await;
    let (delay, error) = (Duration::from_secs(1), StreamError::unavailable("moved"));
    assert_eq!(xds.close_streams_after(delay, &error, |_| true), 1);
    source.publish(&[("a", b"2")]);
    client.ack(&response);
    sleep(delay / 2).await;
    let node = xds.status().node("n").unwrap();
    assert!(node.streams()[0].types()[0].accepted().is_some());
    sleep(delay).await;
    let ended = client.ended().await;
    assert_eq!((ended.code, ended.unread), (Code::Unavailable, 0));
}

#[tokio::test(start_paused = true)]
async fn admitted_streams_and_fetch_calls_are_closed_while_they_wait() {
    let xds = XdsServer::builder(Arc::new(TestSource::default()))
        .with_max_starting_streams(1)
        .build();
    let fetch = "/envoy.service.cluster.v3.ClusterDiscoveryService/FetchClusters";
    let mut clients = Vec::new();
    for path in [SOTW, SOTW, fetch] {
        let client = Client::open(&xds, path).await;
        client.send(&clusters("n"));
        clients.push(client);
    }
    let path = "/envoy.service.load_stats.v3.LoadReportingService/StreamLoadStats";
    let mut load = Client::open_on(xds.load_reports(Duration::from_secs(1)).service(), path).await;
    load.send(&LoadStatsRequest {
        node: Some(node("n")),
        ..LoadStatsRequest::default()
    });
    load.frame().await;
    clients.push(load);
    sleep(Duration::from_millis(1)).await;
    assert_eq!(xds.starts().waiting, 1);
    assert_eq!(xds.close_streams(&StreamError::denied("no"), |_| true), 4);
    for client in &mut clients {
        assert_eq!(client.ended().await.code, Code::PermissionDenied);
    }
}

#[tokio::test(start_paused = true)]
async fn the_first_request_has_a_deadline_only_at_the_limit_of_streams() {
    let source = TestSource::with_clusters(&[("a", b"1")]);
    let xds = XdsServer::builder(Arc::new(source))
        .with_max_streams(1)
        .build();
    let denied = async || Client::open(&xds, SOTW).await.ended().await.code;
    let mut silent = Client::open(&xds, SOTW).await;
    assert_eq!(denied().await, Code::ResourceExhausted);
    silent.pass(Duration::from_hours(1)).await;

    let mut next = Client::of_clusters(&xds, "n").await;
    next.response().await;
    assert_eq!(silent.ended().await.code, Code::Unavailable);
    next.assert_quiet().await;
    assert_eq!(denied().await, Code::ResourceExhausted);
}

#[tokio::test(start_paused = true)]
async fn streams_without_a_request_have_a_limit_by_default() {
    let xds = XdsServer::builder(Arc::new(TestSource::default())).build();
    let mut clients = Vec::new();
    for _ in 0..=16_384 {
        clients.push(Client::open(&xds, SOTW).await);
    }
    assert_eq!(clients[0].ended().await.code, Code::Unavailable);
    clients[1].assert_quiet().await;
}

struct Tenant;

/// Reads the permission, waits for a second, and attaches the tenant before or after the wait.
#[derive(Debug, Default)]
struct SlowCheck {
    attaches_first: bool,
    is_revoked: AtomicBool,
    calls: AtomicUsize,
}

impl Admission for SlowCheck {
    async fn admit(&self, request: AdmissionRequest<'_>) -> Result<(), StreamError> {
        self.calls.fetch_add(1, SeqCst);
        if self.is_revoked.load(SeqCst) {
            return Err(StreamError::denied("revoked"));
        }
        if self.attaches_first {
            request.attach(Tenant);
        }
        sleep(Duration::from_secs(1)).await;
        request.attach(Tenant);
        Ok(())
    }
}

fn has_tenant(stream: &StreamInfo) -> bool {
    stream.peer().extension::<Tenant>().is_some()
}

fn checked_server(check: &Arc<SlowCheck>) -> XdsServerBuilder {
    let source = TestSource::with_clusters(&[("a", b"1")]);
    XdsServer::builder(Arc::new(source)).with_admission(Arc::clone(check))
}

#[tokio::test(start_paused = true)]
async fn a_revocation_ends_streams_whose_admission_is_running() {
    for (attaches_first, selected) in [(true, 2), (false, 0)] {
        let check = Arc::new(SlowCheck {
            attaches_first,
            ..SlowCheck::default()
        });
        let xds = checked_server(&check).build();
        let discovery = Client::of_clusters(&xds, "n").await;
        let path = "/envoy.service.load_stats.v3.LoadReportingService/StreamLoadStats";
        let reports = xds.load_reports(Duration::from_secs(1));
        let mut load = Client::open_on(reports.service(), path).await;
        load.send(&LoadStatsRequest {
            node: Some(node("n")),
            ..LoadStatsRequest::default()
        });
        // A stream for load reports runs only while its response is read.
        let load = tokio::spawn(async move { load.ended().await });
        sleep(Duration::from_millis(500)).await;

        check.is_revoked.store(true, SeqCst);
        let error = StreamError::denied("revoked");
        assert_eq!(xds.close_streams(&error, has_tenant), selected);
        for ended in [{ discovery }.ended().await, load.await.unwrap()] {
            assert_eq!((ended.code, ended.unread), (Code::PermissionDenied, 0));
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_revocation_ends_streams_that_wait_for_their_start() {
    let has_group = |stream: &StreamInfo| stream.group().is_some();
    for is_meant in [has_tenant as fn(&StreamInfo) -> bool, has_group] {
        let check = Arc::<SlowCheck>::default();
        let xds = checked_server(&check).with_max_start_rate(1).build();
        let mut clients = Vec::new();
        for id in ["a", "b", "c", "d"] {
            clients.push(Client::of_clusters(&xds, id).await);
        }
        sleep(Duration::from_millis(1_100)).await;
        let waiting = xds.starts().waiting;
        assert!(waiting >= 2, "{waiting}");

        check.is_revoked.store(true, SeqCst);
        xds.close_streams(&StreamError::denied("revoked"), is_meant);
        for client in clients.iter_mut().rev().take(2) {
            let ended = client.ended().await;
            assert_eq!((ended.code, ended.unread), (Code::PermissionDenied, 0));
        }
    }
}

#[tokio::test(start_paused = true)]
async fn constant_revocations_of_others_repeat_an_admission_only_once() {
    for (error, calls) in [
        (StreamError::denied("revoked"), 2),
        (StreamError::unavailable("moved"), 1),
    ] {
        let check = Arc::<SlowCheck>::default();
        let xds = checked_server(&check).build();
        let mut client = Client::of_clusters(&xds, "n").await;
        for _ in 0..30 {
            sleep(Duration::from_millis(100)).await;
            xds.close_streams(&error, |_| false);
        }
        assert_eq!(bodies(&client.response().await), [b"1"]);
        assert_eq!(check.calls.load(SeqCst), calls);
    }
}
