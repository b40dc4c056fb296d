//! Renews the certificate of the server without a restart, while clients are connected.
//!
//! ```text
//! cargo run -p portolan-examples --bin certificate_renewal [LIFETIME]
//! ```
//!
//! Each certificate is valid for LIFETIME seconds, 30 by default, and a new one is issued after a third of this time.
//! After each renewal, a new client verifies the certificate, and the first client receives an update on the stream that
//! it opened at the start. The program ends after two lifetimes.

use std::error::Error;
use std::fs;
use std::path::Path;
use std::time::Duration;

use portolan::core::well_known::CLUSTER;
use portolan::prelude::*;
use portolan::server::transport::TlsFiles;
use portolan_examples::{Authority, DemoClient, node};
use rcgen::SanType;
use tokio::time::sleep;
use tonic::transport::{ClientTlsConfig, Endpoint};

/// Builds a cluster with the number of the update in its name.
fn translate(update: &u32, _node: &String, out: &mut SnapshotBuilder) -> Result<(), ResourceError> {
    let name = format!("cluster-{update}");
    out.add(&build::strict_dns_cluster(name, "example.org", 443))?;
    Ok(())
}

/// Writes a new certificate and its private key, as a certificate manager would.
fn renew(authority: &Authority, dir: &Path, lifetime: Duration) -> Result<(), Box<dyn Error>> {
    let issued = authority.issue(SanType::DnsName("localhost".try_into()?), lifetime)?;
    fs::write(dir.join("tls.crt"), issued.certificate)?;
    fs::write(dir.join("tls.key"), issued.private_key)?;
    Ok(())
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let seconds = std::env::args().nth(1).map_or(Ok(30), |arg| arg.parse())?;
    let lifetime = Duration::from_secs(seconds);
    let authority = Authority::new()?;
    let dir = tempfile::tempdir()?;
    renew(&authority, dir.path(), lifetime)?;
    let files = TlsFiles::new(dir.path().join("tls.crt"), dir.path().join("tls.key"));
    let tls = files.load()?;

    let plane = ControlPlane::builder(NodeId::default(), translate).start();
    plane.publish(0).await?;
    let incoming = Incoming::bind("127.0.0.1:0")?;
    let server = format!("https://{}", incoming.local_addr()?);
    let serve = plane.serve(incoming).with_tls(tls.clone());
    tokio::spawn(serve.until(shutdown_signal()));

    let client_tls = ClientTlsConfig::new()
        .domain_name("localhost")
        .ca_certificate(authority.certificate());
    let endpoint = Endpoint::from_shared(server)?.tls_config(client_tls)?;
    let mut first = DemoClient::open(endpoint.connect().await?, node("first")).await?;
    first.subscribe(&CLUSTER, &["*"]).await;
    println!("the first client received {}", cluster(&mut first).await?);

    for update in 1..=6 {
        sleep(lifetime / 3).await;
        renew(&authority, dir.path(), lifetime)?;
        // The server reads the files every 10 seconds. This call does it at once.
        tls.reload()?;
        endpoint.connect().await?;
        plane.publish(update).await?;
        let cluster = cluster(&mut first).await?;
        println!("certificate {update}: a new client connected, the first one received {cluster}");
    }
    Ok(())
}

/// Waits for the next cluster, and ACKs it.
async fn cluster(client: &mut DemoClient) -> Result<String, Box<dyn Error>> {
    loop {
        let response = client.next().await?.ok_or("the server closed the stream")?;
        client.accept(&response).await;
        if let Some(cluster) = response.resources.into_iter().next() {
            return Ok(cluster.name);
        }
    }
}
