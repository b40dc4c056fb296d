//! Finds the marks that a text keeps when it is copied from a web page, or saved in a wide encoding. An editor hides most of them,
//! and the parser's error is about their effect.

use encoding_rs::UTF_8;

use super::Remark;
use crate::place::Position;

const NON_BREAKING_SPACES: [char; 2] = ['\u{a0}', '\u{202f}'];

/// The first such mark in a file that cannot be read. `error_at` is the line and the column of its first error.
pub(crate) fn pasted_mark(bytes: &[u8], error_at: Option<(u32, u32)>) -> Option<Remark> {
    let (text, ..) = UTF_8.decode(bytes);
    for (index, line) in text.lines().enumerate() {
        let number = index + 1;
        // A fence in a block scalar is indented.
        if line.starts_with("```") {
            let reason = "a Markdown code fence is neither JSON nor YAML; keep only the lines between the fences";
            return Some((Position::new(number, 1), reason.to_owned()));
        }
        if let Some((before, _)) = line.split_once('\0') {
            let at = Position::new(number, before.chars().count() + 1);
            return Some((
                at,
                "a zero byte is not text; save the file as UTF-8".to_owned(),
            ));
        }
        let Some((before, after)) = line.split_once(NON_BREAKING_SPACES) else {
            continue;
        };
        let at = Position::new(number, before.chars().count() + 1);
        let is_indentation = before.trim_matches([' ', '\t', '-']).is_empty();
        let is_separator = before.trim_end().ends_with([':', ',', '{', '[']);
        let is_in_comment = before.trim_start().starts_with('#') || before.contains(" #");
        // In the middle of a value, such a space is probably meant.
        let is_outside_of_value = is_indentation || is_separator || after.trim().is_empty();
        let has_error = error_at == Some((at.line, at.column));
        if !is_in_comment && (is_outside_of_value || has_error) {
            let reason = "a non-breaking space is no white space in JSON or YAML; replace each one by an ordinary space";
            return Some((at, reason.to_owned()));
        }
    }
    None
}
