//! Requests to the admin services of other replicas.

use std::error::Error;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use axum::body::{Body, Bytes, to_bytes};
use axum::extract::Request;
use axum::response::IntoResponse;
use http::{HeaderMap, HeaderValue, StatusCode, Uri, header};
use portolan_types::envoy::service::status::v3::client_status_discovery_service_client::ClientStatusDiscoveryServiceClient;
use portolan_types::envoy::service::status::v3::{ClientConfig, ClientStatusRequest};
use tokio::time::timeout;
use tonic::Status;
use tonic::metadata::MetadataMap;
use tonic::transport::{Channel, Endpoint};
use tower::ServiceExt as _;

use crate::Token;
use crate::reply::{Problem, json};

/// How long a replica can take to list its nodes. The list of the fleet waits for the slowest replica.
const LIST_TIMEOUT: Duration = Duration::from_secs(3);
/// How long a replica can take for other requests, which wait for its streams. Keep it below the CLI's `READ_TIMEOUT`.
const TIMEOUT: Duration = Duration::from_secs(30);
/// The size of a response.
const MAX_BYTES: usize = 256 * 1024 * 1024;

/// Another replica of the control plane, see [`Admin::with_replicas`](crate::Admin::with_replicas). Clones share a
/// connection.
#[derive(Clone, Debug)]
pub struct Replica(Arc<Connection>);

#[derive(Clone, Debug)]
struct Connection {
    name: Arc<str>,
    channel: Channel,
    token: Option<Token>,
}

impl Replica {
    /// A replica whose admin service has this address, for example `http://10.0.0.2:18001`. The first request opens the
    /// connection.
    ///
    /// # Errors
    /// Returns an error if the address is not a URI.
    ///
    /// # Panics
    /// Panics outside of a Tokio runtime.
    pub fn new(
        name: impl Into<Arc<str>>,
        address: impl Into<String>,
    ) -> Result<Self, tonic::transport::Error> {
        let endpoint = Endpoint::from_shared(address.into())?
            .connect_timeout(LIST_TIMEOUT)
            .http2_keep_alive_interval(LIST_TIMEOUT)
            .keep_alive_timeout(2 * LIST_TIMEOUT);
        Ok(Self::from_channel(name, endpoint.connect_lazy()))
    }

    /// A replica behind a channel of your own, for example with mutual TLS. The replica must serve
    /// [`Admin::routes`](crate::Admin::routes) with HTTP/2, and without a prefix of the path.
    pub fn from_channel(name: impl Into<Arc<str>>, channel: Channel) -> Self {
        Self(Arc::new(Connection {
            name: name.into(),
            channel,
            token: None,
        }))
    }

    /// The name of the replica in responses.
    #[must_use]
    pub fn name(&self) -> &str {
        &self.0.name
    }

    /// Whether the admin service answers, if only to ask for a token.
    #[doc(hidden)]
    pub async fn is_running(&self) -> bool {
        let mut request = Request::new(Body::empty());
        *request.uri_mut() = Uri::from_static("/api/v1/progress?node=");
        let response = self.send(request, LIST_TIMEOUT).await;
        // The address of a deleted pod can pass to another server.
        matches!(response, Ok((StatusCode::OK | StatusCode::UNAUTHORIZED, _)))
    }

    /// The replica's own nodes as JSON, or the reason why it is unreachable.
    pub(crate) async fn nodes(&self) -> Result<Bytes, String> {
        self.get("/api/v1/fleet").await
    }

    /// The body of a quick response, or the reason why the replica is unreachable.
    pub(crate) async fn get(&self, path: &str) -> Result<Bytes, String> {
        let mut request = Request::new(Body::empty());
        *request.uri_mut() = path.parse::<Uri>().map_err(|error| error.to_string())?;
        match self.send(request, LIST_TIMEOUT).await? {
            (StatusCode::OK, body) => Ok(body),
            (status, _) => Err(format!("HTTP status {status}")),
        }
    }

    pub(crate) async fn forward(
        &self,
        request: Request,
    ) -> Result<impl IntoResponse + use<>, Problem> {
        let response = self.send(request, TIMEOUT).await;
        let (status, body) = response.map_err(|error| Problem::busy(self.unreachable(&error)))?;
        Ok((status, json(body)))
    }

    /// The CSDS entries of the replica's own nodes.
    pub(crate) async fn client_status(
        &self,
        request: ClientStatusRequest,
    ) -> Result<Vec<ClientConfig>, Status> {
        let client = ClientStatusDiscoveryServiceClient::new(self.0.channel.clone());
        let mut client = client.max_decoding_message_size(MAX_BYTES);
        let mut request = tonic::Request::new(request);
        *request.metadata_mut() = MetadataMap::from_headers(self.headers());
        let response = timeout(TIMEOUT, client.fetch_client_status(request)).await;
        let response = response.map_err(|_| Status::deadline_exceeded(no_answer(TIMEOUT)))?;
        Ok(response?.into_inner().config)
    }

    pub(crate) fn unreachable(&self, reason: &str) -> String {
        format!("replica {} is unreachable: {reason}", self.name())
    }

    fn headers(&self) -> HeaderMap {
        let mut headers = Scope::replica_headers();
        headers.extend(
            self.0
                .token
                .iter()
                .map(|token| (header::AUTHORIZATION, token.authorization())),
        );
        headers
    }

    async fn send(
        &self,
        mut request: Request,
        limit: Duration,
    ) -> Result<(StatusCode, Bytes), String> {
        // The credentials of the caller remain on this replica.
        *request.headers_mut() = self.headers();
        let request = request.map(tonic::body::Body::new);
        let exchange = async {
            let response = self.0.channel.clone().oneshot(request).await;
            let (head, body) = response.map_err(|error| cause(&error))?.into_parts();
            let body = to_bytes(Body::new(body), MAX_BYTES).await;
            Ok((head.status, body.map_err(|error| cause(&error))?))
        };
        timeout(limit, exchange)
            .await
            .map_err(|_| no_answer(limit))?
    }
}

fn no_answer(limit: Duration) -> String {
    format!("no response within {} s", limit.as_secs())
}

/// The innermost cause of an error. The outer ones only read "transport error".
fn cause(error: &dyn Error) -> String {
    error.source().map_or_else(|| error.to_string(), cause)
}

/// The user's function that lists the replicas.
#[derive(Clone)]
pub(crate) struct Replicas(pub(crate) Arc<dyn Fn() -> Vec<Replica> + Send + Sync>);

impl Replicas {
    /// The same replicas, whose requests have this token.
    pub(crate) fn with_token(&self, token: Option<Token>) -> Self {
        let list = Arc::clone(&self.0);
        let with_token = move |mut replica: Replica| {
            Arc::make_mut(&mut replica.0).token.clone_from(&token);
            replica
        };
        Self(Arc::new(move || {
            list().into_iter().map(&with_token).collect()
        }))
    }

    /// The replicas with another name, ordered by name.
    pub(crate) fn except(&self, name: Option<&str>) -> Vec<Replica> {
        let mut replicas = (self.0)();
        replicas.retain(|replica| Some(replica.name()) != name);
        replicas.sort_by(|a, b| a.name().cmp(b.name()));
        replicas.dedup_by(|a, b| a.name() == b.name());
        replicas
    }
}

impl fmt::Debug for Replicas {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Replicas").finish_non_exhaustive()
    }
}

/// The nodes that a request covers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Scope {
    Fleet,
    /// Only the nodes of this replica. All requests between replicas have this scope, so they cannot loop.
    Replica,
}

impl Scope {
    const HEADER: &str = "portolan-scope";
    const REPLICA: &str = "replica";

    pub(crate) fn of(headers: &HeaderMap) -> Self {
        match headers.get(Self::HEADER) {
            Some(scope) if scope == Self::REPLICA => Self::Replica,
            _ => Self::Fleet,
        }
    }

    fn replica_headers() -> HeaderMap {
        let mut headers = HeaderMap::new();
        headers.insert(Self::HEADER, HeaderValue::from_static(Self::REPLICA));
        headers
    }
}
