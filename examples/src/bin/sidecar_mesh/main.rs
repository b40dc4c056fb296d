//! A service mesh with a group for each sidecar, in which a change costs only the translation of the changed object.
//!
//! ```text
//! cargo run -p portolan-examples --bin sidecar_mesh
//! ```
//!
//! Each of 200 workloads calls 5 of 100 services. One service moves. Another one becomes invalid, and keeps its last good cluster while
//! other changes go on. Then a permission is revoked, and a workload ends. `docs/guide/service-mesh.md` explains the translator, and
//! `cargo xtask interop` runs it with real Envoys.

use std::fs;
use std::net::{Ipv4Addr, SocketAddr};
use std::time::Duration;

use portolan::core::StreamError;
use portolan::core::node_hash::from_fn;
use portolan::core::well_known::ENDPOINT;
use portolan::prelude::*;
use portolan::server::transport::TlsFiles;
use portolan::tracked::{Tables, Tracked};
use portolan_examples::sidecar_mesh::{
    CERTIFICATES, Certificate, Inbound, PERMISSIONS, Protocol, ROOTS, SERVICE, SERVICES, Service,
    Transport, WORKLOADS, Workload, guard, identity, sidecar,
};
use portolan_examples::{Authority, DemoClient, node};
use rcgen::SanType;
use tonic::transport::{ClientTlsConfig, Endpoint};

/// The prefix of the identities with which sidecars connect to the control plane.
const SIDECARS: &str = "spiffe://example.org/workload/";
const LIFETIME: Duration = Duration::from_hours(1);

type Plane = ControlPlane<Tables, String>;

#[tokio::main]
async fn main() -> Result<(), BoxError> {
    // A group has a private key, so the certificate selects it. A node can claim any id.
    let by_workload = from_fn(|_, peer| {
        let id = peer
            .identity()
            .and_then(|identity| identity.strip_prefix(SIDECARS));
        id.map(str::to_owned)
            .ok_or_else(|| StreamError::denied("the certificate is not that of a sidecar"))
    });
    let plane = ControlPlane::builder(by_workload, Tracked::new(sidecar))
        .with_publish_loop(|publish_loop| publish_loop.with_mass_deletion_guard(guard()))
        .start();
    let model = mesh(&Authority::new()?)?;
    // Only one sidecar connects here, so the other groups are registered.
    for (pod, _) in model.entries(WORKLOADS, "") {
        plane.publisher().serve_group(&pod.to_owned());
    }
    let reports = plane.publish(model).await?;
    println!("published for {} sidecars", reports.iter().count());

    let mut client = serve_and_connect(&plane, "pod-0").await?;
    client
        .subscribe(&ENDPOINT, &["service-0", "service-1"])
        .await;
    client.next_update().await?;
    change_services(&plane, &mut client).await?;

    let revoked = plane.edit(|model| model.remove(PERMISSIONS, "service-3/service-2"));
    println!(
        "permission revoked: {} sidecars affected",
        revoked.await?.iter().count()
    );

    let deleted = plane.edit(|model| model.remove(WORKLOADS, "pod-0")).await?;
    for (pod, report) in deleted.iter() {
        println!("{pod}: {}", report.outcome);
    }
    Ok(())
}

async fn change_services(plane: &Plane, client: &mut DemoClient) -> Result<(), BoxError> {
    let moved = plane.edit(|model| model.insert(SERVICES, "service-0", service(8080)));
    println!(
        "service-0 moved: {} sidecars affected",
        moved.await?.iter().count()
    );
    client.next_update().await?;
    plane
        .publisher()
        .wait(WaitScope::all(), Duration::from_secs(10))
        .await?;
    println!("service-0: {}", plane.part_status(SERVICE, "service-0"));

    let invalid = Service {
        transport: Transport::External {
            ca_file: Some("ca.pem".to_owned()),
        },
        ..service(9001)
    };
    let edit = plane.edit(|model| {
        model.insert(SERVICES, "service-0", service(8081));
        model.insert(SERVICES, "service-1", invalid);
    });
    // The edit succeeds, because each sidecar gets the other changes.
    if let Some(report) = edit.await?.get(&"pod-0".to_owned()) {
        for error in &report.failed_parts {
            println!("kept: {error}");
        }
    }
    for resource in client.next_update().await?.resources {
        println!("pod-0 received the endpoints of {}", resource.name);
    }
    Ok(())
}

fn local(port: u16) -> SocketAddr {
    (Ipv4Addr::LOCALHOST, port).into()
}

fn service(port: u16) -> Service {
    Service {
        endpoints: vec![local(port)],
        transport: Transport::Mesh,
    }
}

fn mesh(authority: &Authority) -> Result<Tables, BoxError> {
    let name = |number: u16| format!("service-{}", number % 100);
    // The last ten services are databases.
    let is_http = |number: &u16| number % 100 < 90;
    let mut model = Tables::new();
    model.insert(
        ROOTS,
        "first",
        String::from_utf8(authority.certificate().into_inner())?,
    );
    for number in 0..100 {
        model.insert(SERVICES, name(number), service(9000 + number));
        let issued =
            authority.issue(SanType::URI(identity(&name(number)).try_into()?), LIFETIME)?;
        let certificate = Certificate {
            chain: issued.certificate,
            key: issued.private_key,
        };
        model.insert(CERTIFICATES, name(number), certificate);
    }
    for number in 0..200 {
        for destination in (number..number + 5).map(name) {
            model.insert(PERMISSIONS, format!("{destination}/{}", name(number)), ());
        }
        let inbound = Inbound {
            address: local(9000 + number % 100),
            application: local(8000),
            protocol: if is_http(&number) {
                Protocol::Http
            } else {
                Protocol::Tcp
            },
        };
        let databases = (number..number + 5).filter(|called| !is_http(called));
        let workload = Workload {
            service: name(number),
            inbound: Some(inbound),
            outbound_port: 15001,
            calls: Vec::from_iter((number..number + 5).filter(is_http).map(name)),
            tcp_calls: Vec::from_iter(databases.map(|called| (name(called), 16000 + called % 100))),
        };
        model.insert(WORKLOADS, format!("pod-{number}"), workload);
    }
    Ok(model)
}

/// Serves with mutual TLS, and connects as the sidecar of a workload. This authority is not the one of the mesh.
async fn serve_and_connect(plane: &Plane, workload: &str) -> Result<DemoClient, BoxError> {
    let authority = Authority::new()?;
    let server = authority.issue(SanType::DnsName("localhost".try_into()?), LIFETIME)?;
    let directory = tempfile::tempdir()?;
    let file = |name| directory.path().join(name);
    fs::write(file("tls.crt"), server.certificate)?;
    fs::write(file("tls.key"), server.private_key)?;
    fs::write(file("ca.crt"), authority.certificate())?;
    let tls = TlsFiles::new(file("tls.crt"), file("tls.key")).with_client_ca(file("ca.crt"));
    let incoming = Incoming::bind("127.0.0.1:0")?;
    let url = format!("https://{}", incoming.local_addr()?);
    tokio::spawn(
        plane
            .serve(incoming)
            .with_tls(tls.load()?)
            .until(shutdown_signal()),
    );

    let name = SanType::URI(format!("{SIDECARS}{workload}").try_into()?);
    let tls = ClientTlsConfig::new()
        .domain_name("localhost")
        .ca_certificate(authority.certificate())
        .identity(authority.issue(name, LIFETIME)?.identity());
    let channel = Endpoint::from_shared(url)?.tls_config(tls)?.connect_lazy();
    Ok(DemoClient::open(channel, node(workload)).await?)
}
