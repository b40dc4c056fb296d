//! A client whose first control plane cannot be reached.

use portolan::resources::build;
use portolan_files::{GrpcBootstrap, GrpcServer};
use portolan_tests::{Forwarder, Identity, TestError};
use tempfile::TempDir;

use crate::GROUP;
use crate::client::{Client, Program};
use crate::stage::Stage;

/// Nothing listens on this port.
const UNREACHABLE: &str = "127.0.0.1:1";

pub(super) async fn plain(program: &Program) -> Result<(), TestError> {
    let stage = Stage::start().await?;
    falls_back(program, program.server(stage.plane.address())).await
}

pub(super) async fn with_tls(program: &Program) -> Result<(), TestError> {
    let (stage, identity) = (Stage::start().await?, Identity::localhost());
    let proxy = Forwarder::with_tls(stage.plane.address(), &identity).await?;
    let files = TempDir::new()?;
    let (ca, key) = (files.path().join("ca.pem"), files.path().join("key.pem"));
    std::fs::write(&ca, identity.chain())?;
    std::fs::write(&key, identity.key())?;
    let (ca, key) = (ca.to_string_lossy(), key.to_string_lossy());
    let fallback = GrpcServer::new(format!("localhost:{}", proxy.address().port()))
        .with_ca_file(ca.clone())
        .with_client_certificate_files(ca, key)
        .with_feature("fail_on_data_errors");
    falls_back(program, fallback).await
}

async fn falls_back(program: &Program, fallback: GrpcServer) -> Result<(), TestError> {
    let node = build::node(program.name, GROUP);
    let bootstrap =
        GrpcBootstrap::new(node, program.server(UNREACHABLE.parse()?)).with_fallback(fallback);
    let mut client = Client::start(program, &bootstrap)?;
    client.is_answered_by("one").await?;
    client.end_without_failures().await
}
