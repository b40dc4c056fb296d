//! The effect of each builder for the Gateway API's routes and policies, and for TCP and UDP.

mod authentication;
mod backends;
mod grpc_services;
mod headers;
mod paths;
mod proxy;
mod recipes;
mod texts;
mod transport;

use std::path::Path;

use portolan_tests::Runner;

#[rustfmt::skip]
pub(crate) fn add(runner: &mut Runner, envoy: &'static Path) {
    runner.add("builders: methods and queries", async || paths::matches(envoy).await);
    runner.add("builders: replaced prefixes", async || paths::prefixes(envoy).await);
    runner.add("builders: replaced paths and hosts", async || paths::whole_paths(envoy).await);
    runner.add("builders: ports and statuses of redirects", async || paths::redirects(envoy).await);
    runner.add("builders: literal and appended headers", async || headers::changes(envoy).await);
    runner.add("builders: CORS", async || headers::cors(envoy).await);
    runner.add("builders: a tenant's text as the value of a header", async || texts::header_values(envoy).await);
    runner.add("builders: a tenant's text as the name of a header", async || texts::header_names(envoy).await);
    runner.add("builders: a tenant's text in CORS lists", async || texts::cors_lists(envoy).await);
    runner.add("builders: a tenant's text in hosts and locations", async || texts::hosts_and_locations(envoy).await);
    runner.add("builders: gzip", async || headers::gzip(envoy).await);
    runner.add("builders: tracing", async || headers::tracing(envoy).await);
    runner.add("builders: mirrors", async || backends::mirrors(envoy).await);
    runner.add("builders: retries", async || backends::retries(envoy).await);
    runner.add("builders: affinity", async || backends::affinity(envoy).await);
    runner.add("builders: TLS 1.3", async || Box::pin(backends::tls_1_3(envoy)).await);
    runner.add("builders: the host of a health check", async || backends::health_host(envoy).await);
    runner.add("builders: JWT for each route", async || authentication::jwt(envoy).await);
    runner.add("builders: authorization over HTTP", async || authentication::http_service(envoy).await);
    runner.add("builders: access filters on a route that a script selects", async || Box::pin(authentication::reselected_routes(envoy)).await);
    runner.add("builders: gRPC services whose cluster name is no authority", async || Box::pin(grpc_services::run(envoy)).await);
    runner.add("builders: streaming gRPC services whose cluster name is no authority", async || Box::pin(grpc_services::streams(envoy)).await);
    runner.add("builders: a redirect to HTTPS that spares ACME challenges", async || recipes::acme_challenges(envoy).await);
    runner.add("builders: a gRPC backend", async || recipes::grpc_backend(envoy).await);
    runner.add("builders: certificates by SNI, and a DNS name with TLS", async || Box::pin(recipes::server_names(envoy)).await);
    runner.add("builders: the PROXY protocol", async || transport::proxy_protocol(envoy).await);
    runner.add("builders: rules behind the PROXY protocol", async || transport::rules(envoy).await);
    runner.add("builders: UDP", async || transport::udp(envoy).await);
    runner.add("builders: a full cluster closes TCP connections", async || transport::full_cluster(envoy).await);
    runner.add("builders: removed endpoints with a health check", async || transport::removed_endpoints(envoy).await);
}
