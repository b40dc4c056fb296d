use bytes::Bytes;
use portolan_types::envoy::config::core::v3::data_source::Specifier;
use portolan_types::envoy::config::core::v3::{DataSource, WatchedDirectory};
use portolan_types::envoy::extensions::transport_sockets::tls::v3::secret::Type;
use portolan_types::envoy::extensions::transport_sockets::tls::v3::{
    CertificateValidationContext, GenericSecret, Secret, TlsCertificate,
};

/// A TLS certificate: the certificate chain and its private key, both in PEM format.
///
/// A store omits this secret, like all SDS resources, unless it stores secrets.
#[must_use]
pub fn tls_certificate(
    name: impl Into<String>,
    chain: impl Into<Bytes>,
    key: impl Into<Bytes>,
) -> Secret {
    certificate(
        name,
        TlsCertificate {
            certificate_chain: inline(chain),
            private_key: inline(key),
            ..TlsCertificate::default()
        },
    )
}

/// A TLS certificate in the files `tls.crt` and `tls.key` of a directory on the client's machine, as Kubernetes mounts
/// it.
///
/// The client reads the files again when a file is moved into the directory. The control plane never has the private
/// key.
#[must_use]
pub fn watched_tls_certificate(name: impl Into<String>, directory: impl Into<String>) -> Secret {
    let path = directory.into();
    certificate(
        name,
        TlsCertificate {
            certificate_chain: file(format!("{path}/tls.crt")),
            private_key: file(format!("{path}/tls.key")),
            watched_directory: Some(WatchedDirectory {
                path,
                ..WatchedDirectory::default()
            }),
            ..TlsCertificate::default()
        },
    )
}

/// The certificates of the authorities that a client trusts, in PEM format.
#[must_use]
pub fn trusted_ca(name: impl Into<String>, certificates: impl Into<Bytes>) -> Secret {
    Secret {
        name: name.into(),
        r#type: Some(Type::ValidationContext(CertificateValidationContext {
            trusted_ca: inline(certificates),
            ..CertificateValidationContext::default()
        })),
    }
}

/// A secret with any value, such as the key that a cluster sends [to its backend](super::ClusterExt::with_credential).
///
/// A new value replaces the old one in the proxy, and changes no listener, cluster or connection. The fleet page, logs, diffs and
/// golden files hide the value, and a store omits it unless it stores secrets.
#[must_use]
pub fn generic_secret(name: impl Into<String>, value: impl Into<Bytes>) -> Secret {
    Secret {
        name: name.into(),
        r#type: Some(Type::GenericSecret(GenericSecret {
            secret: inline(value),
            ..GenericSecret::default()
        })),
    }
}

fn certificate(name: impl Into<String>, certificate: TlsCertificate) -> Secret {
    Secret {
        name: name.into(),
        r#type: Some(Type::TlsCertificate(certificate)),
    }
}

fn inline(bytes: impl Into<Bytes>) -> Option<DataSource> {
    source(Specifier::InlineBytes(bytes.into()))
}

pub(super) fn file(path: impl Into<String>) -> Option<DataSource> {
    source(Specifier::Filename(path.into()))
}

fn source(specifier: Specifier) -> Option<DataSource> {
    Some(DataSource {
        specifier: Some(specifier),
        ..DataSource::default()
    })
}
