//! TLS for a control plane with an `https` address.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use tokio_rustls::rustls::crypto::aws_lc_rs::default_provider;
use tokio_rustls::rustls::pki_types::pem::{self, PemObject as _};
use tokio_rustls::rustls::pki_types::{CertificateDer, PrivateKeyDer};
use tokio_rustls::rustls::sign::{CertifiedKey, SingleCertAndKey};
use tokio_rustls::rustls::{ClientConfig, RootCertStore};

#[derive(Debug, clap::Args)]
pub(super) struct ClientTlsArgs {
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

impl ClientTlsArgs {
    pub(super) fn load(&self, is_https: bool) -> Result<ClientConfig, String> {
        if !is_https && (self.ca.is_some() || self.cert.is_some()) {
            return Err("--ca and --cert need a --url that starts with https://".to_owned());
        }
        let mut trusted = RootCertStore::empty();
        if is_https {
            trusted = roots("--ca", self.ca.as_deref())?;
        }
        let config = ClientConfig::builder_with_provider(Arc::new(default_provider()));
        let config = config
            .with_safe_default_protocol_versions()
            .map_err(|error| error.to_string())?;
        let config = config.with_root_certificates(trusted);
        let mut config = match self.cert.as_ref().zip(self.key.as_ref()) {
            Some((cert, key)) => {
                let key = certified_key(["--cert", "--key"], cert, key)?;
                config.with_client_cert_resolver(Arc::new(SingleCertAndKey::from(key)))
            }
            None => config.with_no_client_auth(),
        };
        config.alpn_protocols = vec![b"h2".to_vec(), b"http/1.1".to_vec()];
        Ok(config)
    }
}

/// The authorities in the file of a flag, or else those of the system.
pub(crate) fn roots(flag: &str, file: Option<&Path>) -> Result<RootCertStore, String> {
    let mut roots = RootCertStore::empty();
    roots.add_parsable_certificates(match file {
        Some(file) => certificates(flag, file)?,
        None => rustls_native_certs::load_native_certs().certs,
    });
    Ok(roots)
}

/// Reads a certificate chain and its private key, and checks that they belong together.
pub(crate) fn certified_key(
    [cert_flag, key_flag]: [&str; 2],
    cert: &Path,
    key: &Path,
) -> Result<CertifiedKey, String> {
    let private =
        PrivateKeyDer::from_pem_file(key).map_err(|error| pem_problem(key_flag, key, &error))?;
    CertifiedKey::from_der(certificates(cert_flag, cert)?, private, &default_provider())
        .map_err(|error| format!("{cert_flag} and {key_flag}: {error}"))
}

fn certificates(flag: &str, file: &Path) -> Result<Vec<CertificateDer<'static>>, String> {
    let all = CertificateDer::pem_file_iter(file).and_then(Iterator::collect::<Result<Vec<_>, _>>);
    match all {
        Ok(all) if all.is_empty() => Err(format!(
            "{flag} {}: the file has no certificate",
            file.display()
        )),
        all => all.map_err(|error| pem_problem(flag, file, &error)),
    }
}

fn pem_problem(flag: &str, file: &Path, error: &pem::Error) -> String {
    let file = file.display();
    // The library prints these two with lists of bytes, and a key without line breaks would be among them.
    match error {
        pem::Error::MissingSectionEnd { .. } => {
            format!("{flag} {file}: the file is incomplete, it lacks the line -----END")
        }
        pem::Error::IllegalSectionStart { .. } => {
            format!("{flag} {file}: the line -----BEGIN is invalid")
        }
        _ => format!("{flag} {file}: {error}"),
    }
}
