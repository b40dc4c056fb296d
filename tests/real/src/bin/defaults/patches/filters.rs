//! HTTP filters without their Rust types.

use std::fs;
use std::path::Path;

use portolan::files::{FieldsExt, json, typed_config};
use portolan::prelude::*;
use portolan_tests::{Backend, TestError, ensure};
use tempfile::NamedTempFile;

use super::proxy::{Proxy, add_listener, has_status, manager_for};
use super::table::{line, line_with};
use crate::gateway::{echo, manager};

const KEYS: &str =
    r#"{"keys":[{"kty":"oct","alg":"HS256","k":"YSBwdWJsaWMga2V5IG9ubHkgZm9yIHRoaXMgdGVzdC4"}]}"#;
/// Signed with that key, for the issuer `staff` and the subject `user-7`. It does not expire.
const BEARER: &str = "Bearer eyJhbGciOiJIUzI1NiJ9.eyJpc3MiOiJzdGFmZiIsInN1YiI6InVzZXItNyJ9.iSZbF5a6CeCNNAwyUyCEwtR3spDo1bEcMccW-VGnML4";

/// The user `staff` with the password `test`, as a line of the file and as a header.
const USER: &str = "staff:{SHA}qUqP5cyxm6YcTAhz05Hph5gvu9M=";
const BASIC: &str = "Basic c3RhZmY6dGVzdA==";

pub(super) async fn run(envoy: &Path) -> Result<(), TestError> {
    let backend = echo().await?;
    let keys = Backend::start(KEYS).await?;
    let users = NamedTempFile::new()?;
    fs::write(users.path(), USER)?;

    let fault = typed_config(&line_with(
        "inject faults",
        "numerator: 10",
        "numerator: 100",
    )?)?;
    let teapot = fault.clone().with_yaml("abort: { http_status: 418 }")?;
    let faulty = manager([
        build::prefix_route("/teapot", "echo").with_filter_config("fault", &teapot),
        build::prefix_route("/", "echo"),
    ]);
    let web = typed_config(line("serve gRPC-Web")?)?;
    let basic = typed_config(line("require basic authentication")?)?
        .with_fields(json!({ "users": { "filename": users.path() } }))?;
    let provider = build::jwt_provider("staff", "http://keys.example/", "keys")
        .with_yaml(line("pass a claim of a JWT as a header")?)?;
    let jwt = build::jwt_authentication(provider);
    let mut out = Snapshot::builder();
    out.add(&build::static_cluster("echo", [backend.address()]).with_http2())?
        .add(&build::static_cluster("keys", [keys.address()]))?;
    add_listener(&mut out, "fault", faulty.with_filter("fault", &fault))?;
    add_listener(
        &mut out,
        "web",
        manager_for("echo").with_filter("web", &web),
    )?;
    add_listener(
        &mut out,
        "basic",
        manager_for("echo").with_filter("basic", &basic),
    )?;
    add_listener(
        &mut out,
        "jwt",
        manager_for("echo").with_filter("jwt", &jwt),
    )?;
    let proxy = Proxy::start(envoy, &out.build()).await?;

    has_status(&proxy.get("fault", "/", &[]).await?, 503)?;
    has_status(&proxy.get("fault", "/teapot", &[]).await?, 418)?;

    // The filter moves the trailers into the body.
    let headers = [("content-type", "application/grpc-web+proto")];
    let reply = proxy.post("web", &headers, "\0\0\0\0\0").await?;
    ensure(reply.body.contains("grpc-status:0"), format!("{reply:?}"))?;

    has_status(&proxy.get("basic", "/", &[]).await?, 401)?;
    has_status(
        &proxy.get("basic", "/", &[("authorization", BASIC)]).await?,
        200,
    )?;

    let reply = proxy.get("jwt", "/", &[("authorization", BEARER)]).await?;
    ensure(
        reply.body.contains(r#""x-user": "user-7""#),
        format!("{reply:?}"),
    )
}
