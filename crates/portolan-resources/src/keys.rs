//! Recognizes keys by their content, for the printer of resources and for example requests.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD_NO_PAD;
use portolan_core::internal::{REDACTED, without_secrets};

/// The length in Base64 of the shortest JSON Web Key with a key of 64 bits. Private keys are longer.
pub const MIN_BASE64: usize = 40;

/// The value of a field without its keys, or `None` if it has none.
#[must_use]
pub fn without_keys(value: &[u8]) -> Option<Vec<u8>> {
    without_secrets(value).or_else(|| is_binary_key(value).then(|| REDACTED.into()))
}

/// Whether the whole value of a field is a key in DER format, or a key in Base64.
#[must_use]
pub fn is_binary_key(value: &[u8]) -> bool {
    is_der_key(value) || is_base64_key(value)
}

/// JSON has bytes in Base64, and so do many configurations of scripts.
fn is_base64_key(value: &[u8]) -> bool {
    let is_ignored = |byte: &u8| b"=\r\n".contains(byte);
    let is_base64 = |byte: &u8| byte.is_ascii_alphanumeric() || b"+/-_".contains(byte);
    if value.len() < MIN_BASE64 || !value.iter().all(|b| is_base64(b) || is_ignored(b)) {
        return false;
    }
    // The alphabet for URLs differs in two digits.
    let standard = |digit: u8| match digit {
        b'-' => b'+',
        b'_' => b'/',
        _ => digit,
    };
    let digits: Vec<u8> = value
        .iter()
        .copied()
        .filter(|b| !is_ignored(b))
        .map(standard)
        .collect();
    let decoded = STANDARD_NO_PAD.decode(digits);
    decoded.is_ok_and(|bytes| is_der_key(&bytes) || without_secrets(&bytes).is_some())
}

/// A private key in DER format is a sequence that starts with the version 0 or 1. An algorithm (PKCS #8), a modulus
/// (PKCS #1) or the key (SEC 1) follows. Certificates and public keys start with another sequence instead.
fn is_der_key(value: &[u8]) -> bool {
    let (len, content) = match value {
        [0x30, 0x81, len, content @ ..] => (usize::from(*len), content),
        [0x30, 0x82, high, low, content @ ..] => {
            (u16::from_be_bytes([*high, *low]).into(), content)
        }
        [0x30, len @ ..=0x7f, content @ ..] => (usize::from(*len), content),
        _ => return false,
    };
    len == content.len() && matches!(content, [2, 1, 0 | 1, 0x30 | 2 | 4, ..])
}
