//! Keeps texts of clients and users from acting on a terminal or a log.

use std::fmt::Write as _;

/// Replaces control characters, line breaks among them, by escapes as in JSON. Characters that change the direction of text
/// count too, because they make one name look like another.
pub(crate) fn escape(text: &str) -> String {
    let mut escaped = String::with_capacity(text.len());
    for character in text.chars() {
        match character {
            '\n' => escaped.push_str("\\n"),
            '\t' => escaped.push_str("\\t"),
            '\0'..='\u{1f}'
            | '\u{7f}'..='\u{9f}'
            | '\u{61c}'
            | '\u{200e}'
            | '\u{200f}'
            | '\u{2028}'..='\u{202e}'
            | '\u{2066}'..='\u{2069}' => {
                let _ = write!(escaped, "\\u{:04x}", u32::from(character));
            }
            _ => escaped.push(character),
        }
    }
    escaped
}

/// A text as one word for a shell. `None` if it cannot be shown as it is.
pub(crate) fn shell_word(text: &str) -> Option<String> {
    // Shells differ in how they read these characters between quotes.
    if escape(text) != text || text.contains(['\'', '\\']) {
        return None;
    }
    let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b"-_./:@".contains(&byte);
    if !text.is_empty() && text.bytes().all(is_plain) {
        return Some(text.to_owned());
    }
    Some(format!("'{text}'"))
}
