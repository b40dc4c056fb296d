//! A cluster keeps its LEDS endpoints when it is edited or renamed, although Envoy does not request them again.

use std::net::SocketAddr;
use std::time::Duration;

use portolan::files::{FieldsExt, json};
use portolan::prelude::*;
use portolan::types::envoy::config::core::v3::ConfigSource;
use portolan::types::envoy::config::endpoint::v3::LedsClusterLocalityConfig;
use portolan::types::envoy::config::endpoint::v3::locality_lb_endpoints::LbConfig;
use portolan_tests::{Envoy, TestError, ensure, get};
use prost::Message as _;

use super::{Stage, soon};
use crate::listener;

const COLLECTIONS: &str = "xdstp://test/envoy.config.endpoint.v3.LbEndpoint";

pub(super) async fn check(stage: &mut Stage) -> Result<(), TestError> {
    let mut service = Service {
        cluster: "web",
        revision: "first",
        backend: stage.backend.address(),
        source: stage.bootstrap.source(),
    };
    stage.publish(|out| service.fill(out))?;
    let envoy = stage.envoy().await?;
    service.is_served_by(&envoy).await?;

    for (cluster, revision) in [("web", "edited"), ("shop", "renamed")] {
        service.cluster = cluster;
        service.revision = revision;
        stage.publish(|out| service.fill(out))?;
        service.is_served_by(&envoy).await?;
    }

    service.revision = "edited_while_disconnected";
    stage
        .plane
        .restart(Duration::ZERO, |out| service.fill(out))
        .await?;
    service.is_served_by(&envoy).await?;
    stage.accepted().await
}

struct Service {
    cluster: &'static str,
    /// The cluster's name in statistics, which shows the version that has served a request.
    revision: &'static str,
    backend: SocketAddr,
    source: ConfigSource,
}

impl Service {
    fn fill(&self, out: &mut SnapshotBuilder) -> Result<(), TestError> {
        let mut cluster = build::eds_cluster(self.cluster)
            .with_fields(json!({ "alt_stat_name": self.revision }))?;
        cluster
            .eds_cluster_config
            .get_or_insert_default()
            .eds_config = Some(self.source.clone());
        // The cluster also waits for the collection without members.
        let zones = ["full", "empty"].map(|name| {
            let mut zone = build::zone(name, []);
            zone.lb_config = Some(LbConfig::LedsClusterLocalityConfig(
                LedsClusterLocalityConfig {
                    leds_config: Some(self.source.clone()),
                    leds_collection_name: format!("{COLLECTIONS}/{name}/*?shard=1"),
                },
            ));
            zone
        });
        let member = Resource::builder(
            well_known::LOCALITY_ENDPOINT,
            format!("{COLLECTIONS}/full/backend?shard=1"),
            build::lb_endpoint(self.backend).encode_to_vec(),
        );
        let manager =
            build::http_connection_manager("routes").with_route_source(self.source.clone());
        let host = build::virtual_host("all", ["*"], [build::prefix_route("/", self.cluster)]);
        out.add(&listener::http("in", manager))?
            .add(&build::route_configuration("routes", [host]))?
            .add(&cluster)?
            .add(&build::zoned_assignment(self.cluster, zones))?
            .insert(member)?;
        Ok(())
    }

    async fn is_served_by(&self, envoy: &Envoy) -> Result<(), TestError> {
        let successes = format!("cluster.{}.upstream_rq_200", self.revision);
        soon(&successes, || async {
            let reply = get(envoy.listener("in").await?, "/").await?;
            ensure(envoy.stat(&successes).await? > 0, format!("{reply:?}"))
        })
        .await
    }
}
