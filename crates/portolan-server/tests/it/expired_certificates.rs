//! A connection receives no further secret after its client certificate has expired.

use std::sync::Arc;
use std::time::{Duration, SystemTime};

use portolan_core::Peer;
use portolan_core::well_known::{CLUSTER, SECRET};
use portolan_harness::{Authority, Delta, Identity};
use portolan_server::transport::{Incoming, TlsFiles};
use portolan_server::{AdmitAll, XdsServer};
use rcgen::CertificateParams;
use tokio::time::{sleep, timeout};

use crate::client::{Client, SOTW};
use crate::loopback::TOO_LONG;
use crate::secret_access::{generic_secret, is_served, request, source_with};
use crate::source::TestSource;
use crate::warnings::Warnings;

const SECOND: Duration = Duration::from_secs(1);

fn issue_until(authority: &Authority, expiry: SystemTime) -> Identity {
    let mut params = CertificateParams::default();
    params.not_after = expiry.into();
    authority.issue_with(&params)
}

#[tokio::test]
async fn the_connection_closes_instead_of_receiving_the_next_secret() {
    let authority = Authority::default();
    let [certificate, key] = authority.issue_files("localhost");
    let tls = TlsFiles::new(certificate, key).with_client_ca(authority.file());
    let source = TestSource::with_clusters(&[("a", b"public")]);
    let builder = XdsServer::builder(Arc::new(source.clone()));
    let xds = builder.with_admission(AdmitAll).build();
    let incoming = Incoming::bind("127.0.0.1:0").unwrap();
    let (address, connections) = (incoming.local_addr().unwrap(), incoming.connections());
    let serve = xds.serve(incoming).with_tls(tls.load().unwrap());
    tokio::spawn(serve.until(std::future::pending::<()>()));

    // On a slow machine, the certificate can expire before the handshake.
    let mut lifetime = 2 * SECOND;
    let (mut client, expiry) = loop {
        let expiry = SystemTime::now() + lifetime;
        let endpoint = authority.endpoint(address, Some(&issue_until(&authority, expiry)));
        if let Ok(client) = Delta::open(endpoint.connect_lazy(), "n", &[]).await {
            break (client, expiry);
        }
        lifetime *= 2;
        assert!(lifetime < TOO_LONG);
    };
    let remaining = expiry.duration_since(SystemTime::now());
    sleep(remaining.unwrap_or_default()).await;

    client.subscribe(&CLUSTER, &["a"]);
    assert_eq!(client.accept_names().await, ["a"]);
    source.publish_of(&SECRET, &[("a", &generic_secret())]);
    client.subscribe(&SECRET, &["a"]);
    while let Ok(response) = client.next().await {
        assert_ne!(response.type_url, SECRET.as_str());
    }
    let closed = async {
        while connections.open() > 0 || xds.status().ended_streams("n").is_empty() {
            sleep(SECOND / 100).await;
        }
    };
    timeout(TOO_LONG, closed).await.unwrap();
    assert!(xds.refused_secrets().groups().is_empty());
    let ended = xds.status().ended_streams("n");
    let reason = ended[0].reason();
    assert!(reason.contains("certificate has expired"), "{reason}");

    let renewed = authority.endpoint(address, Some(&authority.issue(&["n"])));
    let mut client = Delta::open(renewed.connect_lazy(), "n", &[]).await.unwrap();
    client.subscribe(&SECRET, &["a"]);
    assert_eq!(client.accept_names().await, ["a"]);
}

#[tokio::test(start_paused = true)]
async fn a_connection_that_the_server_cannot_close_receives_the_secret_with_a_warning() {
    let warnings = Warnings::record();
    let expired = issue_until(&Authority::default(), SystemTime::now() - SECOND);
    let peer = Peer::unknown().with_certificates([expired.der().0.to_vec().into()]);
    let xds = XdsServer::builder(Arc::new(source_with(&SECRET, &generic_secret())))
        .with_peer(move |_| peer.clone())
        .build();
    let client = Client::open(&xds, SOTW).await;
    client.send(&request("n", &SECRET));
    assert!(is_served(client).await);
    let line = warnings.one_with("certificate has expired");
    assert!(line.contains("max_connection_age"), "{line}");
}
