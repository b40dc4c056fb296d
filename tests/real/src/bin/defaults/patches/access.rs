//! The patches that decide who gets access.

use std::path::Path;

use portolan::files::{FieldsExt, json, typed_config};
use portolan::prelude::*;
use portolan::types::envoy::extensions::transport_sockets::tls::v3::Secret;
use portolan_tests::{Authority, TestError, ensure, free_address};

use super::proxy::{Proxy, add_listener, has_status, manager_for};
use super::table::line;
use crate::gateway::{echo, manager};

/// Envoy is its own client: each case has a cluster with a client certificate, which connects to a TLS listener.
pub(super) async fn client_names(envoy: &Path) -> Result<(), TestError> {
    let authority = Authority::default();
    let mut out = Snapshot::builder();
    for name in ["server", "cart", "billing", "stranger"] {
        let issued = authority.issue(&[&format!("spiffe://example.org/{name}")]);
        out.add(&build::tls_certificate(
            name,
            issued.chain().to_owned(),
            issued.key().to_owned(),
        ))?;
    }
    let billing =
        json!([{ "san_type": "URI", "matcher": { "exact": "spiffe://example.org/billing" } }]);
    let with_billing = build::trusted_ca("ca_with_billing", authority.pem()).with_fields(
        json!({ "validation_context": { "match_typed_subject_alt_names": billing } }),
    )?;
    out.add(&build::trusted_ca("ca", authority.pem()))?
        .add(&build::trusted_ca("other_ca", Authority::default().pem()))?
        .add(&with_billing)?;

    let cases = [
        ("ca", "cart", 200),
        ("ca", "stranger", 503),
        ("other_ca", "cart", 503),
        // Envoy concatenates the names in the listener and in the secret.
        ("ca_with_billing", "cart", 200),
        ("ca_with_billing", "billing", 200),
        ("ca_with_billing", "stranger", 503),
    ];
    let only_cart =
        build::downstream_tls("server").with_yaml(line("admit only some client certificates")?)?;
    let chain = build::http_filter_chain(&manager([build::direct_response("/", 200, "")]));
    for (ca, client, _) in cases {
        let name = format!("{ca}_{client}");
        let address = free_address().await?;
        let chain = chain
            .clone()
            .with_tls(&only_cart.clone().with_client_ca(ca));
        let tls = build::upstream_tls("spiffe://example.org/server", "ca")
            .with_client_certificate(client);
        out.add(&build::listener(format!("tls_{name}"), address, [chain]))?
            .add(&build::static_cluster(&name, [address]).with_tls(&tls))?;
        add_listener(&mut out, &name, manager_for(&name))?;
    }
    let proxy = Proxy::start(envoy, &out.build()).await?;
    for (ca, client, status) in cases {
        let reply = proxy.get(&format!("{ca}_{client}"), "/", &[]).await?;
        ensure(
            reply.status == status,
            format!("{client} with {ca}: {reply:?}"),
        )?;
    }
    Ok(())
}

const INJECTOR: &str = r#"
"@type": type.googleapis.com/envoy.extensions.filters.http.credential_injector.v3.CredentialInjector
credential:
  name: generic
  typed_config:
    "@type": type.googleapis.com/envoy.extensions.http.injected_credentials.generic.v3.Generic
    credential: { name: token, sds_config: { ads: {} } }
"#;

pub(super) async fn filters(envoy: &Path) -> Result<(), TestError> {
    let backend = echo().await?;
    let enabled = typed_config(line("enable a filter on one route")?)?;
    let closed = build::prefix_route("/closed", "echo").with_filter_config("deny", &enabled);
    let host = build::virtual_host("all", ["*"], [closed, build::prefix_route("/", "echo")]);
    let manager = build::http_connection_manager("routes")
        .with_filter("deny", &build::rbac::<&str>([]))
        .with_filter("inject", &typed_config(INJECTOR)?);
    let mut out = Snapshot::builder();
    out.add(&build::static_cluster("echo", [backend.address()]))?
        .add(&build::route_configuration("routes", [host]).without_filter("deny"))?
        .add(&Secret::default().with_yaml(line("provide a generic secret as YAML")?)?)?;
    add_listener(&mut out, "http", manager)?;
    let proxy = Proxy::start(envoy, &out.build()).await?;

    has_status(&proxy.get("http", "/closed", &[]).await?, 403)?;
    let reply = proxy.get("http", "/", &[]).await?;
    ensure(
        reply.body.contains(r#""authorization": "example""#),
        format!("{reply:?}"),
    )
}

/// Only a trusted hop makes a `remote_range` read the header. The checks deny the range with `use_remote_address: false`.
pub(super) async fn forwarded_addresses(envoy: &Path) -> Result<(), TestError> {
    let cases = [
        ("default", "", 403),
        ("connection", "use_remote_address: true", 403),
        ("hop", "xff_num_trusted_hops: 1", 200),
    ];
    let office = build::rbac_policy([build::remote_range([192, 0, 2, 0].into(), 24)]);
    let guarded = manager([build::direct_response("/", 200, "")])
        .with_filter("rbac", &build::rbac([("office", office)]));
    let mut out = Snapshot::builder();
    for (name, patch, _) in cases {
        add_listener(&mut out, name, guarded.clone().with_yaml(patch)?)?;
    }
    let proxy = Proxy::start(envoy, &out.build()).await?;
    for (name, _, status) in cases {
        let headers = [("x-forwarded-for", "192.0.2.7, 192.0.2.8")];
        let reply = proxy.get(name, "/", &headers).await?;
        ensure(reply.status == status, format!("{name}: {reply:?}"))?;
    }
    Ok(())
}
