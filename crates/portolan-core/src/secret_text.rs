//! Recognizes secrets by their content, wherever they are: in a field of a resource, or quoted in a NACK.
//!
//! The text can come from a client, so each search takes linear time.

use std::ops::Range;

use memchr::memchr_iter;
use memchr::memmem::{find, rfind};

use crate::internal::pkcs12;

/// The replacement for a secret.
pub const REDACTED: &str = "[redacted]";

/// The end of the first and of the last line of a private key in PEM format, whatever its algorithm.
const PEM_LABEL: &[u8] = b"PRIVATE KEY-----";

/// The members of a JSON Web Key with a symmetric key or a part of a private key (RFC 7518, section 6).
const PRIVATE_MEMBERS: [&[u8]; 7] = [b"k", b"d", b"p", b"q", b"dp", b"dq", b"qi"];

/// Replaces private keys in PEM format, PKCS #12 files, and the secret members of JSON Web Keys. Returns `None` if there are none.
///
/// Certificates and public keys remain. Valid UTF-8 stays valid.
#[must_use]
pub fn without_secrets(text: &[u8]) -> Option<Vec<u8>> {
    replaced(text, keys_in(text))
}

/// The text of another program, such as the message of a NACK, [without secrets](without_secrets) and as valid UTF-8.
#[must_use]
pub fn text_without_secrets(text: &[u8]) -> String {
    String::from_utf8_lossy(without_secrets(text).as_deref().unwrap_or(text)).into_owned()
}

/// The places of the keys in a text, in any order. They can overlap.
pub(crate) fn keys_in(text: &[u8]) -> Vec<Range<usize>> {
    let mut keys = pkcs12::files(text);
    keys.extend(pem_keys(text));
    keys.extend(web_keys(text));
    keys
}

/// Returns `None` if there are no secrets. Secrets that overlap get one replacement.
pub(crate) fn replaced(text: &[u8], mut secrets: Vec<Range<usize>>) -> Option<Vec<u8>> {
    secrets.retain(|secret| !secret.is_empty());
    if secrets.is_empty() {
        return None;
    }
    secrets.sort_unstable_by_key(|secret| secret.start);
    let mut result = Vec::new();
    let mut done = 0;
    for secret in secrets {
        if secret.start >= done {
            result.extend(&text[done..secret.start]);
            result.extend(REDACTED.as_bytes());
        }
        done = done.max(secret.end);
    }
    result.extend(&text[done..]);
    Some(result)
}

/// A text that was cut can lack the first or the last line of a key.
fn pem_keys(text: &[u8]) -> impl Iterator<Item = Range<usize>> {
    let label_end = |from: usize| Some(from + find(&text[from..], PEM_LABEL)? + PEM_LABEL.len());
    let mut done = 0;
    std::iter::from_fn(move || {
        let label = label_end(done)?;
        let before = &text[done..label];
        let start = rfind(before, b"-----BEGIN").unwrap_or(0);
        let is_key = |byte: &&u8| byte.is_ascii_alphanumeric() || b"+/=\\-:, \r\n\t".contains(byte);
        let end = match find(&before[start..], b"-----END") {
            Some(_) => label,
            None => label_end(label)
                .unwrap_or_else(|| label + text[label..].iter().take_while(is_key).count()),
        };
        Some(std::mem::replace(&mut done, end) + start..end)
    })
}

/// The JSON can be part of a script or of a quoted string, so this looks at the words around each colon and parses nothing.
fn web_keys(text: &[u8]) -> impl Iterator<Item = Range<usize>> {
    let has_type = find(text, b"kty").is_some()
        && memchr_iter(b':', text).any(|colon| member_name(&text[..colon]) == b"kty");
    memchr_iter(b':', if has_type { text } else { &[] })
        .filter(|colon| PRIVATE_MEMBERS.contains(&member_name(&text[..*colon])))
        .map(|colon| member_value(text, colon + 1))
        .filter(|value| !value.is_empty())
}

fn is_padding(byte: &u8) -> bool {
    byte.is_ascii_whitespace() || b"\"'\\".contains(byte)
}

/// The last word of a text.
fn member_name(text: &[u8]) -> &[u8] {
    let end = text.len() - text.iter().rev().take_while(|b| is_padding(b)).count();
    let is_word = |byte: &&u8| byte.is_ascii_alphanumeric() || b"_-".contains(byte);
    &text[end - text[..end].iter().rev().take_while(is_word).count()..end]
}

/// The Base64 text that follows `start`.
fn member_value(text: &[u8], mut start: usize) -> Range<usize> {
    loop {
        start += match &text[start..] {
            [b'\\', b'n' | b'r' | b't', ..] => 2,
            [byte, ..] if is_padding(byte) => 1,
            _ => break,
        };
    }
    let is_key = |byte: &&u8| byte.is_ascii_alphanumeric() || b"+/=-_\\".contains(byte);
    let value = &text[start..start + text[start..].iter().take_while(is_key).count()];
    // Backslashes at the end belong to the closing quote.
    let escapes = value.iter().rev().take_while(|byte| **byte == b'\\');
    start..start + value.len() - escapes.count()
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const CERTIFICATE: &str = "-----BEGIN CERTIFICATE-----\nAAAA\n-----END CERTIFICATE-----\n";
    const KEY: &str =
        "-----BEGIN EC PRIVATE KEY-----\nc2Vj+/\ncmV0==\n-----END EC PRIVATE KEY-----";

    fn shown(text: &str) -> String {
        text_without_secrets(text.as_bytes())
    }

    #[test]
    fn private_keys_are_replaced_and_certificates_remain() {
        assert_eq!(
            shown(&format!("{KEY}\n{CERTIFICATE}{KEY}")),
            format!("[redacted]\n{CERTIFICATE}[redacted]")
        );
        assert_eq!(shown(&format!("a: {KEY:?} b")), r#"a: "[redacted]" b"#);
    }

    #[test]
    fn a_private_key_without_its_first_or_last_line_is_replaced() {
        let cut = format!("a: {}...(truncated)", &KEY[..40]);
        assert_eq!(shown(&cut), "a: [redacted]...(truncated)");
        assert_eq!(shown(&format!("{} b", &KEY[33..])), "[redacted] b");
    }

    #[test]
    fn secret_members_of_web_keys_are_replaced_in_any_quoting() {
        let set = |k, d| {
            format!(
                "{{\"keys\": [{{\"k\" :\n\"{k}\", \"kty\": \"oct\"}}, {{\"kty\":\"EC\",\"x\":\"eA\",\"d\":\"{d}\"}}]}}"
            )
        };
        let (secret, hidden) = (set("c2-_\\/Vj", "cmV0"), set(REDACTED, REDACTED));
        assert_eq!(shown(&secret), hidden);
        assert_eq!(shown(&format!("{secret:?}")), format!("{hidden:?}"));
        assert_eq!(shown(&secret.replace('"', "'")), hidden.replace('"', "'"));
    }

    #[test]
    fn public_keys_and_other_texts_are_no_secrets() {
        for text in [
            CERTIFICATE,
            REDACTED,
            "-----BEGIN PUBLIC KEY-----\nAAAA\n-----END PUBLIC KEY-----",
            r#"{"keys": [{"kty": "RSA", "kid": "d", "n": "AAAA", "e": "AQAB"}]}"#,
            r#"{"k": "v", "d": "kty"}"#,
            "",
        ] {
            assert_eq!(without_secrets(text.as_bytes()), None, "{text}");
        }
    }

    proptest! {
        #[test]
        fn any_text_stays_valid_and_keeps_no_private_key(
            text in r#"(-----BEGIN |-----END |PRIVATE KEY-----|kty|k|:|"|\\|n|é| ){0,24}"#,
        ) {
            let result = without_secrets(text.as_bytes()).unwrap_or_else(|| text.into_bytes());
            prop_assert!(find(&result, PEM_LABEL).is_none());
            prop_assert!(String::from_utf8(result).is_ok());
        }
    }
}
