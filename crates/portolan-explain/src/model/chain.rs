//! A filter chain: its transport socket, and the network filter that takes the connection.

use std::sync::OnceLock;

use portolan_core::Snapshot;
use portolan_types::Any;
use portolan_types::envoy::config::core::v3::transport_socket;
use portolan_types::envoy::config::listener::v3::{FilterChain, FilterChainMatch, filter};
use portolan_types::envoy::extensions::filters::network::http_connection_manager::v3::HttpConnectionManager;
use portolan_types::envoy::extensions::filters::network::tcp_proxy::v3::TcpProxy;
use portolan_types::envoy::extensions::filters::network::tcp_proxy::v3::tcp_proxy::ClusterSpecifier;
use portolan_types::envoy::extensions::transport_sockets::tls::v3::DownstreamTlsContext;

use super::filter_work::is_idle_network_filter;
use super::filters::{ActiveFilter, discovered};
use super::manager::ManagerModel;
use super::unmodelled::UnmodelledFields;
use super::{FieldPlace, digest, extension_type, private_type};

/// The packages of the network filters that can close a connection, but do not choose its destination.
const KEEP_THE_DESTINATION: &[&str] = &[
    "connection_limit",
    "ext_authz",
    "local_ratelimit",
    "ratelimit",
    "rbac",
];

/// Istio's network filters for telemetry.
const OF_ISTIO: &[&str] = &[
    "envoy.tcp.metadataexchange.config.MetadataExchange",
    "stats.PluginConfig",
];

#[derive(Debug)]
pub(crate) struct ListenerChain {
    pub(crate) place: FieldPlace,
    pub(crate) matcher: FilterChainMatch,
    pub(crate) config: FilterChain,
    content: OnceLock<ChainContent>,
}

#[derive(Debug)]
pub(crate) struct ChainContent {
    pub(crate) is_tls: bool,
    /// The checks of a connection before its last filter.
    pub(crate) filters: Vec<ActiveFilter>,
    pub(crate) doubt: Option<String>,
    pub(crate) end: ChainEnd,
    pub(crate) other_fields: UnmodelledFields,
}

#[derive(Debug)]
pub(crate) enum ChainEnd {
    Http(Box<ManagerModel>),
    /// The clusters and their weights.
    Tcp(Vec<(String, u32)>),
    /// Envoy closes the connections of a chain without filters.
    Closed,
    Unmodelled(String),
}

impl ListenerChain {
    pub(crate) fn new(mut config: FilterChain, place: FieldPlace) -> Self {
        Self {
            place,
            matcher: config.filter_chain_match.take().unwrap_or_default(),
            config,
            content: OnceLock::new(),
        }
    }

    /// The name, or else the position.
    pub(crate) fn title(&self) -> &str {
        match self.config.name.as_str() {
            "" => &self.place.path,
            name => name,
        }
    }

    pub(crate) fn content(&self, snapshot: &Snapshot) -> &ChainContent {
        self.content.get_or_init(|| self.decode(snapshot))
    }

    fn decode(&self, snapshot: &Snapshot) -> ChainContent {
        let mut content = ChainContent {
            is_tls: false,
            filters: Vec::new(),
            doubt: None,
            end: ChainEnd::Closed,
            other_fields: UnmodelledFields::default(),
        };
        content.other_fields.add_chain(&self.config);
        if let Some(socket) = &self.config.transport_socket {
            let config = socket
                .config_type
                .as_ref()
                .map(|transport_socket::ConfigType::TypedConfig(config)| config);
            if let Some(tls) =
                config.and_then(|config| config.unpack::<DownstreamTlsContext>().ok())
            {
                content.is_tls = true;
                let is_required = tls.require_client_certificate == Some(true);
                let name = "require_client_certificate".to_owned();
                if is_required {
                    content.filters.push(ActiveFilter { name, config: 0 });
                }
                content.other_fields.add_tls(tls);
            } else if config.map(extension_type)
                != Some("transport_sockets.raw_buffer.v3.RawBuffer")
            {
                let name = &socket.name;
                content.end = ChainEnd::Unmodelled(format!(
                    "the evaluator does not model the transport socket {name}"
                ));
                return content;
            }
        }
        for (at, filter) in self.config.filters.iter().enumerate() {
            let name = &filter.name;
            let config = match &filter.config_type {
                Some(filter::ConfigType::TypedConfig(config)) => Some(config.clone()),
                Some(filter::ConfigType::ConfigDiscovery(source)) => {
                    discovered(name, source, snapshot)
                }
                None => None,
            };
            let config = config.unwrap_or_default();
            let unmodelled = || format!("the evaluator does not model the network filter {name}");
            if at + 1 == self.config.filters.len() {
                let place = self
                    .place
                    .field(format_args!("filters[{at}].http_connection_manager"));
                content.end = end(&config, place, snapshot, &mut content.other_fields)
                    .unwrap_or_else(|| ChainEnd::Unmodelled(unmodelled()));
                break;
            }
            if !keeps_the_destination(&config) {
                content.doubt.get_or_insert_with(unmodelled);
            }
            if !is_idle_network_filter(&config) {
                content.filters.push(ActiveFilter {
                    name: name.clone(),
                    config: digest(&(&config.type_url, &config.value)),
                });
            }
        }
        content
    }
}

fn keeps_the_destination(config: &Any) -> bool {
    match extension_type(config).strip_prefix("filters.network.") {
        Some(name) => KEEP_THE_DESTINATION.contains(&name.split('.').next().unwrap_or_default()),
        None => OF_ISTIO.contains(&private_type(config)),
    }
}

fn end(
    config: &Any,
    place: FieldPlace,
    snapshot: &Snapshot,
    other_fields: &mut UnmodelledFields,
) -> Option<ChainEnd> {
    if let Ok(mut manager) = config.unpack::<HttpConnectionManager>() {
        other_fields.add_manager(&mut manager, snapshot);
        return Some(ChainEnd::Http(Box::new(ManagerModel::new(
            manager, &place, snapshot,
        ))));
    }
    let proxy = config.unpack::<TcpProxy>().ok()?;
    other_fields.add_tcp_proxy(proxy.clone());
    Some(ChainEnd::Tcp(match proxy.cluster_specifier? {
        ClusterSpecifier::Cluster(name) => vec![(name, 1)],
        ClusterSpecifier::WeightedClusters(all) => all
            .clusters
            .into_iter()
            .map(|cluster| (cluster.name, cluster.weight))
            .collect(),
    }))
}
