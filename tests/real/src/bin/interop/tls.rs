//! Transport sockets with discovered secrets.

use portolan::types::Any;
use portolan::types::envoy::config::core::v3::data_source::Specifier;
use portolan::types::envoy::config::core::v3::transport_socket::ConfigType;
use portolan::types::envoy::config::core::v3::{ConfigSource, DataSource, TransportSocket};
use portolan::types::envoy::config::listener::v3::Listener;
use portolan::types::envoy::extensions::transport_sockets::tls::v3::common_tls_context::ValidationContextType;
use portolan::types::envoy::extensions::transport_sockets::tls::v3::secret::Type;
use portolan::types::envoy::extensions::transport_sockets::tls::v3::{
    CertificateValidationContext, CommonTlsContext, DownstreamTlsContext, SdsSecretConfig, Secret,
    TlsCertificate, UpstreamTlsContext,
};
use portolan::types::prost::{Message, Name};
use portolan_tests::Identity;

/// Adds TLS to a listener. Its certificate is the secret with this name.
pub(crate) fn terminating(listener: Listener, secret: &str, source: ConfigSource) -> Listener {
    let context = CommonTlsContext {
        tls_certificate_sds_secret_configs: vec![reference(secret, source)],
        ..CommonTlsContext::default()
    };
    with_context(listener, context)
}

/// Adds TLS to a listener. The secret with this name has the authorities for client certificates.
pub(crate) fn verifying(
    listener: Listener,
    identity: &Identity,
    secret: &str,
    source: ConfigSource,
) -> Listener {
    let context = CommonTlsContext {
        tls_certificates: vec![TlsCertificate {
            certificate_chain: inline(identity.chain()),
            private_key: inline(identity.key()),
            ..TlsCertificate::default()
        }],
        validation_context_type: Some(trusting(secret, source)),
        ..CommonTlsContext::default()
    };
    with_context(listener, context)
}

fn with_context(mut listener: Listener, context: CommonTlsContext) -> Listener {
    let context = DownstreamTlsContext {
        common_tls_context: Some(context),
        ..DownstreamTlsContext::default()
    };
    for chain in &mut listener.filter_chains {
        chain.transport_socket = Some(socket(&context));
    }
    listener
}

/// TLS to upstreams. The secret with this name has the authorities for their certificates.
pub(crate) fn upstream(secret: &str, source: ConfigSource) -> TransportSocket {
    socket(&UpstreamTlsContext {
        sni: "localhost".to_owned(),
        common_tls_context: Some(CommonTlsContext {
            validation_context_type: Some(trusting(secret, source)),
            ..CommonTlsContext::default()
        }),
        ..UpstreamTlsContext::default()
    })
}

/// A secret that makes a certificate trusted.
pub(crate) fn authority(name: &str, identity: &Identity) -> Secret {
    Secret {
        name: name.to_owned(),
        r#type: Some(Type::ValidationContext(CertificateValidationContext {
            trusted_ca: inline(identity.chain()),
            ..CertificateValidationContext::default()
        })),
    }
}

fn trusting(secret: &str, source: ConfigSource) -> ValidationContextType {
    ValidationContextType::ValidationContextSdsSecretConfig(reference(secret, source))
}

fn reference(name: &str, source: ConfigSource) -> SdsSecretConfig {
    SdsSecretConfig {
        name: name.to_owned(),
        sds_config: Some(source),
    }
}

fn socket<M: Message + Name>(context: &M) -> TransportSocket {
    TransportSocket {
        name: "envoy.transport_sockets.tls".to_owned(),
        config_type: Some(ConfigType::TypedConfig(Any::pack(context))),
    }
}

fn inline(text: &str) -> Option<DataSource> {
    Some(DataSource {
        specifier: Some(Specifier::InlineString(text.to_owned())),
        ..DataSource::default()
    })
}
