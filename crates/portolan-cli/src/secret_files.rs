//! `portolan bootstrap --follow-renewals`: the files of secrets with which Envoy follows its renewed certificates.
//!
//! Envoy reads a certificate that its bootstrap names only once. It reads one that an SDS secret names again, whenever a file or
//! a link is moved into the certificate's directory. The secret can come from a file, but each such file can have only one.

use std::error::Error;
use std::fs;
use std::path::Path;

use portolan::resources::build::{self, all_setters::*};
use portolan::types::Any;
use portolan::types::envoy::config::core::v3::DataSource;
use portolan::types::envoy::config::core::v3::data_source::Specifier;
use portolan::types::envoy::extensions::transport_sockets::tls::v3::{
    CertificateValidationContext, SdsSecretConfig, Secret, TlsCertificate, UpstreamTlsContext,
    secret,
};
use portolan::types::envoy::service::discovery::v3::DiscoveryResponse;
use portolan_files::to_yaml;

use crate::print::complain;

/// The names of the secrets. Each file has the name of its secret.
const AUTHORITY: &str = "xds_authority";
const CERTIFICATE: &str = "xds_certificate";

/// The secrets of Envoy's connection to the control plane. All paths are those on the proxy.
#[derive(Debug)]
pub(crate) struct SecretFiles<'a> {
    /// The directory of the files of secrets.
    pub(crate) directory: &'a str,
    pub(crate) authority: &'a str,
    /// The chain and the key.
    pub(crate) certificate: Option<(&'a str, &'a str)>,
}

impl SecretFiles<'_> {
    /// TLS with these secrets, for a server that must have a certificate for `host`.
    pub(crate) fn tls(&self, host: &str) -> UpstreamTlsContext {
        let directory = self.directory.trim_end_matches('/');
        let source = |name| build::file_source(format!("{directory}/{}", file_name(name)));
        let mut tls = build::upstream_tls(host, AUTHORITY).with_secret_source(source(AUTHORITY));
        if self.certificate.is_some() {
            let common = tls.common_tls_context.get_or_insert_default();
            common.tls_certificate_sds_secret_configs = vec![SdsSecretConfig {
                name: CERTIFICATE.to_owned(),
                sds_config: Some(source(CERTIFICATE)),
            }];
        }
        tls
    }

    /// Writes the files into `local`, or else into their directory on the proxy.
    pub(crate) fn write(&self, local: Option<&Path>) -> Result<(), Box<dyn Error>> {
        let remedy = match local {
            Some(_) => "--write-to needs a directory that exists",
            None => "create the directory, or add --write-to if Envoy runs on another machine",
        };
        let directory = local.unwrap_or_else(|| Path::new(self.directory));
        for secret in self.secrets() {
            let path = directory.join(file_name(&secret.name));
            let text = to_yaml(&DiscoveryResponse {
                resources: vec![Any::pack(&secret)],
                ..DiscoveryResponse::default()
            })?;
            fs::write(&path, text)
                .map_err(|error| format!("cannot write {}: {error}; {remedy}", path.display()))?;
            complain(format_args!("note: wrote {}", path.display()));
        }
        Ok(())
    }

    /// They have no `watched_directory`, so that Envoy watches the directory of each file. The key may have its own.
    fn secrets(&self) -> Vec<Secret> {
        let authority = CertificateValidationContext {
            trusted_ca: Some(file(self.authority)),
            ..CertificateValidationContext::default()
        };
        let mut secrets = vec![Secret {
            name: AUTHORITY.to_owned(),
            r#type: Some(secret::Type::ValidationContext(authority)),
        }];
        if let Some((chain, key)) = self.certificate {
            let certificate = TlsCertificate {
                certificate_chain: Some(file(chain)),
                private_key: Some(file(key)),
                ..TlsCertificate::default()
            };
            secrets.push(Secret {
                name: CERTIFICATE.to_owned(),
                r#type: Some(secret::Type::TlsCertificate(certificate)),
            });
        }
        secrets
    }
}

fn file_name(secret: &str) -> String {
    format!("{secret}.yaml")
}

/// Envoy rejects a watched file whose path has no directory.
fn file(path: &str) -> DataSource {
    let has_directory = path.contains(['/', '\\']);
    let prefix = if has_directory { "" } else { "./" };
    DataSource {
        specifier: Some(Specifier::Filename(format!("{prefix}{path}"))),
        ..DataSource::default()
    }
}
