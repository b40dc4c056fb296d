//! A server that is not ready, or has shut down, lets its clients reach another replica behind the same address.

use std::future::pending;
use std::net::SocketAddr;
use std::time::Duration;

use portolan_core::StreamError;
use portolan_core::well_known::CLUSTER;
use portolan_harness::{Authority, Sotw, connect, ensure, eventually};
use portolan_server::XdsServer;
use portolan_server::transport::{Incoming, TlsFiles};
use portolan_types::envoy::service::load_stats::v3::load_reporting_service_client::LoadReportingServiceClient;
use tokio::io::{AsyncReadExt, copy_bidirectional};
use tokio::net::{TcpListener, TcpStream};
use tokio::runtime::Handle;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};
use tonic::transport::server::TcpIncoming;
use tonic::transport::{Channel, Endpoint, Server};
use tonic::{Code, Status};
use tonic_health::pb::HealthCheckRequest;
use tonic_health::pb::health_check_response::ServingStatus;
use tonic_health::pb::health_client::HealthClient;

use crate::client::bodies;
use crate::loopback::{TOO_LONG, server};
use crate::source::TestSource;
use crate::warnings::Warnings;

/// Longer than the server waits before it closes the connection of a refused stream.
const AFTER_CLOSE: Duration = Duration::from_millis(500);

#[derive(Clone, Copy, Debug)]
enum Setup {
    Serve,
    ServeWithTls,
    OwnServer,
    OwnServerWithTls,
    OwnServerWithTlsOfTonic,
}

impl Setup {
    const ALL: [Self; 5] = [
        Self::Serve,
        Self::ServeWithTls,
        Self::OwnServer,
        Self::OwnServerWithTls,
        Self::OwnServerWithTlsOfTonic,
    ];

    fn start(self, xds: &XdsServer, authority: &Authority) -> SocketAddr {
        let incoming = Incoming::bind("127.0.0.1:0").unwrap();
        let address = incoming.local_addr().unwrap();
        let tls = || {
            let [certificate, key] = authority.issue_files("localhost");
            TlsFiles::new(certificate, key).load().unwrap()
        };
        let own = |mut server: Server| server.add_service(xds.ads());
        match self {
            Self::Serve => tokio::spawn(xds.serve(incoming).until(pending::<()>())),
            Self::ServeWithTls => {
                tokio::spawn(xds.serve(incoming).with_tls(tls()).until(pending::<()>()))
            }
            Self::OwnServer => tokio::spawn(own(Server::builder()).serve_with_incoming(incoming)),
            Self::OwnServerWithTls => {
                tokio::spawn(own(Server::builder()).serve_with_incoming(incoming.with_tls(tls())))
            }
            Self::OwnServerWithTlsOfTonic => {
                let server = Server::builder().tls_config(authority.server_tls());
                tokio::spawn(own(server.unwrap()).serve_with_incoming(incoming))
            }
        };
        address
    }

    fn endpoint(self, address: SocketAddr, authority: &Authority) -> Endpoint {
        match self {
            Self::Serve | Self::OwnServer => Endpoint::new(format!("http://{address}")).unwrap(),
            _ => authority.endpoint(address, Some(&authority.issue(&["proxy.example"]))),
        }
    }
}

fn replica(cluster: &[u8]) -> XdsServer {
    server(&TestSource::with_clusters(&[("a", cluster)]))
}

/// Serves ADS, load reports and the health service.
fn serve(xds: &XdsServer) -> SocketAddr {
    let incoming = Incoming::bind("127.0.0.1:0").unwrap();
    let address = incoming.local_addr().unwrap();
    let loads = xds.load_reports(Duration::from_secs(5));
    let serve = xds.serve(incoming).with_service(xds.health());
    tokio::spawn(serve.with_service(loads.service()).until(pending::<()>()));
    address
}

/// Starts a TCP load balancer that sends its first connection to `first`, and all others to `second`.
async fn balancer(first: SocketAddr, second: SocketAddr) -> SocketAddr {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    tokio::spawn(async move {
        let mut target = first;
        while let Ok((mut client, _)) = listener.accept().await {
            let mut server = TcpStream::connect(target).await.unwrap();
            tokio::spawn(async move { copy_bidirectional(&mut client, &mut server).await });
            target = second;
        }
    });
    address
}

async fn open(channel: &Channel) -> Result<Sotw, Status> {
    Sotw::open(channel.clone(), "n", &[CLUSTER]).await
}

/// Retries as Envoy does, on the same connection for as long as that is open. Returns the first cluster.
async fn retry_until_served(channel: &Channel) -> Vec<u8> {
    let attempt = || async { open(channel).await?.next().await };
    let response = eventually("a response", TOO_LONG, attempt).await.unwrap();
    bodies(&response)[0].to_vec()
}

#[tokio::test]
async fn a_refused_client_receives_the_status_and_then_reaches_the_leader() {
    let authority = Authority::default();
    for setup in Setup::ALL {
        let (standby, leader) = (replica(b"standby"), replica(b"leader"));
        standby.set_ready(false);
        let [first, second] = [&standby, &leader].map(|xds| setup.start(xds, &authority));
        let endpoint = setup.endpoint(balancer(first, second).await, &authority);
        let channel = endpoint.connect().await.unwrap();
        let status = open(&channel).await.unwrap_err();
        assert_eq!(status.code(), Code::Unavailable, "{setup:?}");
        assert_eq!(status.message(), "the server is not ready", "{setup:?}");
        assert_eq!(retry_until_served(&channel).await, b"leader", "{setup:?}");
    }
}

#[tokio::test]
async fn a_client_leaves_a_drained_server_whose_port_stays_open() {
    let (drained, other) = (replica(b"drained"), replica(b"other"));
    let address = balancer(serve(&drained), serve(&other)).await;
    let channel = connect(address).await.unwrap();
    assert_eq!(retry_until_served(&channel).await, b"drained");
    drained.drain();
    assert_eq!(retry_until_served(&channel).await, b"other");
}

#[tokio::test]
async fn refused_load_reports_reach_the_leader() {
    let (standby, leader) = (replica(b"standby"), replica(b"leader"));
    standby.set_ready(false);
    let address = balancer(serve(&standby), serve(&leader)).await;
    let client = LoadReportingServiceClient::new(connect(address).await.unwrap());
    let attempt = || {
        let mut client = client.clone();
        async move { client.stream_load_stats(tokio_stream::pending()).await }
    };
    let _reports = eventually("a stream", TOO_LONG, attempt).await.unwrap();
    assert_eq!((standby.streams(), leader.streams()), (0, 1));
}

#[tokio::test]
async fn a_refusal_spares_a_connection_until_its_discovery_streams_have_ended() {
    let source = TestSource::with_clusters(&[("a", b"1")]);
    let (demoted, leader) = (server(&source), replica(b"leader"));
    let address = balancer(serve(&demoted), serve(&leader)).await;
    let channel = connect(address).await.unwrap();
    let mut stream = open(&channel).await.unwrap();
    stream.accept().await.unwrap();

    demoted.set_ready(false);
    assert_eq!(open(&channel).await.unwrap_err().code(), Code::Unavailable);
    sleep(AFTER_CLOSE).await;
    source.publish(&[("a", b"2")]);
    assert_eq!(bodies(&stream.accept().await.unwrap()), [b"2"]);

    demoted.close_streams(&StreamError::unavailable("not the leader"), |_| true);
    assert_eq!(retry_until_served(&channel).await, b"leader");
}

#[tokio::test]
async fn a_stream_that_opens_just_after_a_refusal_keeps_its_connection() {
    let source = TestSource::with_clusters(&[("a", b"1")]);
    let xds = server(&source);
    xds.set_ready(false);
    let channel = connect(serve(&xds)).await.unwrap();
    open(&channel).await.unwrap_err();
    xds.set_ready(true);
    let mut stream = open(&channel).await.unwrap();
    stream.accept().await.unwrap();
    sleep(AFTER_CLOSE).await;
    source.publish(&[("a", b"2")]);
    assert_eq!(bodies(&stream.accept().await.unwrap()), [b"2"]);
}

#[tokio::test]
async fn a_health_watch_on_another_connection_outlasts_a_refusal() {
    let xds = replica(b"1");
    xds.set_ready(false);
    let address = serve(&xds);
    let mut health = HealthClient::new(connect(address).await.unwrap());
    let watch = health.watch(HealthCheckRequest::default()).await;
    let mut watch = watch.unwrap().into_inner();
    let mut next = async || watch.message().await.unwrap().unwrap().status();
    assert_eq!(next().await, ServingStatus::NotServing);
    let refused = connect(address).await.unwrap();
    open(&refused).await.unwrap_err();
    sleep(AFTER_CLOSE).await;
    xds.set_ready(true);
    assert_eq!(next().await, ServingStatus::Serving);
}

#[tokio::test]
async fn max_connection_age_moves_the_clients_of_another_listener() {
    let (standby, leader) = (replica(b"standby"), replica(b"leader"));
    standby.set_ready(false);
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = balancer(listener.local_addr().unwrap(), serve(&leader)).await;
    let mut own = Server::builder().max_connection_age(Duration::from_millis(300));
    let incoming = TcpIncoming::from(listener);
    tokio::spawn(own.add_service(standby.ads()).serve_with_incoming(incoming));
    let channel = connect(address).await.unwrap();
    assert_eq!(retry_until_served(&channel).await, b"leader");
}

#[tokio::test]
async fn is_ready_is_true_exactly_while_the_health_service_reports_serving() {
    let xds = replica(b"1");
    type Step = fn(&XdsServer);
    let steps: [(Step, bool); 6] = [
        (|_| (), true),
        (|xds| xds.set_ready(false), false),
        (XdsServer::set_empty, false),
        (|xds| xds.set_ready(true), true),
        (XdsServer::drain, false),
        (|xds| xds.set_ready(true), false),
    ];
    for (step, expected) in steps {
        step(&xds);
        let mut health = HealthClient::new(xds.health());
        let reply = health.check(HealthCheckRequest::default()).await.unwrap();
        let is_serving = reply.get_ref().status() == ServingStatus::Serving;
        assert_eq!((xds.is_ready(), is_serving), (expected, expected));
    }
}

#[tokio::test]
async fn a_thousand_refused_clients_leave_nothing_behind() {
    /// Few enough for the usual limit of 1,024 open files.
    const BATCH: usize = 125;
    let warnings = Warnings::record();
    let xds = replica(b"1");
    xds.set_ready(false);
    let incoming = Incoming::bind("127.0.0.1:0").unwrap();
    let (address, connections) = (incoming.local_addr().unwrap(), incoming.connections());
    tokio::spawn(xds.serve(incoming).until(pending::<()>()));
    let tasks = || Handle::current().metrics().num_alive_tasks();
    let idle_tasks = tasks();

    for _ in 0..1000 / BATCH {
        let mut clients = JoinSet::new();
        for _ in 0..BATCH {
            clients.spawn(async move {
                let channel = connect(address).await.unwrap();
                let status = open(&channel).await.unwrap_err();
                assert_eq!(status.message(), "the server is not ready");
                channel
            });
        }
        // The clients keep their channels, so only the server can close the connections.
        let _channels = clients.join_all().await;
        let closed = || async { ensure(connections.open() == 0, "some are open") };
        eventually("no connection", TOO_LONG, closed).await.unwrap();
    }

    let ended = || async { ensure(tasks() == idle_tasks, format!("{} tasks", tasks())) };
    eventually("no task", TOO_LONG, ended).await.unwrap();
    // A slow machine can need more than the minute after which the line is repeated.
    let lines = warnings.take();
    assert!((1..=2).contains(&lines.len()), "{lines:#?}");
}

#[tokio::test]
async fn serving_after_the_shutdown_closes_the_port_and_logs_the_remedy() {
    let errors = Warnings::record_errors();
    let xds = replica(b"1");
    let first = xds.serve(Incoming::bind("127.0.0.1:0").unwrap());
    first.until(async {}).await.unwrap();
    errors.assert_none();

    let incoming = Incoming::bind("127.0.0.1:0").unwrap();
    // A connection in the backlog ends when the port closes.
    let mut early = TcpStream::connect(incoming.local_addr().unwrap())
        .await
        .unwrap();
    let second = xds.serve(incoming).until(pending::<()>());
    timeout(TOO_LONG, second).await.unwrap().unwrap();
    let read = timeout(TOO_LONG, early.read_u8()).await;
    read.unwrap().unwrap_err();
    errors.one_with("set_ready(false)");
}

#[tokio::test(start_paused = true)]
async fn a_loop_that_serves_after_the_shutdown_neither_spins_nor_floods_the_log() {
    let errors = Warnings::record_errors();
    let xds = replica(b"1");
    let serve = || xds.serve(Incoming::bind("127.0.0.1:0").unwrap());
    serve().until(async {}).await.unwrap();

    let terms = async {
        for _ in 0..100 {
            serve().until(pending::<()>()).await.unwrap();
        }
    };
    timeout(Duration::from_secs(1), terms).await.unwrap_err();
    errors.one_with("set_ready(false)");
}

#[tokio::test]
async fn dropping_the_future_closes_only_its_port_and_permits_another_call() {
    let source = TestSource::with_clusters(&[("a", b"1")]);
    let xds = server(&source);
    let incoming = Incoming::bind("127.0.0.1:0").unwrap();
    let address = incoming.local_addr().unwrap();
    let dropped = tokio::spawn(xds.serve(incoming).until(pending::<()>()));
    let mut ending = open(&connect(address).await.unwrap()).await.unwrap();
    let mut staying = open(&connect(serve(&xds)).await.unwrap()).await.unwrap();
    ending.accept().await.unwrap();
    staying.accept().await.unwrap();

    dropped.abort();
    ending.next().await.unwrap_err();
    source.publish(&[("a", b"2")]);
    assert_eq!(bodies(&staying.accept().await.unwrap()), [b"2"]);
    let again = connect(serve(&xds)).await.unwrap();
    assert_eq!(retry_until_served(&again).await, b"2");
}
