//! The fields of listeners, route configurations and their filters that cannot change who is admitted.
//!
//! The tables list only what is harmless. A forgotten field then closes a stale host, and never admits a client.

use super::{At, CHAIN_MATCH, CHAIN_NAME, INLINE_HOSTS, VALIDATE_CLUSTERS};

/// A message with harmless fields.
pub(crate) struct Settings {
    /// Full name.
    pub(crate) name: &'static str,
    pub(crate) harmless: &'static [At],
    /// The fields whose messages have harmless fields too.
    pub(crate) nested: &'static [(At, Nested)],
}

pub(crate) enum Nested {
    Message(&'static Settings),
    /// One of [`IN_ANY`], or a message without harmless fields.
    Any,
}

pub(crate) const ANY_TYPE: At = At("type_url", 1);
pub(crate) const ANY_VALUE: At = At("value", 2);

/// The messages that an `Any` can contain.
pub(crate) static IN_ANY: [&Settings; 5] = [&MANAGER, &ROUTER, &TCP_PROXY, &TLS, &QUIC];

/// A listener without its filter chains.
pub(crate) static LISTENER: Settings = Settings {
    name: "envoy.config.listener.v3.Listener",
    harmless: &[
        At("stat_prefix", 28),
        At("access_log", 22),
        At("per_connection_buffer_limit_bytes", 5),
        At("tcp_backlog_size", 24),
        At("tcp_fast_open_queue_length", 12),
        At("listener_filters_timeout", 15),
        At("drain_type", 8),
    ],
    nested: &[(At("api_listener", 19), Nested::Message(&API_LISTENER))],
};

/// The listener filters, and the configuration of one.
pub(crate) const LISTENER_FILTERS: At = At("listener_filters", 9);
pub(crate) const LISTENER_FILTER_CONFIG: At = At("typed_config", 3);
pub(crate) const TLS_INSPECTOR: &str =
    "envoy.extensions.filters.listener.tls_inspector.v3.TlsInspector";

static API_LISTENER: Settings = Settings {
    name: "envoy.config.listener.v3.ApiListener",
    harmless: &[],
    nested: &[(At("api_listener", 1), Nested::Any)],
};

/// A filter chain without its transport socket. Its match decides which connections it gets, and is compared separately.
pub(crate) static CHAIN: Settings = Settings {
    name: "envoy.config.listener.v3.FilterChain",
    harmless: &[
        CHAIN_MATCH,
        CHAIN_NAME,
        At("transport_socket_connect_timeout", 9),
    ],
    nested: &[(At("filters", 3), Nested::Message(&NETWORK_FILTER))],
};
pub(crate) const CHAIN_SOCKET: At = At("transport_socket", 6);

static NETWORK_FILTER: Settings = Settings {
    name: "envoy.config.listener.v3.Filter",
    harmless: &[],
    nested: &[(At("typed_config", 4), Nested::Any)],
};

pub(crate) static EXTENSION: Settings = Settings {
    name: "envoy.config.core.v3.TypedExtensionConfig",
    harmless: &[],
    nested: &[(At("typed_config", 2), Nested::Any)],
};

pub(crate) static ROUTES: Settings = Settings {
    name: "envoy.config.route.v3.RouteConfiguration",
    harmless: &[
        INLINE_HOSTS,
        At("response_headers_to_add", 4),
        At("response_headers_to_remove", 5),
        At("max_direct_response_body_size_bytes", 11),
        VALIDATE_CLUSTERS,
    ],
    nested: &[],
};

static MANAGER: Settings = Settings {
    name: "envoy.extensions.filters.network.http_connection_manager.v3.HttpConnectionManager",
    harmless: &[
        At("stat_prefix", 2),
        At("tracing", 7),
        At("access_log", 13),
        At("access_log_flush_interval", 54),
        At("flush_access_log_on_new_request", 55),
        At("access_log_options", 56),
        At("stream_idle_timeout", 24),
        At("stream_flush_timeout", 59),
        At("request_timeout", 28),
        At("request_headers_timeout", 41),
        At("drain_timeout", 12),
        At("delayed_close_timeout", 26),
        At("http1_safe_max_connection_duration", 58),
        At("server_name", 10),
        At("server_header_transformation", 34),
        At("always_set_request_id_in_response", 37),
        At("proxy_status_config", 49),
    ],
    nested: &[
        (At("route_config", 4), Nested::Message(&ROUTES)),
        (At("http_filters", 5), Nested::Message(&HTTP_FILTER)),
        (At("http2_protocol_options", 9), Nested::Message(&HTTP2)),
        (
            At("common_http_protocol_options", 35),
            Nested::Message(&HTTP),
        ),
    ],
};

static HTTP: Settings = Settings {
    name: "envoy.config.core.v3.HttpProtocolOptions",
    harmless: &[
        At("idle_timeout", 1),
        At("max_connection_duration", 3),
        At("max_stream_duration", 4),
        At("max_requests_per_connection", 6),
    ],
    nested: &[],
};

static HTTP2: Settings = Settings {
    name: "envoy.config.core.v3.Http2ProtocolOptions",
    harmless: &[
        At("hpack_table_size", 1),
        At("max_concurrent_streams", 2),
        At("initial_stream_window_size", 3),
        At("initial_connection_window_size", 4),
        At("connection_keepalive", 15),
    ],
    nested: &[],
};

static HTTP_FILTER: Settings = Settings {
    name: "envoy.extensions.filters.network.http_connection_manager.v3.HttpFilter",
    harmless: &[],
    nested: &[(At("typed_config", 4), Nested::Any)],
};

static ROUTER: Settings = Settings {
    name: "envoy.extensions.filters.http.router.v3.Router",
    harmless: &[
        At("dynamic_stats", 1),
        At("start_child_span", 2),
        At("upstream_log", 3),
        At("upstream_log_options", 9),
        At("suppress_grpc_request_failure_code_stats", 7),
    ],
    nested: &[],
};

static TCP_PROXY: Settings = Settings {
    name: "envoy.extensions.filters.network.tcp_proxy.v3.TcpProxy",
    harmless: &[
        At("stat_prefix", 1),
        At("access_log", 5),
        At("idle_timeout", 8),
    ],
    nested: &[],
};

pub(crate) static SOCKET: Settings = Settings {
    name: "envoy.config.core.v3.TransportSocket",
    harmless: &[],
    nested: &[(At("typed_config", 3), Nested::Any)],
};

static QUIC: Settings = Settings {
    name: "envoy.extensions.transport_sockets.quic.v3.QuicDownstreamTransport",
    harmless: &[],
    nested: &[(At("downstream_tls_context", 1), Nested::Message(&TLS))],
};

static TLS: Settings = Settings {
    name: "envoy.extensions.transport_sockets.tls.v3.DownstreamTlsContext",
    harmless: &[At("session_timeout", 6)],
    nested: &[(At("common_tls_context", 1), Nested::Message(&COMMON_TLS))],
};

static COMMON_TLS: Settings = Settings {
    name: "envoy.extensions.transport_sockets.tls.v3.CommonTlsContext",
    harmless: &[
        At("tls_certificates", 2),
        At("tls_certificate_sds_secret_configs", 6),
        At("tls_certificate_provider_instance", 14),
    ],
    nested: &[],
};

/// The JWT filter. Its providers and requirements count only for the hosts that use them.
pub(crate) mod jwt {
    use super::At;

    pub(crate) const FILTER: &str = "envoy.extensions.filters.http.jwt_authn.v3.JwtAuthentication";
    pub(crate) const PROVIDERS: At = At("providers", 1);
    pub(crate) const RULES: At = At("rules", 2);
    pub(crate) const FILTER_STATE_RULES: At = At("filter_state_rules", 3);
    pub(crate) const REQUIREMENTS: At = At("requirement_map", 5);
    pub(crate) const STAT_PREFIX: At = At("stat_prefix", 7);

    /// The fields of a `RequirementRule`.
    pub(crate) const RULE_REQUIRES: At = At("requires", 2);
    pub(crate) const RULE_REQUIREMENT_NAME: At = At("requirement_name", 3);

    /// The kinds of a `JwtRequirement` that name their providers. The first field of each message has the name or the list.
    pub(crate) const PROVIDER_NAME: At = At("provider_name", 1);
    pub(crate) const PROVIDER_AND_AUDIENCES: At = At("provider_and_audiences", 2);
    pub(crate) const REQUIRES_ANY: At = At("requires_any", 3);
    pub(crate) const REQUIRES_ALL: At = At("requires_all", 4);
    pub(crate) const LISTED: At = At("requirements", 1);
}

#[cfg(test)]
mod tests {
    use super::super::tests::{described, field_at};
    use super::*;

    #[test]
    fn the_harmless_fields_match_the_schema() {
        let mut ahead = vec![&LISTENER, &CHAIN, &EXTENSION, &SOCKET];
        ahead.extend(IN_ANY);
        while let Some(settings) = ahead.pop() {
            let message = described(settings.name);
            for At(name, number) in settings.harmless {
                field_at(&message, name, *number);
            }
            for (At(name, number), nested) in settings.nested {
                let kind = field_at(&message, name, *number).kind();
                let expected = match nested {
                    Nested::Message(inner) => {
                        ahead.push(inner);
                        inner.name
                    }
                    Nested::Any => "google.protobuf.Any",
                };
                assert_eq!(kind.as_message().unwrap().full_name(), expected);
            }
        }
    }

    #[test]
    fn the_separately_compared_fields_match_the_schema() {
        use jwt::*;
        let in_jwt = |name| format!("envoy.extensions.filters.http.jwt_authn.v3.{name}");
        let filter = [
            PROVIDERS,
            RULES,
            FILTER_STATE_RULES,
            REQUIREMENTS,
            STAT_PREFIX,
        ];
        let kinds = [
            PROVIDER_NAME,
            PROVIDER_AND_AUDIENCES,
            REQUIRES_ANY,
            REQUIRES_ALL,
        ];
        let messages: [(String, &[At]); 10] = [
            (FILTER.into(), &filter),
            (
                in_jwt("RequirementRule"),
                &[RULE_REQUIRES, RULE_REQUIREMENT_NAME],
            ),
            (in_jwt("JwtRequirement"), &kinds),
            (in_jwt("ProviderWithAudiences"), &[PROVIDER_NAME]),
            (in_jwt("JwtRequirementOrList"), &[LISTED]),
            (in_jwt("JwtRequirementAndList"), &[LISTED]),
            (LISTENER.name.into(), &[LISTENER_FILTERS]),
            (
                "envoy.config.listener.v3.ListenerFilter".into(),
                &[LISTENER_FILTER_CONFIG],
            ),
            (CHAIN.name.into(), &[CHAIN_SOCKET]),
            (TLS_INSPECTOR.into(), &[]),
        ];
        for (message, fields) in messages {
            let message = described(&message);
            for At(name, number) in fields {
                field_at(&message, name, *number);
            }
        }
    }
}
