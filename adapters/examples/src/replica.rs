//! One replica of a control plane for the [services] in etcd.

use std::process::Stdio;
use std::sync::Arc;

use portolan::core::node_hash::NodeCluster;
use portolan::prelude::*;
use portolan::steering::{Steering, SteeringBuilder};
use portolan::translator::{BoxError, Change, Follower, Publisher};
use portolan_etcd::{Etcd, EtcdDecisions, EtcdSource, Membership};
use portolan_replicas::{Balancer, Replica};
use tokio::net::TcpListener;
use tokio::process::{Child, Command};

use crate::services::{self, Services};

const HOST: &str = "127.0.0.1";

/// Runs one replica.
#[derive(Clone, Debug, clap::Parser)]
pub struct Options {
    /// The client URLs of etcd.
    #[arg(long, value_name = "URL", value_delimiter = ',', required = true)]
    pub etcd: Vec<String>,
    /// The port for xDS. The fleet page has the next port, and the reports for other replicas the one after.
    #[arg(long, value_parser = clap::value_parser!(u16).range(1..65534))]
    pub port: u16,
}

impl Options {
    /// The address for bootstraps.
    pub fn replica(&self) -> Replica {
        Replica::new(HOST, self.port)
    }

    /// Starts the current program with the arguments `replica` and these options.
    pub fn spawn(&self, log: impl Into<Stdio>) -> std::io::Result<Child> {
        Command::new(std::env::current_exe()?)
            .args(["replica", "--etcd", &self.etcd.join(",")])
            .args(["--port", &self.port.to_string()])
            .stdout(log)
            .kill_on_drop(true)
            .spawn()
    }
}

/// If the first argument of the program is `replica`, serves until Ctrl-C and returns `true`.
pub async fn run_if_requested() -> Result<bool, BoxError> {
    let mut arguments = std::env::args_os().skip(1).peekable();
    if arguments.peek().is_none_or(|first| first != "replica") {
        return Ok(false);
    }
    tracing_subscriber::fmt::init();
    let steering = Steering::builder().with_quarantine();
    let instance = Instance::start(clap::Parser::parse_from(arguments), steering);
    instance.serve(shutdown_signal()).await.map(|()| true)
}

/// A control plane that follows etcd.
#[derive(Clone, Debug)]
pub struct Instance {
    /// The control plane.
    pub plane: ControlPlane<Services, String>,
    /// Follows the services.
    pub source: Follower,
    etcd: Etcd,
    options: Options,
}

impl Instance {
    /// Starts to follow the model and the decisions in etcd.
    pub fn start(options: Options, steering: SteeringBuilder) -> Self {
        let etcd = Etcd::new(&options.etcd);
        let plane = ControlPlane::builder(NodeCluster::default(), services::translate)
            // A client that fails over can be half a minute of changes behind.
            .with_cache(|cache| cache.with_history(32))
            .with_steering(
                steering.with_decisions(EtcdDecisions::new(&etcd, "/portolan/decisions/")),
            )
            .start();
        let source = EtcdSource::new(&etcd, services::PREFIX, services::read);
        let source = Follower::spawn("services", source, publish(plane.publisher().clone()));
        plane.publisher().show_source(&source);
        Self {
            plane,
            source,
            etcd,
            options,
        }
    }

    /// Joins the other replicas, and serves until `signal` completes.
    pub async fn serve(self, signal: impl Future) -> Result<(), BoxError> {
        let (plane, xds, port) = (&self.plane, self.plane.xds(), self.options.port);
        let incoming = Incoming::bind((HOST, port))?;
        let page = TcpListener::bind((HOST, port + 1)).await?;
        let reports = TcpListener::bind((HOST, port + 2)).await?;

        let own = self.options.replica();
        let mut membership = Membership::new(&self.etcd, "/portolan/replicas/", &own, reports)?;
        let admin = membership.share_admin(plane.admin(), format!("http://{}", page.local_addr()?));
        let balancer = Balancer::new(xds, incoming.connections())
            .with_owners(|node| node.cluster().to_owned());
        let member = membership.run(xds, plane.publisher(), &self.source, balancer, signal);
        let serve = xds
            .serve(incoming)
            .with_routes(xds.routes().add_service(xds.health()));
        tokio::select! {
            served = serve.until(member) => Ok(served?),
            failed = admin.serve(page) => Ok(failed?),
        }
    }
}

/// Translates only the groups that have changed. Groups without nodes are translated too, so that this replica knows the
/// earlier versions of clients that fail over.
fn publish(publisher: Publisher<Services, String>) -> impl FnMut(Services) {
    let mut previous = Arc::<Services>::default();
    move |model| {
        let groups = model.keys().chain(previous.keys());
        let changed = groups.filter(|group| model.get(*group) != previous.get(*group));
        let changed: Vec<_> = changed.cloned().collect();
        previous = Arc::new(model);
        let change = Change::config().in_groups(changed.clone());
        if publisher
            .update_with(Arc::clone(&previous), change)
            .is_err()
        {
            return;
        }
        for group in &changed {
            match previous.contains_key(group) {
                true => publisher.serve_group(group),
                false => publisher.release_group(group),
            }
        }
    }
}
