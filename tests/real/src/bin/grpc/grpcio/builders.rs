//! The behaviour of a client with the result of each builder.

use std::net::SocketAddr;
use std::time::Duration;

use hyper::Response;
use portolan::prelude::*;
use portolan::types::envoy::config::cluster::v3::Cluster;
use portolan::types::envoy::config::endpoint::v3::LocalityLbEndpoints;
use portolan::types::envoy::config::route::v3::Route;
use portolan::types::envoy::extensions::filters::network::http_connection_manager::v3::HttpConnectionManager;
use portolan_tests::{Backend, Runner, TestError, eventually};

use self::Outcome::{Answer, Failure, Nack};
use super::nack;
use crate::TARGET;
use crate::client::{Client, Program, TIMEOUT};
use crate::stage::Stage;

const METHOD: &str = "/portolan.test.Backend/Name";
const SECOND: Duration = Duration::from_secs(1);
/// The backend `slow` answers after four times this limit.
const LIMIT: Duration = Duration::from_millis(50);

/// The part of the configuration that a case builds. Without it, the first route leads to the cluster `a` with the backend `one`.
/// The second route takes all other calls to the cluster `b` with the backend `two`.
#[derive(Clone, Copy)]
enum Varied {
    Manager(fn(HttpConnectionManager) -> HttpConnectionManager),
    Route(fn(Route) -> Route),
    Cluster(fn(Cluster) -> Cluster),
    /// Gets the addresses of `one` and `two`.
    Zones(fn(SocketAddr, SocketAddr) -> Vec<LocalityLbEndpoints>),
}

#[derive(Clone, Copy, Debug)]
enum Outcome {
    /// The client ACKs everything, and this backend answers.
    Answer(&'static str),
    /// The client ACKs everything, and calls fail with this status.
    Failure(&'static str),
    /// The client NACKs a resource with this text.
    Nack(&'static str),
}

type Case = (&'static str, Varied, Outcome);

#[rustfmt::skip]
const MANAGERS: &[Case] = &[
    ("cors", Varied::Manager(|it| it.with_filter("f", &build::cors())), Nack("http_filters[0]")),
    ("jwt_authentication", Varied::Manager(|it| it.with_filter("f", &build::jwt_authentication(build::jwt_provider("i", "https://localhost/keys", "b")))), Nack("http_filters[0]")),
    ("rbac", Varied::Manager(|it| it.with_filter("f", &build::rbac([("none", build::rbac_policy([]))]))), Nack("http_filters[0]")),
    ("local_rate_limit", Varied::Manager(|it| it.with_filter("f", &build::local_rate_limit(1, SECOND))), Nack("http_filters[0]")),
    ("global_rate_limit", Varied::Manager(|it| it.with_filter("f", &build::global_rate_limit("d", "b"))), Nack("http_filters[0]")),
    ("with_route_source", Varied::Manager(|it| it.with_route_source(build::sotw_service("b"))), Nack("config_source")),
    ("with_trusted_hops", Varied::Manager(|it| it.with_trusted_hops(1)), Nack("xff_num_trusted_hops")),
    ("with_inline_routes", Varied::Manager(|it| it.with_inline_routes(build::route_configuration("r", [build::virtual_host("all", ["*"], [to("b")])]))), Answer("two")),
    ("settings of a manager for Envoy", Varied::Manager(|it| it.with_access_log(&build::file_access_log("/dev/null")).without_host_port().with_edge_settings()), Answer("one")),
];

#[rustfmt::skip]
const ROUTES: &[Case] = &[
    ("with_timeout", Varied::Route(|_| to("slow").with_timeout(LIMIT)), Answer("slow")),
    ("with_max_stream_duration", Varied::Route(|_| to("slow").with_max_stream_duration(LIMIT)), Failure("DEADLINE_EXCEEDED")),
    ("with_max_stream_duration of zero", Varied::Route(|_| to("slow").with_max_stream_duration(Duration::ZERO)), Answer("slow")),
    ("weighted_route", Varied::Route(|_| build::weighted_route("/", [("a", 0), ("slow", 1)])), Answer("slow")),
    ("matchers that match", Varied::Route(|it| it.with_exact_path(METHOD).with_header("content-type", "application/grpc").with_header_regex("content-type", ".*/grpc")), Answer("one")),
    ("with_header", Varied::Route(|it| it.with_header("x-canary", "true")), Answer("two")),
    ("with_path_regex", Varied::Route(|it| it.with_path_regex("/portolan.*/Name")), Answer("one")),
    ("with_path_segments", Varied::Route(|it| it.with_path_segments("/portolan.test.Backend")), Nack("invalid path specifier")),
    ("with_retries", Varied::Route(|it| it.with_retries(build::retry_policy("5xx,unavailable", 2))), Answer("one")),
    ("retry_policy without retries", Varied::Route(|it| it.with_retries(build::retry_policy("unavailable", 0))), Nack("num_retries")),
    ("settings of a route for Envoy", Varied::Route(|it| it.with_prefix_rewrite("/other/").with_request_header("x-added", "1").with_websockets().with_rate_limit([build::limit_by_address()])), Answer("one")),
    ("with_prefix_rewrite that excludes dots", Varied::Route(|_| build::prefix_route("/portolan", "a").with_prefix_rewrite("/")), Answer("one")),
    ("direct_response", Varied::Route(|_| build::direct_response("/", 200, "")), Failure("UNAVAILABLE")),
    ("https_redirect", Varied::Route(|_| build::https_redirect("/")), Failure("UNAVAILABLE")),
    ("with_filter_config", Varied::Route(|it| it.with_filter_config("f", &build::cors_policy(["*"]))), Nack("typed_per_filter_config")),
    ("without_filter", Varied::Route(|it| it.without_filter("f")), Nack("typed_per_filter_config")),
];

#[rustfmt::skip]
const CLUSTERS: &[Case] = &[
    ("static_cluster", Varied::Cluster(|it| build::static_cluster(it.name, [])), Nack("discovery type")),
    ("strict_dns_cluster", Varied::Cluster(|it| build::strict_dns_cluster(it.name, "localhost", 1)), Nack("discovery type")),
    ("aggregate_cluster", Varied::Cluster(|it| build::aggregate_cluster(it.name, ["b"])), Answer("two")),
    ("grpc_aggregate_cluster", Varied::Cluster(|it| build::grpc_aggregate_cluster(it.name, ["empty", "slow", "b"])), Answer("slow")),
    ("with_tls", Varied::Cluster(|it| it.with_tls(&build::upstream_tls("a.example", "ca"))), Nack("transport_socket")),
    ("upstream_tls_from_file", Varied::Cluster(|it| it.with_tls(&build::upstream_tls_from_file("a.example", "ca.crt"))), Nack("transport_socket")),
    ("with_least_request", Varied::Cluster(build::ClusterExt::with_least_request), Nack("lb_policy")),
    ("with_max_requests", Varied::Cluster(|it| it.with_max_requests(0)), Failure("UNAVAILABLE")),
    ("settings of a cluster for Envoy", Varied::Cluster(|it| it.with_keepalive(SECOND, SECOND).with_health_check(build::http_health_check("/")).with_outlier_detection(build::outlier_detection(1)).with_locality_weights().with_max_connections(0).with_edge_settings()), Answer("one")),
    ("with_draining and with_unhealthy", Varied::Zones(|one, two| vec![build::zone("x", []).with_draining([one]), build::zone("y", []).with_unhealthy([([127, 0, 0, 1], 1).into()]), build::zone("z", [two]).with_priority(1)]), Answer("two")),
    ("weighted_zone", Varied::Zones(|_, two| vec![build::weighted_zone("x", [(two, 3)]).with_region("r")]), Answer("two")),
];

const VALID: &str = "the arguments are valid";

#[rustfmt::skip]
const GATEWAY: &[Case] = &[
    ("with_method", Varied::Route(|route| route.with_method("POST")), Answer("two")),
    ("with_query", Varied::Route(|route| route.with_query("v", "2")), Answer("two")),
    ("with_replaced_prefix", Varied::Route(|route| route.with_replaced_prefix("/api", "/").expect(VALID)), Nack("invalid path specifier")),
    ("rewrites and appended headers", Varied::Route(|route| route.with_replaced_path("/other").expect(VALID).with_host_rewrite("other").with_appended_request_header("x-added", "1")), Answer("one")),
    ("mirrors and affinity", Varied::Route(|route| route.with_mirror("b", 100.0).expect(VALID).with_cookie_affinity("c", None).expect(VALID).with_address_affinity().with_header_affinity("h")), Answer("one")),
    ("setters for retries", Varied::Route(|_| to("slow").with_retries(build::retry_policy("unavailable", 1).with_try_timeout(LIMIT).with_other_host().with_status_codes([503]).expect(VALID).with_back_off(LIMIT, SECOND).expect(VALID))), Answer("slow")),
    ("require_jwt", Varied::Route(|route| route.with_filter_config("f", &build::require_jwt("r"))), Nack("typed_per_filter_config")),
    ("require_ext_authz", Varied::Route(|route| route.with_filter_config("f", &build::require_ext_authz())), Nack("typed_per_filter_config")),
    ("with_ring_hash", Varied::Cluster(Cluster::with_ring_hash), Answer("one")),
    ("with_maglev", Varied::Cluster(Cluster::with_maglev), Nack("lb_policy")),
    ("with_tls_1_3", Varied::Cluster(|cluster| cluster.with_tls(&build::grpc_upstream_tls("a", "p").with_tls_1_3())), Nack("tls_params")),
    ("gzip", Varied::Manager(|manager| manager.with_filter("f", &build::gzip())), Nack("http_filters[0]")),
    ("http_ext_authz", Varied::Manager(|manager| manager.with_filter("f", &build::http_ext_authz("b", "", SECOND).expect(VALID))), Nack("http_filters[0]")),
    ("with_open_telemetry", Varied::Manager(|manager| manager.with_open_telemetry("b", "s", 100.0).expect(VALID)), Answer("one")),
];

pub(super) fn add(runner: &mut Runner, program: &Program) {
    for (title, varied, outcome) in [MANAGERS, ROUTES, CLUSTERS, GATEWAY].concat() {
        let name = format!("{}, builders: {title}, {outcome:?}", program.name);
        let program = program.clone();
        runner.add(name, async move || run(&program, varied, outcome).await);
    }
}

async fn run(program: &Program, varied: Varied, outcome: Outcome) -> Result<(), TestError> {
    let mut stage = Stage::start().await?;
    stage.one = Backend::answering(|request| {
        let is_changed =
            request.uri().path() != METHOD || request.headers().contains_key("x-added");
        Response::new(if is_changed { "changed" } else { "one" }.to_owned())
    })
    .await?;
    let slow = Backend::answering(|_| {
        tokio::task::block_in_place(|| std::thread::sleep(LIMIT * 4));
        Response::new("slow".to_owned())
    })
    .await?;
    let backends = [&stage.one, &stage.two, &slow].map(Backend::address);
    stage.plane.publish(|out| fill(out, varied, backends))?;

    let mut client = Client::start(program, &stage.bootstrap(program))?;
    match outcome {
        Answer(backend) => client.is_answered_by(backend).await?,
        Failure(status) => client.fails_with(status).await?,
        Nack(text) => return nack(&stage.plane, text).await,
    }
    let recorder = stage.plane.recorder();
    eventually("all ACKs", TIMEOUT, || async { recorder.all_accepted() }).await?;
    Ok(())
}

fn fill(
    out: &mut SnapshotBuilder,
    varied: Varied,
    [one, two, slow]: [SocketAddr; 3],
) -> Result<(), ResourceError> {
    let mut manager = build::http_connection_manager("routes");
    let (mut route, mut cluster) = (to("a"), build::eds_cluster("a"));
    let mut zones = vec![build::zone("x", [one])];
    match varied {
        Varied::Manager(change) => manager = change(manager),
        Varied::Route(change) => route = change(route),
        Varied::Cluster(change) => cluster = change(cluster),
        Varied::Zones(of) => zones = of(one, two),
    }
    let all = build::virtual_host("all", ["*"], [route, to("b")]);
    out.add(&build::api_listener(TARGET, &manager))?
        .add(&build::route_configuration("routes", [all]))?
        .add(&cluster)?
        .add(&build::zoned_assignment("a", zones))?;
    for (name, endpoint) in [("b", Some(two)), ("slow", Some(slow)), ("empty", None)] {
        out.add(&build::eds_cluster(name))?
            .add(&build::assignment(name, endpoint))?;
    }
    Ok(())
}

fn to(cluster: &str) -> Route {
    build::prefix_route("/", cluster)
}
