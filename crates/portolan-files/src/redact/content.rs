//! Recognizes keys by their content, in fields that the schema does not mark.

use memchr::memmem::find;
use portolan_resources::keys::MIN_BASE64;
pub(super) use portolan_resources::keys::{is_binary_key, without_keys};

/// Whether the value of a field has a key. For an encoded message, it finds only keys in the form of text.
pub(super) fn has_key(value: &[u8]) -> bool {
    without_keys(value).is_some()
}

/// Whether an object with these members is a JSON Web Key with a symmetric or private key.
pub(super) fn is_web_key(has_member: impl Fn(&str) -> bool) -> bool {
    has_member("kty") && (has_member("k") || has_member("d"))
}

/// False only if an encoded message has no `Any`, and no text that the functions above accept.
pub(super) fn may_have_key(encoded: &[u8]) -> bool {
    let words: [&[u8]; 3] = [b"PRIVATE KEY", b"kty", b"type.googleapis.com/"];
    let is_base64 = |byte: &u8| byte.is_ascii_alphanumeric() || b"+/-_\r\n".contains(byte);
    let mut runs = encoded.split(|byte| !is_base64(byte));
    words.iter().any(|word| find(encoded, word).is_some())
        || runs.any(|run| run.len() >= MIN_BASE64)
}
