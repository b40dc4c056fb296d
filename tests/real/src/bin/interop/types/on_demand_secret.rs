//! An Envoy requests the certificate for a server name during the first handshake, and a resolver provides it.

use std::sync::Arc;

use portolan::TokioClock;
use portolan::cache::{OnDemandCache, RequestedName, Resolution, Resolver, SnapshotCache};
use portolan::core::node_hash::NodeCluster;
use portolan::core::well_known::SECRET;
use portolan::core::{Resource, Snapshot};
use portolan::prelude::*;
use portolan::resources::TypedResource;
use portolan::types::envoy::config::listener::v3::Listener;
use portolan_tests::{Identity, TestError, eventually};
use serde_json::json;

use super::{GROUP, LOOPBACK, SOON, Stage};

/// The server name in the handshakes, which Envoy uses as the name of the secret.
const HOST: &str = "localhost";

pub(super) async fn check(stage: &mut Stage) -> Result<(), TestError> {
    let (first, renewed) = (Identity::localhost(), Identity::localhost());
    let cache = OnDemandCache::new(SnapshotCache::new(NodeCluster::default()), [SECRET]);
    let (writer, reader, resolutions) = cache.with_base(Snapshot::empty()).split();
    let resolving = tokio::spawn(resolutions.run(Vault(secret(&first)?), TokioClock::new()));
    stage.serve_beside(SECRET, Arc::new(reader)).await?;
    stage.publish(|out| {
        out.add(&build::static_cluster("backend", [stage.backend.address()]))?
            .add(&listener()?)?;
        Ok(())
    })?;
    let envoy = stage.envoy().await?;
    let address = eventually("the listener", 10 * SOON, || envoy.listener("tls")).await?;
    if stage.plane.recorder().responses("SDS", 0) > 0 {
        return Err("a secret was sent before the first handshake".into());
    }
    eventually("the certificate", 10 * SOON, || {
        first.is_presented_by(address)
    })
    .await?;

    let requested = RequestedName::new(GROUP.to_owned(), SECRET, HOST.into());
    let _ = writer.revise(&requested, Resolution::found(secret(&renewed)?));
    eventually("the renewal", 10 * SOON, || {
        renewed.is_presented_by(address)
    })
    .await?;
    resolving.abort();
    stage.accepted().await
}

struct Vault(Resource);

impl Resolver<String> for Vault {
    async fn resolve(&self, requested: &RequestedName<String>) -> Resolution {
        match requested.name.as_str() {
            HOST => Resolution::found(self.0.clone()),
            _ => Resolution::absent(),
        }
    }
}

fn secret(identity: &Identity) -> Result<Resource, ResourceError> {
    let (chain, key) = (identity.chain().to_owned(), identity.key().to_owned());
    build::tls_certificate(HOST, chain, key)
        .to_resource()
        .build()
}

fn listener() -> Result<Listener, TestError> {
    let package = "type.googleapis.com/envoy.extensions.transport_sockets.tls";
    let mapper = json!({ "@type": format!("{package}.cert_mappers.sni.v3.SNI"), "default_value": "default" });
    let selector = json!({
        "@type": format!("{package}.cert_selectors.on_demand_secret.v3.Config"),
        "config_source": { "ads": {} },
        "certificate_mapper": { "name": "sni", "typed_config": mapper },
    });
    let tls = json!({
        "common_tls_context": {
            "custom_tls_certificate_selector": { "name": "on_demand", "typed_config": selector },
        },
        // Envoy requires both for this selector.
        "disable_stateless_session_resumption": true,
        "disable_stateful_session_resumption": true,
    });
    let tls = portolan_files::from_json(tls.to_string().as_bytes())?;
    let mut listener = build::tcp_listener("tls", LOOPBACK, "backend");
    for chain in &mut listener.filter_chains {
        *chain = chain.clone().with_tls(&tls);
    }
    Ok(listener)
}
