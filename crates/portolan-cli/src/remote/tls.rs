//! TLS for a control plane with an `https` address.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;
use tokio_rustls::rustls::crypto::ring::default_provider;
use tokio_rustls::rustls::pki_types::pem::PemObject as _;
use tokio_rustls::rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName};
use tokio_rustls::rustls::{ClientConfig, RootCertStore};

#[derive(Debug, clap::Args)]
pub(super) struct TlsArgs {
    /// For https: trust the authorities in this PEM file instead of those of the system.
    #[arg(long, value_name = "FILE")]
    ca: Option<PathBuf>,
    /// For https: present the certificate chain in this PEM file.
    #[arg(long, value_name = "FILE", requires = "key")]
    cert: Option<PathBuf>,
    /// The private key of --cert.
    #[arg(long, value_name = "FILE", requires = "cert")]
    key: Option<PathBuf>,
}

pub(super) struct Tls {
    connector: TlsConnector,
    name: ServerName<'static>,
}

impl TlsArgs {
    pub(super) fn load(&self, is_https: bool, host: &str) -> Result<Option<Tls>, String> {
        if !is_https {
            return match self.ca.is_some() || self.cert.is_some() {
                true => Err("--ca and --cert need a --url that starts with https://".to_owned()),
                false => Ok(None),
            };
        }
        let mut roots = RootCertStore::empty();
        roots.add_parsable_certificates(match &self.ca {
            Some(file) => certificates("--ca", file)?,
            None => rustls_native_certs::load_native_certs().certs,
        });
        let config = ClientConfig::builder_with_provider(Arc::new(default_provider()));
        let config = config
            .with_safe_default_protocol_versions()
            .map_err(|error| error.to_string())?;
        let config = config.with_root_certificates(roots);
        let mut config = match self.cert.as_ref().zip(self.key.as_ref()) {
            Some((cert, file)) => {
                let key = PrivateKeyDer::from_pem_file(file);
                let key = key.map_err(|error| format!("--key {}: {error}", file.display()))?;
                let config = config.with_client_auth_cert(certificates("--cert", cert)?, key);
                config.map_err(|error| format!("--cert and --key: {error}"))?
            }
            None => config.with_no_client_auth(),
        };
        config.alpn_protocols = vec![b"h2".to_vec(), b"http/1.1".to_vec()];
        Ok(Some(Tls {
            connector: Arc::new(config).into(),
            name: ServerName::try_from(host.to_owned())
                .map_err(|error| format!("--url: {error}"))?,
        }))
    }
}

impl Tls {
    /// Also returns whether the server chose HTTP/2.
    pub(super) async fn connect(
        &self,
        connection: TcpStream,
    ) -> io::Result<(TlsStream<TcpStream>, bool)> {
        let connection = self
            .connector
            .connect(self.name.clone(), connection)
            .await?;
        let is_http2 = connection.get_ref().1.alpn_protocol() == Some(b"h2");
        Ok((connection, is_http2))
    }
}

fn certificates(flag: &str, file: &Path) -> Result<Vec<CertificateDer<'static>>, String> {
    let all = CertificateDer::pem_file_iter(file).and_then(Iterator::collect::<Result<Vec<_>, _>>);
    match all {
        Ok(all) if all.is_empty() => Err(format!(
            "{flag} {}: the file has no certificate",
            file.display()
        )),
        all => all.map_err(|error| format!("{flag} {}: {error}", file.display())),
    }
}
