//! Detects the encoding of a file as YAML specifies: by a byte order mark, or by the zero bytes of its first character.

use std::borrow::Cow;

use super::Remark;
use crate::place::Position;

pub(super) struct Decoded<'t> {
    /// The text without its byte order mark.
    pub(super) text: Cow<'t, str>,
    /// Whether bytes that are not UTF-8 were replaced by U+FFFD.
    pub(super) is_lossy: bool,
}

pub(super) fn decode(bytes: &[u8]) -> Result<Decoded<'_>, Remark> {
    let (text, encoding) = match bytes {
        [0, 0, 0xfe, 0xff, ..] | [0, 0, 0, _, ..] => (utf32(bytes, u32::from_be_bytes), "UTF-32"),
        [0xff, 0xfe, 0, 0, ..] | [_, 0, 0, 0, ..] => (utf32(bytes, u32::from_le_bytes), "UTF-32"),
        [0xfe, 0xff, ..] | [0, _, ..] => (utf16(bytes, u16::from_be_bytes), "UTF-16"),
        [0xff, 0xfe, ..] | [_, 0, ..] => (utf16(bytes, u16::from_le_bytes), "UTF-16"),
        [0xef, 0xbb, 0xbf, rest @ ..] | rest => {
            let text = match str::from_utf8(rest) {
                Ok(text) => Cow::Borrowed(text),
                Err(_) => String::from_utf8_lossy(rest),
            };
            let is_lossy = matches!(text, Cow::Owned(_));
            return Ok(Decoded { text, is_lossy });
        }
    };
    let reason = || format!("starts like {encoding}, and is not valid in this encoding");
    let mut text = text.ok_or_else(|| (Position::default(), reason()))?;
    if text.starts_with('\u{feff}') {
        text.remove(0);
    }
    Ok(Decoded {
        text: text.into(),
        is_lossy: false,
    })
}

fn utf16(bytes: &[u8], unit: fn([u8; 2]) -> u16) -> Option<String> {
    let (units, []) = bytes.as_chunks() else {
        return None;
    };
    let characters = char::decode_utf16(units.iter().copied().map(unit));
    characters.map(Result::ok).collect()
}

fn utf32(bytes: &[u8], unit: fn([u8; 4]) -> u32) -> Option<String> {
    let (units, []) = bytes.as_chunks() else {
        return None;
    };
    let units = units.iter().copied().map(unit);
    units.map(char::from_u32).collect()
}
