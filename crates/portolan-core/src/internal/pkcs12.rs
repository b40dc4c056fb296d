//! Recognizes PKCS #12 files (RFC 7292), which have a private key, in binary form and in Base64.
//!
//! Each such file starts in the clear, also if it has a password: a sequence, the version 3, another sequence, and the object
//! identifier `pkcs7-data`. A list of certificates in PKCS #7 has that identifier too, but not after the version 3.

use std::ops::Range;

use memchr::memmem::find_iter;

const SEQUENCE: u8 = 0x30;
const VERSION_3: &[u8] = b"\x02\x01\x03";
const PKCS7_DATA: &[u8] = b"\x06\x09\x2a\x86\x48\x86\xf7\x0d\x01\x07\x01";

/// The length of the longest start, whose two sequences have lengths of 4 bytes.
const MAX_START: usize = 2 * 6 + VERSION_3.len() + PKCS7_DATA.len();
const MAX_START_IN_BASE64: usize = MAX_START.div_ceil(3) * 4;

/// Whether the bytes contain such a file.
#[must_use]
pub fn has_pkcs12(bytes: &[u8]) -> bool {
    !files(bytes).is_empty()
}

/// The places of all files, in linear time. A file that is cut off reaches to the end.
pub(crate) fn files(bytes: &[u8]) -> Vec<Range<usize>> {
    let mut files = Vec::new();
    for identifier in find_iter(bytes, PKCS7_DATA) {
        for start in identifier.saturating_sub(MAX_START)..identifier {
            if let Some(len) = file_len(&bytes[start..]) {
                files.push(start..start + len);
            }
        }
    }
    // `MI` is the Base64 of a sequence with more than 127 bytes.
    let mut end = 0;
    for start in find_iter(bytes, b"MI") {
        if start < end || file_len(&decoded_start(&bytes[start..])).is_none() {
            continue;
        }
        end = start + base64_len(&bytes[start..]);
        files.push(start..end);
    }
    files
}

/// The length of the file that starts here, as far as the bytes reach.
fn file_len(bytes: &[u8]) -> Option<usize> {
    let (content, declared) = open_sequence(bytes)?;
    let (inner, _) = open_sequence(content.strip_prefix(VERSION_3)?)?;
    if !inner.starts_with(PKCS7_DATA) {
        return None;
    }
    let header = bytes.len() - content.len();
    Some(header + declared.min(content.len()))
}

/// The bytes after the header of a sequence, and the length that the header declares.
fn open_sequence(bytes: &[u8]) -> Option<(&[u8], usize)> {
    match bytes {
        [SEQUENCE, len @ ..=0x7f, content @ ..] => Some((content, usize::from(*len))),
        // NSS and Bouncy Castle write no length.
        [SEQUENCE, 0x80, content @ ..] => Some((content, usize::MAX)),
        [SEQUENCE, size @ 0x81..=0x84, rest @ ..] => {
            let (digits, content) = rest.split_at_checked(usize::from(size - 0x80))?;
            let mut len = 0;
            for digit in digits {
                len = len << 8 | usize::from(*digit);
            }
            Some((content, len))
        }
        _ => None,
    }
}

/// Decodes enough of a text in Base64 for [`file_len`].
fn decoded_start(text: &[u8]) -> Vec<u8> {
    let mut bytes = Vec::new();
    let mut bits = 0_u32;
    let mut count = 0;
    let start = text.iter().take(MAX_START_IN_BASE64);
    for digit in start.map_while(|letter| base64_digit(*letter)) {
        bits = bits << 6 | u32::from(digit);
        count += 6;
        if count >= 8 {
            count -= 8;
            bytes.push((bits >> count) as u8);
        }
    }
    bytes
}

/// The value of a letter in the standard alphabet, or in that for URLs.
fn base64_digit(letter: u8) -> Option<u8> {
    match letter {
        b'A'..=b'Z' => Some(letter - b'A'),
        b'a'..=b'z' => Some(letter - b'a' + 26),
        b'0'..=b'9' => Some(letter - b'0' + 52),
        b'+' | b'-' => Some(62),
        b'/' | b'_' => Some(63),
        _ => None,
    }
}

/// The length of the Base64 at the start of a text. It can have indented lines, whose breaks can be escaped.
fn base64_len(text: &[u8]) -> usize {
    let mut len = 0;
    let mut is_line_start = false;
    for (at, letter) in text.iter().enumerate() {
        if base64_digit(*letter).is_some() || *letter == b'=' {
            is_line_start = text[..=at].ends_with(b"\\n");
            len = at + 1;
        } else if b"\r\n".contains(letter) {
            is_line_start = true;
        } else if *letter != b'\\' && !(is_line_start && b" \t".contains(letter)) {
            break;
        }
    }
    len
}

#[cfg(test)]
mod tests {
    use crate::secret_text::without_secrets;

    /// The first bytes of a file from `openssl pkcs12 -export`, which declares 2,369 further bytes.
    const START: &[u8] =
        b"\x30\x82\x09\x41\x02\x01\x03\x30\x82\x09\x07\x06\x09\x2a\x86\x48\x86\xf7\x0d\x01\x07\x01\xa0";
    const START_IN_BASE64: &str = "MIIJQQIBAzCCCQcGCSqGSIb3DQEHAaA";

    #[test]
    fn a_binary_file_is_replaced_up_to_its_declared_end() {
        let mut file = START.to_vec();
        file.resize(4 + 2369, 7);
        let text = [b"before ", &*file, b" after"].concat();
        assert_eq!(without_secrets(&text).unwrap(), b"before [redacted] after");
        assert_eq!(without_secrets(&text[..50]).unwrap(), b"before [redacted]");
    }

    #[test]
    fn a_file_without_lengths_is_replaced() {
        let file =
            b"\x30\x80\x02\x01\x03\x30\x80\x06\x09\x2a\x86\x48\x86\xf7\x0d\x01\x07\x01\xa0\x80";
        assert_eq!(without_secrets(file).unwrap(), b"[redacted]");
    }

    #[test]
    fn a_file_in_base64_is_replaced_with_all_its_lines() {
        for line_break in ["", "\n", "\r\n  ", "\\n", "\\n  "] {
            let text = format!("file = \"{START_IN_BASE64}{line_break}c2Vj+/==\" -- a key");
            let shown = without_secrets(text.as_bytes()).unwrap();
            assert_eq!(shown, b"file = \"[redacted]\" -- a key", "{text}");
        }
    }

    #[test]
    fn certificates_are_no_such_files() {
        let list = b"\x30\x82\x01\x00\x02\x01\x01\x31\x00\x30\x0b\x06\x09\x2a\x86\x48\x86\xf7\x0d\x01\x07\x01";
        assert_eq!(without_secrets(list), None);
        let certificate = b"MIIBhTCCASugAwIBAgIQIRi6zePL6mKjOipn+dNuaTAKBggqhkjOPQQDAjAS";
        assert_eq!(without_secrets(certificate), None);
    }
}
