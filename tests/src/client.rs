use std::time::Duration;

use portolan::core::TypeUrl;
use portolan::types::envoy::config::core::v3::Node;
use portolan::types::envoy::service::discovery::v3::aggregated_discovery_service_client::AggregatedDiscoveryServiceClient;
use portolan::types::envoy::service::discovery::v3::{
    DeltaDiscoveryRequest, DeltaDiscoveryResponse, DiscoveryRequest, DiscoveryResponse,
};
use tokio::sync::mpsc::{UnboundedSender, unbounded_channel};
use tokio::time::timeout;
use tokio_stream::wrappers::UnboundedReceiverStream;
use tonic::body::Body;
use tonic::client::GrpcService;
use tonic::codegen::{Body as HttpBody, Bytes, StdError};
use tonic::{Status, Streaming};

/// Reached only if something hangs.
const TIMEOUT: Duration = Duration::from_secs(60);

/// The client's end of an aggregated stream, for tests that send requests themselves.
#[derive(Debug)]
#[expect(clippy::exhaustive_structs, reason = "tests take it apart")]
pub struct Stream<Q, R> {
    /// Sends requests.
    pub requests: UnboundedSender<Q>,
    /// Receives responses.
    pub responses: Streaming<R>,
}

/// A SotW stream.
pub type Sotw = Stream<DiscoveryRequest, DiscoveryResponse>;

/// A delta stream.
pub type Delta = Stream<DeltaDiscoveryRequest, DeltaDiscoveryResponse>;

impl<Q, R> Stream<Q, R> {
    /// The next response, or the status of the stream.
    ///
    /// # Errors
    /// The status with which the stream ended, which may be `Ok`.
    ///
    /// # Panics
    /// If there is no response for a minute.
    pub async fn next(&mut self) -> Result<R, Status> {
        let message = timeout(TIMEOUT, self.responses.message()).await;
        let message = message.expect("nothing is sent")?;
        message.ok_or_else(|| Status::ok("ended"))
    }
}

impl Sotw {
    /// Opens a stream with a wildcard for each of these types. `node` is the ID and the cluster of the node.
    ///
    /// # Errors
    /// The status of the call.
    pub async fn open<T>(transport: T, node: &str, types: &[TypeUrl]) -> Result<Self, Status>
    where
        T: GrpcService<Body>,
        T::Error: Into<StdError>,
        T::ResponseBody: HttpBody<Data = Bytes> + Send + 'static,
        <T::ResponseBody as HttpBody>::Error: Into<StdError> + Send,
    {
        let (requests, outbound) = queue(types, |type_url| DiscoveryRequest {
            node: self::node(node),
            type_url,
            ..DiscoveryRequest::default()
        });
        let mut client = AggregatedDiscoveryServiceClient::new(transport);
        let responses = client
            .stream_aggregated_resources(outbound)
            .await?
            .into_inner();
        Ok(Self {
            requests,
            responses,
        })
    }

    /// ACKs a response.
    pub fn ack(&self, response: &DiscoveryResponse) {
        // After the server has ended the stream, it no longer receives requests.
        let _ = self.requests.send(DiscoveryRequest {
            version_info: response.version_info.clone(),
            type_url: response.type_url.clone(),
            response_nonce: response.nonce.clone(),
            ..DiscoveryRequest::default()
        });
    }

    /// NACKs a response.
    pub fn nack(&self, response: &DiscoveryResponse) {
        let _ = self.requests.send(DiscoveryRequest {
            type_url: response.type_url.clone(),
            response_nonce: response.nonce.clone(),
            error_detail: Some(Default::default()),
            ..DiscoveryRequest::default()
        });
    }
}

impl Delta {
    /// Opens a stream with a wildcard for each of these types. `node` is the ID and the cluster of the node.
    ///
    /// # Errors
    /// The status of the call.
    pub async fn open<T>(transport: T, node: &str, types: &[TypeUrl]) -> Result<Self, Status>
    where
        T: GrpcService<Body>,
        T::Error: Into<StdError>,
        T::ResponseBody: HttpBody<Data = Bytes> + Send + 'static,
        <T::ResponseBody as HttpBody>::Error: Into<StdError> + Send,
    {
        let (requests, outbound) = queue(types, |type_url| DeltaDiscoveryRequest {
            node: self::node(node),
            type_url,
            ..DeltaDiscoveryRequest::default()
        });
        let mut client = AggregatedDiscoveryServiceClient::new(transport);
        let responses = client
            .delta_aggregated_resources(outbound)
            .await?
            .into_inner();
        Ok(Self {
            requests,
            responses,
        })
    }

    /// ACKs a response.
    pub fn ack(&self, response: &DeltaDiscoveryResponse) {
        // After the server has ended the stream, it no longer receives requests.
        let _ = self.requests.send(DeltaDiscoveryRequest {
            type_url: response.type_url.clone(),
            response_nonce: response.nonce.clone(),
            ..DeltaDiscoveryRequest::default()
        });
    }
}

/// A queue of requests, which starts with one for each type.
fn queue<Q>(
    types: &[TypeUrl],
    first: impl Fn(String) -> Q,
) -> (UnboundedSender<Q>, UnboundedReceiverStream<Q>) {
    let (requests, outbound) = unbounded_channel();
    for type_url in types {
        let _ = requests.send(first(type_url.to_string()));
    }
    (requests, UnboundedReceiverStream::new(outbound))
}

fn node(id: &str) -> Option<Node> {
    Some(Node {
        id: id.to_owned(),
        cluster: id.to_owned(),
        ..Node::default()
    })
}
