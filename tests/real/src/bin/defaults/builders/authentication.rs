//! JWTs and authorization services for single routes.

use std::path::Path;

use hyper::Response;
use portolan::files::typed_config;
use portolan::prelude::*;
use portolan::types::Any;
use portolan_tests::{Backend, TestError};

use super::proxy::{Setup, cluster, to_echo};
use crate::TIMEOUT;

const KEYS: &str =
    r#"{"keys":[{"kty":"oct","alg":"HS256","k":"YSBwdWJsaWMga2V5IG9ubHkgZm9yIHRoaXMgdGVzdC4"}]}"#;
/// Signed with that key, for the issuers `staff` and `buyers`. They do not expire.
const TOKENS: [&str; 2] = [
    "eyJhbGciOiJIUzI1NiJ9.eyJpc3MiOiJzdGFmZiJ9.zMHd228whXAr-wG03k2b4LmRIXfwl3kfPoro08cg0wU",
    "eyJhbGciOiJIUzI1NiJ9.eyJpc3MiOiJidXllcnMifQ.CYZLg-l-q8e_M0yue8qT-ZyxyfkK0lw8EGcdFBzHRrI",
];

pub(super) async fn jwt(envoy: &Path) -> Result<(), TestError> {
    let keys = Backend::start(KEYS).await?;
    let provider = |issuer| build::jwt_provider(issuer, "http://keys.example/", "keys");
    let filter = build::jwt_per_route([
        ("staff", vec![provider("staff")]),
        ("users", vec![provider("staff"), provider("buyers")]),
        (
            "payroll",
            vec![provider("staff").with_audiences(["payroll"])],
        ),
    ])?;
    let route =
        |name| to_echo(&format!("/{name}")).with_filter_config("jwt", &build::require_jwt(name));
    let mut setup = Setup::new(["staff", "users", "payroll"].map(route));
    setup.manager = setup.manager.with_filter("jwt", &filter);
    setup.clusters = vec![cluster("keys", &keys)];
    let proxy = setup.start(envoy).await?;
    for (path, without_token, with_tokens) in [
        ("/open", 200, [200, 200]),
        ("/staff", 401, [200, 401]),
        ("/users", 401, [200, 200]),
        ("/payroll", 401, [403, 401]),
    ] {
        proxy.get(path, &[]).await?.has_status(without_token)?;
        for (token, status) in TOKENS.into_iter().zip(with_tokens) {
            let header = format!("authorization: Bearer {token}");
            proxy.get(path, &[&header]).await?.has_status(status)?;
        }
    }
    Ok(())
}

pub(super) async fn http_service(envoy: &Path) -> Result<(), TestError> {
    // The cookie is the status of the response.
    let service = Backend::answering(|request| {
        let cookie = request.headers().get("cookie");
        let response = Response::builder()
            .status(cookie.map_or(&b"401"[..], |cookie| cookie.as_bytes()))
            .header("x-checked", request.uri().to_string());
        response.body(String::new()).expect("the status is valid")
    })
    .await?;
    let filter = build::http_ext_authz("authorizer", "/check/", TIMEOUT)?
        .with_headers_to_service(["Cookie"])
        .with_headers_to_backend(["X-Checked"]);
    let mut setup =
        Setup::new([to_echo("/private").with_filter_config("authz", &build::require_ext_authz())]);
    setup.host = setup
        .host
        .with_filter_config("authz", &build::skip_ext_authz());
    setup.manager = setup.manager.with_filter("authz", &filter);
    setup.clusters = vec![cluster("authorizer", &service)];
    let proxy = setup.start(envoy).await?;
    proxy.get("/open", &[]).await?.has_status(200)?;
    proxy.get("/private", &[]).await?.has_status(401)?;
    proxy
        .get("/private", &["cookie: 500"])
        .await?
        .has_status(403)?;
    let answer = proxy
        .get("/private?a", &["cookie: 200", "x-checked: client"])
        .await?;
    answer.backend_got("x-checked", "/check/private?a")?;
    answer.expect(!answer.body.contains("client"), "no value of the client")
}

/// Envoy selects the route again after this script has set a header.
const RESELECTING: &str = r#"
"@type": type.googleapis.com/envoy.extensions.filters.http.lua.v3.Lua
default_source_code:
  inline_string: |
    function envoy_on_request(request)
      request:headers():replace("x-guard", request:headers():get("x-wanted") or "none")
    end
"#;

pub(super) async fn reselected_routes(envoy: &Path) -> Result<(), TestError> {
    let keys = Backend::start(KEYS).await?;
    let refusing = Backend::answering(|_| {
        let response = Response::builder().status(402);
        response.body(String::new()).expect("the status is valid")
    })
    .await?;
    let staff = build::jwt_provider("staff", "http://keys.example/", "keys");
    let guards = [
        ("jwt", Any::pack(&build::require_jwt("staff")), 401),
        ("authz", Any::pack(&build::require_ext_authz()), 402),
        ("rbac", Any::pack(&build::rbac_per_route::<&str>([])), 403),
    ];
    let mut setup = Setup::new(guards.iter().map(|(name, config, _)| {
        let route = to_echo("/").with_header("x-guard", *name);
        route.with_filter_config(*name, config)
    }));
    setup.manager = setup
        .manager
        .with_filter("script", &typed_config(RESELECTING)?)
        .with_filter("jwt", &build::jwt_per_route([("staff", [staff])])?)
        .with_filter("authz", &build::http_ext_authz("authorizer", "", TIMEOUT)?)
        .with_filter("rbac", &build::rbac::<&str>([]));
    // The evaluator cannot predict a forwarded request behind a script.
    let open = build::direct_response("/", 200, "");
    setup.host.routes[guards.len()] = open;
    for (name, ..) in &guards {
        setup.host = setup.host.without_filter(*name);
    }
    setup.clusters = vec![cluster("keys", &keys), cluster("authorizer", &refusing)];
    let proxy = setup.start(envoy).await?;
    for (name, _, status) in guards {
        let header = format!("x-wanted: {name}");
        proxy.get("/", &[&header]).await?.has_status(status)?;
    }
    proxy.get("/", &[]).await?.has_status(200)
}
