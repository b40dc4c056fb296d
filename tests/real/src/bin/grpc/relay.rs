//! The connection to the control plane. It adds latency, and can reorder the client's requests.

use std::collections::BTreeMap;
use std::net::{Ipv4Addr, SocketAddr};
use std::pin::Pin;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, UNIX_EPOCH};

use portolan::types::envoy::config::endpoint::v3::ClusterLoadAssignment;
use portolan::types::envoy::service::discovery::v3::aggregated_discovery_service_client::AggregatedDiscoveryServiceClient;
use portolan::types::envoy::service::discovery::v3::aggregated_discovery_service_server::{
    AggregatedDiscoveryService, AggregatedDiscoveryServiceServer,
};
use portolan::types::envoy::service::discovery::v3::{
    DeltaDiscoveryRequest, DeltaDiscoveryResponse, DiscoveryRequest, DiscoveryResponse,
};
use portolan_tests::TestError;
use tokio::net::TcpListener;
use tokio::sync::mpsc;
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep, timeout_at};
use tokio_stream::Stream;
use tokio_stream::wrappers::UnboundedReceiverStream;
use tonic::transport::server::TcpIncoming;
use tonic::transport::{Channel, Endpoint, Server};
use tonic::{Request, Response, Status, Streaming};

/// How long the first requests of a stream are collected. Clients send them together.
const FIRST: Duration = Duration::from_millis(100);

/// The pause between two reordered requests, so that the server answers one before it reads the next.
const APART: Duration = Duration::from_millis(50);

/// When the endpoints of each cluster were first forwarded to the client, since the Unix epoch.
type EndpointTimes = Arc<Mutex<BTreeMap<String, Duration>>>;

/// Forwards aggregated streams. Stops when dropped.
#[derive(Debug)]
pub(crate) struct Relay {
    pub(crate) address: SocketAddr,
    endpoints: EndpointTimes,
    task: JoinHandle<()>,
}

impl Relay {
    /// Forwards messages after `latency`, in both directions.
    pub(crate) async fn start(server: SocketAddr, latency: Duration) -> Result<Self, TestError> {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await?;
        let address = listener.local_addr()?;
        let incoming = TcpIncoming::from(listener).with_nodelay(Some(true));
        let server = Endpoint::from_shared(format!("http://{server}"))?.connect_lazy();
        let endpoints = EndpointTimes::default();
        let relay = AggregatedDiscoveryServiceServer::new(Streams {
            server,
            latency,
            endpoints: Arc::clone(&endpoints),
        });
        let serve = Server::builder()
            .add_service(relay)
            .serve_with_incoming(incoming);
        let task = tokio::spawn(async move { drop(serve.await) });
        Ok(Self {
            address,
            endpoints,
            task,
        })
    }

    /// When the client was first sent endpoints of this cluster, since the Unix epoch.
    pub(crate) fn sent_endpoints(&self, cluster: &str) -> Option<Duration> {
        lock(&self.endpoints).get(cluster).copied()
    }
}

impl Drop for Relay {
    fn drop(&mut self) {
        self.task.abort();
    }
}

struct Streams {
    server: Channel,
    latency: Duration,
    endpoints: EndpointTimes,
}

type Answers<T> = Pin<Box<dyn Stream<Item = Result<T, Status>> + Send>>;

#[tonic::async_trait]
impl AggregatedDiscoveryService for Streams {
    type StreamAggregatedResourcesStream = Answers<DiscoveryResponse>;
    type DeltaAggregatedResourcesStream = Answers<DeltaDiscoveryResponse>;

    async fn stream_aggregated_resources(
        &self,
        request: Request<Streaming<DiscoveryRequest>>,
    ) -> Result<Response<Self::StreamAggregatedResourcesStream>, Status> {
        let (requests, outbound) = mpsc::unbounded_channel();
        tokio::spawn(clusters_first(request.into_inner(), requests, self.latency));
        let mut server = AggregatedDiscoveryServiceClient::new(self.server.clone());
        let outbound = UnboundedReceiverStream::new(outbound);
        let inbound = server.stream_aggregated_resources(outbound).await?;
        let (responses, answers) = mpsc::unbounded_channel();
        let endpoints = Arc::clone(&self.endpoints);
        tokio::spawn(late(
            inbound.into_inner(),
            responses,
            self.latency,
            endpoints,
        ));
        Ok(Response::new(Box::pin(UnboundedReceiverStream::new(
            answers,
        ))))
    }

    async fn delta_aggregated_resources(
        &self,
        _: Request<Streaming<DeltaDiscoveryRequest>>,
    ) -> Result<Response<Self::DeltaAggregatedResourcesStream>, Status> {
        Err(Status::unimplemented("gRPC clients do not use it"))
    }
}

/// Forwards the first requests of a stream in the order clusters, endpoints, listeners, routes. A reconnecting client
/// sends them in any order, and this one loses the most calls if the server does not take care.
async fn clusters_first(
    mut requests: Streaming<DiscoveryRequest>,
    server: mpsc::UnboundedSender<DiscoveryRequest>,
    latency: Duration,
) {
    let until = Instant::now() + FIRST;
    let mut first = Vec::new();
    while let Ok(Ok(Some(request))) = timeout_at(until, requests.message()).await {
        first.push(request);
    }
    let node = first.iter_mut().find_map(|request| request.node.take());
    first.sort_by(|a, b| a.type_url.cmp(&b.type_url));
    if let Some(first) = first.first_mut() {
        first.node = node;
    }
    for request in first {
        let _ = server.send(request);
        sleep(APART).await;
    }
    while let Ok(Some(request)) = requests.message().await {
        sleep(latency).await;
        if server.send(request).is_err() {
            return;
        }
    }
}

async fn late(
    mut responses: Streaming<DiscoveryResponse>,
    client: mpsc::UnboundedSender<Result<DiscoveryResponse, Status>>,
    latency: Duration,
    endpoints: EndpointTimes,
) {
    loop {
        let response = responses.message().await.transpose();
        sleep(latency).await;
        if let Some(Ok(response)) = &response {
            note_endpoints(response, &endpoints);
        }
        match response {
            Some(response) if client.send(response.clone()).is_ok() && response.is_ok() => {}
            _ => return,
        }
    }
}

/// Called before the client can have the response.
fn note_endpoints(response: &DiscoveryResponse, endpoints: &EndpointTimes) {
    let resources = response.resources.iter();
    let assignments = resources.filter_map(|any| any.unpack::<ClusterLoadAssignment>().ok());
    for assignment in assignments {
        let now = UNIX_EPOCH.elapsed().unwrap_or_default();
        let mut endpoints = lock(endpoints);
        endpoints.entry(assignment.cluster_name).or_insert(now);
    }
}

fn lock(endpoints: &EndpointTimes) -> MutexGuard<'_, BTreeMap<String, Duration>> {
    endpoints.lock().unwrap_or_else(PoisonError::into_inner)
}
