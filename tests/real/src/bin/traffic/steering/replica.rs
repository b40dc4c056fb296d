//! A control plane process that reads its models and commands from the standard input.

use std::future::pending;
use std::net::{Ipv4Addr, SocketAddr};
use std::time::Duration;

use portolan::consistency::Checks;
use portolan::consistency::schema::Validator;
use portolan::core::Snapshot;
use portolan::core::node_hash::Constant;
use portolan::prelude::*;
use portolan::resources::EnvoyReferences;
use portolan::steering::{DiskStore, RolloutPlan, Steering, Step, Until};
use portolan::types::envoy::config::core::v3::{HeaderValue, HeaderValueOption};
use portolan_tests::{TestError, get_with};
use tokio::net::TcpListener;
use tokio::sync::watch;

use crate::lab::{GROUP, INGRESS, TABLE};
use crate::mode::Mode;

pub(super) const HOSTS: usize = 200;
pub(super) const BAD_HOST: usize = 137;
/// The response header with the release of a virtual host.
pub(super) const RELEASE: &str = "x-release";

/// Each release changes all virtual hosts, and moves them to a new cluster. A patch release, such as `v6.1`, keeps the cluster.
struct Release {
    name: String,
    upstream: SocketAddr,
    has_bad_host: bool,
}

fn translate(
    release: &Release,
    _: &String,
    out: &mut SnapshotBuilder,
) -> Result<(), ResourceError> {
    let cluster = release.name.split('.').next().unwrap_or_default();
    let hosts = (0..HOSTS).map(|number| {
        // The bad host is equal in all releases, because a change ends its quarantine. Envoy's error does not name it.
        let (value, route) = match release.has_bad_host && number == BAD_HOST {
            true => ("%NO_SUCH_COMMAND%", build::https_redirect("/")),
            false => (&*release.name, build::prefix_route("/", cluster)),
        };
        let header = HeaderValue {
            key: RELEASE.to_owned(),
            value: value.to_owned(),
            ..HeaderValue::default()
        };
        let mut host = build::virtual_host(format!("s{number}"), [format!("s{number}")], [route]);
        host.response_headers_to_add.push(HeaderValueOption {
            header: Some(header),
            ..HeaderValueOption::default()
        });
        host
    });
    out.add(&build::route_configuration(TABLE, hosts))?;
    out.add(&build::eds_cluster(cluster))?;
    out.add(&build::assignment(cluster, [release.upstream]))?;
    let chain = build::http_filter_chain(&build::http_connection_manager(TABLE));
    out.add(&build::listener(
        INGRESS,
        SocketAddr::from((Ipv4Addr::LOCALHOST, 0)),
        [chain],
    ))?;
    Ok(())
}

/// Prints the addresses of xDS and of the status, and then a line after each command.
pub(crate) async fn serve(arguments: &[String]) -> Result<(), TestError> {
    let [disk, decisions, mode] = arguments else {
        return Err("expected two files and a mode".into());
    };
    let (canary, probed) = watch::channel(None);
    let steering = Steering::builder()
        .with_disk(DiskStore::open(disk)?)
        .with_decisions(DiskStore::open(decisions)?)
        .with_quorum(2)
        .with_quarantine();
    let steering = if mode == "steps" {
        steering.with_rollout(plan(probed))
    } else {
        steering
    };
    let plane = ControlPlane::builder(Constant::new(GROUP.to_owned()), translate)
        .with_steering(steering)
        .with_session(|default| Mode::Safe.session().unwrap_or(default))
        .start();
    plane.publisher().serve_group(&GROUP.to_owned());
    let incoming = Incoming::bind((Ipv4Addr::LOCALHOST, 0))?;
    let admin = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await?;
    println!("{}\n{}", incoming.local_addr()?, admin.local_addr()?);
    tokio::spawn(plane.serve(incoming).until(pending::<()>()));
    tokio::spawn(plane.admin().serve(admin));

    let steering = plane.steering().ok_or("steering is off")?;
    for line in std::io::stdin().lines() {
        match line?.split(' ').collect::<Vec<_>>()[..] {
            [kind @ ("valid" | "invalid"), name, upstream] => {
                let release = Release {
                    name: name.to_owned(),
                    upstream: upstream.parse()?,
                    has_bad_host: kind == "invalid",
                };
                passes_checks(&release)?;
                plane.publish(release).await?;
            }
            ["rollback", to] => {
                steering
                    .rollback(GROUP, to.parse()?, Until::ModelChanges)
                    .await?
            }
            ["probe", listener] => _ = canary.send_replace(listener.parse().ok()),
            _ => return Err("unknown command".into()),
        }
        println!("done");
    }
    Ok(())
}

/// The health check waits until it has the listener of a canary, and sends a request to it.
fn plan(probed: watch::Receiver<Option<SocketAddr>>) -> RolloutPlan {
    let canaries =
        Step::nodes(|node| node.id().starts_with("canary")).with_soak_time(Duration::from_secs(1));
    RolloutPlan::new([canaries]).with_health_check(move |_| {
        let mut probed = probed.clone();
        async move {
            let listener = probed
                .wait_for(Option::is_some)
                .await
                .ok()
                .and_then(|listener| *listener);
            match get_with(listener.ok_or("stopped")?, "/", &[("host", "s0")]).await {
                Ok(reply) if reply.status == 200 => Ok(()),
                Ok(reply) => Err(format!("status {}", reply.status)),
                Err(error) => Err(error.to_string()),
            }
        }
    })
}

fn passes_checks(release: &Release) -> Result<(), TestError> {
    let mut snapshot = Snapshot::builder();
    translate(release, &String::new(), &mut snapshot)?;
    let report = Checks::new(EnvoyReferences::default())
        .with_schema(Validator::default())
        .with_errors_denied()
        .check(&snapshot.build());
    // The unknown command of the bad host gets only a warning.
    match report.is_denied() {
        false => Ok(()),
        true => Err(report.to_string().into()),
    }
}
