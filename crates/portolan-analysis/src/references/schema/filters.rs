//! HTTP filters and their configuration for individual routes.

use super::listener::HTTP_FILTER;
use super::matching::TYPED_EXTENSION_CONFIG;
use super::services::{ACCESS_LOG, GRPC_SERVICE, HTTP_SERVICE, HTTP_URI, RATE_LIMIT_SERVICE};
use super::tls::SDS_SECRET;
use super::{At, Holds, Message, field, many, needs_cluster, one, repeated, uses_cluster};

pub(super) const IN_ANY: &[&Message] = &[
    &ROUTER,
    &EXT_AUTHZ,
    &EXT_AUTHZ_PER_ROUTE,
    &EXT_PROC,
    &EXT_PROC_PER_ROUTE,
    &RATE_LIMIT,
    &RATE_LIMIT_QUOTA,
    &JWT_AUTHENTICATION,
    &OAUTH2,
    &OAUTH2_PER_ROUTE,
    &CREDENTIAL_INJECTOR,
    &GENERIC_CREDENTIAL,
    &OAUTH2_CREDENTIAL,
    &GCP_AUTHENTICATION,
    &CACHE,
    &MCP_ROUTER,
    &HEALTH_CHECK,
];

static ROUTER: Message = Message::new(
    "envoy.extensions.filters.http.router.v3.Router",
    &[
        many("upstream_log", 3, &ACCESS_LOG),
        many("upstream_http_filters", 8, &HTTP_FILTER),
    ],
);

static EXT_AUTHZ: Message = Message::new(
    "envoy.extensions.filters.http.ext_authz.v3.ExtAuthz",
    &[
        one("grpc_service", 1, &GRPC_SERVICE).needed_unless(At("failure_mode_allow", 2)),
        one("http_service", 3, &EXT_AUTHZ_HTTP_SERVICE).needed_unless(At("failure_mode_allow", 2)),
    ],
);

static EXT_AUTHZ_HTTP_SERVICE: Message = Message::new(
    "envoy.extensions.filters.http.ext_authz.v3.HttpService",
    &[one("server_uri", 1, &HTTP_URI)],
);

static EXT_AUTHZ_PER_ROUTE: Message = Message::new(
    "envoy.extensions.filters.http.ext_authz.v3.ExtAuthzPerRoute",
    &[one("check_settings", 2, &CHECK_SETTINGS)],
);

static CHECK_SETTINGS: Message = Message::new(
    "envoy.extensions.filters.http.ext_authz.v3.CheckSettings",
    &[
        one("grpc_service", 4, &GRPC_SERVICE).needed(),
        one("http_service", 5, &EXT_AUTHZ_HTTP_SERVICE).needed(),
    ],
);

static EXT_PROC: Message = Message::new(
    "envoy.extensions.filters.http.ext_proc.v3.ExternalProcessor",
    &[
        one("grpc_service", 1, &GRPC_SERVICE).needed_unless(At("failure_mode_allow", 2)),
        one("http_service", 20, &EXT_PROC_HTTP_SERVICE).needed_unless(At("failure_mode_allow", 2)),
    ],
);

static EXT_PROC_HTTP_SERVICE: Message = Message::new(
    "envoy.extensions.filters.http.ext_proc.v3.ExtProcHttpService",
    &[one("http_service", 1, &HTTP_SERVICE)],
);

static EXT_PROC_PER_ROUTE: Message = Message::new(
    "envoy.extensions.filters.http.ext_proc.v3.ExtProcPerRoute",
    &[one("overrides", 2, &EXT_PROC_OVERRIDES)],
);

static EXT_PROC_OVERRIDES: Message = Message::new(
    "envoy.extensions.filters.http.ext_proc.v3.ExtProcOverrides",
    &[one("grpc_service", 5, &GRPC_SERVICE).needed_unless(At("failure_mode_allow", 8))],
);

static RATE_LIMIT: Message = Message::new(
    "envoy.extensions.filters.http.ratelimit.v3.RateLimit",
    &[one("rate_limit_service", 7, &RATE_LIMIT_SERVICE).needed_if(At("failure_mode_deny", 5))],
);

static RATE_LIMIT_QUOTA: Message = Message::new(
    "envoy.extensions.filters.http.rate_limit_quota.v3.RateLimitQuotaFilterConfig",
    &[one("rlqs_server", 1, &GRPC_SERVICE)],
);

static JWT_AUTHENTICATION: Message = Message::new(
    "envoy.extensions.filters.http.jwt_authn.v3.JwtAuthentication",
    &[repeated(field(
        "providers",
        1,
        Holds::Entry(&Holds::Message(&JWT_PROVIDER)),
    ))],
);

static JWT_PROVIDER: Message = Message::new(
    "envoy.extensions.filters.http.jwt_authn.v3.JwtProvider",
    &[one("remote_jwks", 3, &REMOTE_JWKS)],
);

static REMOTE_JWKS: Message = Message::new(
    "envoy.extensions.filters.http.jwt_authn.v3.RemoteJwks",
    &[one("http_uri", 1, &HTTP_URI).needed()],
);

static OAUTH2: Message = Message::new(
    "envoy.extensions.filters.http.oauth2.v3.OAuth2",
    &[one("config", 1, &OAUTH2_CONFIG)],
);

static OAUTH2_PER_ROUTE: Message = Message::new(
    "envoy.extensions.filters.http.oauth2.v3.OAuth2PerRoute",
    &[one("config", 1, &OAUTH2_CONFIG)],
);

static OAUTH2_CONFIG: Message = Message::new(
    "envoy.extensions.filters.http.oauth2.v3.OAuth2Config",
    &[
        one("token_endpoint", 1, &HTTP_URI).needed(),
        one("credentials", 3, &OAUTH2_CREDENTIALS),
    ],
);

static OAUTH2_CREDENTIALS: Message = Message::new(
    "envoy.extensions.filters.http.oauth2.v3.OAuth2Credentials",
    &[
        one("token_secret", 2, &SDS_SECRET),
        one("hmac_secret", 3, &SDS_SECRET),
    ],
);

static CREDENTIAL_INJECTOR: Message = Message::new(
    "envoy.extensions.filters.http.credential_injector.v3.CredentialInjector",
    &[one("credential", 3, &TYPED_EXTENSION_CONFIG)],
);

static GENERIC_CREDENTIAL: Message = Message::new(
    "envoy.extensions.http.injected_credentials.generic.v3.Generic",
    &[one("credential", 1, &SDS_SECRET)],
);

static OAUTH2_CREDENTIAL: Message = Message::new(
    "envoy.extensions.http.injected_credentials.oauth2.v3.OAuth2",
    &[
        one("token_endpoint", 1, &HTTP_URI),
        one("client_credentials", 3, &CLIENT_CREDENTIALS),
    ],
);

static CLIENT_CREDENTIALS: Message = Message::new(
    "envoy.extensions.http.injected_credentials.oauth2.v3.OAuth2.ClientCredentials",
    &[one("client_secret", 2, &SDS_SECRET)],
);

static GCP_AUTHENTICATION: Message = Message::new(
    "envoy.extensions.filters.http.gcp_authn.v3.GcpAuthnFilterConfig",
    &[one("http_uri", 1, &HTTP_URI), uses_cluster("cluster", 5)],
);

static CACHE: Message = Message::new(
    "envoy.extensions.filters.http.cache_v2.v3.CacheV2Config",
    &[needs_cluster("override_upstream_cluster", 7)],
);

static MCP_ROUTER: Message = Message::new(
    "envoy.extensions.filters.http.mcp_router.v3.McpRouter",
    &[many("servers", 1, &MCP_BACKEND)],
);

static MCP_BACKEND: Message = Message::new(
    "envoy.extensions.filters.http.mcp_router.v3.McpRouter.McpBackend",
    &[one("mcp_cluster", 2, &MCP_CLUSTER)],
);

static MCP_CLUSTER: Message = Message::new(
    "envoy.extensions.filters.http.mcp_router.v3.McpRouter.McpCluster",
    &[needs_cluster("cluster", 1)],
);

static HEALTH_CHECK: Message = Message::new(
    "envoy.extensions.filters.http.health_check.v3.HealthCheck",
    &[many("cluster_min_healthy_percentages", 4, &WATCHED_CLUSTER)],
);

/// Soft, because only the proxy's own health depends on the cluster, which is often in the bootstrap.
static WATCHED_CLUSTER: Message = Message::new(
    "envoy.extensions.filters.http.health_check.v3.HealthCheck.ClusterMinHealthyPercentagesEntry",
    &[uses_cluster("key", 1)],
);
