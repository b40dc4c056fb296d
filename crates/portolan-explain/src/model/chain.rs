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
use prost::Message as _;

use super::filter_use::{EarlierFilters, FilterUse, MetadataReach, Role};
use super::filter_work::work_of_network_filter;
use super::filters::discovered;
use super::manager::ManagerModel;
use super::readers::OpaqueReader;
use super::sight::Sight;
use super::unmodelled::UnmodelledFields;
use super::{FieldPlace, digest, extension_type, private_type, tuning};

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
    pub(crate) filters: Vec<FilterUse>,
    /// The names of those that can choose another destination, as far as the evaluator knows.
    pub(crate) unknown_filters: Vec<String>,
    /// The names of the filters of all kinds whose configuration comes from ECDS.
    pub(crate) discovered: Vec<String>,
    pub(crate) end: ChainEnd,
    pub(crate) other_fields: UnmodelledFields,
    pub(crate) tuning: UnmodelledFields,
    last_filter: Any,
    readers: OnceLock<Vec<OpaqueReader>>,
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
            unknown_filters: Vec::new(),
            discovered: Vec::new(),
            end: ChainEnd::Closed,
            other_fields: UnmodelledFields::default(),
            tuning: UnmodelledFields::default(),
            last_filter: Any::default(),
            readers: OnceLock::new(),
        };
        tuning::copy_from_chain(&mut content.tuning, &self.config);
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
                if tls.require_client_certificate == Some(true) {
                    let demand = FilterUse::of_connection("require_client_certificate", 0);
                    content.filters.push(demand);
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
        self.decode_filters(&mut content, snapshot);
        content
    }

    fn decode_filters(&self, content: &mut ChainContent, snapshot: &Snapshot) {
        let mut earlier = EarlierFilters::default();
        for (at, filter) in self.config.filters.iter().enumerate() {
            let name = &filter.name;
            let mut source = None;
            let config = match &filter.config_type {
                Some(filter::ConfigType::TypedConfig(config)) => Some(config.clone()),
                Some(filter::ConfigType::ConfigDiscovery(own)) => {
                    source = Some(own.encode_to_vec());
                    content.discovered.push(name.clone());
                    discovered(name, own, snapshot)
                }
                None => None,
            };
            let config = config.unwrap_or_default();
            if at + 1 == self.config.filters.len() {
                let place = self
                    .place
                    .field(format_args!("filters[{at}].http_connection_manager"));
                let fields = &mut content.other_fields;
                fields.add("the source of the last filter", &source);
                content.end = end(&config, place, snapshot, content).unwrap_or_else(|| {
                    let reason = format!("the evaluator does not model the network filter {name}");
                    ChainEnd::Unmodelled(reason)
                });
                content.last_filter = config;
                break;
            }
            let is_known = keeps_the_destination(&config);
            if !is_known {
                content.unknown_filters.push(name.clone());
            }
            let (role, switch) = work_of_network_filter(&config);
            let mut used = FilterUse {
                role,
                sight: Sight::new(&config, is_known),
                ..FilterUse::of_connection(name, digest(&(&config, source)))
            };
            if let Some(switch) = &switch {
                earlier.apply(switch, &mut used);
                // Listener filters write to the metadata of the connection too, and a chain does not know them.
                if used.role == Role::Idle && !switch.namespace.starts_with("envoy.filters.network")
                {
                    used.role = role;
                    used.condition = Some(used.config);
                }
            }
            earlier.add(&used, &MetadataReach::new(&config, is_known));
            content.filters.push(used);
        }
        if let ChainEnd::Http(manager) = &content.end {
            let of_http = manager.filters.iter().filter(|filter| filter.is_discovered);
            content
                .discovered
                .extend(of_http.map(|filter| filter.name.clone()));
        }
    }
}

impl ChainContent {
    /// The opaque parts of the last filter, other than its HTTP filters and its routes.
    pub(crate) fn readers(&self) -> &[OpaqueReader] {
        self.readers.get_or_init(|| self.find_readers())
    }

    fn find_readers(&self) -> Vec<OpaqueReader> {
        let mut readers = Vec::new();
        match &self.end {
            ChainEnd::Http(manager) => {
                let owner = "the connection manager";
                readers.extend(OpaqueReader::in_extension(&self.last_filter, owner));
                for router in &manager.routers {
                    // A router can consist of its name alone.
                    if !router.typed_config.value.is_empty() {
                        readers.extend(OpaqueReader::in_extension(
                            &router.typed_config,
                            "the router",
                        ));
                    }
                }
            }
            ChainEnd::Tcp(_) => {
                readers.extend(OpaqueReader::in_extension(
                    &self.last_filter,
                    "the TCP proxy",
                ));
            }
            ChainEnd::Closed | ChainEnd::Unmodelled(_) => {}
        }
        readers
    }

    /// Whether a connection gets past the transport socket to the last filter. A TCP proxy also takes TLS that it does not end.
    pub(crate) fn takes(&self, is_tls: bool) -> bool {
        match self.end {
            ChainEnd::Http(_) => self.is_tls == is_tls,
            ChainEnd::Tcp(_) => is_tls || !self.is_tls,
            ChainEnd::Closed | ChainEnd::Unmodelled(_) => true,
        }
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
    content: &mut ChainContent,
) -> Option<ChainEnd> {
    if let Ok(mut manager) = config.unpack::<HttpConnectionManager>() {
        tuning::take_from_manager(&mut content.tuning, &mut manager);
        content.other_fields.add_manager(&mut manager, snapshot);
        return Some(ChainEnd::Http(Box::new(ManagerModel::new(
            manager, &place, snapshot,
        ))));
    }
    let mut proxy = config.unpack::<TcpProxy>().ok()?;
    tuning::take_from_tcp_proxy(&mut content.tuning, &mut proxy);
    content.other_fields.add_tcp_proxy(proxy.clone());
    Some(ChainEnd::Tcp(match proxy.cluster_specifier? {
        ClusterSpecifier::Cluster(name) => vec![(name, 1)],
        ClusterSpecifier::WeightedClusters(all) => all
            .clusters
            .into_iter()
            .map(|cluster| (cluster.name, cluster.weight))
            .collect(),
    }))
}
