//! The fields before the routes whose effect the evaluator does not compute. `plan` reports their changes as gaps.
//!
//! Each function removes the fields that are modelled or that no request notices, and keeps the rest. So a new field of
//! Envoy counts without a line here. `tuning` has already taken its fields out of the messages.

use std::fmt;
use std::hash::Hash;
use std::mem::take;

use portolan_core::Snapshot;
use portolan_types::Any;
use portolan_types::envoy::config::core::v3::{Address, address};
use portolan_types::envoy::config::listener::v3::{FilterChain, Listener};
use portolan_types::envoy::extensions::filters::network::http_connection_manager::v3::HttpConnectionManager;
use portolan_types::envoy::extensions::filters::network::http_connection_manager::v3::http_connection_manager::RouteSpecifier;
use portolan_types::envoy::extensions::filters::network::http_connection_manager::v3::scoped_routes::ConfigSpecifier;
use portolan_types::envoy::extensions::filters::network::tcp_proxy::v3::TcpProxy;
use portolan_types::envoy::extensions::filters::network::tcp_proxy::v3::tcp_proxy::ClusterSpecifier;
use portolan_types::envoy::extensions::transport_sockets::tls::v3::DownstreamTlsContext;
use prost::Message as _;

use super::digest;
use super::filters::ChainedFilter;
use super::listener::tcp_socket;

/// Digests, each with the name of its part for the user.
#[derive(Clone, Debug, Default)]
pub(crate) struct UnmodelledFields {
    digests: Vec<(&'static str, u64)>,
    /// The content of the parts that are messages, so that a plan can show their values.
    messages: Vec<(&'static str, EncodedMessage)>,
}

/// A part of the configuration. It can have secrets, so its `Debug` output has only the type.
#[derive(Clone, PartialEq, Eq, Hash)]
pub(crate) struct EncodedMessage(pub(crate) Any);

impl fmt::Debug for EncodedMessage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0.type_url)
    }
}

/// Moves fields out of a message, so that a report can name them. A text after the type follows each name.
macro_rules! name_fields {
    ($all:ident, $message:ident as $type:ident: $($field:ident),+) => {
        name_fields!($all, $message as $type, "": $($field),+)
    };
    ($all:ident, $message:ident as $type:ident, $place:literal: $($field:ident),+) => {{$(
        let name = concat!(stringify!($field), $place);
        match $crate::model::unmodelled::take_if_set(&mut $message.$field) {
            Some($field) => $all.add_message(name, &$type { $field, ..$type::default() }),
            None => $all.add_unset(name),
        }
    )+}};
}
pub(crate) use name_fields;

const UNSET: u64 = 0;

pub(crate) fn take_if_set<T: Default + PartialEq>(field: &mut T) -> Option<T> {
    Some(take(field)).filter(|value| *value != T::default())
}

impl UnmodelledFields {
    pub(crate) fn add(&mut self, name: &'static str, value: &impl Hash) {
        self.digests.push((name, digest(value)));
    }

    pub(crate) fn add_message<M: prost::Name>(&mut self, name: &'static str, message: &M) {
        let value = message.encode_to_vec();
        self.add(name, &value);
        if !value.is_empty() {
            let packed = Any {
                type_url: M::type_url(),
                value: value.into(),
            };
            self.messages.push((name, EncodedMessage(packed)));
        }
    }

    /// `None` if the part is unset, or is no message.
    pub(crate) fn message(&self, name: &str) -> Option<&EncodedMessage> {
        let (_, message) = self.messages.iter().find(|(own, _)| *own == name)?;
        Some(message)
    }

    pub(crate) fn add_unset(&mut self, name: &'static str) {
        self.digests.push((name, UNSET));
    }

    /// The parts with different content. A part that only one has counts as unset in the other.
    pub(crate) fn differences(&self, new: &Self) -> Vec<&'static str> {
        let mut names = Vec::new();
        for (one, other) in [(self, new), (new, self)] {
            for part @ (name, content) in &one.digests {
                if *content != UNSET && !other.digests.contains(part) && !names.contains(name) {
                    names.push(*name);
                }
            }
        }
        names
    }

    /// The parts that both have, with different content. A part that only one has changes the modelled way too.
    pub(crate) fn changed(&self, new: &Self) -> Vec<&'static str> {
        let differs = |(name, old): &&(&str, u64)| {
            new.digests
                .iter()
                .any(|field| field.0 == *name && field.1 != *old)
        };
        self.digests
            .iter()
            .filter(differs)
            .map(|field| field.0)
            .collect()
    }

    /// The listener has no chains any more, and of its filters only the inspectors.
    pub(crate) fn add_listener(&mut self, mut listener: Listener) {
        let mut options = address_options(listener.address.take());
        for mut further in take(&mut listener.additional_addresses) {
            options.extend(address_options(further.address.take()));
            options.extend(further.encode_to_vec());
        }
        self.add("the options of an address", &options);
        name_fields!(self, listener as Listener:
            listener_filters, use_original_dst, listener_filters_timeout, continue_on_listener_filters_timeout,
            metadata, drain_type, transparent, freebind, socket_options, traffic_direction, connection_balance_config,
            enable_reuse_port, ignore_global_conn_limit);
        self.add("bind_to_port", &listener.bind_to_port.unwrap_or(true));
        let rest = Listener {
            name: String::new(),
            bind_to_port: None,
            ..listener
        };
        self.add("the listener's settings", &rest.encode_to_vec());
    }

    #[expect(deprecated, reason = "Envoy still reads this field")]
    pub(crate) fn add_chain(&mut self, chain: &FilterChain) {
        let rest = FilterChain {
            name: String::new(),
            filter_chain_match: None,
            filters: Vec::new(),
            transport_socket: None,
            use_proxy_proto: chain.use_proxy_proto,
            metadata: chain.metadata.clone(),
            transport_socket_connect_timeout: None,
        };
        self.add("the chain's settings", &rest.encode_to_vec());
    }

    pub(crate) fn add_tls(&mut self, mut tls: DownstreamTlsContext) {
        tls.require_client_certificate = None;
        let mut common = tls.common_tls_context.take().unwrap_or_default();
        let mut validation = Vec::new();
        if let Some(context) = common.validation_context_type.take() {
            context.encode(&mut validation);
        }
        self.add("the validation of client certificates", &validation);
        let rest = (tls.encode_to_vec(), common.encode_to_vec());
        self.add("the certificates or settings of TLS", &rest);
    }

    pub(crate) fn add_tcp_proxy(&mut self, mut proxy: TcpProxy) {
        let mut subsets = Vec::new();
        if let Some(ClusterSpecifier::WeightedClusters(all)) = proxy.cluster_specifier.take() {
            let all = all.clusters.into_iter();
            subsets.extend(all.filter_map(|cluster| {
                Some((cluster.name, cluster.metadata_match?.encode_to_vec()))
            }));
        }
        name_fields!(self, proxy as TcpProxy:
            max_connect_attempts, metadata_match, hash_policy, tunneling_config, on_demand);
        self.add(
            "the TCP proxy's settings",
            &(proxy.encode_to_vec(), subsets),
        );
    }

    pub(crate) fn add_manager(&mut self, config: &mut HttpConnectionManager, snapshot: &Snapshot) {
        // Inline routes are too large for a copy.
        let routes = config.route_specifier.take();
        let mut rest = config.clone();
        let source = match &routes {
            Some(RouteSpecifier::Rds(rds)) => rds.config_source.as_ref(),
            Some(RouteSpecifier::ScopedRoutes(scopes)) => scopes.rds_config_source.as_ref(),
            _ => None,
        };
        if let Some(source) = source {
            self.add("the source of the routes", &source.encode_to_vec());
        }
        if let Some(RouteSpecifier::ScopedRoutes(scopes)) = &routes {
            let builder = scopes.scope_key_builder.as_ref();
            self.add("scope_key_builder", &builder.map(|own| own.encode_to_vec()));
            if let Some(ConfigSpecifier::ScopedRds(source)) = &scopes.config_specifier {
                self.add("the source of the scopes", &source.encode_to_vec());
            }
        }
        config.route_specifier = routes;

        let filter = |config| ChainedFilter::new(config, snapshot);
        let router = config
            .http_filters
            .last()
            .map(filter)
            .filter(|last| last.is_router);
        self.add("the router's settings", &router.map(|router| router.config));
        // The filters of an upgrade can come from ECDS.
        let upgrades = config.upgrade_configs.iter().map(|upgrade| {
            let filters: Vec<_> = upgrade.filters.iter().map(filter).collect();
            (upgrade.encode_to_vec(), filters)
        });
        self.add("upgrade_configs", &upgrades.collect::<Vec<_>>());
        name_fields!(self, rest as HttpConnectionManager:
            codec_type, common_http_protocol_options, http_protocol_options, http2_protocol_options,
            max_request_headers_kb, use_remote_address,
            xff_num_trusted_hops, original_ip_detection_extensions, early_header_mutation_extensions,
            internal_address_config, forward_client_cert_details, local_reply_config,
            http3_protocol_options, server_name,
            server_header_transformation, scheme_header_transformation, via, add_user_agent, skip_xff_append,
            generate_request_id, preserve_external_request_id, always_set_request_id_in_response, request_id_extension,
            set_current_client_cert_details, proxy_100_continue, append_x_forwarded_port, typed_header_validation_config);
        let rest = HttpConnectionManager {
            http_filters: Vec::new(),
            upgrade_configs: Vec::new(),
            normalize_path: None,
            merge_slashes: false,
            path_with_escaped_slashes_action: 0,
            strip_matching_host_port: false,
            strip_port_mode: None,
            strip_trailing_host_dot: false,
            ..rest
        };
        self.add("the connection manager's settings", &rest.encode_to_vec());
    }
}

/// Empty for a plain TCP address.
fn address_options(address: Option<Address>) -> Vec<u8> {
    match address.and_then(|address| address.address) {
        Some(address::Address::SocketAddress(mut socket)) => {
            if tcp_socket(&socket).is_some() {
                socket.address.clear();
                socket.port_specifier = None;
            }
            socket.encode_to_vec()
        }
        address => Address { address }.encode_to_vec(),
    }
}
