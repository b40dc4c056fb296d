//! Listening for connections and shutting down.

use std::assert_matches;
use std::io::ErrorKind;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex};
use std::time::Duration;

#[cfg(unix)]
use portolan_server::transport::shutdown_signal;
use portolan_server::transport::{Connection, Connections, Incoming};
use portolan_server::{Callbacks, CloseReason, StreamInfo, XdsServer};
use portolan_types::envoy::service::discovery::v3::aggregated_discovery_service_client::AggregatedDiscoveryServiceClient;
use portolan_types::envoy::service::discovery::v3::{DiscoveryRequest, DiscoveryResponse};
use socket2::SockRef;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::sync::{mpsc, oneshot};
use tokio::task::JoinHandle;
use tokio::time::{Instant, timeout};
use tonic::transport::{Channel, Endpoint};
use tonic::{Code, Status, Streaming};

use crate::client::{bodies, clusters};
use crate::loopback::{TOO_LONG, requests};
use crate::source::TestSource;

type Client = AggregatedDiscoveryServiceClient<Channel>;

fn incoming() -> Incoming {
    Incoming::bind("127.0.0.1:0").unwrap()
}

/// A server that runs until it is stopped.
struct Running {
    address: SocketAddr,
    connections: Connections,
    stop: oneshot::Sender<()>,
    server: JoinHandle<Result<(), tonic::transport::Error>>,
}

impl Running {
    fn start(xds: &XdsServer, grace: Duration) -> Self {
        Self::start_on(incoming(), xds, grace)
    }

    fn start_on(incoming: Incoming, xds: &XdsServer, grace: Duration) -> Self {
        let address = incoming.local_addr().unwrap();
        let connections = incoming.connections();
        let (stop, stopped) = oneshot::channel();
        let serve = xds.serve(incoming).with_grace(grace);
        let server = tokio::spawn(serve.until(async { drop(stopped.await) }));
        Self {
            address,
            connections,
            stop,
            server,
        }
    }

    async fn connect(&self) -> Client {
        let endpoint = Endpoint::new(format!("http://{}", self.address)).unwrap();
        Client::new(endpoint.connect().await.unwrap())
    }

    async fn stop(self) {
        self.stop.send(()).unwrap();
        let ended = timeout(TOO_LONG, self.server).await.expect("it ends");
        ended.unwrap().unwrap();
        assert_eq!(self.connections.open(), 0);
    }
}

/// Opens a stream with a subscription to all clusters.
struct Stream {
    responses: Streaming<DiscoveryResponse>,
    _requests: mpsc::Sender<DiscoveryRequest>,
}

impl Stream {
    async fn open(client: &mut Client) -> Result<Self, Status> {
        let (requests, receiver) = requests();
        requests.send(clusters("n")).await.unwrap();
        let opened = client.stream_aggregated_resources(receiver).await?;
        Ok(Self {
            responses: opened.into_inner(),
            _requests: requests,
        })
    }

    /// The next response, or `None` if the stream ended with `OK`.
    async fn next(&mut self) -> Result<Option<DiscoveryResponse>, Code> {
        let next = timeout(TOO_LONG, self.responses.message()).await;
        next.expect("something comes")
            .map_err(|status| status.code())
    }
}

#[tokio::test]
async fn connections_have_the_default_settings_and_are_counted() {
    let mut incoming = incoming();
    let connections = incoming.connections();
    let address = incoming.local_addr().unwrap();
    let client = TcpStream::connect(address).await.unwrap();
    let connection = incoming.accept().await;
    let socket = connection.get_ref();
    assert_eq!(socket.peer_addr().unwrap(), client.local_addr().unwrap());
    assert!(socket.nodelay().unwrap());
    assert!(SockRef::from(socket).keepalive().unwrap());
    assert_eq!(connections.open(), 1);
    drop(connection);
    assert_eq!(connections.open(), 0);
}

#[tokio::test]
async fn an_error_of_binding_names_the_address() {
    let address = incoming().local_addr().unwrap();
    let taken = Incoming::bind(address).unwrap();
    let error = Incoming::bind(taken.local_addr().unwrap()).unwrap_err();
    assert_eq!(error.kind(), ErrorKind::AddrInUse);
    let expected = format!("cannot listen on {address}: ");
    assert!(error.to_string().starts_with(&expected), "{error}");
}

#[cfg(unix)]
#[tokio::test]
async fn the_shutdown_signal_is_sigterm_or_ctrl_c() {
    use rustix::process::{Signal, getpid, kill_process};
    for signal in [Signal::TERM, Signal::INT] {
        let shutdown = shutdown_signal();
        kill_process(getpid(), signal).unwrap();
        timeout(TOO_LONG, shutdown).await.unwrap();
    }
}

#[tokio::test]
async fn the_settings_of_connections_can_be_disabled() {
    let mut incoming = incoming().with_nodelay(false).with_keepalive(None);
    let address = incoming.local_addr().unwrap();
    let _client = TcpStream::connect(address).await.unwrap();
    let connection = incoming.accept().await;
    let socket = connection.get_ref();
    assert!(!socket.nodelay().unwrap());
    assert!(!SockRef::from(socket).keepalive().unwrap());
}

#[tokio::test]
async fn a_connection_above_the_limit_is_closed_and_others_continue() {
    let mut incoming = incoming().with_max_connections(1);
    let address = incoming.local_addr().unwrap();
    let mut client = TcpStream::connect(address).await.unwrap();
    let mut first = incoming.accept().await;
    complete_handshake(&mut client, &mut first).await;

    let mut second = TcpStream::connect(address).await.unwrap();
    let closed = tokio::select! {
        closed = second.read_u8() => closed,
        _ = incoming.accept() => panic!("one too many"),
    };
    assert!(closed.is_err());

    drop(first);
    let _third = TcpStream::connect(address).await.unwrap();
    incoming.accept().await;
}

#[tokio::test]
async fn the_server_reports_that_it_refuses_connections() {
    let xds = XdsServer::builder(Arc::new(TestSource::with_clusters(&[("a", b"1")]))).build();
    let incoming = incoming().with_max_connections(1);
    let address = incoming.local_addr().unwrap();
    let running = Running::start_on(incoming, &xds, TOO_LONG);
    let mut stream = Stream::open(&mut running.connect().await).await.unwrap();
    stream.next().await.unwrap().unwrap();
    assert!(xds.refused_connections().is_none());

    let mut second = TcpStream::connect(address).await.unwrap();
    second.read_u8().await.unwrap_err();
    // The record follows the close in the same poll, and this runtime has one thread.
    let refused = xds.refused_connections().unwrap();
    assert!(refused.reason.ends_with("its maximum of 1"), "{refused:?}");
}

/// Sends and reads what the server takes for an HTTP/2 preface.
async fn complete_handshake(client: &mut TcpStream, connection: &mut Connection) {
    client.write_all(&[0; 24]).await.unwrap();
    connection.read_exact(&mut [0; 24]).await.unwrap();
}

#[tokio::test]
async fn at_the_limit_a_new_connection_replaces_one_with_an_unfinished_handshake() {
    let mut incoming = incoming().with_max_connections(2);
    let address = incoming.local_addr().unwrap();
    let mut open = TcpStream::connect(address).await.unwrap();
    let mut served = incoming.accept().await;
    complete_handshake(&mut open, &mut served).await;
    let _idle = TcpStream::connect(address).await.unwrap();
    let mut idle = incoming.accept().await;

    let _third = TcpStream::connect(address).await.unwrap();
    let _third = incoming.accept().await;
    let error = idle.read_u8().await.unwrap_err();
    assert_eq!(error.kind(), ErrorKind::TimedOut);
    open.write_all(b"x").await.unwrap();
    assert_eq!(served.read_u8().await.unwrap(), b'x');
}

#[tokio::test]
async fn at_the_limit_a_new_connection_replaces_one_without_an_admitted_stream() {
    let xds = XdsServer::builder(Arc::new(TestSource::with_clusters(&[("a", b"1")]))).build();
    let running = Running::start_on(incoming().with_max_connections(2), &xds, TOO_LONG);
    let served = async |client: &mut Client| {
        let mut stream = Stream::open(client).await.unwrap();
        stream.next().await.unwrap().unwrap();
        stream
    };
    let mut first = served(&mut running.connect().await).await;
    let mut idle = running.connect().await;
    let silent = idle.stream_aggregated_resources(tokio_stream::pending());
    let mut silent = silent.await.unwrap().into_inner();

    served(&mut running.connect().await).await;
    assert!(timeout(TOO_LONG, silent.message()).await.unwrap().is_err());
    xds.drain();
    assert_eq!(first.next().await, Ok(None));
}

#[tokio::test(start_paused = true)]
async fn an_unfinished_handshake_closes_the_connection() {
    let mut incoming = incoming().with_handshake_timeout(Duration::from_secs(7));
    let mut client = TcpStream::connect(incoming.local_addr().unwrap())
        .await
        .unwrap();
    let mut connection = incoming.accept().await;
    client.write_all(&[0; 23]).await.unwrap();
    connection.read_exact(&mut [0; 23]).await.unwrap();
    let begin = Instant::now();
    let error = connection.read_u8().await.unwrap_err();
    assert_eq!(error.kind(), ErrorKind::TimedOut);
    assert!(begin.elapsed() <= Duration::from_secs(7));
}

#[tokio::test]
async fn closing_a_peer_does_not_affect_other_connections() {
    let mut incoming = incoming();
    let address = incoming.local_addr().unwrap();
    let first = TcpStream::connect(address).await.unwrap();
    let mut closed = incoming.accept().await;
    let _second = TcpStream::connect(address).await.unwrap();
    let mut open = incoming.accept().await;
    incoming
        .connections()
        .close_peer(first.local_addr().unwrap());
    for _ in 0..2 {
        let error = closed.write_u8(0).await.unwrap_err();
        assert_eq!(error.kind(), ErrorKind::ConnectionAborted);
    }
    open.write_u8(0).await.unwrap();
}

#[tokio::test]
async fn closing_a_connection_wakes_its_waiting_tasks() {
    let mut incoming = incoming();
    let connections = incoming.connections();
    let _client = TcpStream::connect(incoming.local_addr().unwrap()).await;
    let mut connection = incoming.accept().await;
    let reading = tokio::spawn(async move { connection.read_u8().await });
    tokio::task::yield_now().await;
    connections.close();
    let read = timeout(TOO_LONG, reading).await.unwrap().unwrap();
    assert!(read.is_err());
    assert_eq!(connections.open(), 0);
}

#[tokio::test]
async fn a_stopped_server_closes_its_streams_and_connections() {
    let xds = XdsServer::builder(Arc::new(TestSource::with_clusters(&[("a", b"1")])))
        .with_drain_window(Duration::from_millis(50))
        .build();
    let running = Running::start(&xds, TOO_LONG);
    let mut streams = Vec::new();
    for _ in 0..5 {
        let mut stream = Stream::open(&mut running.connect().await).await.unwrap();
        assert_eq!(bodies(&stream.next().await.unwrap().unwrap()), [b"1"]);
        streams.push(stream);
    }
    assert_eq!((running.connections.open(), xds.streams()), (5, 5));
    let address = running.address;
    let read = async {
        for stream in &mut streams {
            assert_eq!(
                stream.next().await,
                Ok(None),
                "the status is OK after a response"
            );
        }
    };
    tokio::join!(running.stop(), read);
    assert_eq!(xds.streams(), 0);
    assert!(TcpStream::connect(address).await.is_err());
}

#[tokio::test]
async fn a_client_that_does_not_read_cannot_prevent_a_shutdown() {
    let source = TestSource::with_clusters(&[("a", &[0; 4 << 20])]);
    let xds = XdsServer::builder(Arc::new(source)).build();
    let running = Running::start(&xds, Duration::ZERO);
    let mut stream = Stream::open(&mut running.connect().await).await.unwrap();
    running.stop().await;
    assert!(stream.next().await.is_err());
}

#[tokio::test]
async fn a_dropped_server_closes_its_connections() {
    let xds = XdsServer::builder(Arc::new(TestSource::with_clusters(&[("a", b"1")]))).build();
    let running = Running::start(&xds, TOO_LONG);
    let mut stream = Stream::open(&mut running.connect().await).await.unwrap();
    stream.next().await.unwrap();
    running.server.abort();
    assert!(stream.next().await.is_err());
    timeout(TOO_LONG, xds.drained()).await.unwrap();
}

/// The client port of each stream, and the reason for its end.
#[derive(Debug, Default)]
struct Ports(Mutex<Vec<u16>>);

impl Callbacks for Ports {
    fn stream_closed(&self, stream: &StreamInfo, reason: &CloseReason) {
        assert_matches!(
            reason,
            CloseReason::Expired { answered: true } | CloseReason::Disconnected
        );
        self.0
            .lock()
            .unwrap()
            .extend(stream.peer().address().map(|a| a.port()));
    }
}

/// Otherwise, the client would reconnect to the same replica over the same connection.
#[tokio::test]
async fn a_connection_closes_when_its_streams_reach_their_maximum_age() {
    let ports = Arc::new(Ports::default());
    let age = Duration::from_millis(20);
    let xds = XdsServer::builder(Arc::new(TestSource::with_clusters(&[("a", b"1")])))
        .with_callbacks(ports.clone())
        .with_max_stream_age(age..=age)
        .build();
    let running = Running::start(&xds, TOO_LONG);
    let mut client = running.connect().await;
    let replaced = async {
        let is_replaced = || {
            let ports = ports.0.lock().unwrap();
            ports.first() != ports.last()
        };
        while !is_replaced() {
            // Streams that are opened while the connection closes are denied.
            if let Ok(mut stream) = Stream::open(&mut client).await {
                while let Ok(Some(_)) = stream.next().await {}
            }
        }
    };
    timeout(TOO_LONG, replaced).await.unwrap();
    drop(client);
    running.stop().await;
}

#[tokio::test]
async fn a_draining_server_denies_streams_on_existing_connections() {
    let xds = XdsServer::builder(Arc::new(TestSource::with_clusters(&[("a", b"1")]))).build();
    let running = Running::start(&xds, TOO_LONG);
    let mut client = running.connect().await;
    let mut stream = Stream::open(&mut client).await.unwrap();
    stream.next().await.unwrap();
    xds.drain();
    assert_eq!(stream.next().await, Ok(None));
    let denied = Stream::open(&mut client)
        .await
        .err()
        .map(|status| status.code());
    assert_eq!(denied, Some(Code::Unavailable));
    running.stop().await;
}
