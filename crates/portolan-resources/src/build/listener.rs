use std::net::SocketAddr;

use portolan_types::Any;
use portolan_types::envoy::config::core::v3::TrafficDirection;
use portolan_types::envoy::config::listener::v3::{
    ApiListener, Filter, FilterChain, FilterChainMatch, Listener, ListenerFilter,
};
use portolan_types::envoy::config::route::v3::NonForwardingAction;
use portolan_types::envoy::config::route::v3::route::Action;
use portolan_types::envoy::extensions::filters::listener::tls_inspector::v3::TlsInspector;
use portolan_types::envoy::extensions::filters::network::http_connection_manager::v3::HttpConnectionManager;
use portolan_types::envoy::extensions::transport_sockets::tls::v3::DownstreamTlsContext;
use prost::{Message, Name};

use super::connection_manager::with_router_only;
use super::route::route;
use super::tls::tls_socket;
use super::{
    HttpConnectionManagerExt, InvalidSetting, client_address, edge, grpc_server,
    http_connection_manager, listener_filter, network_filter, proxy_protocol, route_configuration,
    socket_address, virtual_host,
};

/// A TCP listener with these filter chains.
///
/// The listener has a TLS inspector if a filter chain matches server names.
#[must_use]
pub fn listener(
    name: impl Into<String>,
    address: SocketAddr,
    filter_chains: impl IntoIterator<Item = FilterChain>,
) -> Listener {
    let filter_chains: Vec<_> = filter_chains.into_iter().collect();
    Listener {
        name: name.into(),
        address: Some(socket_address(address)),
        listener_filters: tls_inspector(&filter_chains).into_iter().collect(),
        filter_chains,
        ..Listener::default()
    }
}

/// An HTTP listener without TLS. Its routes are the [`route_configuration`](super::route_configuration) with the name
/// `routes`.
#[must_use]
pub fn http_listener(
    name: impl Into<String>,
    address: SocketAddr,
    routes: impl Into<String>,
) -> Listener {
    let name = name.into();
    let manager = HttpConnectionManager {
        stat_prefix: name.clone(),
        ..http_connection_manager(routes)
    };
    listener(name, address, [http_filter_chain(&manager)])
}

/// A TCP listener that proxies all connections to `cluster`.
#[must_use]
pub fn tcp_listener(
    name: impl Into<String>,
    address: SocketAddr,
    cluster: impl Into<String>,
) -> Listener {
    let name = name.into();
    let proxy = super::tcp_proxy(&name, cluster);
    listener(name, address, [filter_chain([proxy])])
}

/// A listener for proxyless gRPC clients. `name` is the target of the client's channel without the scheme `xds:`.
///
/// Envoy ACKs such a listener and drops it. gRPC clients NACK a listener without an `api_listener`.
#[must_use]
pub fn api_listener(name: impl Into<String>, manager: &HttpConnectionManager) -> Listener {
    Listener {
        name: name.into(),
        api_listener: Some(ApiListener {
            api_listener: Some(Any::pack(manager)),
        }),
        ..Listener::default()
    }
}

/// The name of a [`grpc_server_listener`], with `%s` for its address. The bootstrap of the server needs it as its
/// `server_listener_resource_name_template`.
pub const GRPC_SERVER_LISTENER_TEMPLATE: &str = "grpc/server?xds.resource.listening_address=%s";

/// A listener for an xDS-enabled gRPC server, which accepts all calls without TLS. The server accepts no calls while its
/// listener is missing. [`ListenerExt`] adds mutual TLS and RBAC.
///
/// `address` must be the one that the server binds. In grpc-java, the IP address is always `0.0.0.0`. Servers that bind the same
/// address, such as `0.0.0.0:50051`, share one listener.
///
/// Keep it out of the groups of Envoys, which would try to bind its address.
#[must_use]
pub fn grpc_server_listener(address: SocketAddr) -> Listener {
    let all = route("/", Action::NonForwardingAction(NonForwardingAction {}));
    let routes = route_configuration("inbound", [virtual_host("all", ["*"], [all])]);
    let manager = with_router_only("inbound").with_inline_routes(routes);
    let name = GRPC_SERVER_LISTENER_TEMPLATE.replace("%s", &address.to_string());
    Listener {
        traffic_direction: TrafficDirection::Inbound.into(),
        ..listener(name, address, [http_filter_chain(&manager)])
    }
}

/// A filter chain with these filters. Unless you add conditions, it matches all connections.
#[must_use]
pub fn filter_chain(filters: impl IntoIterator<Item = Filter>) -> FilterChain {
    FilterChain {
        filters: filters.into_iter().collect(),
        ..FilterChain::default()
    }
}

/// A filter chain for HTTP.
///
/// Unless the manager has [trusted hops](super::HttpConnectionManagerExt::with_trusted_hops), its [`remote_range`](super::remote_range)
/// rules and its [rate limits](super::limit_by_address) use the address of the connection, or the one from the listener's
/// [PROXY protocol](super::ListenerExt::with_proxy_protocol).
#[must_use]
pub fn http_filter_chain(manager: &HttpConnectionManager) -> FilterChain {
    filter_chain([network_filter(
        "envoy.filters.network.http_connection_manager",
        &client_address::resolved(manager.clone()),
    )])
}

/// Setters for listeners.
///
/// [`with_mutual_tls`](Self::with_mutual_tls) and [`with_http_filter`](Self::with_http_filter) are for a
/// [`grpc_server_listener`], and apply to each of its filter chains:
///
/// ```
/// use portolan_resources::build;
/// use portolan_resources::build::all_setters::*;
///
/// let cart = build::rbac_policy([build::authenticated("spiffe://example.org/cart")]);
/// let listener = build::grpc_server_listener("0.0.0.0:50051".parse()?)
///     .with_mutual_tls("mesh")?
///     .with_http_filter("rbac", &build::rbac([("cart", cart)]))?;
/// # drop(listener);
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
pub trait ListenerExt: Sized {
    /// Applies the settings of Envoy's guide "Configuring Envoy as an edge proxy". Values that you have set remain.
    ///
    /// | message | settings |
    /// |---|---|
    /// | listener | a buffer of 32 KiB per connection, and the next row for each of its connection managers |
    /// | connection manager | 0 [trusted hops](super::HttpConnectionManagerExt::with_trusted_hops); status 400 for a header with `_` in its name; 5 min to receive a request, 5 min for an idle stream, 1 h for an idle connection; for HTTP/2, 100 streams, and windows of 64 KiB per stream and 1 MiB per connection |
    /// | cluster | a buffer of 32 KiB per connection; the same windows if it already uses HTTP/2 |
    ///
    /// For requests that stream for longer, set `request_timeout` to zero. The guide's limits for the whole process are part of
    /// the bootstrap, see [`with_overload_limits`](super::BootstrapExt::with_overload_limits).
    ///
    /// ```
    /// use portolan_resources::build;
    /// use portolan_resources::build::all_setters::*;
    ///
    /// let listener = build::http_listener("ingress", "0.0.0.0:80".parse()?, "routes").with_edge_settings();
    /// assert_eq!(listener.per_connection_buffer_limit_bytes, Some(32 * 1024));
    /// # Ok::<(), std::net::AddrParseError>(())
    /// ```
    #[must_use]
    fn with_edge_settings(self) -> Self;

    /// Reads a PROXY header of either version from each connection, and closes the connections without one. The filter runs
    /// before the other listener filters, because the TLS inspector would otherwise find no server name.
    ///
    /// **Only your load balancer may be able to reach this listener.** Envoy believes each header, so any other peer could
    /// claim any address.
    ///
    /// Each [`remote_range`](super::remote_range) in the RBAC filters of the listener's present chains then matches the address from
    /// the header. For this, a connection manager with an RBAC filter gets 0 [trusted hops](super::HttpConnectionManagerExt::with_trusted_hops),
    /// unless it has its own. Set the hops yourself to keep a `direct_remote_ip`, which matches the load balancer. In the overrides of
    /// routes and in filters from ECDS, use [`forwarded_range`](super::forwarded_range).
    ///
    /// Envoy NACKs it on a UDP listener, and gRPC servers do not read the protocol.
    #[must_use]
    fn with_proxy_protocol(self) -> Self;

    /// Requires TLS, and a client certificate of the authority. The other half is [`grpc_upstream_tls`](super::grpc_upstream_tls).
    ///
    /// The server takes its certificate and the authority from `provider`, a certificate provider of its bootstrap (gRFC A29), and
    /// NACKs the listener if there is none. **The server needs xDS credentials, or it ignores this setting and serves plain text.**
    ///
    /// Each client with a certificate of the authority can call. To admit only some, add an [`rbac`](super::rbac()) filter with
    /// [`authenticated`](super::authenticated).
    ///
    /// # Errors
    /// The listener is not one for a server, such as an [`api_listener`](super::api_listener), or the provider's name is empty.
    #[doc(
        alias = "tls_certificate_provider_instance",
        alias = "ca_certificate_provider_instance"
    )]
    fn with_mutual_tls(self, provider: impl Into<String>) -> Result<Self, InvalidSetting>;

    /// Adds an HTTP filter behind the other ones, and before the router.
    ///
    /// Of the builders' filters, gRPC servers have only [`rbac`](super::rbac()), and NACK a listener with another one. A denied call fails
    /// with `PERMISSION_DENIED`. The path of a call is `/package.Service/Method`.
    ///
    /// Any change to the listener drains the server's connections. New calls use the new rules. Open streams keep the old ones until the
    /// server ends them after its drain grace time, ten minutes by default (gRFC A36).
    ///
    /// # Errors
    /// The listener is not one for a server, such as an [`api_listener`](super::api_listener).
    #[doc(alias = "http_filters")]
    fn with_http_filter<M: Message + Name>(
        self,
        name: impl Into<String>,
        config: &M,
    ) -> Result<Self, InvalidSetting>;
}

impl ListenerExt for Listener {
    fn with_edge_settings(self) -> Self {
        edge::for_listener(self)
    }

    fn with_proxy_protocol(self) -> Self {
        proxy_protocol::reading_header(self)
    }

    fn with_mutual_tls(self, provider: impl Into<String>) -> Result<Self, InvalidSetting> {
        grpc_server::with_mutual_tls(self, provider)
    }

    fn with_http_filter<M: Message + Name>(
        self,
        name: impl Into<String>,
        config: &M,
    ) -> Result<Self, InvalidSetting> {
        grpc_server::with_http_filter(self, name, config)
    }
}

/// Setters for filter chains.
pub trait FilterChainExt: Sized {
    /// Terminates TLS, see [`downstream_tls`](super::downstream_tls).
    #[must_use]
    #[doc(alias = "transport_socket")]
    fn with_tls(self, tls: &DownstreamTlsContext) -> Self;

    /// Matches only TLS connections for these server names. `*.example.com` matches all subdomains. An empty list removes
    /// the condition.
    #[must_use]
    #[doc(alias = "filter_chain_match")]
    fn with_server_names<S: Into<String>>(self, names: impl IntoIterator<Item = S>) -> Self;

    /// Sets the name, which appears in Envoy's access logs and errors. The filter chains of a listener need different names.
    #[must_use]
    fn with_name(self, name: impl Into<String>) -> Self;
}

impl FilterChainExt for FilterChain {
    fn with_tls(mut self, tls: &DownstreamTlsContext) -> Self {
        self.transport_socket = Some(tls_socket(tls));
        self
    }

    fn with_server_names<S: Into<String>>(mut self, names: impl IntoIterator<Item = S>) -> Self {
        let conditions = self.filter_chain_match.get_or_insert_default();
        conditions.server_names = names.into_iter().map(Into::into).collect();
        self
    }

    fn with_name(mut self, name: impl Into<String>) -> Self {
        self.name = name.into();
        self
    }
}

fn tls_inspector(chains: &[FilterChain]) -> Option<ListenerFilter> {
    let mut conditions = chains
        .iter()
        .filter_map(|chain| chain.filter_chain_match.as_ref());
    let reads_hello = |conditions: &FilterChainMatch| !conditions.server_names.is_empty();
    if conditions.any(reads_hello) {
        Some(listener_filter(
            "envoy.filters.listener.tls_inspector",
            &TlsInspector::default(),
        ))
    } else {
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_listener_inspects_tls_only_for_server_names() {
        let filters = |chain| listener("l", ([0, 0, 0, 0], 443).into(), [chain]).listener_filters;
        assert!(filters(filter_chain([])).is_empty());
        let of_name = filter_chain([]).with_server_names(["web.example"]);
        assert_eq!(filters(of_name).len(), 1);
    }
}
