//! Certificates and their authority. The functions panic if the system has no randomness or temporary directory.

use std::fmt::Display;
use std::fs;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, DnType, IsCa, KeyPair, SanType};
use tempfile::TempDir;
use tokio::net::TcpStream;
use tokio::time::timeout;
use tokio_rustls::rustls::crypto::{CryptoProvider, ring};
use tokio_rustls::rustls::pki_types::pem::PemObject;
use tokio_rustls::rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName};
use tokio_rustls::rustls::server::WebPkiClientVerifier;
use tokio_rustls::rustls::{ClientConfig, RootCertStore, ServerConfig};
use tokio_rustls::{TlsAcceptor, TlsConnector};
use tonic::transport::{Certificate, ClientTlsConfig, Endpoint, ServerTlsConfig};

use crate::TestError;

const HOST: &str = "localhost";

/// Long enough for a handshake on the loopback address, which takes some milliseconds.
const TIMEOUT: Duration = Duration::from_secs(5);

/// A certificate with its key.
#[derive(Debug)]
pub struct Identity {
    chain: String,
    key: String,
}

impl Identity {
    /// A new self-signed certificate for `localhost`.
    #[must_use]
    pub fn localhost() -> Self {
        Self::self_signed(HOST)
    }

    /// A new self-signed certificate for an IP address, a URI or a DNS name.
    #[must_use]
    pub fn self_signed(name: &str) -> Self {
        Self::signed(|key| named(&[name]).self_signed(key))
    }

    fn signed(sign: impl FnOnce(&KeyPair) -> Result<rcgen::Certificate, rcgen::Error>) -> Self {
        let key = key();
        Self {
            chain: sign(&key).expect("the parameters are valid").pem(),
            key: key.serialize_pem(),
        }
    }

    /// The certificate as PEM.
    #[must_use]
    pub fn chain(&self) -> &str {
        &self.chain
    }

    /// The private key as PEM.
    #[must_use]
    pub fn key(&self) -> &str {
        &self.key
    }

    /// The certificate and the key for rustls.
    #[must_use]
    pub fn der(&self) -> (CertificateDer<'static>, PrivateKeyDer<'static>) {
        let key = PrivateKeyDer::from_pem_slice(self.key.as_bytes());
        (der(&self.chain), key.expect("the key is PEM"))
    }

    /// The certificate and the key for tonic.
    #[must_use]
    pub fn for_tonic(&self) -> tonic::transport::Identity {
        // A build of the whole workspace has both providers, and tonic's server then panics unless one is installed.
        let _ = ring_provider().install_default();
        tonic::transport::Identity::from_pem(&self.chain, &self.key)
    }

    /// Checks that a TLS server presents this self-signed certificate for `localhost`.
    pub async fn is_presented_by(&self, server: SocketAddr) -> Result<(), TestError> {
        let connector = TlsConnector::from(trusting(&[&self.chain])?);
        let handshake = async {
            let (name, stream) = (ServerName::try_from(HOST)?, TcpStream::connect(server));
            connector.connect(name, stream.await?).await?;
            Ok(())
        };
        timeout(TIMEOUT, handshake).await?
    }

    /// Accepts TLS connections with this certificate, for HTTP/1.1 and HTTP/2. With an authority, clients need its certificate.
    pub(crate) fn acceptor(&self, clients: Option<&Authority>) -> Result<TlsAcceptor, TestError> {
        let (certificate, key) = self.der();
        let provider = Arc::new(ring_provider());
        let mut verifier = WebPkiClientVerifier::no_client_auth();
        if let Some(authority) = clients {
            let mut roots = RootCertStore::empty();
            roots.add(authority.der())?;
            let provider = Arc::clone(&provider);
            verifier =
                WebPkiClientVerifier::builder_with_provider(roots.into(), provider).build()?;
        }
        let mut config = ServerConfig::builder_with_provider(provider)
            .with_safe_default_protocol_versions()?
            .with_client_cert_verifier(verifier)
            .with_single_cert(vec![certificate], key)?;
        config.alpn_protocols = vec![b"h2".to_vec(), b"http/1.1".to_vec()];
        Ok(TlsAcceptor::from(Arc::new(config)))
    }
}

/// The TLS provider for tests. It compiles much faster than AWS-LC.
#[must_use]
#[allow(deprecated, reason = "tests need no post-quantum key exchange")]
pub fn ring_provider() -> CryptoProvider {
    ring::default_provider()
}

/// The configuration of a client that trusts these certificates, which are PEM.
pub fn trusting(certificates: &[&str]) -> Result<Arc<ClientConfig>, TestError> {
    let mut roots = RootCertStore::empty();
    for certificate in certificates {
        roots.add(der(certificate))?;
    }
    let config = ClientConfig::builder_with_provider(Arc::new(ring_provider()))
        .with_safe_default_protocol_versions()?
        .with_root_certificates(roots)
        .with_no_client_auth();
    Ok(Arc::new(config))
}

/// A certificate authority. Its files are deleted when it is dropped.
#[derive(Debug)]
pub struct Authority {
    issuer: CertifiedIssuer<'static, KeyPair>,
    directory: TempDir,
}

impl Authority {
    /// An authority with further fields in its own certificate.
    #[must_use]
    pub fn with(mut params: CertificateParams) -> Self {
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        let name = &mut params.distinguished_name;
        name.push(DnType::CommonName, "authority");
        let authority = Self {
            issuer: CertifiedIssuer::self_signed(params, key()).expect("the parameters are valid"),
            directory: TempDir::new().expect("a temporary directory"),
        };
        fs::write(authority.file(), authority.pem()).expect("a temporary file");
        authority
    }

    /// Its own certificate as PEM.
    #[must_use]
    pub fn pem(&self) -> String {
        self.issuer.pem()
    }

    /// Its own certificate for rustls.
    #[must_use]
    pub fn der(&self) -> CertificateDer<'static> {
        self.issuer.der().clone()
    }

    /// The path of its own certificate.
    #[must_use]
    pub fn file(&self) -> String {
        self.directory.path().join("ca").display().to_string()
    }

    /// A certificate with exactly these names: IP addresses, URIs or DNS names.
    #[must_use]
    pub fn issue(&self, names: &[&str]) -> Identity {
        let mut params = named(names);
        params.use_authority_key_identifier_extension = true;
        self.issue_with(&params)
    }

    /// A certificate with any fields.
    #[must_use]
    pub fn issue_with(&self, params: &CertificateParams) -> Identity {
        Identity::signed(|key| params.signed_by(key, &self.issuer))
    }

    /// Issues a certificate into new files. Returns the paths of the certificate and of its key.
    #[must_use]
    pub fn issue_files(&self, name: &str) -> [String; 2] {
        let Identity { chain, key } = self.issue(&[name]);
        let directory = TempDir::new_in(&self.directory).expect("a temporary directory");
        let directory = directory.keep();
        [("certificate", chain), ("key", key)].map(|(file, text)| {
            fs::write(directory.join(file), text).expect("a temporary file");
            directory.join(file).display().to_string()
        })
    }

    /// The settings of a tonic server for `localhost` that requires a client certificate of this authority.
    #[must_use]
    pub fn server_tls(&self) -> ServerTlsConfig {
        ServerTlsConfig::new()
            .identity(self.issue(&[HOST]).for_tonic())
            .client_ca_root(Certificate::from_pem(self.pem()))
    }

    /// A server with a certificate of this authority for `localhost`, for a client with or without its own.
    #[must_use]
    pub fn endpoint(&self, server: impl Display, client: Option<&Identity>) -> Endpoint {
        let mut tls = ClientTlsConfig::new()
            .ca_certificate(Certificate::from_pem(self.pem()))
            .domain_name(HOST);
        if let Some(client) = client {
            tls = tls.identity(client.for_tonic());
        }
        let endpoint = Endpoint::try_from(format!("https://{server}"));
        let endpoint = endpoint.and_then(|endpoint| endpoint.tls_config(tls));
        endpoint.expect("the address and the certificates are valid")
    }
}

impl Default for Authority {
    fn default() -> Self {
        Self::with(CertificateParams::default())
    }
}

fn named(names: &[&str]) -> CertificateParams {
    let san = |name: &&str| {
        let text = (*name).try_into().expect("a name is ASCII");
        match name.parse::<IpAddr>() {
            Ok(address) => SanType::IpAddress(address),
            Err(_) if name.contains(':') => SanType::URI(text),
            Err(_) => SanType::DnsName(text),
        }
    };
    let mut params = CertificateParams::default();
    params.subject_alt_names = names.iter().map(san).collect();
    params
}

fn key() -> KeyPair {
    KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).expect("the system has randomness")
}

fn der(pem: &str) -> CertificateDer<'static> {
    CertificateDer::from_pem_slice(pem.as_bytes()).expect("the certificate is PEM")
}
