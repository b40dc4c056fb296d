//! Names the type of a key for an error message. The errors of rustls list the types that it has tried instead.

use tokio_rustls::rustls::pki_types::PrivateKeyDer;

const RSA: &str = "RSA";

/// The object identifiers of algorithms and curves in DER, with tag and length.
const TYPES: [(&[u8], &str); 14] = [
    (b"\x06\x09\x2a\x86\x48\x86\xf7\x0d\x01\x01\x01", RSA),
    (b"\x06\x09\x2a\x86\x48\x86\xf7\x0d\x01\x01\x0a", "RSA-PSS"),
    (b"\x06\x07\x2a\x86\x48\xce\x38\x04\x01", "DSA"),
    (b"\x06\x05\x2b\x81\x04\x00\x21", "ECDSA P-224"),
    (b"\x06\x08\x2a\x86\x48\xce\x3d\x03\x01\x07", "ECDSA P-256"),
    (b"\x06\x05\x2b\x81\x04\x00\x22", "ECDSA P-384"),
    (b"\x06\x05\x2b\x81\x04\x00\x23", "ECDSA P-521"),
    (b"\x06\x05\x2b\x81\x04\x00\x0a", "ECDSA secp256k1"),
    (
        b"\x06\x07\x2a\x86\x48\xce\x3d\x02\x01",
        "ECDSA with an unusual curve",
    ),
    (b"\x06\x03\x2b\x65\x70", "Ed25519"),
    (b"\x06\x03\x2b\x65\x71", "Ed448"),
    (b"\x06\x09\x60\x86\x48\x01\x65\x03\x04\x03\x11", "ML-DSA-44"),
    (b"\x06\x09\x60\x86\x48\x01\x65\x03\x04\x03\x12", "ML-DSA-65"),
    (b"\x06\x09\x60\x86\x48\x01\x65\x03\x04\x03\x13", "ML-DSA-87"),
];

pub(super) fn of_private_key(key: &PrivateKeyDer<'_>) -> &'static str {
    match key {
        // This format is only for RSA, so it has no identifier.
        PrivateKeyDer::Pkcs1(_) => RSA,
        _ => of_der(key.secret_der()),
    }
}

/// The type of an encoded key. The formats have the identifier in different places, and a search covers them all.
pub(super) fn of_der(der: &[u8]) -> &'static str {
    for (identifier, name) in TYPES {
        if contains(der, identifier) {
            return name;
        }
    }
    "unknown"
}

pub(super) fn contains(der: &[u8], identifier: &[u8]) -> bool {
    (0..der.len()).any(|start| der[start..].starts_with(identifier))
}
