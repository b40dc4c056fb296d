use std::fmt;
use std::ops::Deref;

pub(crate) use portolan_core::internal::text::cut;

/// Maximum length of a client's text in a log event, in bytes.
pub(crate) const MAX_LOGGED: usize = 256;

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
    use super::Few;

    #[test]
    fn a_long_list_is_cut() {
        assert_eq!(format!("{:?}", Few(&["a", "b"])), r#"["a", "b"]"#);
        let long = format!("{:?}", Few(&[""; 12]));
        assert_eq!(long, format!("{:?} and 2 more", [""; 10]));
        assert_eq!(format!("{:?}", Few(&["x".repeat(999)])).len(), 260);
    }
}
