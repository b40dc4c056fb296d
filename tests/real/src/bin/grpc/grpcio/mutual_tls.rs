//! `grpc_upstream_tls` with a certificate provider, and a backend that requires a client certificate.

use portolan::prelude::*;
use portolan_tests::{Authority, Backend, Runner, TestError};

use crate::TARGET;
use crate::client::{Client, Program};
use crate::stage::Stage;

const NAMES_OF_BACKEND: [&str; 4] = [
    "spiffe://example.org/api",
    "api.example",
    "127.0.0.1",
    "::1",
];

pub(super) fn add(runner: &mut Runner, program: &Program) {
    for server_name in NAMES_OF_BACKEND
        .into_iter()
        .chain(["spiffe://example.org/other"])
    {
        let name = format!("{}, mutual TLS with the name {server_name}", program.name);
        let program = program.with_variable("XDS_CREDENTIALS=1");
        runner.add(name, async move || run(&program, server_name).await);
    }
}

async fn run(program: &Program, server_name: &str) -> Result<(), TestError> {
    let authority = Authority::default();
    let identity = authority.issue(&NAMES_OF_BACKEND);
    let backend = Backend::start_mutual_tls("api", &identity, &authority).await?;
    let stage = Stage::start().await?;
    stage.plane.publish(|out| {
        let all = build::virtual_host("all", ["*"], [build::prefix_route("/", "api")]);
        let manager = build::http_connection_manager("routes");
        let tls = build::grpc_upstream_tls(server_name, "mesh");
        out.add(&build::api_listener(TARGET, &manager))?
            .add(&build::route_configuration("routes", [all]))?
            .add(&build::eds_cluster("api").with_tls(&tls))?
            .add(&build::assignment("api", [backend.address()]))?;
        Ok::<_, ResourceError>(())
    })?;

    let [certificate, key] = authority.issue_files("spiffe://example.org/cart");
    let bootstrap = stage.bootstrap(program);
    let bootstrap = bootstrap.with_certificate_provider("mesh", certificate, key, authority.file());
    let mut client = Client::start(program, &bootstrap)?;
    if NAMES_OF_BACKEND.contains(&server_name) {
        client.is_answered_by("api").await
    } else {
        client
            .fails_with("SANs from certificate did not match")
            .await
    }
}
