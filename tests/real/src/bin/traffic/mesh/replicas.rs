//! Two control planes with their own disks. Each has its own connection to one store for decisions.

use std::future::pending;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Mutex;
use std::time::Duration;

use portolan::ErrorRateCheck;
use portolan::core::well_known::ROUTE;
use portolan::prelude::*;
use portolan::steering::{DecisionStore, DiskStore, Hold, RolloutPlan, Steering, Step};
use portolan::types::envoy::config::core::v3::{HeaderValue, HeaderValueOption};
use portolan::types::envoy::config::route::v3::DirectResponseAction;
use portolan::types::envoy::config::route::v3::route::Action;
use portolan_tests::{TestError, free_address};
use tempfile::TempDir;

use crate::lab::{INGRESS, TABLE};

pub(super) const SERVICE: &str = "web";

#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Fault {
    None,
    /// Envoy NACKs the routes.
    Invalid,
    /// Envoy ACKs the routes, and answers with 503.
    DeadCluster,
    DirectResponse,
}

#[derive(Clone, Copy)]
struct Model {
    release: u32,
    fault: Fault,
    endpoint: SocketAddr,
    /// An address on which nothing listens.
    closed: SocketAddr,
}

pub(super) struct Replicas {
    pub(super) addresses: Vec<SocketAddr>,
    planes: Vec<ControlPlane<Model, String>>,
    model: Mutex<Model>,
    decisions: DiskStore,
    _directory: TempDir,
}

/// The name of the virtual host makes the configuration of each group unique.
fn translate(model: &Model, node: &String, out: &mut SnapshotBuilder) -> Result<(), ResourceError> {
    let cluster = if model.fault == Fault::DeadCluster {
        "dead"
    } else {
        SERVICE
    };
    let mut route = build::prefix_route("/", cluster);
    if model.fault == Fault::DirectResponse {
        route.action = Some(Action::DirectResponse(DirectResponseAction {
            status: 503,
            ..DirectResponseAction::default()
        }));
    }
    let release = format!("release-{}", model.release);
    let suffix = if model.fault == Fault::Invalid {
        "%NO_SUCH_COMMAND%"
    } else {
        ""
    };
    let mut host = build::virtual_host(node, ["*"], [route]);
    host.response_headers_to_add.push(HeaderValueOption {
        header: Some(HeaderValue {
            key: "x-release".to_owned(),
            value: format!("{release}{suffix}"),
            ..HeaderValue::default()
        }),
        ..HeaderValueOption::default()
    });
    out.add(&build::route_configuration(TABLE, [host]))?;
    out.set_label(ROUTE, release);
    out.add(&build::eds_cluster(SERVICE))?;
    out.add(&build::eds_cluster("dead"))?;
    let chain = build::http_filter_chain(&build::http_connection_manager(TABLE));
    out.add(&build::listener(
        INGRESS,
        SocketAddr::from((Ipv4Addr::LOCALHOST, 0)),
        [chain],
    ))?;
    endpoints(model, node, out)
}

fn endpoints(model: &Model, _: &String, out: &mut SnapshotBuilder) -> Result<(), ResourceError> {
    out.add(&build::assignment(SERVICE, [model.endpoint]))?;
    out.add(&build::assignment("dead", [model.closed]))?;
    Ok(())
}

impl Replicas {
    pub(super) async fn start(endpoint: SocketAddr) -> Result<Self, TestError> {
        let directory = TempDir::new()?;
        let open = |name: &str| DiskStore::open(directory.path().join(name));
        let model = Model {
            release: 1,
            fault: Fault::None,
            endpoint,
            closed: free_address().await?,
        };
        let (mut planes, mut addresses) = (Vec::new(), Vec::new());
        for disk in ["a", "b"] {
            let errors = ErrorRateCheck::new().with_max_wait(Duration::from_secs(10));
            let steps = [Step::label("canary", "true"), Step::percent(25)];
            let plan =
                RolloutPlan::new(steps.map(|step| step.with_soak_time(Duration::from_secs(2))));
            let steering = Steering::builder()
                .with_rollout(plan.with_health_check(errors.health_check()))
                .with_disk(open(disk)?)
                .with_decisions(open("decisions")?);
            let plane = ControlPlane::builder(NodeId::default(), translate)
                .with_publish_loop(|it| it.with_endpoint_translator(endpoints).without_checks())
                .with_steering(steering)
                .start();
            plane.publish(model).await?;
            let loads = plane.xds().load_reports(Duration::from_secs(1));
            errors.follow(&loads);
            let incoming = Incoming::bind((Ipv4Addr::LOCALHOST, 0))?;
            addresses.push(incoming.local_addr()?);
            let routes = plane.xds().routes().add_service(loads.service());
            tokio::spawn(
                plane
                    .serve(incoming)
                    .with_routes(routes)
                    .until(pending::<()>()),
            );
            planes.push(plane);
        }
        Ok(Self {
            addresses,
            planes,
            model: Mutex::new(model),
            decisions: open("decisions")?,
            _directory: directory,
        })
    }

    pub(super) async fn publish(&self, release: u32, fault: Fault) -> Result<(), TestError> {
        self.update(Change::config(), |model| {
            (model.release, model.fault) = (release, fault)
        })
        .await
    }

    pub(super) async fn move_endpoints(&self, to: SocketAddr) -> Result<(), TestError> {
        self.update(Change::endpoints(), |model| model.endpoint = to)
            .await
    }

    pub(super) fn steering(&self, replica: usize) -> Result<&Steering, TestError> {
        Ok(self.planes[replica].steering().ok_or("steering is off")?)
    }

    /// Returns the reason of one hold if all groups have this release as their model, and such a hold.
    pub(super) fn all_report(
        &self,
        is_meant: impl Fn(&Hold) -> bool,
        release: u32,
    ) -> Result<String, TestError> {
        let (label, mut reason) = (format!("release-{release}"), String::new());
        for status in self
            .steering(0)?
            .statuses()
            .chain(self.steering(1)?.statuses())
        {
            let hold = status.holds.iter().find(|hold| is_meant(hold));
            let hold = hold.filter(|_| status.history[0].label.as_ref() == Some(&label));
            reason.clone_from(&hold.ok_or_else(|| format!("{status:?}"))?.reason);
        }
        Ok(reason)
    }

    pub(super) fn are_idle(&self) -> Result<(), TestError> {
        for replica in 0..self.planes.len() {
            if let Some(hold) = self.steering(replica)?.holds().first() {
                return Err(format!("{hold:?}").into());
            }
        }
        Ok(())
    }

    /// On a slow machine, one change can become several rollouts. Those without the labelled nodes then add canaries of their own.
    pub(super) fn print_rollouts(&self) -> Result<(), TestError> {
        let status = self.steering(0)?.fleet_status();
        for event in status.events.iter().rev() {
            eprintln!("{:.0?} ago: {}", event.at.elapsed()?, event.text);
        }
        for it in status.rollouts {
            eprintln!("rollout {} has {} groups: {:?}", it.id, it.groups, it.names);
        }
        Ok(())
    }

    /// The number of writes and deletions that the decision store has had.
    pub(super) async fn writes(&self) -> Result<u64, TestError> {
        Ok(self.decisions.list("none").await?.0)
    }

    async fn update(
        &self,
        change: Change<String>,
        edit: impl FnOnce(&mut Model),
    ) -> Result<(), TestError> {
        {
            let mut model = self.model.lock().map_err(|_| "a change panicked")?;
            edit(&mut model);
            for plane in &self.planes {
                plane.publisher().update_with(*model, change.clone())?;
            }
        }
        for plane in &self.planes {
            plane.publisher().flush().await?;
        }
        Ok(())
    }
}
