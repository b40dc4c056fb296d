//! Limits the length of a text that a client, a model or another program controls. No function splits a character.

use std::borrow::Cow;

/// Replaces the middle of a long text.
const GAP: &str = " … ";

/// The start of a text, in at most `max` bytes. Use it for limits on memory or on the size of a message.
#[must_use]
pub fn cut(text: &str, max: usize) -> &str {
    &text[..text.floor_char_boundary(max)]
}

/// The first `max` characters of a text.
#[must_use]
pub fn cut_chars(text: &str, max: usize) -> &str {
    let end = text.char_indices().nth(max);
    end.map_or(text, |(end, _)| &text[..end])
}

/// Like [`cut_chars`], but appends `…` if characters are missing.
#[must_use]
pub fn abbreviate(text: &str, max: usize) -> Cow<'_, str> {
    match cut_chars(text, max) {
        start if start.len() < text.len() => format!("{start}…").into(),
        whole => whole.into(),
    }
}

/// The start and the end of a text, in at most `max` bytes. Use it for errors that name the place at one end and the reason at
/// the other. `max` must be at least 5, the length of the mark between both parts.
#[must_use]
pub fn cut_middle(text: &str, max: usize) -> Cow<'_, str> {
    if text.len() <= max {
        return text.into();
    }
    let half = max.saturating_sub(GAP.len()) / 2;
    let tail = &text[text.ceil_char_boundary(text.len() - half)..];
    format!("{}{GAP}{tail}", cut(text, half)).into()
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn limits_count_bytes_or_characters() {
        assert_eq!([3, 2, 0].map(|max| cut("aé", max)), ["aé", "a", ""]);
        assert_eq!([3, 2, 1].map(|max| cut_chars("éé", max)), ["éé", "éé", "é"]);
        assert_eq!([2, 1].map(|max| abbreviate("éé", max)), ["éé", "é…"]);
        let text = "éééé-éééé";
        assert_eq!([17, 11].map(|max| cut_middle(text, max)), [text, "é … é"]);
    }

    proptest! {
        #[test]
        fn a_result_keeps_its_limit(text in "[aé€😀]{0,12}", max in 5..40_usize) {
            let start = cut(&text, max);
            let next = text.strip_prefix(start).unwrap().chars().next();
            prop_assert!(start.len() <= max);
            prop_assert!(next.is_none_or(|next| start.len() + next.len_utf8() > max));
            prop_assert!(cut_middle(&text, max).len() <= max);
        }
    }
}
