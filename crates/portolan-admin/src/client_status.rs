//! The client status discovery service (CSDS): the resources of all nodes, for tools that speak gRPC.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::{Duration, SystemTime};

use axum::Router;
use futures_util::future::{join, join_all};
use futures_util::{Stream, stream};
use portolan_core::internal::body_len;
use portolan_core::{Node, TypeUrl};
use portolan_files::Printer;
use portolan_server::internal::Blocking;
use portolan_server::{
    HeldResource, HoldingState, Holdings, NodeStatus, RejectionStatus, TypeStatus, XdsServer,
};
use portolan_types::envoy::admin::v3::{ClientResourceStatus, UpdateFailureState};
use portolan_types::envoy::config::core::v3 as core;
use portolan_types::envoy::config::core::v3::node::UserAgentVersionType;
use portolan_types::envoy::service::status::v3::client_config::GenericXdsConfig;
use portolan_types::envoy::service::status::v3::client_status_discovery_service_server::{
    ClientStatusDiscoveryService, ClientStatusDiscoveryServiceServer, SERVICE_NAME,
};
use portolan_types::envoy::service::status::v3::{
    ClientConfig, ClientStatusRequest, ClientStatusResponse, ConfigStatus,
};
use portolan_types::envoy::r#type::matcher::v3::{NodeMatcher, string_matcher::MatchPattern};
use tokio::time::{Instant, timeout_at};
use tonic::body::Body;
use tonic::server::NamedService;
use tonic::service::Routes;
use tonic::{Code, Request, Response, Status, Streaming};
use tower::Service;

use crate::admin::MAX_DUMPS;
use crate::fleet::Fleet;
use crate::replica::{Replica, Scope};

/// How long a request can take.
const PATIENCE: Duration = Duration::from_secs(20);
/// The encoded size of all resources in a response.
const MAX_BYTES: usize = 64 * 1024 * 1024;
/// The number of resources in a response. Each takes about 400 bytes of memory, even without its content.
const MAX_RESOURCES: usize = 500_000;

/// The client status discovery service (CSDS) as a gRPC service. Returned by [`Admin::client_status`](crate::Admin::client_status).
#[derive(Clone, Debug)]
pub struct ClientStatusService(Routes);

impl ClientStatusService {
    /// `guarded` are the [`routes`] behind their checks of the client.
    pub(crate) fn new(guarded: Router) -> Self {
        Self(Routes::from(guarded))
    }
}

impl NamedService for ClientStatusService {
    const NAME: &'static str = SERVICE_NAME;
}

impl Service<http::Request<Body>> for ClientStatusService {
    type Response = http::Response<Body>;
    type Error = Infallible;
    type Future = Pin<Box<dyn Future<Output = Result<Self::Response, Infallible>> + Send>>;

    fn poll_ready(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        Service::<http::Request<Body>>::poll_ready(&mut self.0, cx)
    }

    fn call(&mut self, request: http::Request<Body>) -> Self::Future {
        Box::pin(self.0.call(request))
    }
}

#[derive(Clone, Debug)]
struct ClientStatus {
    fleet: Arc<Fleet>,
    blocking: Blocking,
}

pub(crate) fn routes(fleet: Arc<Fleet>) -> Router {
    let blocking = Blocking::new(MAX_DUMPS);
    let service = ClientStatusDiscoveryServiceServer::new(ClientStatus { fleet, blocking });
    // Without tonic's fallback, your own server answers unknown paths.
    Routes::new(service).into_axum_router().reset_fallback()
}

/// The gRPC reflection service for CSDS. Tools such as grpcurl need its schema to print resources.
pub(crate) fn reflection() -> Router {
    let reflection = tonic_reflection::server::Builder::configure()
        .register_encoded_file_descriptor_set(portolan_types::FILE_DESCRIPTOR_SET)
        .with_service_name(SERVICE_NAME)
        .build_v1();
    let reflection = reflection.expect("the schema of the generated messages is valid");
    Routes::new(reflection).into_axum_router().reset_fallback()
}

type Responses = dyn Stream<Item = Result<ClientStatusResponse, Status>> + Send;

#[tonic::async_trait]
impl ClientStatusDiscoveryService for ClientStatus {
    type StreamClientStatusStream = Pin<Box<Responses>>;

    async fn stream_client_status(
        &self,
        request: Request<Streaming<ClientStatusRequest>>,
    ) -> Result<Response<Self::StreamClientStatusStream>, Status> {
        let scope = Scope::of(request.metadata().as_ref());
        let start = (request.into_inner(), self.clone());
        let responses = stream::try_unfold(start, move |(mut requests, service)| async move {
            let Some(request) = requests.message().await? else {
                return Ok(None);
            };
            let response = answer(&service, scope, request).await?;
            Ok(Some((response, (requests, service))))
        });
        Ok(Response::new(Box::pin(responses)))
    }

    async fn fetch_client_status(
        &self,
        request: Request<ClientStatusRequest>,
    ) -> Result<Response<ClientStatusResponse>, Status> {
        let scope = Scope::of(request.metadata().as_ref());
        let response = answer(self, scope, request.into_inner()).await;
        response.map(Response::new)
    }
}

async fn answer(
    ClientStatus { fleet, blocking }: &ClientStatus,
    scope: Scope,
    request: ClientStatusRequest,
) -> Result<ClientStatusResponse, Status> {
    request.node_matchers.iter().try_for_each(check)?;
    let own = own_nodes(&fleet.xds, blocking, &request).await?;
    let others = fleet.others(scope);
    if others.is_empty() {
        return Ok(ClientStatusResponse { config: own });
    }
    let answers = others
        .iter()
        .map(|replica| replica.client_status(request.clone()));
    let (answers, reading) = join(join_all(answers), fleet.reading(scope)).await;
    let by_id = |config: ClientConfig| (config.client_scope.clone(), config);
    let mut nodes: BTreeMap<_, _> = own.into_iter().map(by_id).collect();
    let mut unreachable = Vec::new();
    for (replica, answer) in others.iter().zip(answers) {
        match answer {
            Ok(configs) => {
                for (id, config) in configs.into_iter().map(by_id) {
                    let current = reading.replica_of(&id).map(Replica::name);
                    if current == Some(replica.name()) || !nodes.contains_key(&id) {
                        nodes.insert(id, config);
                    }
                }
            }
            Err(status) if status.code() == Code::ResourceExhausted => return Err(status),
            // The response has no field for errors, and metadata cannot accompany each response of a stream.
            Err(status) => unreachable.push(ClientConfig {
                client_scope: replica.unreachable(status.message()),
                ..ClientConfig::default()
            }),
        }
    }
    let config = nodes.into_values().chain(unreachable).collect();
    Ok(ClientStatusResponse { config })
}

async fn own_nodes(
    xds: &XdsServer,
    blocking: &Blocking,
    request: &ClientStatusRequest,
) -> Result<Vec<ClientConfig>, Status> {
    let matchers = &request.node_matchers;
    let with_contents = !request.exclude_resource_contents;
    let is_meant = |node: &NodeStatus| {
        matchers.is_empty() || matchers.iter().any(|matcher| matches(matcher, node.id()))
    };
    let deadline = Instant::now() + PATIENCE;
    let place = timeout_at(deadline, blocking.place()).await;
    let place = place.map_err(|_| Status::unavailable("too many other requests for the status"))?;
    let mut nodes = Vec::new();
    let mut size = ResponseSize::default();
    for node in xds.status().nodes().filter(is_meant) {
        let holdings = timeout_at(deadline, xds.status().holdings(node.id())).await;
        let holdings = holdings.map_err(|_| Status::deadline_exceeded("too many busy streams"))?;
        let types: Vec<_> = holdings.into_iter().flat_map(|(_, types)| types).collect();
        for held in &types {
            size.add(
                held.resources.len(),
                if with_contents { bytes_of(held) } else { 0 },
            )?;
        }
        nodes.push((node, types));
    }
    let config_of = move |(node, types): (NodeStatus, Vec<Holdings>)| {
        let resources = types
            .iter()
            .flat_map(|held| describe(&node, held, with_contents));
        ClientConfig {
            node: Some(describe_node(node.node())),
            generic_xds_configs: resources.collect(),
            client_scope: node.id().to_owned(),
            ..ClientConfig::default()
        }
    };
    let configs = place.run(move || nodes.into_iter().map(config_of).collect());
    Ok(configs.await)
}

#[derive(Default)]
struct ResponseSize {
    resources: usize,
    bytes: usize,
}

impl ResponseSize {
    fn add(&mut self, resources: usize, bytes: usize) -> Result<(), Status> {
        self.resources += resources;
        self.bytes += bytes;
        if self.resources > MAX_RESOURCES {
            let text = format!("more than {MAX_RESOURCES} resources: match fewer nodes");
            return Err(Status::resource_exhausted(text));
        }
        if self.bytes > MAX_BYTES {
            let text = "too many resources: match fewer nodes, or set exclude_resource_contents";
            return Err(Status::resource_exhausted(text));
        }
        Ok(())
    }
}

/// Whether the server can evaluate the matcher. A matcher that it ignored would return other nodes than requested.
fn check(matcher: &NodeMatcher) -> Result<(), Status> {
    let pattern = matcher
        .node_id
        .as_ref()
        .and_then(|id| id.match_pattern.as_ref());
    let is_known = match pattern {
        Some(MatchPattern::SafeRegex(_) | MatchPattern::Custom(_)) => false,
        Some(_) => matcher.node_metadatas.is_empty(),
        None => false,
    };
    let text = "a node matcher must have a node_id with exact, prefix, suffix or contains, and no metadata";
    is_known
        .then_some(())
        .ok_or_else(|| Status::invalid_argument(text))
}

fn matches(matcher: &NodeMatcher, id: &str) -> bool {
    let Some(matcher) = &matcher.node_id else {
        return false;
    };
    let lower = |text: &str| {
        if matcher.ignore_case {
            text.to_lowercase()
        } else {
            text.to_owned()
        }
    };
    let id = lower(id);
    match &matcher.match_pattern {
        Some(MatchPattern::Exact(text)) => id == lower(text),
        Some(MatchPattern::Prefix(text)) => id.starts_with(&lower(text)),
        Some(MatchPattern::Suffix(text)) => id.ends_with(&lower(text)),
        Some(MatchPattern::Contains(text)) => id.contains(&lower(text)),
        _ => false,
    }
}

fn bytes_of(holdings: &Holdings) -> usize {
    let resources = holdings.resources.iter();
    let resources = resources.filter_map(|held| held.resource.as_ref());
    resources.map(body_len).sum()
}

fn describe_node(node: &Node) -> core::Node {
    let locality = node.locality();
    let version = node.user_agent_version();
    core::Node {
        id: node.id().to_owned(),
        cluster: node.cluster().to_owned(),
        locality: Some(core::Locality {
            region: locality.region().to_owned(),
            zone: locality.zone().to_owned(),
            sub_zone: locality.sub_zone().to_owned(),
        }),
        user_agent_name: node.user_agent_name().to_owned(),
        user_agent_version_type: Some(UserAgentVersionType::UserAgentVersion(version.to_owned())),
        ..core::Node::default()
    }
}

/// The resources of a type, with its NACK at those that it can concern.
fn describe(node: &NodeStatus, held: &Holdings, with_contents: bool) -> Vec<GenericXdsConfig> {
    let rejection = rejection(node, &held.type_url);
    let describe = |resource: &HeldResource| {
        let (config, client) = status(resource.state);
        let body = resource.resource.as_ref();
        let url = held.type_url.as_str();
        let is_nacked = resource.state == HoldingState::Nacked;
        GenericXdsConfig {
            type_url: url.to_owned(),
            name: resource.name.to_string(),
            version_info: body
                .map(|body| body.version().to_string())
                .unwrap_or_default(),
            xds_config: body
                .filter(|_| with_contents)
                .map(|body| Printer::new().redacted(url, &body.body())),
            config_status: config.into(),
            client_status: client.into(),
            error_state: rejection.as_ref().filter(|_| is_nacked).map(failure),
            ..GenericXdsConfig::default()
        }
    };
    held.resources.iter().map(describe).collect()
}

fn rejection(node: &NodeStatus, type_url: &TypeUrl) -> Option<RejectionStatus> {
    let mut types = node.types().filter(|(_, ty)| ty.type_url() == type_url);
    types.find_map(|(_, ty)| TypeStatus::rejection(ty).cloned())
}

fn failure(rejection: &RejectionStatus) -> UpdateFailureState {
    let at: SystemTime = rejection.response().at();
    UpdateFailureState {
        last_update_attempt: Some(at.into()),
        details: rejection.message().to_owned(),
        version_info: rejection.version().to_string(),
        ..UpdateFailureState::default()
    }
}

fn status(state: HoldingState) -> (ConfigStatus, ClientResourceStatus) {
    match state {
        HoldingState::Acked => (ConfigStatus::Synced, ClientResourceStatus::Acked),
        HoldingState::Nacked => (ConfigStatus::Error, ClientResourceStatus::Nacked),
        HoldingState::Sent => (ConfigStatus::Stale, ClientResourceStatus::Requested),
        _ => (ConfigStatus::NotSent, ClientResourceStatus::DoesNotExist),
    }
}
