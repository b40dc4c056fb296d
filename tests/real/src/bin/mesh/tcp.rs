//! The workloads `web-1` and `job-1` call the TCP service `feed`, which speaks first. The callers send nothing.

use std::net::{Ipv4Addr, SocketAddr};
use std::path::Path;

use portolan::prelude::*;
use portolan::tracked::Tables;
use portolan_examples::sidecar_mesh::{
    Inbound, PERMISSIONS, Protocol, ROOTS, SERVICES, Service, TCP_INBOUND, Transport, WORKLOADS,
    Workload,
};
use portolan_tests::{Authority, Bootstrap, Envoy, TestError, ensure, eventually};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};
use tokio::time::timeout;

use crate::{TIMEOUT, issue, serve};

const GREETING: &[u8] = b"event 1\n";

pub(crate) async fn silent_callers(envoy: &Path) -> Result<(), TestError> {
    let (plane, server) = serve(None)?;
    let root = Authority::default();
    let feed = feed_workload(start_feed().await?);
    let first_model = |model: &mut Tables| {
        model.insert(ROOTS, "root", root.pem());
        for service in ["feed", "web", "job"] {
            issue(model, &root, service);
        }
        model.insert(PERMISSIONS, "feed/web", ());
        model.insert(WORKLOADS, "feed-1", feed);
        model.insert(WORKLOADS, "web-1", caller("web"));
        model.insert(WORKLOADS, "job-1", caller("job"));
    };
    plane.edit(first_model).await?;
    let feed = Envoy::start(envoy, Bootstrap::DELTA, "feed-1", "mesh", server).await?;
    let address = eventually("the inbound listener", TIMEOUT, || feed.listener("inbound")).await?;
    let service = Service {
        endpoints: vec![address],
        transport: Transport::Mesh,
    };
    plane
        .edit(|model| model.insert(SERVICES, "feed", service))
        .await?;
    let web = Envoy::start(envoy, Bootstrap::SOTW, "web-1", "mesh", server).await?;
    let job = Envoy::start(envoy, Bootstrap::DELTA, "job-1", "mesh", server).await?;

    is_served(&web).await?;
    is_denied(&job, &feed).await?;

    // The sidecar of `web-1` has a TLS session that it can resume.
    let swap = |model: &mut Tables| {
        model.remove(PERMISSIONS, "feed/web");
        model.insert(PERMISSIONS, "feed/job", ());
    };
    change(&plane, swap).await?;
    is_denied(&web, &feed).await?;
    is_served(&job).await?;

    change(&plane, |model| model.remove(PERMISSIONS, "feed/job")).await?;
    is_denied(&job, &feed).await?;
    is_denied(&web, &feed).await
}

/// Starts an application that greets each connection and closes it.
async fn start_feed() -> Result<SocketAddr, TestError> {
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await?;
    let address = listener.local_addr()?;
    tokio::spawn(async move {
        while let Ok((mut connection, _)) = listener.accept().await {
            // The sidecar closes the connection of a denied caller.
            let _ = connection.write_all(GREETING).await;
        }
    });
    Ok(address)
}

fn feed_workload(application: SocketAddr) -> Workload {
    let inbound = Inbound {
        address: (Ipv4Addr::LOCALHOST, 0).into(),
        application,
        protocol: Protocol::Tcp,
    };
    Workload {
        inbound: Some(inbound),
        tcp_calls: Vec::new(),
        ..caller("feed")
    }
}

fn caller(service: &str) -> Workload {
    Workload {
        service: service.to_owned(),
        inbound: None,
        outbound_port: 0,
        calls: Vec::new(),
        tcp_calls: vec![("feed".to_owned(), 0)],
    }
}

/// Changes the permissions, and waits as the guide does.
async fn change(
    plane: &ControlPlane<Tables, String>,
    edit: impl FnOnce(&mut Tables),
) -> Result<(), TestError> {
    plane.edit(edit).await?;
    let is_acked = || async {
        let status = plane.part_status(TCP_INBOUND, "feed-1").to_string();
        ensure(status == "ACKed by 1 of 1 nodes", status)
    };
    Ok(eventually("the ACK of the permissions", TIMEOUT, is_acked).await?)
}

/// All bytes that a caller receives through its sidecar until the connection ends.
async fn received(sidecar: &Envoy) -> Result<Vec<u8>, TestError> {
    let mut connection = TcpStream::connect(sidecar.listener("outbound/feed").await?).await?;
    let mut bytes = Vec::new();
    // A reset ends the connection too.
    let _ = timeout(TIMEOUT, connection.read_to_end(&mut bytes)).await?;
    Ok(bytes)
}

async fn is_served(sidecar: &Envoy) -> Result<(), TestError> {
    let is_greeted = || async { ensure(received(sidecar).await? == GREETING, "no greeting") };
    Ok(eventually("the greeting", TIMEOUT, is_greeted).await?)
}

/// Calls until the sidecar of the service has refused a handshake. No call may receive a byte.
async fn is_denied(caller: &Envoy, feed: &Envoy) -> Result<(), TestError> {
    let refusals = || feed.stat("listener.127.0.0.1_0.ssl.fail_verify_san");
    let before = refusals().await?;
    let call = || async {
        let bytes = received(caller).await?;
        ensure(
            !bytes.is_empty() || refusals().await? > before,
            "no refusal",
        )?;
        Ok::<_, TestError>(bytes)
    };
    let bytes = eventually("the refusal", TIMEOUT, call).await?;
    ensure(
        bytes.is_empty(),
        format!("a denied caller received {} bytes", bytes.len()),
    )
}
