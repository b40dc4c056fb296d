//! Requests that must not get around an access rule or a rate limit of the builders.

use std::net::Ipv4Addr;
use std::path::Path;

use bytes::Bytes;
use hyper::Response;
use portolan::prelude::*;
use portolan::types::envoy::config::bootstrap::v3::bootstrap::StaticResources;
use portolan::types::envoy::config::listener::v3::Listener;
use portolan::types::envoy::config::rbac::v3::rbac::Action;
use portolan::types::envoy::config::route::v3::route_match::{ConnectMatcher, PathSpecifier};
use portolan::types::envoy::extensions::filters::http::rbac::v3::RbacPerRoute;
use portolan_tests::{Backend, Envoy, EnvoyVersion, TestError, ensure, note};
use tokio::sync::mpsc::{UnboundedReceiver, unbounded_channel};
use tokio::time::timeout;

use crate::TIMEOUT;
use crate::gateway::{self, listener, manager, send};

/// A client in the allowed range, and one outside of it.
const OFFICE: Ipv4Addr = Ipv4Addr::new(127, 9, 0, 1);
const OTHER: Ipv4Addr = Ipv4Addr::LOCALHOST;

const FOR_OFFICE: &str = "x-forwarded-for: 127.9.0.1\n";
const FOR_OTHER: &str = "x-forwarded-for: 127.0.0.1\n";
/// A client claims to be in the office, and a load balancer appends its real address.
const CLAIM_AND_OTHER: &str = "x-forwarded-for: 127.9.0.1, 127.0.0.1\n";

/// The listener, the client, the request, its headers, and the expected status.
const STATUSES: &[(&str, Ipv4Addr, &str, &str, u16)] = &[
    ("range", OFFICE, "GET /", "", 200),
    ("range", OFFICE, "GET /", FOR_OTHER, 200),
    ("range", OTHER, "GET /", "", 403),
    ("range", OTHER, "GET /", FOR_OFFICE, 403),
    ("range of a route", OFFICE, "GET /", "", 200),
    ("range of a route", OTHER, "GET /", FOR_OFFICE, 403),
    ("ban of a route", OFFICE, "GET /", FOR_OTHER, 403),
    ("ban of a route", OTHER, "GET /", "", 200),
    ("route behind a hop", OTHER, "GET /", FOR_OFFICE, 200),
    ("route behind a hop", OFFICE, "GET /", CLAIM_AND_OTHER, 403),
    ("range behind a hop", OTHER, "GET /", FOR_OFFICE, 200),
    ("range behind a hop", OFFICE, "GET /", FOR_OTHER, 403),
    ("range behind a hop", OFFICE, "GET /", CLAIM_AND_OTHER, 403),
    ("no principal", OFFICE, "GET /", "", 403),
    ("paths", OTHER, "GET /public/a", "", 200),
    ("paths", OTHER, "GET /admin", "", 403),
    ("rewrite", OTHER, "GET /img/a", "", 200),
    ("rewrite", OTHER, "GET /img../admin", "", 404),
    ("rewrite", OTHER, "GET /img%2e%2E/admin", "", 404),
    ("rewrite", OTHER, "GET /img.%2e/admin", "", 404),
    ("jwt", OTHER, "GET /public/a", "", 200),
    ("jwt", OTHER, "GET /admin", "", 401),
    ("jwt", OTHER, "CONNECT web.example:443", "", 401),
    ("edge", OTHER, "GET /", "x-user: a\n", 200),
    ("edge", OTHER, "GET /", "x_user: a\n", 400),
];

/// Paths that a backend may read as `/admin`.
const DISGUISES: [&str; 8] = [
    "/public/../admin",
    "/public/%2e%2e/admin",
    "/public/.%2E/admin",
    "/public//../../admin",
    "/public/..;/admin",
    "/public/..%2fadmin",
    "/public/..%5Cadmin",
    "/public/..\\admin",
];

/// Envoy treats `..;` as `..` from the first patch of this version.
const PATH_PARAMETERS: EnvoyVersion = EnvoyVersion(39);

pub(crate) async fn run(envoy: &Path) -> Result<(), TestError> {
    let version = EnvoyVersion::of(envoy)?;
    let (limits, mut calls) = rate_limit_service().await?;
    let web = gateway::echo().await?;
    let resources = StaticResources {
        listeners: listeners(),
        clusters: vec![
            build::static_cluster("web", [web.address()]),
            build::static_cluster("limits", [limits.address()]).with_http2(),
        ],
        ..StaticResources::default()
    };
    let envoy = gateway::start(envoy, resources).await?;
    for &(name, from, target, headers, expected) in STATUSES {
        let response = send(envoy.listener(name).await?, from, target, headers).await?;
        let case = format!("{name}: {target} from {from} with {headers:?} gets {expected}");
        ensure(response.0 == expected, format!("{case}: {response:?}"))?;
    }
    for name in ["paths", "jwt"] {
        let server = envoy.listener(name).await?;
        for path in DISGUISES {
            let response = send(server, OTHER, &format!("GET {path}"), "").await?;
            if path.contains(';') && version < PATH_PARAMETERS {
                let case = format!("{name}: {path} reaches the backend before {PATH_PARAMETERS}.1");
                ensure(response.0 == 200, format!("{case}: {response:?}"))?;
                note(case);
                continue;
            }
            let is_denied = matches!(response.0, 401 | 403);
            let is_redirected = response.0 == 307 && response.1.contains("location: /admin\r");
            let case = format!("{name}: {path} does not reach the backend");
            ensure(is_denied || is_redirected, format!("{case}: {response:?}"))?;
        }
    }
    for (name, expected) in [("limit", OTHER), ("limit behind a hop", OFFICE)] {
        send(envoy.listener(name).await?, OTHER, "GET /", FOR_OFFICE).await?;
        let call = timeout(TIMEOUT, calls.recv()).await?.ok_or("no call")?;
        let is_right = call.ends_with(expected.to_string().as_bytes());
        ensure(
            is_right,
            format!("{name}: the descriptor lacks {expected}: {call:?}"),
        )?;
    }
    forwarded_headers_remain(&envoy).await?;
    headers_change(&envoy).await
}

fn listeners() -> Vec<Listener> {
    let all = || build::prefix_route("/", "web");
    let office = || build::rbac_policy([build::remote_range(OFFICE.into(), 16)]);
    let allowing = |policy| manager([all()]).with_filter("rbac", &build::rbac([("p", policy)]));
    let overridden = |policy, action| {
        let mut rules = build::rbac([("p", policy)]);
        rules.rules.get_or_insert_default().set_action(action);
        let for_route = RbacPerRoute { rbac: Some(rules) };
        manager([all().with_filter_config("rbac", &for_route)])
            .with_filter("rbac", &build::rbac([("p", build::rbac_policy([]))]))
    };
    let forwarded = build::rbac_policy([build::forwarded_range(OFFICE.into(), 16)]);
    let local = build::rbac_policy([build::remote_range(OTHER.into(), 8)]);

    let rewritten = build::prefix_route("/img", "web").with_prefix_rewrite("/public/");

    let mut tunnel = all();
    tunnel.r#match.get_or_insert_default().path_specifier =
        Some(PathSpecifier::ConnectMatcher(ConnectMatcher {}));
    let public =
        build::prefix_route("/public/", "web").with_filter_config("jwt", &build::skip_jwt());
    let issuer = build::jwt_provider("issuer", "http://127.0.0.1/keys", "web");
    let mut jwt =
        manager([public, tunnel, all()]).with_filter("jwt", &build::jwt_authentication(issuer));
    jwt.upgrade_configs.push(Default::default());
    jwt.upgrade_configs[0].upgrade_type = "CONNECT".to_owned();

    let mut limit = build::global_rate_limit("shop", "limits");
    limit.timeout = TIMEOUT.try_into().ok();
    let limited =
        manager([all().with_rate_limit([build::limit_by_address()])]).with_filter("limit", &limit);

    let headers = all()
        .with_request_header("x-tenant", "shop")
        .with_request_header("x-user", "%REQ(x-missing)%")
        .without_request_header("x-debug")
        .with_response_header("x-cache", "proxy")
        .without_response_header("x-backend");
    vec![
        listener("range", &allowing(office())),
        listener("range of a route", &overridden(office(), Action::Allow)),
        listener("ban of a route", &overridden(office(), Action::Deny)),
        listener(
            "route behind a hop",
            &overridden(forwarded, Action::Allow).with_trusted_hops(1),
        ),
        listener(
            "range behind a hop",
            &allowing(office()).with_trusted_hops(1),
        ),
        listener("no principal", &allowing(build::rbac_policy([]))),
        listener("paths", &allowing(local.with_path_prefixes(["/public/"]))),
        listener("rewrite", &manager([rewritten])),
        listener("jwt", &jwt),
        listener("edge", &manager([all()])).with_edge_settings(),
        listener("limit", &limited),
        listener("limit behind a hop", &limited.with_trusted_hops(1)),
        listener("headers", &manager([headers])),
    ]
}

/// Starts a gRPC server that passes on its requests, and answers them with an error.
async fn rate_limit_service() -> Result<(Backend, UnboundedReceiver<Bytes>), TestError> {
    let (sender, calls) = unbounded_channel();
    let service = Backend::answering(move |call| {
        let _ = sender.send(call.body().clone());
        let response = Response::builder().header("grpc-status", "12");
        response.body(String::new()).expect("the header is valid")
    });
    Ok((service.await?, calls))
}

/// A range leaves `x-forwarded-*` unchanged.
async fn forwarded_headers_remain(envoy: &Envoy) -> Result<(), TestError> {
    let headers = "x-forwarded-for: 192.0.2.1\nx-forwarded-proto: https\n";
    let (_, response) = send(envoy.listener("range").await?, OFFICE, "GET /", headers).await?;
    let expected = [
        r#""x-forwarded-for": "192.0.2.1""#,
        r#""x-forwarded-proto": "https""#,
    ];
    ensure(
        expected.iter().all(|text| response.contains(text)),
        response,
    )
}

/// The setters replace and remove headers.
async fn headers_change(envoy: &Envoy) -> Result<(), TestError> {
    let headers = "x-tenant: forged\nx-user: forged\nx-debug: forged\n";
    let (_, response) = send(envoy.listener("headers").await?, OTHER, "GET /", headers).await?;
    let has = |text| response.contains(text);
    let is_set = has(r#""x-tenant": "shop""#) && has("x-cache: proxy\r");
    ensure(is_set && !has("forged") && !has("backend"), &*response)
}
