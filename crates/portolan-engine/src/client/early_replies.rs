use alloc::vec::Vec;

use portolan_core::{Name, TypeUrl};

/// Most names that are remembered one by one for one type. Clients request a cluster and its endpoints at almost the same
/// time, so there are few responses in between. Above the limit, the server re-sends the whole type.
const MAX_NAMES: usize = 64;

/// Names that need a reply to the first request of their type, changed or not, because the client was sent a resource that
/// refers to them.
///
/// A reconnecting delta client sends its versions of clusters and of endpoints at once. If it receives a changed cluster in
/// between, it warms the cluster until the endpoints arrive, though it has their current version.
#[derive(Debug, Default)]
pub(crate) struct EarlyReplies {
    types: Vec<(TypeUrl, EarlyNames)>,
}

/// The names of one type.
#[derive(Debug)]
pub(crate) enum EarlyNames {
    These(Vec<Name>),
    All,
}

impl EarlyReplies {
    /// Adds a name of a type that the client has not requested yet. `*` stands for all names.
    pub(crate) fn add(&mut self, type_url: &TypeUrl, name: &Name) {
        let at = self.types.iter().position(|(of, _)| of == type_url);
        let at = at.unwrap_or_else(|| {
            // Most streams have one type here, and keep it until they end.
            self.types.reserve_exact(1);
            self.types.push((type_url.clone(), EarlyNames::default()));
            self.types.len() - 1
        });
        self.types[at].1.add(name);
    }

    /// Adds names, and stops reading them when they count as all.
    pub(crate) fn extend<'a>(&mut self, type_url: &TypeUrl, names: impl Iterator<Item = &'a Name>) {
        names
            .take(MAX_NAMES + 1)
            .for_each(|name| self.add(type_url, name));
    }

    /// Removes the names of a type, at its first request.
    pub(crate) fn take(&mut self, type_url: &TypeUrl) -> EarlyNames {
        let at = self.types.iter().position(|(of, _)| of == type_url);
        at.map_or_else(EarlyNames::default, |at| self.types.swap_remove(at).1)
    }
}

impl Default for EarlyNames {
    fn default() -> Self {
        Self::These(Vec::new())
    }
}

impl EarlyNames {
    fn add(&mut self, name: &Name) {
        match self {
            Self::These(names) if name.as_str() != "*" && names.len() < MAX_NAMES => {
                names.push(name.clone());
            }
            _ => *self = Self::All,
        }
    }

    pub(crate) fn is_empty(&self) -> bool {
        matches!(self, Self::These(names) if names.is_empty())
    }
}

#[cfg(test)]
mod tests {
    use alloc::format;
    use core::assert_matches;

    use super::*;

    #[test]
    fn more_names_than_the_limit_require_a_full_reply() {
        let names: Vec<_> = (0..=MAX_NAMES)
            .map(|i| Name::from(format!("{i}")))
            .collect();
        let mut early = EarlyNames::default();
        names[..MAX_NAMES].iter().for_each(|name| early.add(name));
        assert_matches!(&early, EarlyNames::These(names) if names.len() == MAX_NAMES);
        early.add(&names[MAX_NAMES]);
        assert_matches!(early, EarlyNames::All);
    }
}
