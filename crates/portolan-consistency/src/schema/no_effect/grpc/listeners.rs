//! The rules for the API listener of a client (gRFC A27), and for the listener of a server (gRFC A36).

use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

use portolan_core::well_known::LISTENER;
use portolan_core::{Name, Resource};

use super::faults::{Faults, MessagePath};
use super::filters::{Side, check_filters};
use super::tables::{Client, check_inline_of_client, check_inline_of_server};
use super::tls;
use crate::Checks;
use crate::audience::is_server_name;
use crate::schema::no_effect::fault::Fault;
use crate::schema::no_effect::fields::{
    address, api_listener, chain, chain_match, http_options, listener, manager, network_filter,
    rds, socket_address, source,
};
use crate::schema::structure::Body;

/// The summary of a listener that gRPC reads. All groups share it.
#[derive(Debug, Default)]
pub(in crate::schema::no_effect) struct GrpcListener {
    /// Includes those of its inline routes.
    pub(super) faults: Faults,
    pub(super) links: Links,
}

/// The further resources that gRPC requests for a listener.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Links {
    /// `None` for a server.
    pub(super) client: Option<Client>,
    /// The route configurations from RDS. A client has at most one.
    pub(super) tables: Vec<Name>,
    /// The clusters of a client's inline routes.
    pub(super) clusters: Vec<Name>,
}

impl GrpcListener {
    /// `None` for a listener of Envoy, and for one that clients get from elsewhere.
    pub(super) fn of(resource: &Resource, checks: &Checks) -> Option<Arc<Self>> {
        let name = resource.name();
        let bytes = resource.body();
        let config = Body::new(&bytes);
        let of_client = api_manager(config);
        let is_for_grpc = of_client.is_some() || is_server_name(name);
        if !is_for_grpc || checks.is_external(&LISTENER, name) {
            return None;
        }
        let cache = &checks.summaries.grpc_listeners;
        cache.get((name, resource.identity()), || {
            let mut summary = Self::default();
            match of_client {
                Some(http) => summary.read_client(
                    name,
                    http.indexed(),
                    format_args!("api_listener.http_connection_manager."),
                ),
                None => summary.read_server(name, config.indexed()),
            }
            Some(summary)
        })
    }

    fn read_client(&mut self, name: &str, http: Body<'_>, place: MessagePath<'_>) {
        self.read_manager(http, Side::Client, place);
        let options = http.message(manager::OPTIONS).unwrap_or(Body::EMPTY);
        let has_deadline = options.duration(http_options::STREAM_DURATION).unwrap_or(0) > 0;
        let client = Client::new(name, has_deadline);
        if let Some(inline) = http.message(manager::ROUTES) {
            self.links.clusters = check_inline_of_client(
                inline,
                &client,
                format_args!("{place}route_config."),
                &mut self.faults,
            );
        }
        self.links.client = Some(client);
    }

    fn read_server(&mut self, name: &str, config: Body<'_>) {
        self.check_address(name, config);
        if config.has(listener::FILTERS) {
            let fault = Fault::new(
                "gRPC for Go and Java NACKs this field, and the C core ignores it",
                "remove the listener filters; a gRPC server needs no inspector for TLS",
            );
            self.faults
                .add(format_args!(""), listener::FILTERS.0, fault);
        }
        if config.wrapped(listener::ORIGINAL_DST).unwrap_or(0) != 0 {
            self.faults
                .add_unsupported(format_args!(""), listener::ORIGINAL_DST, "remove it");
        }
        for (at, filter_chain) in config.all(listener::CHAINS).enumerate() {
            self.read_chain(filter_chain, format_args!("filter_chains[{at}]."));
        }
        if let Some(filter_chain) = config.message(listener::DEFAULT_CHAIN) {
            self.read_chain(filter_chain, format_args!("default_filter_chain."));
        } else if config.has(listener::CHAINS) && config.all(listener::CHAINS).all(is_dropped) {
            let fault = Fault::new(
                "gRPC drops each chain that tests the port, a server name or a protocol, so the server accepts no call",
                "remove destination_port, server_names, application_protocols and transport_protocol from a chain, or add a default_filter_chain",
            );
            let field = "filter_chains[0].filter_chain_match";
            self.faults.add(format_args!(""), field, fault);
        }
        self.links.tables.sort();
        self.links.tables.dedup();
    }

    /// The server puts its own address into the name, and compares that address with the listener's.
    fn check_address(&mut self, name: &str, config: Body<'_>) {
        let Some(expected) = address_in(name) else {
            return;
        };
        let Some(own) = config.message(listener::ADDRESS) else {
            return;
        };
        let socket = own.message(address::SOCKET).unwrap_or(Body::EMPTY);
        let ip = socket.text(socket_address::IP).parse::<IpAddr>();
        // The port 0 is a wildcard (gRFC A36).
        let port = socket.number(socket_address::PORT);
        if ip == Ok(expected.ip()) && (port == 0 || port == u64::from(expected.port())) {
            return;
        }
        let fault = Fault::new(
            format!(
                "differs from {expected} in the listener's name, so the gRPC server does not serve"
            ),
            "use the address that the server binds in both places, as grpc_server_listener does",
        );
        self.faults
            .add(format_args!(""), listener::ADDRESS.0, fault);
    }

    fn read_chain(&mut self, filter_chain: Body<'_>, place: MessagePath<'_>) {
        for (at, filter) in filter_chain.all(chain::FILTERS).enumerate() {
            if let Some((manager::TYPE, http)) = filter.any(network_filter::CONFIG) {
                self.read_manager(
                    http.indexed(),
                    Side::Server,
                    format_args!("{place}filters[{at}].http_connection_manager."),
                );
                continue;
            }
            let fault = Fault::new(
                "a gRPC server has no network filter but the HTTP connection manager, and NACKs the listener",
                "remove the filter; to admit only some clients, use the HTTP filter rbac",
            );
            let fault = fault.with_value(filter.text(network_filter::NAME));
            self.faults.add(place, &format!("filters[{at}]"), fault);
        }
        if let Some(socket) = filter_chain.message(chain::SOCKET) {
            tls::check_socket(
                socket,
                Side::Server,
                format_args!("{place}transport_socket."),
                &mut self.faults,
            );
        }
    }

    fn read_manager(&mut self, http: Body<'_>, side: Side, place: MessagePath<'_>) {
        let faults = &mut self.faults;
        check_filters(http, side, place, faults);
        let direct_peer = "remove it, and do not call with_trusted_hops; gRPC takes the address of the connection's peer";
        if http.number(manager::TRUSTED_HOPS) > 0 {
            faults.add_unsupported(place, manager::TRUSTED_HOPS, direct_peer);
        }
        faults.add_each_present(place, http, &[manager::IP_DETECTION], direct_peer);
        faults.add_each_present(place, http, &[manager::SCOPES], "use rds or route_config");
        if let Some(discovery) = http.message(manager::RDS) {
            if is_same_stream(discovery.message(rds::SOURCE)) {
                self.links.tables.push(discovery.text(rds::NAME).into());
            } else {
                let fault = Fault::new(
                    "is neither ads nor self, which gRPC NACKs",
                    "use `ads: {}`, as http_connection_manager does",
                );
                faults.add(place, "rds.config_source", fault);
            }
        }
        if side == Side::Server
            && let Some(inline) = http.message(manager::ROUTES)
        {
            check_inline_of_server(inline, format_args!("{place}route_config."), faults);
        }
    }
}

/// Whether a `ConfigSource` is `ads` or `self`.
pub(super) fn is_same_stream(config_source: Option<Body<'_>>) -> bool {
    config_source.is_some_and(|own| own.has(source::ADS) || own.has(source::SELF))
}

/// Envoy Mobile has another type in its API listener.
fn api_manager(config: Body<'_>) -> Option<Body<'_>> {
    let (message, http) = config.message(listener::API)?.any(api_listener::MANAGER)?;
    (message == manager::TYPE).then_some(http)
}

fn address_in(name: &str) -> Option<SocketAddr> {
    let (_, parameters) = name.split_once(".resource.listening_address=")?;
    parameters.split('&').next()?.parse().ok()
}

fn is_dropped(filter_chain: Body<'_>) -> bool {
    let conditions = filter_chain.message(chain::MATCH).unwrap_or(Body::EMPTY);
    let fields = [
        chain_match::PORT,
        chain_match::SERVER_NAMES,
        chain_match::PROTOCOLS,
    ];
    fields.into_iter().any(|field| conditions.has(field))
        || !matches!(conditions.text(chain_match::TRANSPORT), "" | "raw_buffer")
}
