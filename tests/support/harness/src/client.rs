//! An xDS client for aggregated streams. The test decides about each request.

use std::collections::BTreeMap;
use std::fmt::{self, Debug, Display};
use std::pin::Pin;
use std::time::Duration;

use portolan_core::TypeUrl;
use portolan_resources::build;
use portolan_types::envoy::config::core::v3::Node;
use portolan_types::envoy::service::discovery::v3::{
    DeltaDiscoveryRequest, DeltaDiscoveryResponse, DiscoveryRequest, DiscoveryResponse,
};
use portolan_types::google::rpc;
use prost::Message;
use tokio::sync::mpsc::{UnboundedSender, unbounded_channel};
use tokio::time::timeout;
use tokio_stream::StreamExt as _;
use tokio_stream::wrappers::UnboundedReceiverStream;
use tonic::body::Body;
use tonic::client::{Grpc, GrpcService};
use tonic::codegen::http::uri::PathAndQuery;
use tonic::codegen::{Body as HttpBody, Bytes, StdError};
use tonic::transport::server::TcpConnectInfo;
use tonic::transport::{Channel, Endpoint};
use tonic::{Code, Status};
use tonic_prost::ProstCodec;

use crate::TestError;

/// Reached only if something hangs.
const TIMEOUT: Duration = Duration::from_mins(1);

/// Opens a connection without TLS.
pub async fn connect(server: impl Display) -> Result<Channel, TestError> {
    let endpoint = Endpoint::try_from(format!("http://{server}"))?;
    Ok(endpoint.connect().await?)
}

/// A connection, or the services of a server in this process.
pub trait Transport:
    GrpcService<Body, ResponseBody: HttpBody<Data = Bytes, Error: Into<StdError>> + Send + 'static>
{
}

impl<T> Transport for T where
    T: GrpcService<
            Body,
            ResponseBody: HttpBody<Data = Bytes, Error: Into<StdError>> + Send + 'static,
        >
{
}

/// The client's end of an aggregated stream.
#[derive(Debug)]
pub struct Stream<Q: Request> {
    /// Sends any request. Dropping it half-closes the stream.
    pub requests: UnboundedSender<Q>,
    /// Receives responses.
    pub responses: Responses<Q::Response>,
    node: Node,
    /// The last subscription of each type, which each SotW request must repeat.
    names: BTreeMap<String, Vec<String>>,
}

/// A SotW stream.
pub type Sotw = Stream<DiscoveryRequest>;

/// A delta stream.
pub type Delta = Stream<DeltaDiscoveryRequest>;

impl<Q: Request> Stream<Q> {
    /// Opens a stream with a wildcard for each of these types. `node` is the ID and the cluster of the node.
    pub async fn open(
        transport: impl Transport,
        node: &str,
        types: &[TypeUrl],
    ) -> Result<Self, Status> {
        Self::open_as(transport, build::node(node, node), types).await
    }

    /// Like [`open`](Self::open), with any node.
    pub async fn open_as(
        transport: impl Transport,
        node: Node,
        types: &[TypeUrl],
    ) -> Result<Self, Status> {
        Self::open_at(transport, Q::PATH, node, types).await
    }

    /// Like [`open_as`](Self::open_as), with the method of any discovery service.
    pub async fn open_at(
        transport: impl Transport,
        path: &'static str,
        node: Node,
        types: &[TypeUrl],
    ) -> Result<Self, Status> {
        let (requests, outbound) = unbounded_channel();
        for type_url in types {
            let _ = requests.send(Q::subscription(&node, type_url, Vec::new()));
        }
        let mut grpc = Grpc::new(transport);
        let ready = grpc.ready().await.map_err(Into::into);
        ready.map_err(Status::from_error)?;
        let mut outbound = tonic::Request::new(UnboundedReceiverStream::new(outbound));
        // A server in this process then sees a local client without an address, as on a Unix socket of its `Incoming`.
        outbound.extensions_mut().insert(TcpConnectInfo {
            local_addr: Some(([127, 0, 0, 1], 0).into()),
            remote_addr: None,
        });
        let path = PathAndQuery::from_static(path);
        let codec = ProstCodec::<Q, Q::Response>::default();
        let responses = grpc.streaming(outbound, path, codec).await?.into_inner();
        Ok(Self {
            requests,
            responses: Responses(Box::pin(responses)),
            node,
            names: BTreeMap::new(),
        })
    }

    /// Reads responses in a task, as a connection does. Without a connection, the server reads requests only while the
    /// client reads responses.
    #[must_use]
    pub fn reading_ahead(mut self) -> Self {
        let (sender, receiver) = unbounded_channel();
        let ahead = Responses(Box::pin(UnboundedReceiverStream::new(receiver)));
        let Responses(mut responses) = std::mem::replace(&mut self.responses, ahead);
        tokio::spawn(async move {
            while let Some(response) = responses.next().await
                && sender.send(response).is_ok()
            {}
        });
        self
    }

    /// Subscribes to names. In SotW, they replace the earlier names of the type.
    pub fn subscribe(&mut self, type_url: &TypeUrl, names: &[&str]) {
        let names: Vec<_> = names.iter().map(|&name| name.to_owned()).collect();
        self.names.insert(type_url.to_string(), names.clone());
        self.send(Q::subscription(&self.node, type_url, names));
    }

    /// The next response, or the status with which the stream ended, which may be `Ok`.
    ///
    /// # Panics
    /// If there is no response for a minute.
    pub async fn next(&mut self) -> Result<Q::Response, Status> {
        let message = timeout(TIMEOUT, self.responses.message()).await;
        let message = message.expect("nothing is sent")?;
        message.ok_or_else(|| Status::ok("ended"))
    }

    /// Like [`next`](Self::next), and ACKs the response.
    pub async fn accept(&mut self) -> Result<Q::Response, Status> {
        self.next().await.inspect(|response| self.ack(response))
    }

    /// ACKs a response.
    pub fn ack(&self, response: &Q::Response) {
        self.answer(response, None);
    }

    /// NACKs a response.
    pub fn nack(&self, response: &Q::Response, message: &str) {
        self.answer(response, Some(message));
    }

    /// NACKs a response if there is an error, and otherwise ACKs it.
    pub fn answer(&self, response: &Q::Response, error: Option<&str>) {
        let error = error.map(|message| rpc::Status {
            code: Code::InvalidArgument.into(),
            message: message.to_owned(),
            details: Vec::new(),
        });
        self.send(Q::answer(response, &self.names, error));
    }

    fn send(&self, request: Q) {
        // After the server has ended the stream, it no longer receives requests. `next` returns the status.
        let _ = self.requests.send(request);
    }
}

impl Delta {
    /// ACKs the next response, and returns the sorted names of its resources.
    ///
    /// # Panics
    /// If the stream ends.
    pub async fn accept_names(&mut self) -> Vec<String> {
        let resources = self.accept().await.expect("a response").resources;
        let mut names: Vec<_> = resources.into_iter().map(|one| one.name).collect();
        names.sort_unstable();
        names
    }
}

/// The responses of a [`Stream`].
pub struct Responses<R>(Pin<Box<dyn tokio_stream::Stream<Item = Result<R, Status>> + Send + Sync>>);

impl<R> Responses<R> {
    /// Waits for the next response without a time limit. `None` if the stream ended with `Ok`.
    pub async fn message(&mut self) -> Result<Option<R>, Status> {
        self.0.next().await.transpose()
    }
}

impl<R> Debug for Responses<R> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Responses")
    }
}

/// The request of a protocol variant.
pub trait Request: Message + Sized + 'static {
    /// The response of this variant.
    type Response: Message + Debug + Default + 'static;

    /// The method of the aggregated service.
    const PATH: &str;

    /// A request that subscribes to these names.
    fn subscription(node: &Node, type_url: &TypeUrl, names: Vec<String>) -> Self;

    /// An ACK, or with an error a NACK. `names` are the subscriptions by type.
    fn answer(
        response: &Self::Response,
        names: &BTreeMap<String, Vec<String>>,
        error: Option<rpc::Status>,
    ) -> Self;
}

impl Request for DiscoveryRequest {
    type Response = DiscoveryResponse;

    const PATH: &str =
        "/envoy.service.discovery.v3.AggregatedDiscoveryService/StreamAggregatedResources";

    fn subscription(node: &Node, type_url: &TypeUrl, names: Vec<String>) -> Self {
        Self {
            node: Some(node.clone()),
            type_url: type_url.to_string(),
            resource_names: names,
            ..Self::default()
        }
    }

    fn answer(
        response: &DiscoveryResponse,
        names: &BTreeMap<String, Vec<String>>,
        error: Option<rpc::Status>,
    ) -> Self {
        let version = error.is_none().then(|| response.version_info.clone());
        Self {
            version_info: version.unwrap_or_default(),
            type_url: response.type_url.clone(),
            resource_names: names.get(&response.type_url).cloned().unwrap_or_default(),
            response_nonce: response.nonce.clone(),
            error_detail: error,
            ..Self::default()
        }
    }
}

impl Request for DeltaDiscoveryRequest {
    type Response = DeltaDiscoveryResponse;

    const PATH: &str =
        "/envoy.service.discovery.v3.AggregatedDiscoveryService/DeltaAggregatedResources";

    fn subscription(node: &Node, type_url: &TypeUrl, names: Vec<String>) -> Self {
        Self {
            node: Some(node.clone()),
            type_url: type_url.to_string(),
            resource_names_subscribe: names,
            ..Self::default()
        }
    }

    fn answer(
        response: &DeltaDiscoveryResponse,
        _: &BTreeMap<String, Vec<String>>,
        error: Option<rpc::Status>,
    ) -> Self {
        Self {
            type_url: response.type_url.clone(),
            response_nonce: response.nonce.clone(),
            error_detail: error,
            ..Self::default()
        }
    }
}
