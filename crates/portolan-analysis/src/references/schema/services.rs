//! Services that Envoy calls but does not need to work: access logs, tracing and rate limits.

use super::{Message, any, many, one, repeated, uses_cluster};

pub(super) static GRPC_SERVICE: Message = Message::new(
    "envoy.config.core.v3.GrpcService",
    &[one("envoy_grpc", 1, &ENVOY_GRPC)],
);

/// A `ConfigSource` with a management server. Its cluster must be in Envoy's bootstrap (`Utility::validateClusterName`), so a snapshot
/// does not need it.
pub(crate) static NAMED_SERVER: Message = Message::new(
    "envoy.config.core.v3.ConfigSource",
    &[one("api_config_source", 2, &API_CONFIG_SOURCE)],
);

static API_CONFIG_SOURCE: Message = Message::new(
    "envoy.config.core.v3.ApiConfigSource",
    &[
        repeated(uses_cluster("cluster_names", 2)),
        many("grpc_services", 4, &GRPC_SERVICE),
    ],
);

static ENVOY_GRPC: Message = Message::new(
    "envoy.config.core.v3.GrpcService.EnvoyGrpc",
    &[uses_cluster("cluster_name", 1)],
);

pub(super) static HTTP_URI: Message = Message::new(
    "envoy.config.core.v3.HttpUri",
    &[uses_cluster("cluster", 2)],
);

pub(super) static HTTP_SERVICE: Message = Message::new(
    "envoy.config.core.v3.HttpService",
    &[one("http_uri", 1, &HTTP_URI)],
);

pub(super) static RATE_LIMIT_SERVICE: Message = Message::new(
    "envoy.config.ratelimit.v3.RateLimitServiceConfig",
    &[one("grpc_service", 2, &GRPC_SERVICE)],
);

pub(super) static ACCESS_LOG: Message = Message::new(
    "envoy.config.accesslog.v3.AccessLog",
    &[any("typed_config", 4)],
);

pub(super) const IN_ANY: &[&Message] = &[
    &HTTP_GRPC_ACCESS_LOG,
    &TCP_GRPC_ACCESS_LOG,
    &OPEN_TELEMETRY_ACCESS_LOG,
    &FLUENTD_ACCESS_LOG,
    &ZIPKIN,
    &DATADOG,
    &LIGHTSTEP,
    &OPEN_TELEMETRY,
    &SKY_WALKING,
    &FLUENTD,
];

static COMMON_GRPC_ACCESS_LOG: Message = Message::new(
    "envoy.extensions.access_loggers.grpc.v3.CommonGrpcAccessLogConfig",
    &[one("grpc_service", 2, &GRPC_SERVICE)],
);

static HTTP_GRPC_ACCESS_LOG: Message = Message::new(
    "envoy.extensions.access_loggers.grpc.v3.HttpGrpcAccessLogConfig",
    &[one("common_config", 1, &COMMON_GRPC_ACCESS_LOG)],
);

static TCP_GRPC_ACCESS_LOG: Message = Message::new(
    "envoy.extensions.access_loggers.grpc.v3.TcpGrpcAccessLogConfig",
    &[one("common_config", 1, &COMMON_GRPC_ACCESS_LOG)],
);

static OPEN_TELEMETRY_ACCESS_LOG: Message = Message::new(
    "envoy.extensions.access_loggers.open_telemetry.v3.OpenTelemetryAccessLogConfig",
    &[
        one("common_config", 1, &COMMON_GRPC_ACCESS_LOG),
        one("http_service", 8, &HTTP_SERVICE),
        one("grpc_service", 9, &GRPC_SERVICE),
    ],
);

static FLUENTD_ACCESS_LOG: Message = Message::new(
    "envoy.extensions.access_loggers.fluentd.v3.FluentdAccessLogConfig",
    &[uses_cluster("cluster", 1)],
);

static ZIPKIN: Message = Message::new(
    "envoy.config.trace.v3.ZipkinConfig",
    &[
        uses_cluster("collector_cluster", 1),
        one("collector_service", 9, &HTTP_SERVICE),
    ],
);

static DATADOG: Message = Message::new(
    "envoy.config.trace.v3.DatadogConfig",
    &[uses_cluster("collector_cluster", 1)],
);

static LIGHTSTEP: Message = Message::new(
    "envoy.config.trace.v3.LightstepConfig",
    &[uses_cluster("collector_cluster", 1)],
);

static OPEN_TELEMETRY: Message = Message::new(
    "envoy.config.trace.v3.OpenTelemetryConfig",
    &[
        one("grpc_service", 1, &GRPC_SERVICE),
        one("http_service", 3, &HTTP_SERVICE),
    ],
);

static SKY_WALKING: Message = Message::new(
    "envoy.config.trace.v3.SkyWalkingConfig",
    &[one("grpc_service", 1, &GRPC_SERVICE)],
);

static FLUENTD: Message = Message::new(
    "envoy.extensions.tracers.fluentd.v3.FluentdConfig",
    &[uses_cluster("cluster", 1)],
);
