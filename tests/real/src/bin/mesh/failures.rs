//! Two sidecars call two services outside the mesh, and one of these becomes invalid.

use std::path::Path;

use portolan::prelude::*;
use portolan::steering::{Steering, SteeringBuilder};
use portolan::tracked::Tables;
use portolan_examples::sidecar_mesh::{
    ROOTS, SERVICE, SERVICES, Service, Transport, WORKLOADS, Workload,
};
use portolan_tests::Authority;
use portolan_tests::{Backend, Bootstrap, Envoy, TestError, ensure, eventually, get, get_with};
use serde_json::Value;

use crate::{TIMEOUT, issue, serve};

pub(crate) async fn stay_local(envoy: &Path) -> Result<(), TestError> {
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

pub(crate) async fn quarantine(envoy: &Path) -> Result<(), TestError> {
    let steering = Steering::builder().with_quarantine().with_quorum(2);
    let mesh = Mesh::start(envoy, Some(steering)).await?;
    let (old, new) = (&mesh.old, &mesh.new);
    mesh.expect(["old", "old"], "ACKed by 2 of 2 nodes").await?;
    mesh.set([service(old, Some("/no/such/ca.pem")), service(new, None)])
        .await?;
    let quarantined = concat!(
        "ACKed by 0 of 2 nodes; NACKed by 2: Error adding/updating cluster(s) cart: Invalid path: /no/such/ca.pem; ",
        "withheld: quarantine: "
    );
    mesh.expect(["old", "new"], quarantined).await
}

fn service(backend: &Backend, ca_file: Option<&str>) -> Service {
    Service {
        endpoints: vec![backend.address()],
        transport: Transport::External {
            ca_file: ca_file.map(str::to_owned),
        },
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
        let (plane, server) = serve(steering)?;
        let mut mesh = Self {
            plane,
            sidecars: Vec::new(),
            old: Backend::start("old").await?,
            new: Backend::start("new").await?,
        };
        let authority = Authority::default();
        let secrets = |model: &mut Tables| {
            model.insert(ROOTS, "first", authority.pem());
            issue(model, &authority, "web");
        };
        mesh.plane.edit(secrets).await?;
        mesh.set([service(&mesh.old, None), service(&mesh.old, None)])
            .await?;
        for (id, bootstrap) in [("sotw", Bootstrap::SOTW), ("delta", Bootstrap::DELTA)] {
            let workload = Workload {
                service: "web".to_owned(),
                inbound: None,
                outbound_port: 0,
                calls: NAMES.map(str::to_owned).into(),
                tcp_calls: Vec::new(),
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
