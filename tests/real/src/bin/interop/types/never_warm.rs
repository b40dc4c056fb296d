//! A cluster waits forever for its secret, so Envoy withholds the ACK of clusters. Later changes must not be delayed.

use std::time::Duration;

use portolan::core::SnapshotBuilder;
use portolan::resources::{AddTyped, build};
use portolan::types::envoy::config::core::v3::ConfigSource;
use portolan::types::prost_types;
use portolan_tests::{Backend, TestError, ensure, eventually, get};

use super::{LOOPBACK, Stage, soon};
use crate::tls;

/// Well below any timeout of the control plane's delays.
const AT_ONCE: Duration = Duration::from_secs(1);

pub(super) async fn check(stage: &Stage) -> Result<(), TestError> {
    let other = Backend::start("other").await?;
    let source = ConfigSource {
        initial_fetch_timeout: Some(prost_types::Duration::default()),
        ..build::ads()
    };
    let fill = |out: &mut SnapshotBuilder, routes_to: &str, is_stuck: bool| {
        let (one, two) = (stage.backend.address(), other.address());
        let host = build::virtual_host("all", ["*"], [build::prefix_route("/", routes_to)]);
        out.add(&build::http_listener("http", LOOPBACK, "routes"))?
            .add(&build::route_configuration("routes", [host]))?;
        match routes_to {
            "static" => out.add(&build::static_cluster(routes_to, [two]))?,
            _ => {
                let address = if routes_to == "second" { two } else { one };
                out.add(&build::eds_cluster(routes_to))?
                    .add(&build::assignment(routes_to, [address]))?
            }
        };
        if is_stuck {
            let mut stuck = build::static_cluster("stuck", [one]);
            stuck.transport_socket = Some(tls::upstream("nowhere", source.clone()));
            out.add(&stuck)?;
        }
        Ok::<_, TestError>(())
    };
    stage.publish(|out| fill(out, "first", false))?;
    let envoy = stage.envoy().await?;
    let answers = |by: &'static str| {
        let envoy = &envoy;
        move || async move {
            let reply = get(envoy.listener("http").await?, "/").await?;
            ensure(
                reply.status == 200 && reply.body == by,
                format!("{} {:?}", reply.status, reply.body),
            )
        }
    };
    soon("the first answer", answers("backend")).await?;

    stage.publish(|out| fill(out, "first", true))?;
    soon("a cluster that warms", || async {
        ensure(envoy.resources().await?.warming.contains("stuck"), "none")
    })
    .await?;
    for (cluster, by) in [
        ("second", "other"),
        ("third", "backend"),
        ("static", "other"),
        ("fourth", "backend"),
    ] {
        stage.publish(|out| fill(out, cluster, true))?;
        eventually(&format!("a move to {cluster}"), AT_ONCE, answers(by)).await?;
    }
    Ok(())
}
