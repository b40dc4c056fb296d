//! Certificates and keys in a resource. Those in files are on the proxy's machine.
//!
//! `reporter.envoy` predicts a NACK, so a rule is silent about what it cannot read: a file, PKCS #12, a key with a password, or the
//! input of a custom validator. Dates only warn, because Envoy accepts an expired certificate.

use std::time::SystemTime;

use portolan_core::internal::REDACTED;

use super::body::{Body, NamedField};
use super::reporter::Reporter;
use super::values::inline;
use crate::certificates::{Block, PublicKey, blocks, validities};

pub(super) const CERTIFICATE_CHAIN: NamedField = NamedField("certificate_chain", 1);
pub(super) const PRIVATE_KEY: NamedField = NamedField("private_key", 2);
pub(super) const PASSWORD: NamedField = NamedField("password", 3);
pub(super) const PRIVATE_KEY_PROVIDER: NamedField = NamedField("private_key_provider", 6);
pub(super) const PKCS12: NamedField = NamedField("pkcs12", 8);
pub(super) const TRUSTED_CA: NamedField = NamedField("trusted_ca", 1);
pub(super) const CUSTOM_VALIDATOR: NamedField = NamedField("custom_validator_config", 12);

const SECRET: &str = "envoy.extensions.transport_sockets.tls.v3.Secret";
const LISTENER_SOCKETS: [&str; 3] = [
    "envoy.extensions.transport_sockets.quic.v3.QuicDownstreamTransport",
    "envoy.extensions.transport_sockets.starttls.v3.StartTlsConfig",
    "envoy.extensions.transport_sockets.tls.v3.DownstreamTlsContext",
];

const MIN_RSA_BITS: usize = 2048;

const USE_PEM: &str = "use the PEM text with its line breaks, not indented and not encoded again";

pub(super) fn certificate(secret: Body<'_>, reporter: &mut Reporter<'_>) {
    if secret.has(PKCS12) {
        return;
    }
    if secret.has(CERTIFICATE_CHAIN)
        && !secret.has(PRIVATE_KEY)
        && !secret.has(PRIVATE_KEY_PROVIDER)
    {
        reporter.lack(
            PRIVATE_KEY.0,
            "must be set",
            "set the key of the certificate",
        );
    }
    let chain = secret.message(CERTIFICATE_CHAIN).and_then(inline);
    let certified = chain.and_then(|chain| first_certificate(chain, CERTIFICATE_CHAIN, reporter));
    if let Some((chain, key)) = chain.zip(certified.as_ref()) {
        strength(chain, key, reporter);
        names(chain, reporter);
    }
    if let Some(chain) = chain
        && reporter.warns
    {
        dates(chain, reporter);
    }
    let key = secret.message(PRIVATE_KEY).and_then(inline);
    // A config dump has a placeholder instead of the key. The readers of dumps report it.
    let Some(key) = key.filter(|key| *key != REDACTED.as_bytes() && !secret.has(PASSWORD)) else {
        return;
    };
    let mut keys = blocks(key).into_iter();
    let key = keys.find(|block| block.label.ends_with("PRIVATE KEY"));
    let (says, remedy) = match key.as_ref().map(|key| (key, key.private_key())) {
        None => ("has no private key in PEM", USE_PEM),
        Some((key, _)) if key.label.starts_with("ENCRYPTED") => (
            "is encrypted, and there is no password",
            "decrypt it, or set the password",
        ),
        Some((_, None)) => (
            "is damaged or encrypted",
            "use the complete PEM text of the key",
        ),
        Some((_, Some(key))) if certified.is_some_and(|certified| certified.differs_from(&key)) => {
            (
                "is not the key of the first certificate in certificate_chain",
                "use the key that the certificate was issued for, and put the certificate before its issuers",
            )
        }
        Some(_) => return,
    };
    reporter.envoy(PRIVATE_KEY.0, says, remedy);
}

pub(super) fn authorities(context: Body<'_>, reporter: &mut Reporter<'_>) {
    if context.has(CUSTOM_VALIDATOR) {
        return;
    }
    let Some(pem) = context.message(TRUSTED_CA).and_then(inline) else {
        return;
    };
    if pem.is_empty() {
        let remedy = "add the certificates of the authorities";
        return reporter.envoy(TRUSTED_CA.0, "is empty", remedy);
    }
    first_certificate(pem, TRUSTED_CA, reporter);
    if !reporter.warns {
        return;
    }
    // A bundle often keeps an expired authority beside its successor.
    let validities = validities(pem);
    let last = validities.iter().map(|validity| validity.not_after).max();
    if let Some(last) = last.filter(|last| *last < SystemTime::now()) {
        let says = format!(
            "has only expired certificates, the last one since {}",
            date(last)
        );
        reporter.warn(
            TRUSTED_CA.0,
            says,
            "add the current certificate of the authority",
        );
    }
}

/// Checks that all certificates are readable, and returns the key of the first one.
fn first_certificate(
    pem: &[u8],
    field: NamedField,
    reporter: &mut Reporter<'_>,
) -> Option<PublicKey> {
    if pem == REDACTED.as_bytes() {
        return None;
    }
    let certificates = blocks(pem).into_iter().filter(Block::is_certificate);
    let keys: Vec<_> = certificates.map(|block| block.certified_key()).collect();
    let is_unreadable = keys.is_empty() || keys.contains(&None);
    if is_unreadable && String::from_utf8_lossy(pem).contains("----------BEGIN ") {
        reporter.envoy(
            field.0,
            "has two PEM blocks without a line break between them",
            "end each block with a line break before you join them",
        );
    } else if keys.is_empty() {
        reporter.envoy(field.0, "has no certificate in PEM", USE_PEM);
    } else if let Some(at) = keys.iter().position(Option::is_none) {
        let says = format!(
            "has a damaged certificate, number {} of {}",
            at + 1,
            keys.len()
        );
        reporter.envoy(
            field.0,
            says,
            "use the complete PEM text of each certificate",
        );
    }
    keys.into_iter().next()?
}

/// Envoy has these rules only for its own certificate, and not for issuers or authorities.
fn strength(chain: &[u8], key: &PublicKey, reporter: &mut Reporter<'_>) {
    let has_unsupported_curve = || {
        let own = blocks(chain).into_iter().find(Block::is_certificate);
        own.is_some_and(|own| own.has_unsupported_curve())
    };
    let says = match key.rsa_bits() {
        Some(bits) if bits < MIN_RSA_BITS => format!("has an RSA key of only {bits} bits"),
        None if has_unsupported_curve() => "has a key on an unsupported curve".to_owned(),
        _ => return,
    };
    reporter.envoy(
        CERTIFICATE_CHAIN.0,
        says,
        "issue the certificate for an RSA key of at least 2048 bits, or for a key on P-256, P-384 or P-521",
    );
}

/// `ServerContextImpl::generateHashForSessionContextId` needs a name, so only the certificate of a listener does.
fn names(chain: &[u8], reporter: &mut Reporter<'_>) {
    let own = blocks(chain).into_iter().find(Block::is_certificate);
    if !own.is_some_and(|own| own.lacks_names()) {
        return;
    }
    let says = "has neither a CN nor a DNS name, IP address or URI as a SAN, which Envoy requires in a listener";
    let remedy = "issue the certificate for the names that clients use";
    let is_in = |message: &str| reporter.location.is_inside(message);
    if LISTENER_SOCKETS.into_iter().any(is_in) {
        reporter.envoy(CERTIFICATE_CHAIN.0, says, remedy);
    } else if reporter.parent == SECRET {
        // The secret is valid if only clusters use it.
        reporter.warn(CERTIFICATE_CHAIN.0, says.to_owned(), remedy);
    }
}

/// Envoy accepts such a certificate, and its peers do not. They can often do without an expired issuer.
fn dates(chain: &[u8], reporter: &mut Reporter<'_>) {
    let Some(own) = validities(chain).into_iter().next() else {
        return;
    };
    let now = SystemTime::now();
    let (says, remedy) = if own.not_after < now {
        (
            format!("expired at {}", date(own.not_after)),
            "renew the certificate",
        )
    } else if own.not_before > now {
        let says = format!("is not valid before {}", date(own.not_before));
        (says, "keep the previous certificate until then")
    } else {
        return;
    };
    reporter.warn(CERTIFICATE_CHAIN.0, says, remedy);
}

fn date(time: SystemTime) -> String {
    let since = time
        .duration_since(SystemTime::UNIX_EPOCH)
        .unwrap_or_default();
    der::DateTime::from_unix_duration(since)
        .map(|date| date.to_string())
        .unwrap_or_default()
}
