use std::net::IpAddr;

use portolan_types::envoy::config::core::v3::{ConfigSource, TransportSocket};
use portolan_types::envoy::extensions::transport_sockets::tls::v3::common_tls_context::{
    CombinedCertificateValidationContext, ValidationContextType,
};
use portolan_types::envoy::extensions::transport_sockets::tls::v3::downstream_tls_context::SessionTicketKeysType;
use portolan_types::envoy::extensions::transport_sockets::tls::v3::subject_alt_name_matcher::SanType;
use portolan_types::envoy::extensions::transport_sockets::tls::v3::tls_parameters::TlsProtocol;
use portolan_types::envoy::extensions::transport_sockets::tls::v3::{
    CertificateProviderPluginInstance, CertificateValidationContext, CommonTlsContext,
    DownstreamTlsContext, SdsSecretConfig, SubjectAltNameMatcher, TlsCertificate,
    UpstreamTlsContext,
};
use prost::{Message, Name};

use super::secret::file;
use super::text::exactly;
use super::{ads, transport_socket};

/// TLS for a listener. `certificate` is the name of a secret, see [`tls_certificate`](super::tls_certificate).
///
/// Clients need no certificate, unless you use [`DownstreamTlsExt::with_client_ca`]. Envoy requests the secrets on its ADS
/// stream; [`DownstreamTlsExt::with_secret_source`] names another source.
///
/// gRPC servers NACK it. Give their listener [`with_mutual_tls`](super::ListenerExt::with_mutual_tls).
#[must_use]
pub fn downstream_tls(certificate: impl Into<String>) -> DownstreamTlsContext {
    DownstreamTlsContext {
        common_tls_context: Some(CommonTlsContext {
            tls_certificate_sds_secret_configs: vec![secret(certificate)],
            ..CommonTlsContext::default()
        }),
        ..DownstreamTlsContext::default()
    }
}

/// TLS for a cluster. The endpoints need a certificate for `server_name` from the certificate authority in the secret
/// `ca`, see [`trusted_ca`](super::trusted_ca).
///
/// `server_name` is a DNS name, an IP address, or a URI such as a SPIFFE ID. Envoy sends only a DNS name as SNI. An empty name
/// matches no certificate.
///
/// Envoy offers only TLS 1.2, so a backend that requires 1.3 gives 503. Add [`with_tls_1_3`](super::UpstreamTlsExt::with_tls_1_3).
///
/// The check of a DNS name needs Envoy 1.33. An older one ignores it, and accepts each certificate of the authority.
#[must_use]
pub fn upstream_tls(server_name: impl Into<String>, ca: impl Into<String>) -> UpstreamTlsContext {
    let server_name = server_name.into();
    let names = name_matchers(&server_name);
    if names.is_empty() {
        return verified(Some(server_name), validation(ca));
    }
    let restrictions = CertificateValidationContext {
        match_typed_subject_alt_names: names,
        ..CertificateValidationContext::default()
    };
    verified(None, restricted_validation(ca, restrictions))
}

/// TLS for a cluster, such as that of the control plane in a [`bootstrap`](super::bootstrap). The certificate authority is
/// in the file `ca` on the client. `server_name` is as in [`upstream_tls`], so a DNS name needs Envoy 1.33.
/// For TLS 1.3, add [`with_tls_1_3`](super::UpstreamTlsExt::with_tls_1_3).
///
/// Envoy reads the file only when it creates the cluster. If your files change, use [`upstream_tls`] with
/// [`UpstreamTlsExt::with_secret_source`] and a [`file_source`](super::file_source). Envoy rejects a file with two secrets, so a
/// client certificate needs a source of its own.
#[must_use]
pub fn upstream_tls_from_file(
    server_name: impl Into<String>,
    ca: impl Into<String>,
) -> UpstreamTlsContext {
    let server_name = server_name.into();
    let names = name_matchers(&server_name);
    let dns_name = names.is_empty().then_some(server_name);
    let context = CertificateValidationContext {
        trusted_ca: file(ca),
        match_typed_subject_alt_names: names,
        ..CertificateValidationContext::default()
    };
    verified(dns_name, ValidationContextType::ValidationContext(context))
}

/// Mutual TLS for the cluster of a proxyless gRPC client. The endpoints need a certificate for `server_name`, which is a DNS name, an IP
/// address, or a URI such as a SPIFFE ID.
///
/// gRPC reads no secrets from the control plane. It takes its certificate and the authority from `provider`, a certificate provider of
/// its bootstrap (gRFC A29), and NACKs the cluster if there is none. The channel needs xDS credentials, or it ignores these settings.
/// Envoy does not implement certificate providers. The server's half is [`with_mutual_tls`](super::ListenerExt::with_mutual_tls).
#[must_use]
pub fn grpc_upstream_tls(
    server_name: impl Into<String>,
    provider: impl Into<String>,
) -> UpstreamTlsContext {
    let provider = CertificateProviderPluginInstance {
        instance_name: provider.into(),
        ..CertificateProviderPluginInstance::default()
    };
    #[expect(deprecated, reason = "gRPC reads the names only from this field")]
    let validation = CertificateValidationContext {
        ca_certificate_provider_instance: Some(provider.clone()),
        match_subject_alt_names: vec![exactly(server_name)],
        ..CertificateValidationContext::default()
    };
    let mut tls = verified(None, ValidationContextType::ValidationContext(validation));
    common(&mut tls.common_tls_context).tls_certificate_provider_instance = Some(provider);
    tls
}

/// The matchers for an IP address, a URI or an empty name. A DNS name has none, because Envoy compares the SNI with the DNS names of a
/// certificate, and only with them.
fn name_matchers(name: &str) -> Vec<SubjectAltNameMatcher> {
    let matcher = |kind: SanType, name: &str| SubjectAltNameMatcher {
        san_type: kind.into(),
        matcher: Some(exactly(name)),
        ..SubjectAltNameMatcher::default()
    };
    match name.trim_matches(['[', ']']).parse::<IpAddr>() {
        // Some certificates have their address as a DNS name.
        Ok(address) => vec![
            matcher(SanType::IpAddress, &address.to_string()),
            matcher(SanType::Dns, name),
        ],
        // Without an SNI, Envoy would compare no name. It formats each IP address of a certificate, so none equals this word.
        Err(_) if name.is_empty() => vec![matcher(SanType::IpAddress, "none")],
        Err(_) if name.contains(':') => vec![matcher(SanType::Uri, name)],
        Err(_) => Vec::new(),
    }
}

fn verified(dns_name: Option<String>, validation: ValidationContextType) -> UpstreamTlsContext {
    UpstreamTlsContext {
        common_tls_context: Some(CommonTlsContext {
            validation_context_type: Some(validation),
            ..CommonTlsContext::default()
        }),
        auto_sni_san_validation: dns_name.is_some(),
        sni: dns_name.unwrap_or_default(),
        ..UpstreamTlsContext::default()
    }
}

/// Setters for the TLS settings of listeners.
pub trait DownstreamTlsExt: Sized {
    /// Requires a client certificate from the certificate authority in the secret `ca`.
    ///
    /// Restrictions that you set earlier still apply: permitted peer names, certificate and SPKI pins, `max_verify_depth`, and a CRL
    /// with its `only_verify_leaf_cert_crl`. The rest of an earlier validation context is discarded, including its CA and relaxations
    /// such as `allow_expired_certificate`.
    ///
    /// Envoy merges the secret into these restrictions. **If both list names or pins, a client needs to match only one of the lists.**
    /// A CRL or depth limit in the secret replaces yours. A [`trusted_ca`](super::trusted_ca) secret sets none of these.
    #[must_use]
    #[doc(
        alias = "require_client_certificate",
        alias = "validation_context_sds_secret_config"
    )]
    fn with_client_ca(self, ca: impl Into<String>) -> Self;

    /// Offers these protocols, the preferred one first. Clients use HTTP/2 only if it contains `h2`.
    ///
    /// So gRPC through TLS needs `with_alpn(["h2"])`. Add `http/1.1` for other clients.
    #[must_use]
    #[doc(alias = "alpn_protocols")]
    fn with_alpn<S: Into<String>>(self, protocols: impl IntoIterator<Item = S>) -> Self;

    /// Requests the secrets from `source` instead of ADS, for example on an SDS stream or from a file.
    ///
    /// ```
    /// use portolan_resources::build;
    /// use portolan_resources::build::all_setters::*;
    ///
    /// let tls = build::downstream_tls("certificate")
    ///     .with_client_ca("clients")
    ///     .with_secret_source(build::sotw_service("control_plane"));
    /// # drop(tls);
    /// ```
    ///
    /// Call it last. It changes the secrets that the context names so far: the certificates, the authority for clients, and the
    /// keys for session tickets. A later [`with_client_ca`](DownstreamTlsExt::with_client_ca) requests the authority from ADS.
    #[must_use]
    #[doc(alias = "sds_config")]
    fn with_secret_source(self, source: ConfigSource) -> Self;
}

impl DownstreamTlsExt for DownstreamTlsContext {
    fn with_client_ca(mut self, ca: impl Into<String>) -> Self {
        self.require_client_certificate = Some(true);
        let context = &mut common(&mut self.common_tls_context).validation_context_type;
        *context = Some(match context.take().and_then(restrictions_of) {
            Some(restrictions) => restricted_validation(ca, restrictions),
            None => validation(ca),
        });
        self
    }

    fn with_alpn<S: Into<String>>(mut self, protocols: impl IntoIterator<Item = S>) -> Self {
        set_alpn(&mut self.common_tls_context, protocols);
        self
    }

    fn with_secret_source(mut self, source: ConfigSource) -> Self {
        for secret in self.common_tls_context.iter_mut().flat_map(secrets) {
            secret.sds_config = Some(source.clone());
        }
        if let Some(SessionTicketKeysType::SessionTicketKeysSdsSecretConfig(keys)) =
            &mut self.session_ticket_keys_type
        {
            keys.sds_config = Some(source);
        }
        self
    }
}

/// Setters for the TLS settings of clusters.
pub trait UpstreamTlsExt: Sized {
    /// Authenticates with the certificate in the secret `certificate`. It has the same source as the other secrets.
    #[must_use]
    #[doc(alias = "tls_certificate_sds_secret_configs")]
    fn with_client_certificate(self, certificate: impl Into<String>) -> Self;

    /// Authenticates with the certificate and the key in these files on the client. Envoy reads them only when it creates
    /// the cluster.
    #[must_use]
    #[doc(alias = "tls_certificates")]
    fn with_client_certificate_files(
        self,
        chain: impl Into<String>,
        key: impl Into<String>,
    ) -> Self;

    /// Requests the secrets from `source` instead of ADS. Has no effect while the context refers to no secret.
    #[must_use]
    #[doc(alias = "sds_config")]
    fn with_secret_source(self, source: ConfigSource) -> Self;

    /// Offers these protocols, the preferred one first. Many servers require `h2` for HTTP/2, so use
    /// `with_alpn(["h2"])` for gRPC.
    #[must_use]
    #[doc(alias = "alpn_protocols")]
    fn with_alpn<S: Into<String>>(self, protocols: impl IntoIterator<Item = S>) -> Self;

    /// Offers TLS 1.3 beside 1.2. Envoy's default for clusters is only 1.2, so a backend that requires 1.3 gives 503.
    ///
    /// gRPC clients NACK it, and do not need it.
    #[must_use]
    #[doc(alias = "tls_maximum_protocol_version")]
    fn with_tls_1_3(self) -> Self;
}

impl UpstreamTlsExt for UpstreamTlsContext {
    fn with_client_certificate(mut self, certificate: impl Into<String>) -> Self {
        let context = common(&mut self.common_tls_context);
        let mut certificate = secret(certificate);
        if let Some(other) = secrets(context).next() {
            certificate.sds_config.clone_from(&other.sds_config);
        }
        context.tls_certificates.clear();
        context.tls_certificate_sds_secret_configs = vec![certificate];
        self
    }

    fn with_client_certificate_files(
        mut self,
        chain: impl Into<String>,
        key: impl Into<String>,
    ) -> Self {
        let certificate = TlsCertificate {
            certificate_chain: file(chain),
            private_key: file(key),
            ..TlsCertificate::default()
        };
        let context = common(&mut self.common_tls_context);
        context.tls_certificate_sds_secret_configs.clear();
        context.tls_certificates = vec![certificate];
        self
    }

    fn with_secret_source(mut self, source: ConfigSource) -> Self {
        for secret in secrets(common(&mut self.common_tls_context)) {
            secret.sds_config = Some(source.clone());
        }
        self
    }

    fn with_alpn<S: Into<String>>(mut self, protocols: impl IntoIterator<Item = S>) -> Self {
        set_alpn(&mut self.common_tls_context, protocols);
        self
    }

    fn with_tls_1_3(mut self) -> Self {
        let context = self.common_tls_context.get_or_insert_default();
        let parameters = context.tls_params.get_or_insert_default();
        parameters.tls_maximum_protocol_version = TlsProtocol::TlSv13.into();
        self
    }
}

/// grpc-go accepts no other name for TLS.
pub(super) fn tls_socket<M: Message + Name>(context: &M) -> TransportSocket {
    transport_socket("envoy.transport_sockets.tls", context)
}

fn common(context: &mut Option<CommonTlsContext>) -> &mut CommonTlsContext {
    context.get_or_insert_with(CommonTlsContext::default)
}

/// The references of a context to secrets.
fn secrets(context: &mut CommonTlsContext) -> impl Iterator<Item = &mut SdsSecretConfig> {
    let validation = match &mut context.validation_context_type {
        Some(ValidationContextType::ValidationContextSdsSecretConfig(secret)) => Some(secret),
        Some(ValidationContextType::CombinedValidationContext(combined)) => {
            combined.validation_context_sds_secret_config.as_mut()
        }
        _ => None,
    };
    let certificates = &mut context.tls_certificate_sds_secret_configs;
    certificates.iter_mut().chain(validation)
}

fn set_alpn<S: Into<String>>(
    context: &mut Option<CommonTlsContext>,
    protocols: impl IntoIterator<Item = S>,
) {
    common(context).alpn_protocols = protocols.into_iter().map(Into::into).collect();
}

fn validation(ca: impl Into<String>) -> ValidationContextType {
    ValidationContextType::ValidationContextSdsSecretConfig(secret(ca))
}

fn restricted_validation(
    ca: impl Into<String>,
    restrictions: CertificateValidationContext,
) -> ValidationContextType {
    ValidationContextType::CombinedValidationContext(CombinedCertificateValidationContext {
        default_validation_context: Some(restrictions),
        validation_context_sds_secret_config: Some(secret(ca)),
        ..CombinedCertificateValidationContext::default()
    })
}

/// The settings that deny some of a CA's certificates, if there are any.
fn restrictions_of(validation: ValidationContextType) -> Option<CertificateValidationContext> {
    let context = match validation {
        ValidationContextType::ValidationContext(context) => context,
        ValidationContextType::CombinedValidationContext(combined) => {
            combined.default_validation_context?
        }
        _ => return None,
    };
    #[expect(deprecated, reason = "Envoy still enforces the untyped names")]
    let restrictions = CertificateValidationContext {
        match_typed_subject_alt_names: context.match_typed_subject_alt_names,
        match_subject_alt_names: context.match_subject_alt_names,
        verify_certificate_spki: context.verify_certificate_spki,
        verify_certificate_hash: context.verify_certificate_hash,
        // Without this flag, an intermediate CA's CRL denies every client, because Envoy also requires the root's CRL.
        only_verify_leaf_cert_crl: context.only_verify_leaf_cert_crl && context.crl.is_some(),
        crl: context.crl,
        max_verify_depth: context.max_verify_depth,
        ..CertificateValidationContext::default()
    };
    if restrictions == CertificateValidationContext::default() {
        return None;
    }
    Some(restrictions)
}

fn secret(name: impl Into<String>) -> SdsSecretConfig {
    SdsSecretConfig {
        name: name.into(),
        sds_config: Some(ads()),
    }
}

#[cfg(test)]
mod tests {
    use portolan_types::envoy::extensions::transport_sockets::tls::v3::certificate_validation_context::TrustChainVerification;

    use super::*;
    use crate::build::file_source;

    #[test]
    fn the_source_applies_to_all_secrets_in_any_order_of_setters() {
        let source = file_source("secrets.yaml");
        for name in ["web.example", "192.0.2.1", "spiffe://example.org/web"] {
            let tls = || upstream_tls(name, "ca");
            let first = tls().with_secret_source(source.clone());
            let mut first = first.with_client_certificate("own");
            let last = tls().with_client_certificate("own");
            assert_eq!(first, last.with_secret_source(source.clone()));
            let secrets = secrets(common(&mut first.common_tls_context));
            let sources: Vec<_> = secrets.map(|secret| secret.sds_config.as_ref()).collect();
            assert_eq!(sources, [Some(&source); 2]);
        }
    }

    fn sources(tls: &mut DownstreamTlsContext) -> Vec<ConfigSource> {
        let secrets = secrets(common(&mut tls.common_tls_context));
        secrets
            .filter_map(|secret| secret.sds_config.clone())
            .collect()
    }

    #[test]
    fn the_source_applies_to_the_certificate_the_authority_and_the_ticket_keys_of_a_listener() {
        let source = file_source("secrets.yaml");
        let ticket_keys = |source| {
            let keys = SdsSecretConfig {
                name: "tickets".to_owned(),
                sds_config: Some(source),
            };
            SessionTicketKeysType::SessionTicketKeysSdsSecretConfig(keys)
        };
        let mut tls = downstream_tls("own").with_client_ca("ca");
        tls.session_ticket_keys_type = Some(ticket_keys(ads()));
        let mut tls = tls.with_secret_source(source.clone());
        assert_eq!(sources(&mut tls), [source.clone(), source.clone()]);
        assert_eq!(tls.session_ticket_keys_type, Some(ticket_keys(source)));
    }

    #[test]
    fn a_client_authority_that_is_added_after_the_source_uses_ads() {
        let source = file_source("secrets.yaml");
        let tls = downstream_tls("own").with_secret_source(source.clone());
        assert_eq!(sources(&mut tls.with_client_ca("ca")), [source, ads()]);
    }

    /// A listener's TLS with these settings, another CA and some relaxations.
    fn relaxed(mut context: CertificateValidationContext) -> DownstreamTlsContext {
        context.trusted_ca = file("old.pem");
        context.allow_expired_certificate = true;
        context.only_verify_leaf_cert_crl = true;
        context.set_trust_chain_verification(TrustChainVerification::AcceptUntrusted);
        let mut tls = downstream_tls("own");
        common(&mut tls.common_tls_context).validation_context_type =
            Some(ValidationContextType::ValidationContext(context));
        tls
    }

    #[test]
    fn a_client_ca_keeps_each_restriction_and_nothing_else() {
        #[expect(deprecated, reason = "Envoy still enforces the untyped names")]
        let cases: [fn(&mut CertificateValidationContext); 6] = [
            |rules| rules.match_typed_subject_alt_names = name_matchers("spiffe://a/cart"),
            |rules| rules.match_subject_alt_names = vec![exactly("cart")],
            |rules| rules.verify_certificate_spki = vec!["pin".to_owned()],
            |rules| rules.verify_certificate_hash = vec!["pin".to_owned()],
            |rules| rules.max_verify_depth = Some(0),
            |rules| {
                rules.crl = file("revoked.pem");
                rules.only_verify_leaf_cert_crl = true;
            },
        ];
        for restrict in cases {
            let mut rules = CertificateValidationContext::default();
            restrict(&mut rules);
            let once = relaxed(rules.clone()).with_client_ca("ca");
            let twice = relaxed(rules.clone())
                .with_client_ca("old")
                .with_client_ca("ca");
            assert_eq!(once, twice);
            let context = once.common_tls_context.unwrap().validation_context_type;
            assert_eq!(context, Some(restricted_validation("ca", rules)));
        }
    }

    #[test]
    fn a_client_ca_without_restrictions_needs_no_combined_context() {
        for tls in [
            downstream_tls("own"),
            downstream_tls("own").with_client_ca("old"),
            relaxed(CertificateValidationContext::default()),
        ] {
            let context = tls.with_client_ca("ca").common_tls_context.unwrap();
            assert_eq!(context.validation_context_type, Some(validation("ca")));
        }
    }

    #[test]
    fn only_a_dns_name_is_sent_as_sni() {
        assert_eq!(upstream_tls("web.example", "ca").sni, "web.example");
        for name in [
            "192.0.2.1",
            "2001:db8::1",
            "[::1]",
            "spiffe://example.org/web",
        ] {
            assert_eq!(upstream_tls(name, "ca").sni, "");
            assert_eq!(upstream_tls_from_file(name, "ca").sni, "");
        }
    }

    #[test]
    fn an_empty_server_name_still_restricts_the_certificates() {
        for tls in [upstream_tls("", "ca"), upstream_tls_from_file("", "ca")] {
            // This flag would make Envoy skip the list.
            assert!(!tls.auto_sni_san_validation);
            let context = tls.common_tls_context.unwrap().validation_context_type;
            let names = restrictions_of(context.unwrap())
                .unwrap()
                .match_typed_subject_alt_names;
            assert_eq!(names.len(), 1);
            assert_eq!(names[0].san_type(), SanType::IpAddress);
            assert_eq!(names[0].matcher, Some(exactly("none")));
        }
    }
}
