use super::body::{Body, NamedField};
use super::reporter::Reporter;

pub(super) const COMMON_TLS_CONTEXT: NamedField = NamedField("common_tls_context", 1);
pub(super) const SNI: NamedField = NamedField("sni", 2);
pub(super) const ALPN_PROTOCOLS: NamedField = NamedField("alpn_protocols", 4);
pub(super) const TLS_CERTIFICATES: NamedField = NamedField("tls_certificates", 2);
pub(super) const SDS_CERTIFICATES: NamedField = NamedField("tls_certificate_sds_secret_configs", 6);
/// Other sources of certificates.
pub(super) const OTHER_CERTIFICATES: [NamedField; 5] = [
    NamedField("tls_certificate_certificate_provider", 9),
    NamedField("tls_certificate_certificate_provider_instance", 11),
    NamedField("custom_handshaker", 13),
    NamedField("tls_certificate_provider_instance", 14),
    NamedField("custom_tls_certificate_selector", 16),
];
pub(super) const VALIDATION_CONTEXT: NamedField = NamedField("validation_context", 3);
/// The names of peers to accept.
pub(super) const NAMES: [NamedField; 2] = [
    NamedField("match_typed_subject_alt_names", 15),
    NamedField("match_subject_alt_names", 9),
];
/// Ways to verify the certificates of peers.
pub(super) const AUTHORITIES: [NamedField; 4] = [
    NamedField("trusted_ca", 1),
    // Only gRPC clients have this one.
    NamedField("system_root_certs", 17),
    NamedField("ca_certificate_provider_instance", 13),
    NamedField("custom_validator_config", 12),
];

/// TLS has one byte for the length of a protocol's name.
const MAX_PROTOCOL_LEN: usize = 255;

pub(super) fn downstream(context: Body<'_>, reporter: &mut Reporter<'_>) {
    let common = context.message(COMMON_TLS_CONTEXT).unwrap_or(Body::EMPTY);
    let mut sources = [TLS_CERTIFICATES, SDS_CERTIFICATES]
        .into_iter()
        .chain(OTHER_CERTIFICATES);
    if !sources.any(|field| common.has(field)) {
        reporter.lack(
            "common_tls_context",
            "has no certificate, which a server needs",
            "set tls_certificates or tls_certificate_sds_secret_configs",
        );
    }
}

pub(super) fn upstream(context: Body<'_>, reporter: &mut Reporter<'_>) {
    if context.text(SNI).contains('\0') {
        reporter.envoy(SNI.0, "must not contain NUL", "remove the character");
    }
    let common = context.message(COMMON_TLS_CONTEXT).unwrap_or(Body::EMPTY);
    let common = common.indexed();
    for field in [TLS_CERTIFICATES, SDS_CERTIFICATES] {
        if common.all(field).nth(1).is_some() {
            let path = format!("common_tls_context.{}", field.0);
            reporter.envoy(
                path,
                "has several certificates, but a client can use only one",
                "remove the others",
            );
        }
    }
}

pub(super) fn common(context: Body<'_>, reporter: &mut Reporter<'_>) {
    for (at, protocols) in context.all(ALPN_PROTOCOLS).enumerate() {
        // Envoy also splits each element at its commas.
        let mut names = protocols.as_text().split(',');
        if names.any(|name| name.len() > MAX_PROTOCOL_LEN) {
            reporter.envoy(
                format!("alpn_protocols[{at}]"),
                format!("must have at most {MAX_PROTOCOL_LEN} bytes"),
                "use the name of a protocol, such as h2",
            );
        }
    }
    let Some(validation) = context.message(VALIDATION_CONTEXT) else {
        return;
    };
    let has = |fields: &[NamedField]| fields.iter().any(|field| validation.has(*field));
    if has(&NAMES) && !has(&AUTHORITIES) {
        reporter.lack(
            "validation_context.trusted_ca",
            "must be set, since names in unverified certificates prove nothing",
            "set the authorities that sign the certificates of peers",
        );
    }
}
