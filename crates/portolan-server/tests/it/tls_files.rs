//! Certificates that are read from files and renewed while the server runs.

use std::fs;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::process::Command;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use portolan_core::well_known::CLUSTER;
use portolan_harness::{Authority, Identity, Sotw};
use portolan_server::XdsServer;
use portolan_server::transport::{Incoming, Tls, TlsFiles};
use rcgen::{CertificateParams, KeyPair};
use tempfile::TempDir;
use tokio::time::sleep;
use tokio_rustls::rustls::crypto::CryptoProvider;

use crate::client::bodies;
use crate::mtls::first;
use crate::source::TestSource;

const HOUR: Duration = Duration::from_hours(1);

/// The bytes of this key are zeros.
const ED448_KEY: &str = "MEcCAQAwBQYDK2VxBDsEOQAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA==";
const ED448_AUTHORITY: &str = "\
-----BEGIN CERTIFICATE-----
MIIBejCB+6ADAgECAhNIeb0oSfGwUIjNtQVPiPzj5Fk9MAUGAytlcTANMQswCQYD
VQQDDAJjYTAgFw0yNjEyMjcxMTQyMTRaGA8yMTI2MTIwMzExNDIxNFowDTELMAkG
A1UEAwwCY2EwQzAFBgMrZXEDOgD9sE0ftHHewUERa3ZieC2uuBDpxm78QtZ1a8tl
/BLMAiK+C6orlyjNppItF812KEYH6KoGC1JObwCjUzBRMB0GA1UdDgQWBBQLlSgh
G6qaDHW0bzIO35Xc1YeK7jAfBgNVHSMEGDAWgBQLlSghG6qaDHW0bzIO35Xc1YeK
7jAPBgNVHRMBAf8EBTADAQH/MAUGAytlcQNzAO9pmO+1L5/qC8r3trD+FNNccyyX
muCD8wklaseZKFFc6uekKBn9WBKp06EEzavFdf/PYiKWDuJ1AKN2EmyAGccDRUfI
j2XMv7tUG+SWXfN4YEA6R8BNGnHxA+ZesMzn7uXER7G2kkeo8YZcYNEB1nkCAA==
-----END CERTIFICATE-----
";

/// The files of a server.
struct Files {
    dir: TempDir,
    authority: Authority,
}

impl Files {
    fn new() -> Self {
        Self {
            dir: TempDir::new().unwrap(),
            authority: Authority::default(),
        }
    }

    fn path(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }

    /// Writes a new certificate with its key.
    fn renew(&self, not_after: SystemTime) {
        let mut params = CertificateParams::new(["localhost".to_owned()]).unwrap();
        params.not_after = not_after.into();
        let identity = self.authority.issue_with(&params);
        fs::write(self.path("certificate"), identity.chain()).unwrap();
        fs::write(self.path("key"), identity.key()).unwrap();
    }

    fn names(&self) -> TlsFiles {
        TlsFiles::new(self.path("certificate"), self.path("key"))
    }
}

fn serve(source: &Arc<TestSource>, tls: Tls) -> SocketAddr {
    let incoming = Incoming::bind("127.0.0.1:0").unwrap();
    let address = incoming.local_addr().unwrap();
    let xds = XdsServer::builder(source.clone()).build();
    let serve = xds.serve(incoming).with_tls(tls);
    tokio::spawn(serve.until(std::future::pending::<()>()));
    address
}

#[tokio::test]
async fn a_renewed_certificate_applies_to_new_connections_and_leaves_streams_open() {
    let files = Files::new();
    let source = Arc::new(TestSource::with_clusters(&[("a", b"1")]));
    let soon = SystemTime::now() + HOUR;
    files.renew(soon);
    let tls = files.names().load().unwrap();
    let address = serve(&source, tls.clone());

    let server = files.authority.endpoint(address, None);
    let channel = server.connect().await.unwrap();
    let mut stream = Sotw::open(channel, "n", &[CLUSTER]).await.unwrap();
    assert_eq!(bodies(&stream.next().await.unwrap()), [b"1"]);

    assert!(!tls.reload().unwrap());
    files.renew(soon + HOUR);
    assert!(tls.reload().unwrap());
    assert!(tls.expires() > soon);
    assert_eq!(first(server, "n").await.unwrap(), [b"1"]);

    source.publish(&[("a", b"2")]);
    assert_eq!(bodies(&stream.next().await.unwrap()), [b"2"]);
}

#[tokio::test(start_paused = true)]
async fn the_server_reads_the_files_every_ten_seconds() {
    let files = Files::new();
    let soon = SystemTime::now() + HOUR;
    files.renew(soon);
    let tls = files.names().load().unwrap();
    let _incoming = Incoming::bind("127.0.0.1:0").unwrap().with_tls(tls.clone());
    files.renew(soon + HOUR);
    sleep(Duration::from_secs(9)).await;
    assert!(tls.expires() <= soon);
    sleep(Duration::from_secs(2)).await;
    assert!(tls.expires() > soon);
}

#[tokio::test]
async fn invalid_files_are_reported_and_the_previous_ones_remain_in_use() {
    let files = Files::new();
    files.renew(SystemTime::now() + HOUR);
    let tls = files.names().load().unwrap();
    let expires = tls.expires();

    let another = Identity::localhost();
    let expired = || files.renew(SystemTime::now() - HOUR);
    let faults: [(&dyn Fn(), &str, &str); 4] = [
        (&expired, "certificate", "the certificate has expired"),
        (
            &|| fs::write(files.path("key"), another.key()).unwrap(),
            "key",
            "KeyMismatch",
        ),
        (
            &|| fs::write(files.path("certificate"), "").unwrap(),
            "certificate",
            "no valid certificate in PEM format",
        ),
        (
            &|| fs::remove_file(files.path("certificate")).unwrap(),
            "certificate",
            "(os error 2)",
        ),
    ];
    for (spoil, file, reason) in faults {
        files.renew(SystemTime::now() + 2 * HOUR);
        spoil();
        let error = tls.reload().unwrap_err();
        assert_eq!(error.path(), files.path(file));
        assert!(error.to_string().contains(reason), "{error}");
        assert_eq!(tls.expires(), expires);
    }
}

#[tokio::test]
async fn a_client_ca_requires_client_certificates() {
    let files = Files::new();
    files.renew(SystemTime::now() + HOUR);
    let tls = files.names().with_client_ca(files.authority.file());
    let source = Arc::new(TestSource::with_clusters(&[("a", b"1")]));
    let address = serve(&source, tls.load().unwrap());

    let identity = files.authority.issue(&["web.example"]);
    let server = |identity| files.authority.endpoint(address, identity);
    assert_eq!(first(server(Some(&identity)), "n").await.unwrap(), [b"1"]);
    first(server(None), "n").await.unwrap_err();
}

#[tokio::test]
async fn neither_debug_output_nor_errors_contain_the_private_key() {
    let files = Files::new();
    files.renew(SystemTime::now() + HOUR);
    let pem = fs::read_to_string(files.path("key")).unwrap();
    let der = KeyPair::from_pem(&pem).unwrap().serialize_der();
    let tls = files.names().load().unwrap();
    let xds = XdsServer::builder(Arc::new(TestSource::default())).build();
    let bind = || Incoming::bind("127.0.0.1:0").unwrap();
    let mut shown = format!(
        "{:?}",
        (
            bind().with_tls(tls.clone()),
            xds.serve(bind()).with_tls(tls)
        )
    );
    for damaged in [
        pem.replace('\n', " "),
        pem.replacen("-----\n", "", 2),
        pem.replace("END", ""),
    ] {
        fs::write(files.path("key"), damaged).unwrap();
        let error = files.names().load().unwrap_err();
        shown += &format!("{error} {error:?}");
    }
    let line = pem.lines().nth(1).unwrap();
    let hex = der[40..56]
        .iter()
        .map(|byte| format!("{byte:02x}"))
        .collect();
    let numbers = |bytes: &[u8]| format!("{bytes:?}").replace(['[', ']'], "");
    for form in [
        line.to_owned(),
        hex,
        numbers(line.as_bytes()),
        numbers(&der[40..56]),
    ] {
        assert!(!shown.contains(&form), "{shown}");
    }
}

#[test]
fn an_unsupported_key_is_an_error_that_names_its_type() {
    let files = Files::new();
    files.renew(SystemTime::now() + HOUR);
    let label = "PRIVATE KEY";
    let pem = format!("-----BEGIN {label}-----\n{ED448_KEY}\n-----END {label}-----\n");
    fs::write(files.path("key"), pem).unwrap();
    let error = files.names().load().unwrap_err();
    assert_eq!(error.path(), files.path("key"));
    assert!(error.to_string().contains("type is Ed448"), "{error}");
}

#[test]
fn an_unsupported_authority_is_an_error_unless_the_file_has_another_one() {
    let files = Files::new();
    files.renew(SystemTime::now() + HOUR);
    let load = |pem: &str| {
        fs::write(files.path("ca"), pem).unwrap();
        files.names().with_client_ca(files.path("ca")).load()
    };
    let error = load(ED448_AUTHORITY).unwrap_err();
    assert_eq!(error.path(), files.path("ca"));
    assert!(error.to_string().contains("the type Ed448"), "{error}");
    load(&format!("{ED448_AUTHORITY}{}", files.authority.pem())).unwrap();
}

/// A process has only one provider, so the test starts itself in a process of its own.
#[test]
fn the_server_uses_the_installed_crypto_provider() {
    const IS_ALONE: &str = "PORTOLAN_TEST_IS_ALONE";
    if std::env::var_os(IS_ALONE).is_none() {
        let mut itself = Command::new(std::env::current_exe().unwrap());
        itself.arg("the_server_uses_the_installed_crypto_provider");
        let output = itself.env(IS_ALONE, "1").output().unwrap();
        let text = String::from_utf8_lossy(&output.stdout);
        assert!(text.contains("1 passed"), "{text}");
        return;
    }
    let files = Files::new();
    files.renew(SystemTime::now() + HOUR);
    files.names().load().unwrap();
    let without_ciphers = CryptoProvider {
        cipher_suites: Vec::new(),
        ..portolan_harness::ring_provider()
    };
    without_ciphers.install_default().unwrap();
    let error = files.names().load().unwrap_err();
    assert!(error.to_string().contains("cipher suites"), "{error}");
}
