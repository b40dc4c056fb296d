//! Faults of HTTP/2 clients: one that disappears, and one that does not open its flow control window.
//!
//! Both ends are in memory and the clock is paused, so that timeouts are exact and take no time.

use std::future::{pending, poll_fn};
use std::io;
use std::sync::Arc;
use std::time::Duration;

use bytes::{BufMut, Bytes, BytesMut};
use h2::client::{ResponseFuture, SendRequest};
use h2::{RecvStream, SendStream};
use http::Request;
use portolan_server::XdsServer;
use portolan_types::envoy::service::discovery::v3::DiscoveryResponse;
use prost::Message;
use tokio::sync::oneshot;
use tokio::time::{Instant, timeout};

use crate::client::{SOTW, bodies, clusters};
use crate::observers::Journal;
use crate::source::TestSource;

const STALL_AFTER: Duration = Duration::from_mins(2);

/// A connection, which a task processes.
struct Client {
    requests: SendRequest<Bytes>,
    stop: oneshot::Sender<()>,
}

/// Connects a client to a server.
async fn connect(xds: &XdsServer) -> Client {
    let (near, far) = tokio::io::duplex(1 << 20);
    let incoming = tokio_stream::once(Ok::<_, io::Error>(far));
    let server = xds.transport().add_routes(xds.routes());
    tokio::spawn(server.serve_with_incoming(incoming));
    // The connection window is sufficient for many streams with the default window of 64 KiB.
    let mut client = h2::client::Builder::new();
    client.initial_connection_window_size(1 << 24);
    let (requests, mut connection) = client.handshake(near).await.unwrap();
    let (stop, stopped) = oneshot::channel();
    tokio::spawn(async move {
        tokio::select! {
            ended = &mut connection => panic!("{ended:?}"),
            // The server keeps the connection, but nothing reads it anymore.
            _ = stopped => pending().await,
        }
    });
    Client { requests, stop }
}

impl Client {
    /// Opens a stream with a subscription to all clusters. It stays open until its sending half is dropped.
    async fn open(&self) -> (SendStream<Bytes>, RecvStream) {
        let (stream, response) = self.request().await;
        (stream, response.await.unwrap().into_body())
    }

    /// Sends the first request of a stream.
    async fn request(&self) -> (SendStream<Bytes>, ResponseFuture) {
        let request = Request::post(format!("http://xds{SOTW}"))
            .header("content-type", "application/grpc")
            .body(())
            .unwrap();
        let mut requests = self.requests.clone().ready().await.unwrap();
        let (response, mut stream) = requests.send_request(request, false).unwrap();
        let message = clusters("n").encode_to_vec();
        let mut framed = BytesMut::new();
        framed.put_u8(0);
        framed.put_u32(u32::try_from(message.len()).unwrap());
        framed.put_slice(&message);
        stream.send_data(framed.freeze(), false).unwrap();
        (stream, response)
    }

    /// Stops answering without closing the connection.
    fn stop_answering(self) {
        self.stop.send(()).unwrap();
    }
}

/// Reads a message and releases its flow control capacity.
async fn read(body: &mut RecvStream) -> DiscoveryResponse {
    let mut received = BytesMut::new();
    loop {
        let data = poll_fn(|cx| body.poll_data(cx)).await.unwrap().unwrap();
        body.flow_control().release_capacity(data.len()).unwrap();
        received.extend_from_slice(&data);
        if let Some((header, message)) = received.split_first_chunk::<5>() {
            let len = u32::from_be_bytes(header[1..].try_into().unwrap()) as usize;
            if message.len() == len {
                return DiscoveryResponse::decode(message).unwrap();
            }
        }
    }
}

fn server(source: &TestSource) -> (XdsServer, Arc<Journal>) {
    let journal = Arc::new(Journal::default());
    let builder = XdsServer::builder(Arc::new(source.clone()))
        .with_callbacks(journal.clone())
        .with_stall_after(STALL_AFTER);
    (builder.build(), journal)
}

#[tokio::test(start_paused = true)]
async fn b81_http2_keepalive_detects_a_lost_client() {
    let source = TestSource::with_clusters(&[("a", b"1")]);
    let (xds, journal) = server(&source);
    let client = connect(&xds).await;
    let (_requests, mut body) = client.open().await;
    assert_eq!(bodies(&read(&mut body).await), [b"1"]);
    let begin = Instant::now();
    client.stop_answering();
    xds.drained().await;
    let noticed = begin.elapsed();
    let expected = Duration::from_secs(50);
    assert!(
        (expected..expected + Duration::from_secs(1)).contains(&noticed),
        "{noticed:?}"
    );
    assert_eq!(source.views(), 0);
    assert_eq!(journal.lines().last().unwrap(), "n closed Disconnected");
}

#[tokio::test(start_paused = true)]
async fn b81_an_idle_client_stays_connected() {
    let source = TestSource::with_clusters(&[("a", b"1")]);
    let (xds, _) = server(&source);
    let client = connect(&xds).await;
    let (_requests, mut body) = client.open().await;
    read(&mut body).await;
    tokio::time::sleep(Duration::from_hours(24)).await;
    source.publish(&[("a", b"2")]);
    assert_eq!(bodies(&read(&mut body).await), [b"2"]);
}

#[tokio::test(start_paused = true)]
async fn a_stream_without_flow_control_capacity_is_reset_alone() {
    let source = TestSource::with_clusters(&[("a", &[7; 1 << 20])]);
    let (xds, journal) = server(&source);
    let client = connect(&xds).await;
    let (_kept, mut reading) = client.open().await;
    read(&mut reading).await;
    let begin = Instant::now();
    let (_requests, _unread) = client.open().await;
    while xds.streams() == 2 {
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    let elapsed = begin.elapsed();
    assert!(
        (STALL_AFTER..STALL_AFTER + Duration::from_secs(1)).contains(&elapsed),
        "{elapsed:?}"
    );
    assert_eq!(source.views(), 1);
    assert_eq!(journal.lines().last().unwrap(), "n closed Stalled");
    source.publish(&[("a", b"2")]);
    let update = timeout(STALL_AFTER, read(&mut reading)).await.unwrap();
    assert_eq!(bodies(&update), [b"2"]);
}

#[tokio::test(start_paused = true)]
async fn a_stream_continues_if_it_gets_capacity_in_time() {
    let source = TestSource::with_clusters(&[("a", &[7; 1 << 20])]);
    let (xds, _) = server(&source);
    let client = connect(&xds).await;
    let (_requests, mut body) = client.open().await;
    tokio::time::sleep(STALL_AFTER - Duration::from_secs(1)).await;
    assert_eq!(bodies(&read(&mut body).await)[0].len(), 1 << 20);
    tokio::time::sleep(10 * STALL_AFTER).await;
    assert_eq!(xds.streams(), 1);
}

#[tokio::test(start_paused = true)]
async fn thousands_of_streams_of_a_connection_can_send_at_once() {
    let source = TestSource::with_clusters(&[("a", b"1")]);
    let (xds, _) = server(&source);
    let client = connect(&xds).await;
    let _first = client.open().await;
    let mut streams = Vec::new();
    for _ in 1..5_000 {
        streams.push(client.request().await);
    }
    for (_, response) in &mut streams {
        response.await.unwrap();
    }
}
