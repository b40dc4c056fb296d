//! Bootstraps that the builders create. Envoy must accept them as YAML.

use std::net::Ipv4Addr;
use std::path::Path;
use std::time::Duration;

use portolan::prelude::*;
use portolan::types::Any;
use portolan::types::envoy::config::bootstrap::v3::Bootstrap;
use portolan::types::envoy::service::discovery::v3::DiscoveryResponse;
use portolan_files::to_yaml;
use portolan_tests::{Envoy, Identity, Runner, TestError};
use tempfile::TempDir;

/// Adds a case for each bootstrap. Returns the files that these cases need.
pub(crate) fn add(runner: &mut Runner, envoy: &'static Path) -> Result<TempDir, TestError> {
    let files = TempDir::new()?;
    for (name, bootstrap) in bootstraps(files.path())? {
        runner.add(format!("bootstrap: {name}"), async move || {
            Envoy::validate_yaml(envoy, &to_yaml(&bootstrap)?).await
        });
    }
    Ok(files)
}

/// `directory` receives the files to which the bootstraps refer.
fn bootstraps(directory: &Path) -> Result<Vec<(&'static str, Bootstrap)>, TestError> {
    let identity = Identity::localhost();
    let write = |name: &str, content: &str| {
        let path = directory.join(name);
        std::fs::write(&path, content)?;
        Ok::<_, TestError>(path.to_string_lossy().into_owned())
    };
    let (chain, key) = (identity.chain(), identity.key());
    let (ca, key_file) = (write("tls.crt", chain)?, write("tls.key", key)?);
    let secrets = [
        build::trusted_ca("ca", chain.to_owned()),
        build::watched_tls_certificate("certificate", directory.to_string_lossy()),
    ];
    let secrets = to_yaml(&DiscoveryResponse {
        resources: secrets.iter().map(Any::pack).collect(),
        ..DiscoveryResponse::default()
    })?;
    let secrets = build::file_source(write("secrets.yaml", &secrets)?);

    let server = || build::strict_dns_cluster("control_plane", "xds.example", 443);
    let bootstrap = |server| build::bootstrap(build::node("edge-1", "edge"), server);
    let files = build::upstream_tls_from_file("xds.example", &ca)
        .with_client_certificate_files(&ca, &key_file);
    let watched = build::upstream_tls("xds.example", "ca")
        .with_client_certificate("certificate")
        .with_secret_source(secrets);
    Ok(vec![
        ("delta ADS", bootstrap(server())),
        (
            "SotW ADS with the unified mux, a back-off and the admin interface",
            bootstrap(server())
                .with_sotw()
                .with_unified_mux(true)
                .with_back_off(Duration::from_secs(1), Duration::from_mins(1))
                .with_admin((Ipv4Addr::LOCALHOST, 0).into()),
        ),
        (
            "separate streams and mutual TLS with files",
            bootstrap(server().with_tls(&files)).with_separate_streams(),
        ),
        (
            "mutual TLS with files that are watched",
            bootstrap(server().with_tls(&watched)),
        ),
    ])
}
