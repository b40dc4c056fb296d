use std::fmt;
use std::ops::Deref;

/// Maximum length of a client's text in a log event, in bytes.
pub(crate) const MAX_LOGGED: usize = 256;

/// Returns the first `max` bytes of a text, or slightly fewer so that no character is split.
///
/// Use it to limit text from a client.
pub(crate) fn cut(text: &str, max: usize) -> &str {
    let mut end = text.len().min(max);
    while !text.is_char_boundary(end) {
        end -= 1;
    }
    &text[..end]
}

/// Writes the first items of a list that can be long, and the number of the others.
pub(crate) struct Few<'a, T>(pub(crate) &'a [T]);

impl<T: Deref<Target = str>> fmt::Debug for Few<'_, T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        const MAX: usize = 10;
        let (first, others) = self.0.split_at(self.0.len().min(MAX));
        let first = first.iter().map(|text| cut(text, MAX_LOGGED));
        f.debug_list().entries(first).finish()?;
        match others.len() {
            0 => Ok(()),
            others => write!(f, " and {others} more"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::{Few, cut};

    #[test]
    fn a_long_list_is_cut() {
        assert_eq!(format!("{:?}", Few(&["a", "b"])), r#"["a", "b"]"#);
        let long = format!("{:?}", Few(&[""; 12]));
        assert_eq!(long, format!("{:?} and 2 more", [""; 10]));
        assert_eq!(format!("{:?}", Few(&["x".repeat(999)])).len(), 260);
    }

    #[test]
    fn a_text_is_not_cut_inside_a_character() {
        assert_eq!(cut("aé", 3), "aé");
        assert_eq!(cut("aé", 2), "a");
        assert_eq!(cut("aé", 0), "");
    }
}
