//! Transport sockets and TLS secrets.

use portolan_core::well_known::SECRET;

use super::matching::TYPED_EXTENSION_CONFIG;
use super::{At, Discovers, Field, Holds, Message, any, field, many, one, repeated};

pub(super) static TRANSPORT_SOCKET: Message = Message::new(
    "envoy.config.core.v3.TransportSocket",
    &[any("typed_config", 3)],
);

pub(super) const IN_ANY: &[&Message] = &[
    &UPSTREAM_TLS_CONTEXT,
    &DOWNSTREAM_TLS_CONTEXT,
    &QUIC_UPSTREAM,
    &QUIC_DOWNSTREAM,
    &STARTTLS_UPSTREAM,
    &STARTTLS_DOWNSTREAM,
    &HTTP_11_PROXY,
    &INTERNAL_UPSTREAM,
    &PROXY_PROTOCOL,
    &TAP,
    &TCP_STATS,
    &QUIC_LB,
    &ON_DEMAND_SELECTOR,
    &STATIC_NAME_MAPPER,
    &SNI_MAPPER,
    &FILTER_STATE_MAPPER,
];

static UPSTREAM_TLS_CONTEXT: Message = Message::new(
    "envoy.extensions.transport_sockets.tls.v3.UpstreamTlsContext",
    &[one("common_tls_context", 1, &COMMON_TLS_CONTEXT)],
);

static DOWNSTREAM_TLS_CONTEXT: Message = Message::new(
    "envoy.extensions.transport_sockets.tls.v3.DownstreamTlsContext",
    &[
        one("common_tls_context", 1, &COMMON_TLS_CONTEXT),
        one("session_ticket_keys_sds_secret_config", 5, &SDS_SECRET),
    ],
);

static COMMON_TLS_CONTEXT: Message = Message::new(
    "envoy.extensions.transport_sockets.tls.v3.CommonTlsContext",
    &[
        many("tls_certificate_sds_secret_configs", 6, &SDS_SECRET),
        one("validation_context_sds_secret_config", 7, &SDS_SECRET),
        one("combined_validation_context", 8, &COMBINED_VALIDATION),
        one(
            "custom_tls_certificate_selector",
            16,
            &TYPED_EXTENSION_CONFIG,
        ),
    ],
);

static COMBINED_VALIDATION: Message = Message::new(
    "envoy.extensions.transport_sockets.tls.v3.CommonTlsContext.CombinedCertificateValidationContext",
    &[one("validation_context_sds_secret_config", 2, &SDS_SECRET)],
);

pub(super) static SDS_SECRET: Message = Message {
    name: "envoy.extensions.transport_sockets.tls.v3.SdsSecretConfig",
    fields: &[],
    discovers: Some(Discovers::new(
        SECRET,
        &[At("sds_config", 2)],
        &[At("name", 1)],
        "name",
    )),
};

pub(crate) static ON_DEMAND_SELECTOR: Message = Message::new(
    "envoy.extensions.transport_sockets.tls.cert_selectors.on_demand_secret.v3.Config",
    &[
        one("certificate_mapper", 2, &TYPED_EXTENSION_CONFIG),
        repeated(field("prefetch_secret_names", 3, Holds::SelectedSecret)),
    ],
);

static STATIC_NAME_MAPPER: Message = Message::new(
    "envoy.extensions.transport_sockets.tls.cert_mappers.static_name.v3.StaticName",
    &[field("name", 1, Holds::SelectedSecret)],
);

static SNI_MAPPER: Message = Message::new(
    "envoy.extensions.transport_sockets.tls.cert_mappers.sni.v3.SNI",
    &[field("default_value", 1, Holds::SelectedSecret)],
);

static FILTER_STATE_MAPPER: Message = Message::new(
    "envoy.extensions.transport_sockets.tls.cert_mappers.filter_state_override.v3.Config",
    &[field("default_value", 1, Holds::SelectedSecret)],
);

static QUIC_UPSTREAM: Message = Message::new(
    "envoy.extensions.transport_sockets.quic.v3.QuicUpstreamTransport",
    &[one("upstream_tls_context", 1, &UPSTREAM_TLS_CONTEXT)],
);

static QUIC_DOWNSTREAM: Message = Message::new(
    "envoy.extensions.transport_sockets.quic.v3.QuicDownstreamTransport",
    &[one("downstream_tls_context", 1, &DOWNSTREAM_TLS_CONTEXT)],
);

static STARTTLS_UPSTREAM: Message = Message::new(
    "envoy.extensions.transport_sockets.starttls.v3.UpstreamStartTlsConfig",
    &[one("tls_socket_config", 2, &UPSTREAM_TLS_CONTEXT)],
);

static STARTTLS_DOWNSTREAM: Message = Message::new(
    "envoy.extensions.transport_sockets.starttls.v3.StartTlsConfig",
    &[one("tls_socket_config", 2, &DOWNSTREAM_TLS_CONTEXT)],
);

const fn around(number: u32) -> Field {
    one("transport_socket", number, &TRANSPORT_SOCKET)
}

static HTTP_11_PROXY: Message = Message::new(
    "envoy.extensions.transport_sockets.http_11_proxy.v3.Http11ProxyUpstreamTransport",
    &[around(1)],
);

static INTERNAL_UPSTREAM: Message = Message::new(
    "envoy.extensions.transport_sockets.internal_upstream.v3.InternalUpstreamTransport",
    &[around(3)],
);

static PROXY_PROTOCOL: Message = Message::new(
    "envoy.extensions.transport_sockets.proxy_protocol.v3.ProxyProtocolUpstreamTransport",
    &[around(2)],
);

static TAP: Message = Message::new(
    "envoy.extensions.transport_sockets.tap.v3.Tap",
    &[around(2)],
);

static TCP_STATS: Message = Message::new(
    "envoy.extensions.transport_sockets.tcp_stats.v3.Config",
    &[around(1)],
);

static QUIC_LB: Message = Message::new(
    "envoy.extensions.quic.connection_id_generator.quic_lb.v3.Config",
    &[one("encryption_parameters", 5, &SDS_SECRET)],
);
