//! Hostile and broken clients.

use std::convert::Infallible;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::pin::Pin;
use std::time::Duration;

use bytes::{BufMut, Bytes};
use http_body_util::{BodyExt, StreamBody};
use hyper::body::Frame;
use portolan::core::TypeUrl;
use portolan::core::well_known::{CLUSTER, ENDPOINT, LISTENER, VIRTUAL_HOST};
use portolan::types::envoy::config::core::v3::Node;
use portolan::types::envoy::service::discovery::v3::{
    DeltaDiscoveryRequest, DiscoveryRequest, DiscoveryResponse,
};
use portolan::types::google::rpc::Status;
use portolan_tests::{Delta, Sotw, TestError};
use prost::Message;
use tokio::io::AsyncWriteExt;
use tokio::net::TcpSocket;
use tokio::sync::mpsc::{UnboundedSender, unbounded_channel};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, sleep_until, timeout};
use tokio_stream::StreamExt;
use tokio_stream::wrappers::UnboundedReceiverStream;
use tonic::body::Body;
use tonic::codegen::http::Request;
use tonic::transport::{Channel, Endpoint};
use tower::ServiceExt;

use crate::server::{FILES, Source};

/// The address of the attackers.
const FROM: IpAddr = IpAddr::V4(Ipv4Addr::new(127, 0, 0, 2));

const ADS: &str =
    "/envoy.service.discovery.v3.AggregatedDiscoveryService/StreamAggregatedResources";
const FETCH: &str = "/envoy.service.endpoint.v3.EndpointDiscoveryService/FetchEndpoints";

const MIB: usize = 1 << 20;

type Outcome = Result<(), TestError>;

/// One kind of client.
pub(crate) struct Attack {
    pub(crate) name: &'static str,
    pub(crate) about: &'static str,
    /// The most memory that the server may need for the full attack, in MiB.
    pub(crate) memory: u64,
    pub(crate) source: Source,
    pub(crate) run: fn(Target) -> Pin<Box<dyn Future<Output = Outcome> + Send>>,
}

pub(crate) const ALL: &[Attack] = &[
    attack(
        "versions",
        "2 reconnects that claim 199,000 resources each",
        900,
        |t| Box::pin(versions(t)),
    ),
    attack(
        "names",
        "10 subscriptions to 200,000 names each",
        1_500,
        |t| Box::pin(names(t)),
    ),
    attack(
        "unfinished",
        "40 requests of 32 MiB without their end",
        500,
        |t| Box::pin(unfinished(t)),
    ),
    attack("nodes", "4,000 streams of new nodes", 500, |t| {
        Box::pin(nodes(t))
    }),
    attack("ids", "node ids of 1 MB", 300, |t| Box::pin(ids(t))),
    attack(
        "idle",
        "more connections than the server has files",
        200,
        |t| Box::pin(idle(t, b"")),
    ),
    attack("prefaces", "the same with finished handshakes", 200, |t| {
        Box::pin(idle(t, b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"))
    }),
    attack("nacks", "NACKs with 4,000 bytes of text", 200, |t| {
        Box::pin(nacks(t))
    }),
    attack(
        "types",
        "unknown types with URLs of 1,000 bytes",
        200,
        |t| Box::pin(types(t)),
    ),
    attack(
        "on-demand",
        "subscriptions to ever new virtual hosts",
        500,
        |t| Box::pin(on_demand(t, 20, 1_000)),
    )
    .on_demand(),
    attack(
        "hosts",
        "the same with 90,000 virtual hosts per request",
        900,
        |t| Box::pin(on_demand(t, 2, 90_000)),
    )
    .on_demand(),
    attack(
        "fetches",
        "10 `Fetch` calls for 200,000 names each",
        1_500,
        |t| Box::pin(fetches(t)),
    ),
    attack(
        "padding",
        "requests with 16 million unknown fields",
        500,
        |t| Box::pin(padding(t)),
    ),
    attack("unread", "1,000 streams that read no response", 300, |t| {
        Box::pin(unread(t))
    }),
    attack("silent", "30,000 streams without a request", 700, |t| {
        Box::pin(silent(t))
    }),
    attack("resets", "streams that are reset at once", 200, |t| {
        Box::pin(resets(t))
    }),
    attack(
        "acks",
        "10,000 streams of a connection that ACK at once",
        700,
        |t| Box::pin(acks(t)),
    ),
];

const fn attack(
    name: &'static str,
    about: &'static str,
    memory: u64,
    run: fn(Target) -> Pin<Box<dyn Future<Output = Outcome> + Send>>,
) -> Attack {
    Attack {
        name,
        about,
        memory,
        source: Source::Translator,
        run,
    }
}

impl Attack {
    const fn on_demand(mut self) -> Self {
        self.source = Source::OnDemand;
        self
    }
}

/// The attacked server.
#[derive(Clone, Copy)]
pub(crate) struct Target {
    pub(crate) address: SocketAddr,
    /// The part of the full number of streams and names, in percent.
    pub(crate) percent: usize,
    /// The end of the attack.
    pub(crate) until: Instant,
}

impl Target {
    fn scaled(self, count: usize) -> usize {
        count * self.percent / 100
    }

    fn is_over(self) -> bool {
        Instant::now() >= self.until
    }

    /// Keeps the attack's streams until its end.
    async fn hold<T>(self, _streams: T) -> Outcome {
        sleep_until(self.until).await;
        Ok(())
    }

    async fn connect(self) -> Result<Channel, TestError> {
        Ok(self.endpoint()?.connect().await?)
    }

    fn endpoint(self) -> Result<Endpoint, TestError> {
        let endpoint = Endpoint::try_from(format!("http://{}", self.address))?;
        Ok(endpoint.local_address(Some(FROM)))
    }
}

fn node(id: impl Into<String>) -> Option<Node> {
    let id = id.into();
    Some(Node {
        cluster: id.clone(),
        id,
        ..Node::default()
    })
}

/// Text with this length that differs for each number.
fn text(number: usize, len: usize) -> String {
    let digits = number.to_string();
    "0".repeat(len.saturating_sub(digits.len())) + &digits
}

async fn versions(target: Target) -> Outcome {
    let claims = (0..target.scaled(199_000)).map(|number| (number.to_string(), text(number, 100)));
    let request = DeltaDiscoveryRequest {
        node: node("attacker"),
        type_url: CLUSTER.to_string(),
        initial_resource_versions: claims.collect(),
        ..DeltaDiscoveryRequest::default()
    };
    let channel = target.connect().await?;
    let mut streams = Vec::new();
    for _ in 0..2 {
        let stream = Delta::open(channel.clone(), "", &[]).await?;
        stream.requests.send(request.clone())?;
        streams.push(stream);
    }
    for stream in &mut streams {
        stream.next().await?;
    }
    target.hold(streams).await
}

fn many_names(target: Target) -> Bytes {
    let unknown = (1..target.scaled(200_000)).map(|number| text(number, 100));
    let names = unknown.chain(["service-0".to_owned()]);
    let request = DiscoveryRequest {
        node: node("attacker"),
        type_url: ENDPOINT.to_string(),
        resource_names: names.collect(),
        ..DiscoveryRequest::default()
    };
    framed(&request.encode_to_vec())
}

/// A message with its gRPC header.
fn framed(message: &[u8]) -> Bytes {
    let mut framed = vec![0];
    framed.put_u32(message.len() as u32);
    framed.extend(message);
    framed.into()
}

/// A call whose request stays open until this is dropped. Dropping only the response would not end the stream.
struct Call {
    response: Body,
    _request: UnboundedSender<Bytes>,
}

/// Starts a call that sends these bytes.
async fn call(channel: Channel, path: &str, bytes: Option<Bytes>) -> Result<Call, TestError> {
    let (_request, rest) = unbounded_channel();
    let parts = tokio_stream::iter(bytes).chain(UnboundedReceiverStream::new(rest));
    let parts = parts.map(|part| Ok::<_, Infallible>(Frame::data(part)));
    let request = Request::post(path).body(Body::new(StreamBody::new(parts)))?;
    let response = channel.oneshot(request).await?.into_body();
    Ok(Call { response, _request })
}

/// Sends a request on 10 connections at once. The server must answer each one.
async fn answered(target: Target, path: &str, request: Bytes) -> Outcome {
    let mut calls = Vec::new();
    for _ in 0..10 {
        calls.push(call(target.connect().await?, path, Some(request.clone())).await?);
    }
    for call in &mut calls {
        let frame = call.response.frame().await.ok_or("no response")??;
        frame.into_data().map_err(|status| format!("{status:?}"))?;
    }
    target.hold(calls).await
}

async fn names(target: Target) -> Outcome {
    answered(target, ADS, many_names(target)).await
}

async fn fetches(target: Target) -> Outcome {
    // A `Fetch` call waits only briefly for the translation of its group.
    let mut stream = Sotw::open(target.connect().await?, "attacker", &[LISTENER]).await?;
    stream.next().await?;
    answered(target, FETCH, many_names(target)).await
}

async fn padding(target: Target) -> Outcome {
    // Field 15 with the value 0.
    let mut message = b"\x78\0".repeat(target.scaled(16_000_000));
    let request = DiscoveryRequest {
        node: node("attacker"),
        type_url: LISTENER.to_string(),
        ..DiscoveryRequest::default()
    };
    request.encode(&mut message)?;
    answered(target, ADS, framed(&message)).await
}

async fn unfinished(target: Target) -> Outcome {
    let begin = framed(&vec![0; 32 * MIB]).slice(..target.scaled(31 * MIB));
    let mut calls = Vec::new();
    for _ in 0..40 {
        calls.push(call(target.connect().await?, ADS, Some(begin.clone())).await?);
    }
    target.hold(calls).await
}

async fn unread(target: Target) -> Outcome {
    let mut first = Sotw::open(target.connect().await?, "attacker", &[CLUSTER]).await?;
    first.next().await?;
    let endpoint = target.endpoint()?.initial_stream_window_size(0);
    let channel = endpoint.connect().await?;
    let mut streams = Vec::new();
    for _ in 0..target.scaled(1_000) {
        streams.push(Sotw::open(channel.clone(), "attacker", &[CLUSTER]).await?);
    }
    target.hold(streams).await
}

async fn silent(target: Target) -> Outcome {
    let mut calls = Vec::new();
    for _ in 0..10 {
        let channel = target.connect().await?;
        for _ in 0..target.scaled(3_000) {
            calls.push(call(channel.clone(), ADS, None).await?);
        }
    }
    target.hold(calls).await
}

async fn nodes(target: Target) -> Outcome {
    let mut streams = JoinSet::new();
    for connection in 0..4 {
        let ids = 0..target.scaled(1_000);
        let ids = ids.map(move |stream| format!("small-{connection}-{stream}"));
        // From the address of the well-behaved clients.
        let channel = portolan_tests::connect(target.address).await?;
        streams.spawn(async move { open_all(&channel, ids).await });
    }
    let streams: Result<Vec<_>, _> = streams.join_all().await.into_iter().collect();
    target.hold(streams?).await
}

/// Opens streams with these node ids at once, and reads their first responses.
async fn open_all(
    channel: &Channel,
    ids: impl Iterator<Item = String>,
) -> Result<Vec<(DiscoveryResponse, Sotw)>, TestError> {
    let mut opening = JoinSet::new();
    for id in ids {
        let channel = channel.clone();
        opening.spawn(async move {
            let mut stream = Sotw::open(channel, &id, &[LISTENER]).await?;
            Ok::<_, TestError>((stream.next().await?, stream))
        });
    }
    let mut streams = Vec::new();
    while let Some(opened) = opening.join_next().await {
        streams.push(opened??);
    }
    Ok(streams)
}

async fn ids(target: Target) -> Outcome {
    let channel = target.connect().await?;
    let mut number = 0;
    while !target.is_over() {
        number += 1;
        let id = text(number, 1_000_000);
        if let Ok(mut stream) = Sotw::open(channel.clone(), &id, &[CLUSTER]).await {
            drop(stream.next().await);
        }
    }
    Ok(())
}

async fn idle(target: Target, preface: &[u8]) -> Outcome {
    let mut connections = Vec::new();
    for _ in 0..2 * FILES {
        let socket = TcpSocket::new_v4()?;
        socket.bind((FROM, 0).into())?;
        let mut connection = socket.connect(target.address).await?;
        // The server may have closed the connection.
        let _ = connection.write_all(preface).await;
        connections.push(connection);
    }
    target.hold(connections).await
}

async fn nacks(target: Target) -> Outcome {
    let mut stream = Sotw::open(target.connect().await?, "", &[]).await?;
    let mut request = DiscoveryRequest {
        node: node("attacker"),
        type_url: ENDPOINT.to_string(),
        ..DiscoveryRequest::default()
    };
    let forged = Status {
        code: 3,
        message: "\x1b[31m\n2026-01-01 ERROR forged ".repeat(130),
        details: Vec::new(),
    };
    let mut number = 0;
    while !target.is_over() {
        // The server answers each new subscription.
        number += 1;
        request.resource_names = vec![format!("service-{}", number % 2)];
        stream.requests.send(request.clone())?;
        request.response_nonce = stream.next().await?.nonce;
        request.error_detail = Some(forged.clone());
    }
    Ok(())
}

async fn types(target: Target) -> Outcome {
    let channel = target.connect().await?;
    let mut number = 0;
    while !target.is_over() {
        number += 100;
        let types = (number..number + 100).map(|number| TypeUrl::from(text(number, 1_000)));
        let types: Vec<_> = types.collect();
        if let Ok(mut stream) = Sotw::open(channel.clone(), "attacker", &types).await {
            drop(stream.next().await);
        }
    }
    Ok(())
}

async fn on_demand(target: Target, streams: usize, hosts: usize) -> Outcome {
    let channel = target.connect().await?;
    let mut nodes = JoinSet::new();
    for node in 0..streams {
        nodes.spawn(change_hosts(
            target,
            channel.clone(),
            format!("attacker-{node}"),
            target.scaled(hosts),
        ));
    }
    while let Some(ended) = nodes.join_next().await {
        ended??;
    }
    Ok(())
}

/// Replaces all subscribed virtual hosts by new ones after each response.
async fn change_hosts(target: Target, channel: Channel, node: String, count: usize) -> Outcome {
    let mut stream = Delta::open(channel, &node, &[CLUSTER]).await?;
    let (mut number, mut former) = (0, Vec::new());
    while !target.is_over() {
        stream.next().await?;
        let hosts = number..number + count;
        number = hosts.end;
        let hosts: Vec<_> = hosts.map(|at| format!("r/{}", text(at, 100))).collect();
        stream.requests.send(DeltaDiscoveryRequest {
            type_url: VIRTUAL_HOST.to_string(),
            resource_names_subscribe: hosts.clone(),
            resource_names_unsubscribe: std::mem::replace(&mut former, hosts),
            ..DeltaDiscoveryRequest::default()
        })?;
    }
    Ok(())
}

async fn resets(target: Target) -> Outcome {
    while !target.is_over() {
        // The server closes a connection with too many resets.
        let channel = target.connect().await?;
        while !target.is_over()
            && Sotw::open(channel.clone(), "attacker", &[CLUSTER])
                .await
                .is_ok()
        {}
    }
    Ok(())
}

async fn acks(target: Target) -> Outcome {
    let ids = std::iter::repeat_n("fleet".to_owned(), target.scaled(10_000));
    let mut streams = open_all(&target.connect().await?, ids).await?;
    for (response, stream) in &streams {
        stream.ack(response);
    }
    sleep(Duration::from_secs(1)).await;
    for (_, stream) in &mut streams {
        // Nothing was published, so every message is an error.
        if let Ok(ended) = timeout(Duration::ZERO, stream.next()).await {
            return Err(format!("an idle stream received {ended:?}").into());
        }
    }
    Ok(())
}
