use alloc::vec::Vec;
use core::iter;

use portolan_core::{Name, Resource, ResourceSet};

use super::overlay::{Overlay, OverlayEntry};

/// Up to this many names are stored one by one, even if a set has them all.
pub(super) const FEW: usize = 32;

/// The names that a client subscribes to: those of a published set, with exceptions.
///
/// Every Envoy subscribes to all its endpoints and routes by name. A set of strings per stream would need as much memory as
/// the configuration itself.
#[derive(Debug, Default)]
pub(crate) struct NameSet {
    /// An exception is `true` for a subscribed name that the set lacks, and `false` for a name of the set without a subscription.
    overlay: Overlay<bool>,
    len: usize,
    /// Length of all names together.
    bytes: usize,
}

impl NameSet {
    /// The names of a set, which have this length together.
    pub(super) fn all_of(set: &ResourceSet, bytes: usize) -> Self {
        Self {
            overlay: Overlay::on(set.clone()),
            len: set.entries_len(),
            bytes,
        }
    }

    pub(crate) fn len(&self) -> usize {
        self.len
    }

    /// Length of all names together.
    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.len == 0
    }

    pub(crate) fn contains(&self, name: &str) -> bool {
        contains(self.overlay.get(name))
    }

    pub(crate) fn insert(&mut self, name: Name) -> bool {
        let new = !self.contains(&name);
        if new {
            self.len += 1;
            self.bytes += name.len();
            self.except(name, true);
        }
        new
    }

    /// Adds sorted and unique names. Returns the new ones.
    pub(crate) fn insert_all(&mut self, names: &[Name]) -> Vec<Name> {
        if self.fill(names) {
            return names.to_vec();
        }
        let is_new = |name: &&Name| self.insert((*name).clone());
        names.iter().filter(is_new).cloned().collect()
    }

    /// Stores many first names, which are sorted and unique, without a search for each. Returns `false` in other cases.
    fn fill(&mut self, names: &[Name]) -> bool {
        let fills = self.is_empty() && names.len() > FEW;
        if fills {
            self.overlay = names.iter().map(|name| (name.clone(), true)).collect();
            self.len = names.len();
            self.bytes = names.iter().map(|name| name.len()).sum();
        }
        fills
    }

    pub(crate) fn remove(&mut self, name: &Name) -> bool {
        let held = self.contains(name);
        if held {
            self.len -= 1;
            self.bytes -= name.len();
            self.except(name.clone(), false);
        }
        held
    }

    /// Adds an exception, or removes it if the base suffices.
    fn except(&mut self, name: Name, named: bool) {
        self.overlay.unset(&name);
        if self.contains(&name) != named {
            self.overlay.set(name, named);
        }
    }

    /// The names, sorted.
    pub(crate) fn iter(&self) -> impl Iterator<Item = &Name> {
        let patch = self.overlay.patch();
        let base = self
            .overlay
            .base()
            .into_iter()
            .flat_map(ResourceSet::entries);
        let mut base = base
            .map(Resource::name)
            .filter(|n| !patch.contains_key(*n))
            .peekable();
        let mut added = patch
            .iter()
            .filter(|(_, is_named)| **is_named)
            .map(|(name, _)| name)
            .peekable();
        iter::from_fn(move || match (base.peek(), added.peek()) {
            (Some(b), Some(a)) if a < b => added.next(),
            (Some(_), _) => base.next(),
            (None, _) => added.next(),
        })
    }

    /// Replaces all names. `names` are sorted and unique. Returns the added and the removed names.
    pub(crate) fn replace<S: AsRef<str>>(&mut self, names: &[S]) -> (Vec<Name>, Vec<Name>) {
        let mut added = Vec::new();
        let mut removed = Vec::new();
        let mut wanted = names.iter().map(AsRef::as_ref).peekable();
        for held in self.iter() {
            while let Some(new) = wanted.next_if(|n| *n < held.as_str()) {
                added.push(Name::from(new));
            }
            if wanted.next_if(|n| *n == held.as_str()).is_none() {
                removed.push(held.clone());
            }
        }
        added.extend(wanted.map(Name::from));
        for name in &removed {
            self.remove(name);
        }
        if !self.fill(&added) {
            for name in &added {
                self.insert(name.clone());
            }
        }
        (added, removed)
    }

    /// The names without any entry in `set`. Costs O(exceptions and changes since the base).
    pub(crate) fn missing_in(&self, set: &ResourceSet) -> Vec<Name> {
        let patch = self.overlay.patch();
        let diff = set.diff_from(self.overlay.base().unwrap_or(set));
        let removed = diff.removals().iter().filter(|n| !patch.contains_key(*n));
        let is_missing = |name: &&Name| set.held(name).is_none() && self.contains(name);
        removed
            .chain(patch.keys())
            .filter(is_missing)
            .cloned()
            .collect()
    }

    /// Whether the names are exactly those of `set`.
    pub(crate) fn is_all_of(&self, set: &ResourceSet) -> bool {
        self.overlay.patch().is_empty() && self.overlay.base().is_some_and(|b| b.id() == set.id())
    }

    /// Chooses `set`, the newest of the type, as the base if that saves memory. An older set is never kept, because its names
    /// would keep all its resources in memory.
    ///
    /// Costs O(changes since the last base), or O(names) if the first base is chosen or the last one dropped.
    pub(crate) fn rebase(&mut self, set: &ResourceSet) {
        // With a much larger set, most of its names would be exceptions.
        let shares = self.len > FEW && set.entries_len() <= 2 * self.len;
        match self.overlay.base() {
            Some(base) if base.id() == set.id() => {}
            None if !shares => {}
            None => self.choose_first_base(set),
            Some(_) if !shares => self.drop_base(),
            _ => self.overlay.rebase(set.clone(), |_, was, is| {
                let named = contains(was);
                // The patch only needs an entry where the new base gives the wrong answer.
                if named == is.is_some() {
                    None
                } else {
                    Some(named)
                }
            }),
        }
    }

    /// Merges two sorted lists, because a search for each name would be most of the cost of a new stream.
    fn choose_first_base(&mut self, set: &ResourceSet) {
        let mut based = Overlay::on(set.clone());
        let mut names = self.overlay.patch().keys().peekable();
        for published in set.entries().map(Resource::name) {
            while names.next_if_eq(&published).is_none() {
                let Some(missing) = names.next_if(|name| *name < published) else {
                    based.set(published.clone(), false);
                    break;
                };
                based.set(missing.clone(), true);
            }
        }
        names.for_each(|missing| based.set(missing.clone(), true));
        self.overlay = based;
    }

    fn drop_base(&mut self) {
        self.overlay = self.iter().map(|name| (name.clone(), true)).collect();
    }
}

fn contains(entry: OverlayEntry<'_, bool>) -> bool {
    match entry {
        OverlayEntry::Patched(named) => *named,
        OverlayEntry::Base => true,
        OverlayEntry::Unknown => false,
    }
}

#[cfg(test)]
mod tests {
    use alloc::collections::BTreeSet;
    use alloc::format;
    use alloc::string::{String, ToString};

    use portolan_core::well_known::ENDPOINT;

    use super::*;

    fn set(names: impl Iterator<Item = String>) -> ResourceSet {
        let build = |n: String| Resource::builder(ENDPOINT, n, &b""[..]).build().unwrap();
        ResourceSet::new(names.map(build)).unwrap()
    }

    fn held(names: &NameSet) -> BTreeSet<String> {
        names.iter().map(ToString::to_string).collect()
    }

    #[test]
    fn replacing_the_names_returns_the_difference() {
        let mut names = NameSet::default();
        names.replace(&["a", "b"]);
        let (added, removed) = names.replace(&["b", "c"]);
        assert_eq!(added, [Name::from("c")]);
        assert_eq!(removed, [Name::from("a")]);
        assert_eq!(
            names.iter().map(Name::as_str).collect::<Vec<_>>(),
            ["b", "c"]
        );
        assert_eq!(names.len(), 2);
    }

    #[test]
    fn a_subscription_to_a_whole_set_stores_no_names() {
        let all = set((0..1000).map(|i| format!("{i:04}")));
        let list: Vec<_> = all.iter().map(|r| r.name().as_str()).collect();
        let mut names = NameSet::default();
        names.replace(&list);
        let before = held(&names);
        names.rebase(&all);
        assert!(names.is_all_of(&all));
        assert_eq!(held(&names), before);
        assert!(names.replace(&list).0.is_empty());

        names.remove(&"0007".into());
        names.insert("x".into());
        assert!(!names.contains("0007") && names.contains("0008") && names.contains("x"));
        assert_eq!(names.len(), 1000);
        names.insert("0007".into());
        names.remove(&"x".into());
        assert!(names.is_all_of(&all));
    }

    #[test]
    fn rebasing_keeps_the_names() {
        let mut names = NameSet::default();
        for i in 0..300 {
            names.insert(format!("{i:04}").into());
        }
        let before = held(&names);
        names.rebase(&set((100..400).map(|i| format!("{i:04}"))));
        assert_eq!(held(&names), before);
        for i in 0..100 {
            names.remove(&format!("{i:04}").into());
        }
        let before = held(&names);
        names.rebase(&set((150..500).map(|i| format!("{i:04}"))));
        assert_eq!(held(&names), before);
        assert_eq!(names.len(), 200);
    }

    #[test]
    fn only_the_newest_set_is_kept() {
        let base = |names: &NameSet| names.overlay.base().map(ResourceSet::id);
        let list = |names: core::ops::Range<usize>| set(names.map(|i| format!("{i:04}")));
        let mut names = NameSet::default();
        let first = list(0..100);
        let all: Vec<_> = first.iter().map(|r| r.name().as_str()).collect();
        names.replace(&all);
        names.rebase(&first);
        names.remove(&"0000".into());
        let before = held(&names);

        let mut edit = first.edit();
        let changed = Resource::builder(ENDPOINT, "0001", &b"2"[..]);
        edit.upsert(changed.build().unwrap());
        for newer in [edit.finish(), list(0..101), list(50..60)] {
            names.rebase(&newer);
            assert_eq!(base(&names), Some(newer.id()));
            assert_eq!(held(&names), before);
        }
        names.rebase(&list(0..300));
        assert_eq!(base(&names), None);
        assert_eq!(held(&names), before);
        let shrunk = list(0..120);
        names.rebase(&shrunk);
        assert_eq!(base(&names), Some(shrunk.id()));
        assert_eq!(held(&names), before);
    }

    #[test]
    fn a_small_subscription_drops_a_large_set() {
        let mut names = NameSet::default();
        for i in 0..50 {
            names.insert(format!("{i:04}").into());
        }
        names.rebase(&set((0..1000).map(|i| format!("{i:04}"))));
        assert!(names.overlay.base().is_none());
    }

    #[test]
    fn names_are_sorted_and_replaced_with_any_base() {
        let mut names = NameSet::default();
        let even: Vec<_> = (0..100).map(|i| format!("{:04}", 2 * i)).collect();
        for name in &even {
            names.insert(name.as_str().into());
        }
        names.rebase(&set(even.iter().cloned()));
        for odd in ["0001", "0051", "0999"] {
            names.insert(odd.into());
        }
        names.remove(&"0004".into());
        assert!(names.iter().is_sorted());
        assert_eq!(names.iter().count(), 102);
        assert_eq!(names.bytes(), 4 * 102);

        let (added, removed) = names.replace(&["0000", "0001", "0002", "0003", "0999"]);
        assert_eq!(added, [Name::from("0003")]);
        assert_eq!(removed.len(), 98);
        assert_eq!(names.bytes(), 4 * 5);
    }
}
