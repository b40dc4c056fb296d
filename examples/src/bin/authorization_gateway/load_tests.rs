//! Tests that neither a deployment nor a careless visitor fails the requests of other clients.
//!
//! The tests with visitors use several threads, like the program. On one thread, the server accepts the calls too early
//! for their cancellations to accumulate.

use std::collections::VecDeque;
use std::net::SocketAddr;

use portolan::prelude::*;
use portolan_harness::get;
use tokio::io::{AsyncWriteExt, copy, sink};
use tokio::net::TcpStream;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::timeout;

use crate::tests::{Gateway, Replica, TIMEOUT, status};

const VISITORS: usize = 10;
const CLIENTS: usize = 8;

/// The requests of one page. Ten pages stay below Envoy's circuit breaker of 1,024 calls.
const PAGE_PARTS: u32 = 80;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs Envoy"]
async fn ten_visitors_who_cancel_their_requests_fail_no_other_request() -> Result<(), BoxError> {
    let replica = Replica::start()?;
    let gateway = Gateway::start(&[&replica]).await?;
    replica.publish(&gateway.model).await?;

    for _ in 0..20 {
        visitors_beside_clients(gateway.model.ingress).await?;
    }
    // Otherwise Envoy has dropped the visitors' requests without calling the replica.
    let path = "/stats?filter=services.upstream_rq_tx_reset";
    let stat = get(gateway.envoy.admin_address(), path).await?.body;
    let (_, cancelled) = stat.trim().rsplit_once(": ").unwrap();
    assert!(cancelled.parse::<u32>()? >= PAGE_PARTS, "{stat}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs Envoy"]
async fn twenty_rolling_restarts_on_new_addresses_fail_no_request() -> Result<(), BoxError> {
    rolling_restarts(2, 20).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs Envoy"]
async fn replacing_the_only_replica_fails_no_request() -> Result<(), BoxError> {
    rolling_restarts(1, 3).await
}

/// Each restart lists a new replica and removes the oldest one in the same model.
async fn rolling_restarts(replicas: usize, restarts: usize) -> Result<(), BoxError> {
    // `TestEnvoy` cannot change its control plane, so this replica keeps serving xDS after its removal.
    let first = Replica::start()?;
    let mut gateway = Gateway::start(&[&first]).await?;
    first.publish(&gateway.model).await?;

    let ingress = gateway.model.ingress;
    let (stop, stopped) = watch::channel(false);
    let traffic = tokio::spawn(async move {
        while !*stopped.borrow() {
            visitors_beside_clients(ingress).await?;
        }
        Ok(())
    });
    let mut running = VecDeque::new();
    for _ in 0..replicas + restarts {
        let new = Replica::start()?;
        new.publish(&gateway.model).await?;
        running.push_back(new);
        let mut old = None;
        if running.len() > replicas {
            old = running.pop_front();
        }
        gateway.model.replicas = running.iter().map(|replica| replica.address).collect();
        gateway.envoy.apply(gateway.model.clone()).await?;
        // This stands for SIGTERM.
        drop(old);
    }
    stop.send_replace(true);
    traffic.await?
}

#[tokio::test]
#[ignore = "needs Envoy"]
async fn a_healthy_replica_gets_no_calls_after_its_removal() -> Result<(), BoxError> {
    let staying = Replica::start()?;
    // It has no keys, so each call to it fails a request.
    let removed = Replica::start()?;
    let mut gateway = Gateway::start(&[&staying, &removed]).await?;
    gateway.model.replicas = vec![staying.address];
    staying.publish(&gateway.model).await?;
    gateway.envoy.applied().await?;

    for _ in 0..4 {
        assert_eq!(status(gateway.model.ingress, "a", "key-a").await?, 200);
    }
    Ok(())
}

/// Fails unless each client with a valid key is served.
async fn visitors_beside_clients(ingress: SocketAddr) -> Result<(), BoxError> {
    let mut tasks = JoinSet::new();
    for _ in 0..VISITORS {
        tasks.spawn(leave_a_page(ingress));
    }
    for _ in 0..CLIENTS {
        tasks.spawn(async move {
            match status(ingress, "a", "key-a").await? {
                200 => Ok(()),
                other => Err(format!("a client with a valid key received {other}").into()),
            }
        });
    }
    tasks.join_all().await.into_iter().collect()
}

/// Requests the parts of a page over HTTP/2 without a key, and disconnects before any response.
async fn leave_a_page(ingress: SocketAddr) -> Result<(), BoxError> {
    const PREFACE_AND_SETTINGS: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\x04\0\0\0\0\0";
    /// The length, type and flags of a `HEADERS` frame that is a whole request.
    const FRAME_START: &[u8] = b"\0\0\x0e\x01\x05";
    /// `GET http://a.example/` in HPACK.
    const HEADERS: &[u8] = b"\x82\x86\x84\x01\x09a.example";

    let mut bytes = PREFACE_AND_SETTINGS.to_vec();
    for part in 0..PAGE_PARTS {
        let stream_id = 2 * part + 1;
        bytes.extend([FRAME_START, &stream_id.to_be_bytes(), HEADERS].concat());
    }
    let mut connection = TcpStream::connect(ingress).await?;
    connection.write_all(&bytes).await?;
    connection.shutdown().await?;
    // Waiting for Envoy's close, clean or not, keeps the visitors from outpacing a slow machine.
    let _ = timeout(TIMEOUT, copy(&mut connection, &mut sink())).await?;
    Ok(())
}
