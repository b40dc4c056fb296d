use alloc::collections::BTreeMap;

use portolan_core::{Name, Resource, ResourceSet};

/// A large shared set with a small private patch. `NameSet` stores the subscribed names of a stream in it.
///
/// Thousands of streams with nearly the same names share one base and differ in a few entries. The memory of a stream
/// therefore does not grow with the collection. The user of an overlay defines the meaning of the patch entries.
#[derive(Clone, Debug)]
pub(super) struct Overlay<P> {
    base: Option<ResourceSet>,
    patch: BTreeMap<Name, P>,
}

/// The entry of an [`Overlay`] for a name.
#[derive(Clone, Copy, Debug)]
pub(super) enum OverlayEntry<'a, P> {
    /// The patch has an entry for the name. It takes precedence over the base.
    Patched(&'a P),
    /// Only the base has the name.
    Base,
    /// Neither the patch nor the base has the name.
    Unknown,
}

impl<P> Overlay<P> {
    /// Creates an overlay without entries.
    pub(super) const fn new() -> Self {
        Self {
            base: None,
            patch: BTreeMap::new(),
        }
    }

    /// Creates an overlay with the entries of `base` and an empty patch.
    pub(super) const fn on(base: ResourceSet) -> Self {
        Self {
            base: Some(base),
            patch: BTreeMap::new(),
        }
    }

    /// The base.
    pub(super) fn base(&self) -> Option<&ResourceSet> {
        self.base.as_ref()
    }

    /// The patch, sorted by name.
    pub(super) fn patch(&self) -> &BTreeMap<Name, P> {
        &self.patch
    }

    /// The entry for a name.
    pub(super) fn get(&self, name: &str) -> OverlayEntry<'_, P> {
        if let Some(entry) = self.patch.get(name) {
            return OverlayEntry::Patched(entry);
        }
        match self.base.as_ref().and_then(|base| base.entry(name)) {
            Some(_) => OverlayEntry::Base,
            None => OverlayEntry::Unknown,
        }
    }

    /// Sets the patch entry of a name.
    pub(super) fn set(&mut self, name: Name, entry: P) {
        self.patch.insert(name, entry);
    }

    /// Removes the patch entry of a name, so that the base applies again.
    pub(super) fn unset(&mut self, name: &str) -> Option<P> {
        self.patch.remove(name)
    }

    /// Replaces the base. For each name in which the bases differ, `entry` receives the previous entry and the resource
    /// in the new base, and returns the new patch entry, or `None` to remove it. Other patch entries remain.
    ///
    /// Costs O(difference of the bases).
    pub(super) fn rebase(
        &mut self,
        base: ResourceSet,
        mut entry: impl FnMut(&Name, OverlayEntry<'_, P>, Option<&Resource>) -> Option<P>,
    ) {
        let nothing = ResourceSet::empty();
        let diff = base.diff_from(self.base.as_ref().unwrap_or(&nothing));
        for name in diff.names() {
            match entry(name, self.get(name), base.entry(name)) {
                Some(entry) => self.patch.insert(name.clone(), entry),
                None => self.patch.remove(name),
            };
        }
        self.base = Some(base);
    }
}

/// Creates an overlay without a base. Sorted names cost O(names).
impl<P> FromIterator<(Name, P)> for Overlay<P> {
    fn from_iter<I: IntoIterator<Item = (Name, P)>>(patch: I) -> Self {
        let patch = patch.into_iter().collect();
        Self { base: None, patch }
    }
}

impl<P> Default for Overlay<P> {
    fn default() -> Self {
        Self::new()
    }
}

#[cfg(test)]
mod tests {
    use alloc::borrow::ToOwned;
    use alloc::string::String;
    use alloc::vec::Vec;

    use portolan_core::well_known::ENDPOINT;

    use super::*;

    fn set(names: &[&str]) -> ResourceSet {
        let resources = names
            .iter()
            .map(|n| Resource::builder(ENDPOINT, *n, &b""[..]).build().unwrap());
        ResourceSet::new(resources).unwrap()
    }

    fn names(overlay: &Overlay<bool>, all: &[&str]) -> Vec<String> {
        let held = |n: &&&str| match overlay.get(n) {
            OverlayEntry::Patched(held) => *held,
            OverlayEntry::Base => true,
            OverlayEntry::Unknown => false,
        };
        all.iter().filter(held).map(|n| (*n).to_owned()).collect()
    }

    #[test]
    fn the_patch_takes_precedence_over_the_base() {
        let mut overlay = Overlay::on(set(&["a", "b"]));
        overlay.set("a".into(), false);
        overlay.set("c".into(), true);
        assert_eq!(names(&overlay, &["a", "b", "c", "d"]), ["b", "c"]);
        overlay.unset("a");
        assert_eq!(names(&overlay, &["a", "b", "c", "d"]), ["a", "b", "c"]);
    }

    #[test]
    fn a_rebase_can_preserve_all_entries() {
        let mut overlay = Overlay::on(set(&["a", "b", "c"]));
        overlay.set("c".into(), false);
        overlay.set("d".into(), true);
        let all = ["a", "b", "c", "d", "e"];
        let before = names(&overlay, &all);
        overlay.rebase(set(&["b", "c", "d", "e"]), |_, was, is| {
            let was = match was {
                OverlayEntry::Patched(held) => *held,
                OverlayEntry::Base => true,
                OverlayEntry::Unknown => false,
            };
            (was != is.is_some()).then_some(was)
        });
        assert_eq!(names(&overlay, &all), before);
        assert_eq!(
            overlay.patch().len(),
            3,
            "a is added, c and e are taken out, d is in the base"
        );
    }
}
