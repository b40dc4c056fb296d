//! Mutual TLS with ECDSA P-256 certificates, X25519 and AES-128-GCM, whichever server is measured.

use std::io::{self, ErrorKind, Read, Write};
use std::path::Path;
use std::sync::Arc;

use rcgen::{BasicConstraints, CertificateParams, DnType, IsCa, Issuer, KeyPair};
use tempfile::TempDir;
use tokio::net::TcpStream;
use tokio_rustls::rustls::client::Resumption;
use tokio_rustls::rustls::crypto::{CryptoProvider, ring};
use tokio_rustls::rustls::pki_types::{PrivatePkcs8KeyDer, ServerName};
use tokio_rustls::rustls::{ClientConfig, ClientConnection, RootCertStore};

use crate::Error;

const HOST: &str = "localhost";

/// A new authority, with a certificate for a server and one for its clients.
#[derive(Debug)]
pub struct Certificates {
    directory: TempDir,
    pub(crate) client: Arc<ClientConfig>,
}

impl Certificates {
    /// Creates the keys, and writes them to files.
    ///
    /// # Errors
    /// The temporary directory cannot be written.
    pub fn new() -> Result<Self, Error> {
        let mut params = CertificateParams::default();
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        params
            .distinguished_name
            .push(DnType::CommonName, "authority");
        let key = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256)?;
        let authority = params.self_signed(&key)?;
        let issuer = Issuer::new(params, key);
        let issue = |name: &str| {
            let key = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256)?;
            let certificate =
                CertificateParams::new([name.to_owned()])?.signed_by(&key, &issuer)?;
            Ok::<_, Error>((certificate, key))
        };
        let (directory, (server, key)) = (TempDir::new()?, issue(HOST)?);
        std::fs::write(directory.path().join("ca.pem"), authority.pem())?;
        std::fs::write(directory.path().join("server.pem"), server.pem())?;
        std::fs::write(directory.path().join("server.key"), key.serialize_pem())?;

        let provider = CryptoProvider {
            cipher_suites: vec![ring::cipher_suite::TLS13_AES_128_GCM_SHA256],
            kx_groups: vec![ring::kx_group::X25519],
            ..portolan_harness::ring_provider()
        };
        let (mut roots, (own, key)) = (RootCertStore::empty(), issue("client.example")?);
        std::fs::write(directory.path().join("client.pem"), own.pem())?;
        std::fs::write(directory.path().join("client.key"), key.serialize_pem())?;
        roots.add(authority.der().clone())?;
        let key = PrivatePkcs8KeyDer::from(key.serialize_der());
        let mut client = ClientConfig::builder_with_provider(Arc::new(provider))
            .with_safe_default_protocol_versions()?
            .with_root_certificates(roots)
            .with_client_auth_cert(vec![own.der().clone()], key.into())?;
        client.alpn_protocols = vec![b"h2".to_vec()];
        // Each client stands for another proxy, so each has a full handshake.
        client.resumption = Resumption::disabled();
        let client = Arc::new(client);
        Ok(Self { directory, client })
    }

    /// The directory with `ca.pem`, `server.pem`, `server.key`, `client.pem` and `client.key`.
    #[must_use]
    pub fn directory(&self) -> &Path {
        self.directory.path()
    }
}

/// A connection with or without TLS. Its reads and writes never block.
#[derive(Debug)]
pub(crate) struct Socket {
    pub(crate) tcp: TcpStream,
    tls: Option<Box<ClientConnection>>,
    /// The bytes that were read, including those of TLS, since the owner reset this number.
    pub(crate) received: usize,
}

impl Socket {
    pub(crate) fn new(tcp: TcpStream, config: Option<&Arc<ClientConfig>>) -> io::Result<Self> {
        let connect = |config: &Arc<_>| {
            let name = ServerName::try_from(HOST).map_err(io::Error::other)?;
            let tls = ClientConnection::new(Arc::clone(config), name);
            tls.map(Box::new).map_err(io::Error::other)
        };
        let tls = config.map(connect).transpose()?;
        Ok(Self {
            tcp,
            tls,
            received: 0,
        })
    }

    /// Reads once from the connection, and passes the plain bytes to `receive`.
    pub(crate) fn read(
        &mut self,
        buffer: &mut [u8],
        mut receive: impl FnMut(&[u8]) -> io::Result<()>,
    ) -> io::Result<()> {
        let mut input = match self.tcp.try_read(buffer)? {
            0 => return Err(ErrorKind::UnexpectedEof.into()),
            len => &buffer[..len],
        };
        self.received += input.len();
        let Some(tls) = &mut self.tls else {
            return receive(input);
        };
        let mut plain = [0; 16 * 1024];
        while !input.is_empty() {
            if tls.read_tls(&mut input)? == 0 {
                return Err(ErrorKind::UnexpectedEof.into());
            }
            tls.process_new_packets().map_err(io::Error::other)?;
            while let Ok(len @ 1..) = tls.reader().read(&mut plain) {
                receive(&plain[..len])?;
            }
        }
        Ok(())
    }

    /// Returns the number of bytes taken, which is 0 if a handshake has to end first. Call it without bytes to finish.
    pub(crate) fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let Some(tls) = &mut self.tls else {
            return if bytes.is_empty() {
                Ok(0)
            } else {
                self.tcp.try_write(bytes)
            };
        };
        while tls.wants_write() {
            tls.write_tls(&mut Direct(&self.tcp))?;
        }
        tls.writer().write(bytes)
    }
}

struct Direct<'a>(&'a TcpStream);

impl Write for Direct<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.try_write(bytes)
    }

    fn write_vectored(&mut self, slices: &[io::IoSlice<'_>]) -> io::Result<usize> {
        self.0.try_write_vectored(slices)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
