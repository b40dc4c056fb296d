use alloc::sync::Arc;
use alloc::vec::Vec;

use portolan_core::{Diff, Name, Resource, Selection};

/// The names in a response. Where possible, this shares a value with other streams.
#[derive(Clone, Debug)]
pub(crate) enum ResponseNames {
    Selected(Selection),
    Diff(Arc<Diff>),
    /// Sorted.
    Names(Vec<Name>),
}

impl Default for ResponseNames {
    fn default() -> Self {
        Self::Names(Vec::new())
    }
}

impl ResponseNames {
    pub(crate) fn contains(&self, name: &Name) -> bool {
        match self {
            Self::Selected(selection) => selection.get(name).is_some(),
            Self::Diff(diff) => {
                diff.upserts()
                    .binary_search_by(|r| r.name().cmp(name))
                    .is_ok()
                    || diff.removals().binary_search(name).is_ok()
            }
            Self::Names(names) => names.binary_search(name).is_ok(),
        }
    }

    pub(crate) fn names(&self) -> Vec<&Name> {
        match self {
            Self::Selected(selection) => selection.iter().map(Resource::name).collect(),
            Self::Diff(diff) => diff.names().collect(),
            Self::Names(names) => names.iter().collect(),
        }
    }

    /// The names of both.
    pub(crate) fn and(self, other: Self) -> Self {
        if other.len() == 0 {
            return self;
        }
        let mut names: Vec<_> = self.names().into_iter().chain(other.names()).collect();
        names.sort_unstable();
        names.dedup();
        Self::Names(names.into_iter().cloned().collect())
    }

    /// The names of which `is_kept` holds.
    pub(crate) fn filtered(self, is_kept: impl Fn(&Name) -> bool) -> Self {
        let mut names = self.names();
        let all = names.len();
        names.retain(|name| is_kept(name));
        if names.len() == all {
            self
        } else {
            // A difference lists its removals last.
            names.sort_unstable();
            Self::Names(names.into_iter().cloned().collect())
        }
    }

    pub(crate) fn len(&self) -> usize {
        match self {
            Self::Selected(selection) => selection.len(),
            Self::Diff(diff) => diff.upserts().len() + diff.removals().len(),
            Self::Names(names) => names.len(),
        }
    }
}

#[cfg(test)]
mod tests {
    use portolan_core::ResourceSet;
    use portolan_core::well_known::ROUTE;

    use super::*;

    #[test]
    fn a_part_of_a_difference_contains_its_upserts_and_removals() {
        let route = |name: &&str| Resource::builder(ROUTE, *name, "").build().unwrap();
        let set = |names: &[&str]| ResourceSet::new(names.iter().map(route)).unwrap();
        let all = ResponseNames::Diff(set(&["b", "c", "d"]).diff_from(&set(&["a"])));
        let part = all.filtered(|name| name.as_str() != "d");
        let contained = ["a", "b", "c", "d"].map(|name| part.contains(&name.into()));
        assert_eq!(contained, [true, true, true, false]);
    }
}
