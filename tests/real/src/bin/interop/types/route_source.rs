//! A listener spells the `ConfigSource` of its routes in another way. Envoy then waits for the unchanged routes without a request.

use portolan::core::SnapshotBuilder;
use portolan::resources::build::HttpConnectionManagerExt;
use portolan::resources::{AddTyped, build};
use portolan::types::envoy::config::core::v3::{ApiVersion, ConfigSource};
use portolan_tests::{TestError, ensure, get};

use super::{Stage, soon};
use crate::listener;

pub(super) async fn check(stage: &Stage) -> Result<(), TestError> {
    let backend = stage.backend.address();
    let fill = |out: &mut SnapshotBuilder, version: ApiVersion| {
        let source = ConfigSource {
            resource_api_version: version.into(),
            ..build::ads()
        };
        let manager = build::http_connection_manager("routes").with_route_source(source);
        let mut listener = listener::http("in", manager);
        listener.stat_prefix = version.as_str_name().to_owned();
        let all = build::virtual_host("all", ["*"], [build::prefix_route("/", "backend")]);
        out.add(&listener)?
            .add(&build::route_configuration("routes", [all]))?
            .add(&build::static_cluster("backend", [backend]))?;
        Ok(())
    };
    stage.publish(|out| fill(out, ApiVersion::V3))?;
    let envoy = stage.envoy().await?;
    for version in [ApiVersion::V3, ApiVersion::Auto] {
        stage.publish(|out| fill(out, version))?;
        soon(&format!("the listener with {version:?} serves"), || async {
            let dump = envoy
                .json("/config_dump?resource=dynamic_listeners")
                .await?;
            let active = &dump["configs"][0]["active_state"]["listener"];
            ensure(
                active["stat_prefix"] == version.as_str_name(),
                "it is not active",
            )?;
            let status = get(envoy.listener("in").await?, "/").await?.status;
            ensure(status == 200, format!("{status}"))
        })
        .await?;
    }
    Ok(())
}
