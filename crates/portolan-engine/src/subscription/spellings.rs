use alloc::collections::BTreeMap;

use portolan_core::Name;

/// The names that a client does not write in their canonical form. There are seldom any, because clients must sort the
/// parameters of a name.
///
/// A client expects resources under the name that it subscribed to (C-332). Resources of a wildcard or a glob have their
/// canonical name.
#[derive(Debug, Default)]
pub(crate) struct Spellings {
    /// By canonical name.
    written: BTreeMap<Name, Name>,
    /// Total length of the spellings.
    bytes: usize,
}

impl Spellings {
    /// Notes how the client writes a name. The last spelling counts.
    pub(crate) fn note(&mut self, name: &Name, written: &str) {
        self.forget(name);
        if name.as_str() != written {
            self.bytes += written.len();
            let written = Name::verbatim(written);
            self.written.insert(name.clone(), written);
        }
    }

    pub(crate) fn forget(&mut self, name: &Name) {
        if let Some(written) = self.written.remove(name) {
            self.bytes -= written.len();
        }
    }

    /// Total length of the spellings.
    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.written.is_empty()
    }

    /// How the client writes a name, if that differs from the canonical form.
    pub(crate) fn of(&self, name: &Name) -> Option<Name> {
        self.written.get(name).cloned()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_length_of_all_spellings_is_counted() {
        let (mut spellings, name) = (Spellings::default(), Name::from("xdstp://a/T/x?a=1&b=2"));
        spellings.note(&name, "xdstp://a/T/x?b=2&a=1");
        spellings.note(&name, "xdstp://a/T/x?a=0&b=2&a=1");
        assert_eq!(spellings.bytes(), 25);
        spellings.note(&name, name.as_str());
        assert_eq!((spellings.bytes(), spellings.written.len()), (0, 0));
        spellings.note(&name, "xdstp://a/T/x?b=2&a=1");
        spellings.forget(&name);
        spellings.forget(&name);
        assert_eq!((spellings.bytes(), spellings.written.len()), (0, 0));
    }
}
