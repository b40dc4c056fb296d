//! Mutual TLS: the server accepts a client only if the SPIFFE id in its certificate matches `node.id`.
//!
//! ```text
//! cargo run -p portolan-examples --bin mtls_identity
//! ```
//!
//! The program creates a certificate authority and certificates for the server and two clients. The first client sends
//! its own node id and receives its configuration. The second sends the id of the first, and the server denies it. The
//! third has no certificate, so the server closes its connection.

use std::error::Error;
use std::fs;
use std::time::Duration;

use portolan::core::StreamError;
use portolan::core::well_known::CLUSTER;
use portolan::prelude::*;
use portolan::server::transport::TlsFiles;
use portolan::server::{Admission, AdmissionRequest};
use portolan_examples::{Authority, DemoClient, node};
use rcgen::SanType;
use tonic::transport::{Channel, ClientTlsConfig, Endpoint};

/// The prefix of all proxy identities.
const PROXIES: &str = "spiffe://example.org/proxy/";

const LIFETIME: Duration = Duration::from_hours(1);

#[derive(Debug)]
struct OwnNodeOnly;

impl Admission for OwnNodeOnly {
    async fn admit(&self, request: AdmissionRequest<'_>) -> Result<(), StreamError> {
        let identity = request.peer().identity().unwrap_or("an unknown client");
        match identity.strip_prefix(PROXIES) == Some(request.node().id()) {
            true => Ok(()),
            false => Err(StreamError::denied(format!(
                "the certificate belongs to {identity}; set node.id to the part after {PROXIES}"
            ))),
        }
    }
}

/// Builds a cluster with the name of the node.
fn translate(_: &(), id: &String, out: &mut SnapshotBuilder) -> Result<(), ResourceError> {
    let name = format!("cluster-of-{id}");
    out.add(&build::strict_dns_cluster(name, "example.org", 443))?;
    Ok(())
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let authority = Authority::new()?;
    let plane = ControlPlane::builder(NodeId::default(), translate)
        .with_admission(OwnNodeOnly)
        .start();
    plane.publish(()).await?;

    let server = authority.issue(SanType::DnsName("localhost".try_into()?), LIFETIME)?;
    let dir = tempfile::tempdir()?;
    let file = |name| dir.path().join(name);
    fs::write(file("tls.crt"), server.certificate)?;
    fs::write(file("tls.key"), server.private_key)?;
    fs::write(file("ca.crt"), authority.certificate())?;
    let tls = TlsFiles::new(file("tls.crt"), file("tls.key")).with_client_ca(file("ca.crt"));
    let incoming = Incoming::bind("127.0.0.1:0")?;
    let server = format!("https://{}", incoming.local_addr()?);
    let serve = plane.serve(incoming).with_tls(tls.load()?);
    tokio::spawn(serve.until(shutdown_signal()));

    for identity in [Some("edge-1"), Some("edge-2"), None] {
        let mut tls = ClientTlsConfig::new()
            .domain_name("localhost")
            .ca_certificate(authority.certificate());
        if let Some(identity) = identity {
            let name = SanType::URI(format!("{PROXIES}{identity}").try_into()?);
            tls = tls.identity(authority.issue(name, LIFETIME)?.identity());
        }
        let channel = Endpoint::from_shared(server.clone())?
            .tls_config(tls)?
            .connect_lazy();
        let identity = identity.unwrap_or("a client without a certificate");
        match first_cluster(channel, "edge-1").await {
            Ok(cluster) => println!("{identity} received {cluster}"),
            Err(status) => println!("{identity} was denied: {}", status.message()),
        }
    }
    Ok(())
}

async fn first_cluster(channel: Channel, id: &str) -> Result<String, tonic::Status> {
    let mut client = DemoClient::open(channel, node(id)).await?;
    client.subscribe(&CLUSTER, &["*"]).await;
    let response = client.next().await?;
    let resource = response.and_then(|response| response.resources.into_iter().next());
    Ok(resource.map(|cluster| cluster.name).unwrap_or_default())
}
