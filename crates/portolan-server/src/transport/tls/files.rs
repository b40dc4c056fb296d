//! Reads a TLS configuration from PEM files.

use std::fs;
use std::hash::BuildHasher;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::SystemTime;

use foldhash::fast::FixedState;
use tokio_rustls::rustls::crypto::CryptoProvider;
use tokio_rustls::rustls::pki_types::pem::{self, PemObject};
use tokio_rustls::rustls::pki_types::{CertificateDer, PrivateKeyDer};
use tokio_rustls::rustls::server::{
    NoServerSessionStorage, VerifierBuilderError, WebPkiClientVerifier,
};
use tokio_rustls::rustls::{self, RootCertStore, ServerConfig};

use super::key_type;
use crate::peer::not_after;

/// The keys that both providers of rustls support, and Envoy too.
const PORTABLE_KEYS: &str = "ECDSA P-256 or P-384, or RSA with 2048 to 4096 bits";

/// A file that cannot be used for TLS, and the reason.
#[derive(Debug, thiserror::Error)]
#[error("cannot use {}: {problem}", path.display())]
pub struct TlsError {
    path: PathBuf,
    problem: Problem,
}

#[derive(Debug, thiserror::Error)]
enum Problem {
    #[error(transparent)]
    Unreadable(io::Error),
    #[error("no valid {expected} in PEM format: {error}")]
    Malformed {
        expected: &'static str,
        error: &'static str,
    },
    #[error(transparent)]
    Invalid(rustls::Error),
    #[error(
        "the crypto provider cannot load this key, whose type is {0}; use an intact key of type {PORTABLE_KEYS}"
    )]
    UnsupportedKey(&'static str),
    #[error(
        "the crypto provider cannot verify signatures of this authority, whose key has the type {0}; use {PORTABLE_KEYS}"
    )]
    UnsupportedAuthority(&'static str),
    #[error("its authorities are not usable: {0}")]
    NoVerifier(VerifierBuilderError),
    #[error("the validity of the certificate is unknown: {0}")]
    NoExpiry(webpki::Error),
    #[error("the certificate has expired")]
    Expired,
}

impl TlsError {
    fn new(path: &Path, problem: Problem) -> Self {
        let path = path.to_owned();
        Self { path, problem }
    }

    /// The file.
    #[must_use]
    pub fn path(&self) -> &Path {
        &self.path
    }
}

/// The PEM files with the certificate and private key of a server.
///
/// The server reads them again every 10 seconds, so you can renew the certificate without a restart. See
/// [`Serve::with_tls`](crate::transport::Serve::with_tls).
///
/// The server uses the crypto provider that your program has installed with rustls's `CryptoProvider::install_default`. Without one, it
/// uses that of its feature: ring with `tls-ring`, or else aws-lc-rs.
#[derive(Clone, Debug)]
#[must_use = "call `load` to read the files"]
pub struct TlsFiles {
    certificate: PathBuf,
    private_key: PathBuf,
    client_ca: Option<PathBuf>,
}

/// The content of the files, ready for connections.
pub(super) struct Loaded {
    /// Offers only HTTP/2 by ALPN.
    pub(super) http2: Arc<ServerConfig>,
    /// Offers HTTP/2 first, and then HTTP/1.1.
    pub(super) http2_and_http1: Arc<ServerConfig>,
    pub(super) expires: SystemTime,
    /// The file with the certificate chain.
    pub(super) chain: Arc<[u8]>,
    /// The file with the authorities for the certificates of clients.
    pub(super) client_authorities: Option<Arc<[u8]>>,
    /// A hash of all files.
    pub(super) fingerprint: u64,
}

impl TlsFiles {
    /// Names the files with the certificate chain, the server's own certificate first, and with its private key.
    pub fn new(certificate: impl Into<PathBuf>, private_key: impl Into<PathBuf>) -> Self {
        Self {
            certificate: certificate.into(),
            private_key: private_key.into(),
            client_ca: None,
        }
    }

    /// Requires client certificates that were issued by one of the authorities in this file. Default: clients need no
    /// certificate.
    ///
    /// The server then resumes no TLS sessions, so it checks the certificate of each new connection. It refuses a certificate
    /// with a URI, such as a SPIFFE id, if an authority of its chain has a name constraint for URIs, because rustls cannot check
    /// these constraints.
    pub fn with_client_ca(mut self, authorities: impl Into<PathBuf>) -> Self {
        self.client_ca = Some(authorities.into());
        self
    }

    /// Reads the files.
    ///
    /// # Errors
    /// Returns an error if a file is missing or invalid, if the crypto provider does not support the type of the key, if the key
    /// does not belong to the certificate, or if the certificate has expired.
    pub fn load(self) -> Result<super::Tls, TlsError> {
        let loaded = self.read()?;
        Ok(super::Tls::new(self, loaded))
    }

    pub(super) fn read(&self) -> Result<Loaded, TlsError> {
        let certificate = read(&self.certificate)?;
        let private_key = read(&self.private_key)?;
        let client_ca = self.client_ca.as_deref().map(read).transpose()?;
        let fingerprint = FixedState::default().hash_one((&certificate, &private_key, &client_ca));

        let chain = certificates(&self.certificate, &certificate)?;
        let expires = expiry(&self.certificate, &chain)?;
        let key = PrivateKeyDer::from_pem_slice(&private_key)
            .map_err(|error| malformed(&self.private_key, "private key", &error))?;
        let provider = provider();
        if provider
            .key_provider
            .load_private_key(key.clone_key())
            .is_err()
        {
            let problem = Problem::UnsupportedKey(key_type::of_private_key(&key));
            return Err(TlsError::new(&self.private_key, problem));
        }
        let builder = ServerConfig::builder_with_provider(Arc::clone(&provider))
            .with_safe_default_protocol_versions()
            .map_err(|error| TlsError::new(&self.certificate, Problem::Invalid(error)))?;
        let builder = match self.client_ca.as_deref().zip(client_ca.as_deref()) {
            Some((path, pem)) => {
                let roots = authorities(path, pem)?;
                check_key_types(path, &roots, &provider)?;
                let verifier = WebPkiClientVerifier::builder_with_provider(roots, provider)
                    .build()
                    .map_err(|error| TlsError::new(path, Problem::NoVerifier(error)))?;
                builder.with_client_cert_verifier(verifier)
            }
            None => builder.with_no_client_auth(),
        };
        let mut config = builder
            .with_single_cert(chain, key)
            .map_err(|error| TlsError::new(&self.private_key, Problem::Invalid(error)))?;
        if self.client_ca.is_some() {
            // rustls takes the certificate of a resumed session from its cache, and does not check whether it has expired.
            config.session_storage = Arc::new(NoServerSessionStorage {});
            config.send_tls13_tickets = 0;
        }
        let offering = |protocols: &[&str]| {
            let mut config = config.clone();
            config.alpn_protocols = protocols.iter().map(|name| (*name).into()).collect();
            Arc::new(config)
        };
        Ok(Loaded {
            http2: offering(&["h2"]),
            http2_and_http1: offering(&["h2", "http/1.1"]),
            expires,
            chain: certificate.into(),
            client_authorities: client_ca.map(Arc::from),
            fingerprint,
        })
    }
}

/// The parser's errors quote a line of the file, which can be a private key.
fn malformed(path: &Path, expected: &'static str, error: &pem::Error) -> TlsError {
    let error = match error {
        pem::Error::NoItemsFound => "no items found",
        pem::Error::MissingSectionEnd { .. } => "the END line is missing",
        pem::Error::IllegalSectionStart { .. } => "the BEGIN line is invalid",
        _ => "the content is invalid",
    };
    TlsError::new(path, Problem::Malformed { expected, error })
}

fn read(path: &Path) -> Result<Vec<u8>, TlsError> {
    fs::read(path).map_err(|error| TlsError::new(path, Problem::Unreadable(error)))
}

/// At least one certificate.
fn certificates(path: &Path, pem: &[u8]) -> Result<Vec<CertificateDer<'static>>, TlsError> {
    match CertificateDer::pem_slice_iter(pem).collect::<Result<Vec<_>, _>>() {
        Ok(chain) if chain.is_empty() => Err(pem::Error::NoItemsFound),
        result => result,
    }
    .map_err(|error| malformed(path, "certificate", &error))
}

fn authorities(path: &Path, pem: &[u8]) -> Result<Arc<RootCertStore>, TlsError> {
    let mut roots = RootCertStore::empty();
    for certificate in certificates(path, pem)? {
        roots
            .add(certificate)
            .map_err(|error| TlsError::new(path, Problem::Invalid(error)))?;
    }
    Ok(Arc::new(roots))
}

/// Fails if no authority can ever admit a client. A bundle may have some that the provider does not support.
fn check_key_types(
    path: &Path,
    authorities: &RootCertStore,
    provider: &CryptoProvider,
) -> Result<(), TlsError> {
    let mut unsupported = None;
    for authority in &authorities.roots {
        let key = authority.subject_public_key_info.as_ref();
        let mut algorithms = provider.signature_verification_algorithms.all.iter();
        if algorithms.any(|algorithm| key_type::contains(key, &algorithm.public_key_alg_id())) {
            return Ok(());
        }
        unsupported = Some(key_type::of_der(key));
    }
    match unsupported {
        Some(name) => Err(TlsError::new(path, Problem::UnsupportedAuthority(name))),
        None => Ok(()),
    }
}

/// When the first certificate expires, or an error if it has.
fn expiry(path: &Path, chain: &[CertificateDer<'_>]) -> Result<SystemTime, TlsError> {
    let expires = chain.first().map_or(Err(webpki::Error::BadDer), not_after);
    let expires = expires.map_err(|error| TlsError::new(path, Problem::NoExpiry(error)))?;
    if expires > SystemTime::now() {
        Ok(expires)
    } else {
        Err(TlsError::new(path, Problem::Expired))
    }
}

/// Does not install the fallback, because that choice belongs to the program.
fn provider() -> Arc<CryptoProvider> {
    match CryptoProvider::get_default() {
        Some(installed) => Arc::clone(installed),
        None => Arc::new(provider_of_feature()),
    }
}

// Not `expect`, because rustls before 0.23.48 does not deprecate it.
#[cfg(feature = "tls-ring")]
#[allow(deprecated, reason = "the user has chosen ring")]
fn provider_of_feature() -> CryptoProvider {
    rustls::crypto::ring::default_provider()
}

#[cfg(not(feature = "tls-ring"))]
fn provider_of_feature() -> CryptoProvider {
    rustls::crypto::aws_lc_rs::default_provider()
}
