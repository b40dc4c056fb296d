//! The workload `web-1` calls `api-1` through both of their sidecars, with mutual TLS.

use std::net::{Ipv4Addr, SocketAddr};
use std::path::Path;
use std::time::Duration;

use portolan::prelude::*;
use portolan::tracked::{Part, Tables};
use portolan::translator::Cause;
use portolan_examples::sidecar_mesh::{
    CALLERS, CERTIFICATE, Inbound, PERMISSIONS, Protocol, ROOTS, SERVICES, Service, TRUST,
    Transport, WORKLOADS, Workload,
};
use portolan_tests::Authority;
use portolan_tests::{Backend, Bootstrap, Envoy, TestError, ensure, eventually, get_with};
use tokio::time::sleep;

use crate::{TIMEOUT, issue, serve};

pub(crate) async fn revocation(envoy: &Path) -> Result<(), TestError> {
    let mesh = Mesh::start(envoy).await?;
    let connections = mesh.web.stat("cluster.api.upstream_cx_total").await?;
    mesh.plane
        .edit(|model| model.remove(PERMISSIONS, "api/web"))
        .await?;
    mesh.acked(CALLERS, "api", 1).await?;
    mesh.expect(403).await?;
    let now = mesh.web.stat("cluster.api.upstream_cx_total").await?;
    ensure(
        now == connections,
        "the denied request had a new connection",
    )
}

pub(crate) async fn rotation(envoy: &Path) -> Result<(), TestError> {
    let mesh = Mesh::start(envoy).await?;
    let new_root = Authority::default();
    tokio::select! {
        lost = mesh.call_until_a_failure() => return Err(lost),
        rotated = mesh.rotate(&new_root) => rotated?,
    }
    // A new sidecar has no connection from before the rotation.
    mesh.plane
        .edit(|model| model.insert(WORKLOADS, "web-2", caller("web")))
        .await?;
    let second = Envoy::start(envoy, Bootstrap::DELTA, "web-2", "mesh", mesh.server).await?;
    expect(&second, 200).await?;

    let with_old_root = |model: &mut Tables| {
        issue(model, &mesh.root, "job");
        model.insert(PERMISSIONS, "api/job", ());
        model.insert(WORKLOADS, "job-1", caller("job"));
    };
    mesh.plane.edit(with_old_root).await?;
    let job = Envoy::start(envoy, Bootstrap::DELTA, "job-1", "mesh", mesh.server).await?;
    let is_refused = || async {
        let status = call(&job).await?;
        let refusals = mesh
            .api
            .stat("listener.127.0.0.1_0.ssl.fail_verify_error")
            .await?;
        ensure(
            status == 503 && refusals > 0,
            format!("the status is {status}"),
        )
    };
    Ok(eventually("the refusal of the old root", TIMEOUT, is_refused).await?)
}

pub(crate) async fn end_of_a_workload(envoy: &Path) -> Result<(), TestError> {
    let mesh = Mesh::start(envoy).await?;
    mesh.plane
        .edit(|model| model.insert(WORKLOADS, "web-2", caller("web")))
        .await?;
    let deleted = Envoy::start(envoy, Bootstrap::DELTA, "web-2", "mesh", mesh.server).await?;
    expect(&deleted, 200).await?;
    let before = serial_number(&deleted).await?;

    mesh.plane
        .edit(|model| model.remove(WORKLOADS, "web-2"))
        .await?;
    let successor = Envoy::start(envoy, Bootstrap::SOTW, "web-2", "mesh", mesh.server).await?;
    mesh.plane
        .edit(|model| issue(model, &mesh.root, "web"))
        .await?;
    let is_renewed = || async {
        ensure(
            serial_number(&mesh.web).await? != before,
            "web-1 has the old key",
        )?;
        let streams = mesh.plane.snapshots().streams(&"web-2".to_owned());
        ensure(streams == 2, "the successor is not connected")
    };
    eventually("the renewal", TIMEOUT, is_renewed).await?;
    mesh.acked(CERTIFICATE, "web", 1).await?;

    ensure(
        serial_number(&deleted).await? == before,
        "the deleted workload has the new key",
    )?;
    ensure(
        serial_number(&successor).await.is_err(),
        "its successor has a key",
    )?;
    let problems = mesh.plane.publisher().status().problems();
    let is_listed = matches!(&problems[..], [problem] if problem.cause == Cause::NoSuchGroup);
    ensure(is_listed, format!("the problems are {problems:?}"))?;
    // It keeps what it has. Only a revocation at the callee locks it out.
    expect(&deleted, 200).await
}

pub(crate) async fn last_service(envoy: &Path) -> Result<(), TestError> {
    let mesh = Mesh::start(envoy).await?;
    mesh.plane
        .edit(|model| model.remove(SERVICES, "api"))
        .await?;
    mesh.expect(404).await
}

struct Mesh {
    plane: ControlPlane<Tables, String>,
    server: SocketAddr,
    root: Authority,
    web: Envoy,
    api: Envoy,
    _application: Backend,
}

impl Mesh {
    async fn start(envoy: &Path) -> Result<Self, TestError> {
        let (plane, server) = serve(None)?;
        let root = Authority::default();
        let application = Backend::start("api").await?;
        let inbound = Inbound {
            address: (Ipv4Addr::LOCALHOST, 0).into(),
            application: application.address(),
            protocol: Protocol::Http,
        };
        let callee = Workload {
            inbound: Some(inbound),
            calls: Vec::new(),
            ..caller("api")
        };
        let first_model = |model: &mut Tables| {
            model.insert(ROOTS, "old", root.pem());
            issue(model, &root, "web");
            issue(model, &root, "api");
            model.insert(PERMISSIONS, "api/web", ());
            model.replace(WORKLOADS, [("web-1", caller("web")), ("api-1", callee)]);
        };
        plane.edit(first_model).await?;

        let api = Envoy::start(envoy, Bootstrap::DELTA, "api-1", "mesh", server).await?;
        let address =
            eventually("the inbound listener", TIMEOUT, || api.listener("inbound")).await?;
        let service = Service {
            endpoints: vec![address],
            transport: Transport::Mesh,
        };
        plane
            .edit(|model| model.insert(SERVICES, "api", service))
            .await?;
        let web = Envoy::start(envoy, Bootstrap::SOTW, "web-1", "mesh", server).await?;
        expect(&web, 200).await?;
        Ok(Self {
            plane,
            server,
            root,
            web,
            api,
            _application: application,
        })
    }

    /// The three steps of the guide.
    async fn rotate(&self, new_root: &Authority) -> Result<(), TestError> {
        self.plane
            .edit(|model| model.insert(ROOTS, "new", new_root.pem()))
            .await?;
        self.acked(TRUST, "all", 2).await?;
        for service in ["web", "api"] {
            self.plane
                .edit(|model| issue(model, new_root, service))
                .await?;
            self.acked(CERTIFICATE, service, 1).await?;
        }
        self.plane.edit(|model| model.remove(ROOTS, "old")).await?;
        self.acked(TRUST, "all", 2).await
    }

    async fn call_until_a_failure(&self) -> TestError {
        loop {
            match call(&self.web).await {
                Ok(200) => sleep(Duration::from_millis(5)).await,
                other => return format!("a request was lost: {other:?}").into(),
            }
        }
    }

    async fn acked(&self, part: Part, key: &str, nodes: usize) -> Result<(), TestError> {
        let expected = format!("ACKed by {nodes} of {nodes} nodes");
        let is_acked = || async {
            let status = self.plane.part_status(part, key).to_string();
            ensure(status == expected, status)
        };
        Ok(eventually(&expected, TIMEOUT, is_acked).await?)
    }

    async fn expect(&self, status: u16) -> Result<(), TestError> {
        expect(&self.web, status).await
    }
}

fn caller(service: &str) -> Workload {
    Workload {
        service: service.to_owned(),
        inbound: None,
        outbound_port: 0,
        calls: vec!["api".to_owned()],
        tcp_calls: Vec::new(),
    }
}

/// The status of a request to `api` through this sidecar.
async fn call(sidecar: &Envoy) -> Result<u16, TestError> {
    let listener = sidecar.listener("outbound").await?;
    Ok(get_with(listener, "/", &[("host", "api")]).await?.status)
}

async fn expect(sidecar: &Envoy, expected: u16) -> Result<(), TestError> {
    let has_status = || async {
        let status = call(sidecar).await?;
        ensure(status == expected, format!("the status is {status}"))
    };
    Ok(eventually(&format!("the status {expected}"), TIMEOUT, has_status).await?)
}

/// The serial number of the certificate that the sidecar has loaded.
async fn serial_number(sidecar: &Envoy) -> Result<String, TestError> {
    let certificates = sidecar.json("/certs").await?;
    let number = certificates["certificates"][0]["cert_chain"][0]["serial_number"].as_str();
    Ok(number.ok_or("the sidecar has no certificate")?.to_owned())
}
