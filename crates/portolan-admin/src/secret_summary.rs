use std::iter::from_fn;
use std::time::{SystemTime, UNIX_EPOCH};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use der::asn1::{AnyRef, GeneralizedTime, UtcTime};
use der::{Decode as _, Tag, Tagged as _};
use portolan_core::Resource;
use portolan_core::well_known::SECRET;
use portolan_types::envoy::config::core::v3::DataSource;
use portolan_types::envoy::config::core::v3::data_source::Specifier;
use portolan_types::envoy::extensions::transport_sockets::tls::v3::{Secret, secret::Type};
use prost::Message as _;
use serde::Serialize;

/// The public part of a secret.
#[derive(Debug, PartialEq, Eq, Serialize)]
pub(crate) struct SecretSummary {
    kind: &'static str,
    /// When the first of its certificates expires.
    expires_at: Option<String>,
}

impl SecretSummary {
    /// Describes a secret. Returns `None` for other resources.
    pub(crate) fn of(resource: &Resource) -> Option<Self> {
        if *resource.type_url() != SECRET {
            return None;
        }
        let secret = Secret::decode(resource.body()).ok()?;
        let (kind, certificates) = match &secret.r#type {
            Some(Type::TlsCertificate(tls)) => ("tls_certificate", tls.certificate_chain.as_ref()),
            Some(Type::ValidationContext(ca)) => ("validation_context", ca.trusted_ca.as_ref()),
            Some(Type::SessionTicketKeys(_)) => ("session_ticket_keys", None),
            Some(Type::GenericSecret(_)) => ("generic_secret", None),
            None => ("empty", None),
        };
        let validities = certificates.and_then(inline).map(validities);
        let expires = validities.into_iter().flatten().map(|(_, end)| end).min();
        Some(Self {
            kind,
            expires_at: expires.map(crate::time::text),
        })
    }
}

/// The times at which a secret needs attention.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Lifetime {
    pub(crate) last_tenth: SystemTime,
    pub(crate) end: SystemTime,
}

impl Lifetime {
    /// `None` without inline certificates.
    pub(crate) fn of_secret(resource: &Resource) -> Option<Self> {
        match Secret::decode(resource.body()).ok()?.r#type? {
            Type::TlsCertificate(tls) => Self::of_chain(inline(&tls.certificate_chain?)?),
            // A bundle of authorities often has expired ones, and works until the last one expires.
            Type::ValidationContext(ca) => {
                Self::all(inline(&ca.trusted_ca?)?).max_by_key(|it| it.end)
            }
            _ => None,
        }
    }

    /// A chain ends with the first of its certificates that expires.
    pub(crate) fn of_chain(pem: &[u8]) -> Option<Self> {
        Self::all(pem).min_by_key(|it| it.end)
    }

    fn all(pem: &[u8]) -> impl Iterator<Item = Self> + use<> {
        validities(pem).into_iter().map(|(start, end)| Self {
            last_tenth: end - end.duration_since(start).unwrap_or_default() / 10,
            end,
        })
    }
}

fn inline(source: &DataSource) -> Option<&[u8]> {
    match source.specifier.as_ref()? {
        Specifier::InlineBytes(bytes) => Some(bytes),
        Specifier::InlineString(text) => Some(text.as_bytes()),
        _ => None,
    }
}

/// The start and the end of each certificate's validity.
fn validities(pem: &[u8]) -> Vec<(SystemTime, SystemTime)> {
    let pem = String::from_utf8_lossy(pem);
    let blocks = pem.split("-----BEGIN ").skip(1);
    let validities = blocks.filter_map(|block| {
        // The parts are the label, the content, and the rest.
        let content = block.split("-----").nth(1)?;
        let content: String = content.split_whitespace().collect();
        validity(&STANDARD.decode(content).ok()?)
    });
    validities.collect()
}

/// A certificate's validity (RFC 5280, section 4.1). Returns `None` for other structures, such
/// as keys. A complete X.509 parser would add about 20 crates for this one field.
fn validity(certificate: &[u8]) -> Option<(SystemTime, SystemTime)> {
    let (certificate, _) = AnyRef::from_der_partial(certificate).ok()?;
    let signed = elements(certificate).next()?;
    // The validity follows the optional version, the serial number, the algorithm and the issuer.
    let mut fields = elements(signed).skip_while(|field| field.tag().is_context_specific());
    let mut times = elements(fields.nth(3)?).map(|time| {
        UNIX_EPOCH.checked_add(match time.tag() {
            Tag::UtcTime => time.decode_as::<UtcTime>().ok()?.to_unix_duration(),
            _ => time.decode_as::<GeneralizedTime>().ok()?.to_unix_duration(),
        })
    });
    Some((times.next()?.unwrap_or(UNIX_EPOCH), times.next()??))
}

/// The elements of a sequence, up to the first invalid one.
fn elements(sequence: AnyRef<'_>) -> impl Iterator<Item = AnyRef<'_>> {
    let mut rest = sequence.value();
    from_fn(move || {
        let (element, after) = AnyRef::from_der_partial(rest).ok()?;
        rest = after;
        Some(element)
    })
}

#[cfg(test)]
mod tests {
    use portolan_resources::{TypedResource as _, build};
    use rcgen::{CertificateParams, KeyPair, date_time_ymd};

    use super::*;

    fn certificate(year: i32) -> String {
        let key = KeyPair::generate().unwrap();
        let mut params = CertificateParams::new(vec!["a.example".to_owned()]).unwrap();
        params.not_after = date_time_ymd(year, 2, 3);
        params.self_signed(&key).unwrap().pem()
    }

    #[test]
    fn keys_comments_and_damaged_blocks_do_not_hide_a_certificate() {
        let key = KeyPair::generate().unwrap().serialize_pem();
        let damaged = &certificate(2030)[..200];
        // From 2050, a certificate has another type of time.
        let valid = certificate(2060).replace('\n', "\r\n");
        let pem = format!("subject=a\n{key}{damaged}\n{valid}");
        let expiry = Lifetime::of_chain(pem.as_bytes()).map(|it| crate::time::text(it.end));
        assert_eq!(expiry.as_deref(), Some("2060-02-03T00:00:00.000Z"));
        assert_eq!(Lifetime::of_chain(key.as_bytes()), None);
    }

    #[test]
    fn a_chain_expires_with_its_first_certificate() {
        let chain = certificate(2041) + &certificate(2040);
        let secret = build::tls_certificate("cert", chain, "key");
        let summary = SecretSummary::of(&secret.to_resource().build().unwrap()).unwrap();
        assert_eq!(summary.kind, "tls_certificate");
        assert_eq!(
            summary.expires_at.as_deref(),
            Some("2040-02-03T00:00:00.000Z")
        );
        let invalid = build::tls_certificate("cert", "no certificate", "key");
        let summary = SecretSummary::of(&invalid.to_resource().build().unwrap()).unwrap();
        assert_eq!(summary.expires_at, None);
    }
}
