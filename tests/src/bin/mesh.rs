//! Checks the translator of the example `sidecar_mesh` with two real Envoys.
//!
//! ```text
//! cargo xtask interop
//! ```

#[path = "../../../examples/src/bin/sidecar_mesh/translate.rs"]
mod translate;

use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::Duration;

use clap::Parser;
use portolan::prelude::*;
use portolan::steering::{Steering, SteeringBuilder};
use portolan::tracked::{Tables, Tracked};
use portolan_tests::{
    Backend, Bootstrap, Envoy, Runner, Selection, TestError, ensure, eventually, get, get_with,
};
use serde_json::Value;

use crate::translate::{SERVICE, SERVICES, Service, WORKLOADS, Workload, sidecar};

/// Only reached if a step fails.
const TIMEOUT: Duration = Duration::from_secs(60);

/// Checks a tracked translator with real Envoys: changes, a failed part, a NACK, a quarantine, and the status of each service.
#[derive(Debug, Parser)]
struct Args {
    /// The Envoy to start.
    #[arg(long, value_name = "PATH")]
    envoy: PathBuf,
    #[command(flatten)]
    selection: Selection,
}

fn main() -> ExitCode {
    let args: &Args = Box::leak(Box::new(Args::parse()));
    let mut runner = Runner::new(&args.selection);
    runner.add("a failed or NACKed part stays local", async || {
        failures(&args.envoy).await
    });
    runner.add("the status of a part shows its quarantine", async || {
        quarantine(&args.envoy).await
    });
    runner.finish(1)
}

async fn failures(envoy: &Path) -> Result<(), TestError> {
    let mesh = Mesh::start(envoy, None).await?;
    let (old, new) = (&mesh.old, &mesh.new);
    mesh.expect(["old", "old"], "ACKed by 2 of 2 nodes").await?;

    mesh.set([service(new, None), service(old, None)]).await?;
    mesh.expect(["new", "old"], "ACKed by 2 of 2 nodes").await?;

    mesh.set([service(old, Some("ca.pem")), service(new, None)])
        .await?;
    mesh.expect(["new", "new"], "failed: service \"cart\": the path")
        .await?;
    mesh.expect_page().await?;

    mesh.set([service(new, Some("/no/such/ca.pem")), service(old, None)])
        .await?;
    let nacked = "ACKed by 0 of 2 nodes; NACKed by 2: Error adding/updating cluster(s) cart: ";
    mesh.expect(["new", "old"], nacked).await?;

    mesh.set([service(old, None), service(old, None)]).await?;
    mesh.expect(["old", "old"], "ACKed by 2 of 2 nodes").await
}

async fn quarantine(envoy: &Path) -> Result<(), TestError> {
    let steering = Steering::builder().with_quarantine().with_quorum(2);
    let mesh = Mesh::start(envoy, Some(steering)).await?;
    let (old, new) = (&mesh.old, &mesh.new);
    mesh.expect(["old", "old"], "ACKed by 2 of 2 nodes").await?;
    mesh.set([service(old, Some("/no/such/ca.pem")), service(new, None)])
        .await?;
    let quarantined = "ACKed by 0 of 2 nodes; withheld: quarantine: ";
    mesh.expect(["old", "new"], quarantined).await
}

fn service(backend: &Backend, ca_file: Option<&str>) -> Service {
    Service {
        endpoints: vec![backend.address()],
        ca_file: ca_file.map(str::to_owned),
    }
}

const NAMES: [&str; 2] = ["cart", "search"];

struct Mesh {
    plane: ControlPlane<Tables, String>,
    sidecars: Vec<Envoy>,
    old: Backend,
    new: Backend,
}

impl Mesh {
    async fn start(envoy: &Path, steering: Option<SteeringBuilder>) -> Result<Self, TestError> {
        let mut builder = ControlPlane::builder(NodeId::default(), Tracked::new(sidecar));
        if let Some(steering) = steering {
            builder = builder.with_steering(steering);
        }
        let mut mesh = Self {
            plane: builder.start(),
            sidecars: Vec::new(),
            old: Backend::start("old").await?,
            new: Backend::start("new").await?,
        };
        mesh.set([service(&mesh.old, None), service(&mesh.old, None)])
            .await?;
        let incoming = Incoming::bind("127.0.0.1:0")?;
        let server = incoming.local_addr()?;
        tokio::spawn(
            mesh.plane
                .serve(incoming)
                .until(std::future::pending::<()>()),
        );
        for (id, bootstrap) in [("sotw", Bootstrap::SOTW), ("delta", Bootstrap::DELTA)] {
            let workload = Workload {
                port: 0,
                calls: NAMES.map(str::to_owned).into(),
            };
            mesh.plane
                .edit(|model| model.insert(WORKLOADS, id, workload))
                .await?;
            mesh.sidecars
                .push(Envoy::start(envoy, bootstrap, id, "mesh", server).await?);
        }
        Ok(mesh)
    }

    async fn set(&self, services: [Service; 2]) -> Result<(), TestError> {
        let edit = |model: &mut Tables| model.replace(SERVICES, NAMES.into_iter().zip(services));
        self.plane.edit(edit).await?;
        Ok(())
    }

    /// Waits for the backends that answer for both services, and for the status of `cart`. All nodes must ACK `search`.
    async fn expect(&self, backends: [&str; 2], cart: &str) -> Result<(), TestError> {
        let check = || async {
            for (name, backend) in NAMES.into_iter().zip(backends) {
                for sidecar in &self.sidecars {
                    let listener = sidecar.listener("outbound").await?;
                    let reply = get_with(listener, "/", &[("host", name)]).await?;
                    if reply.body != backend {
                        return Err::<_, TestError>(format!("{name} answers {reply:?}").into());
                    }
                }
            }
            for (name, expected) in NAMES.into_iter().zip([cart, "ACKed by 2 of 2 nodes"]) {
                let status = self.plane.part_status(SERVICE, name).to_string();
                if !status.starts_with(expected) {
                    return Err(format!("{name}: {status}").into());
                }
            }
            Ok(())
        };
        eventually(cart, TIMEOUT, check).await?;
        Ok(())
    }

    /// The page of a group shows the failure, and the object behind the cluster that the group keeps.
    async fn expect_page(&self) -> Result<(), TestError> {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await?;
        let address = listener.local_addr()?;
        tokio::spawn(self.plane.admin().serve(listener));
        let group: Value = serde_json::from_str(&get(address, "/api/v1/groups/delta").await?.body)?;
        let mut resources = group["resources"].as_array().into_iter().flatten();
        let cart = resources.find(|resource| resource["name"] == "cart");
        let origin = cart.map(|cart| &cart["origin"]);
        let is_shown = group["problems"][0]["cause"] == "part_failed"
            && origin.is_some_and(|origin| origin["part"] == "service" && origin["key"] == "cart");
        ensure(is_shown, format!("the page has {group}"))
    }
}
