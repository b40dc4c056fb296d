//! Clusters of the builders verify the names of their endpoints, and eject broken ones.

use std::net::{Ipv4Addr, SocketAddr};
use std::path::Path;

use hyper::{Response, StatusCode};
use portolan::prelude::*;
use portolan::types::envoy::config::bootstrap::v3::bootstrap::StaticResources;
use portolan::types::envoy::extensions::transport_sockets::tls::v3::UpstreamTlsContext;
use portolan_tests::{Authority, Backend, Envoy, TestError, ensure, eventually, free_address};

use crate::TIMEOUT;
use crate::gateway::{self, listener, manager, send};

/// The name in the certificate of an endpoint, and another name of the same kind.
const NAMES: [(&str, &str); 4] = [
    ("web.example", "api.example"),
    ("127.0.0.1", "127.0.0.2"),
    ("::1", "::2"),
    ("spiffe://example.org/web", "spiffe://example.org/api"),
];

pub(crate) async fn run(envoy: &Path) -> Result<(), TestError> {
    let authority = Authority::default();
    let good = [Backend::start("a").await?, Backend::start("b").await?];
    let good = good.each_ref().map(Backend::address);
    let broken = Backend::answering(|_| {
        let mut response = Response::default();
        *response.status_mut() = StatusCode::INTERNAL_SERVER_ERROR;
        response
    })
    .await?;
    let three = good.into_iter().chain([broken.address()]);
    let mut resources = StaticResources {
        clusters: vec![
            build::static_cluster("web", good),
            build::static_cluster("three", three)
                .with_outlier_detection(build::outlier_detection(2)),
        ],
        secrets: vec![build::trusted_ca("ca", authority.pem())],
        ..StaticResources::default()
    };
    let mut routes = vec![build::prefix_route("/three", "three")];
    let mut cases = Vec::new();
    for (name, other) in NAMES {
        let endpoint = add_tls_endpoint(&mut resources, &authority, name).await?;
        for (expected_name, status) in [(name, 200), (other, 503)] {
            for (source, tls) in [
                (
                    "a file",
                    build::upstream_tls_from_file(expected_name, authority.file()),
                ),
                (
                    "a secret",
                    with_static_secrets(build::upstream_tls(expected_name, "ca")),
                ),
            ] {
                let path = format!("/{}/", cases.len());
                routes.push(build::prefix_route(&path, &path));
                resources
                    .clusters
                    .push(build::static_cluster(&path, [endpoint]).with_tls(&tls));
                let case =
                    format!("TLS for {expected_name} with {source} gets {status} from {name}");
                cases.push((case, path, status));
            }
        }
    }
    // An Envoy before 1.33 does not know this field.
    let mut tls = build::upstream_tls_from_file("api.example", authority.file());
    tls.auto_sni_san_validation = false;
    let endpoint = add_tls_endpoint(&mut resources, &authority, "other.example").await?;
    let cluster = build::static_cluster("unverified", [endpoint]).with_tls(&tls);
    resources.clusters.push(cluster);
    routes.push(build::prefix_route("/unverified", "unverified"));
    let case = "TLS without auto_sni_san_validation accepts another DNS name";
    cases.push((case.to_owned(), "/unverified".to_owned(), 200));
    resources
        .listeners
        .push(listener("ingress", &manager(routes)));
    let envoy = gateway::start(envoy, resources).await?;
    for (case, path, status) in cases {
        let response = get(&envoy, &path).await?;
        ensure(response.0 == status, format!("{case}: {response:?}"))?;
    }
    ejects(&envoy).await
}

/// Adds a listener with a certificate for `name`, which the same Envoy then uses as an endpoint.
async fn add_tls_endpoint(
    resources: &mut StaticResources,
    authority: &Authority,
    name: &str,
) -> Result<SocketAddr, TestError> {
    let issued = authority.issue(&[name]);
    let (chain, key) = (issued.chain().to_owned(), issued.key().to_owned());
    resources
        .secrets
        .push(build::tls_certificate(name, chain, key));
    let mut tls = build::downstream_tls(name);
    let context = tls.common_tls_context.get_or_insert_default();
    context.tls_certificate_sds_secret_configs[0].sds_config = None;
    let chain = build::http_filter_chain(&manager([build::prefix_route("/", "web")]));
    let address = free_address().await?;
    let listener = build::listener(address.to_string(), address, [chain.with_tls(&tls)]);
    resources.listeners.push(listener);
    Ok(address)
}

/// A reference without a source names a secret of the bootstrap.
fn with_static_secrets(mut tls: UpstreamTlsContext) -> UpstreamTlsContext {
    use portolan::types::envoy::extensions::transport_sockets::tls::v3::common_tls_context::ValidationContextType::*;

    let context = tls.common_tls_context.get_or_insert_default();
    let secret = match &mut context.validation_context_type {
        Some(ValidationContextSdsSecretConfig(secret)) => Some(secret),
        Some(CombinedValidationContext(both)) => both.validation_context_sds_secret_config.as_mut(),
        _ => None,
    };
    if let Some(secret) = secret {
        secret.sds_config = None;
    }
    tls
}

async fn get(envoy: &Envoy, path: &str) -> Result<(u16, String), TestError> {
    let server = envoy.listener("ingress").await?;
    send(server, Ipv4Addr::LOCALHOST, &format!("GET {path}"), "").await
}

/// One broken endpoint of three is ejected. Without an ejection, every third request fails.
async fn ejects(envoy: &Envoy) -> Result<(), TestError> {
    let ten_succeed = || async {
        for _ in 0..10 {
            let response = get(envoy, "/three").await?;
            ensure(response.0 == 200, response.1)?;
        }
        Ok::<_, TestError>(())
    };
    Ok(eventually("ten successful requests", TIMEOUT, ten_succeed).await?)
}
