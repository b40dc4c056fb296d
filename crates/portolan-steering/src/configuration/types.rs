use std::collections::BTreeSet;
use std::ops::Deref;
use std::sync::Arc;
use std::time::SystemTime;

use portolan_core::{Resource, Snapshot, TypeUrl};

use super::{Config, ConfigId, STEERED, set_of};

/// The types of a configuration: the [built-in](STEERED) ones, and then those that the user has declared, sorted.
#[derive(Clone, Debug)]
pub(crate) struct ConfigTypes(Arc<[TypeUrl]>);

impl ConfigTypes {
    pub(crate) fn declare(&mut self, url: TypeUrl) {
        let mut types = self.to_vec();
        types.extend((!self.contains(&url)).then_some(url));
        types[STEERED.len()..].sort();
        self.0 = types.into();
    }

    pub(crate) fn declared(&self) -> &[TypeUrl] {
        &self[STEERED.len()..]
    }

    pub(crate) fn id(&self, snapshot: &Snapshot) -> ConfigId {
        self.extend(ConfigId::of(snapshot), snapshot)
    }

    pub(crate) fn config(&self, snapshot: Snapshot, since: SystemTime) -> Config {
        let mut config = Config::new(snapshot, since);
        config.id = self.extend(config.id, &config.snapshot);
        config
    }

    /// Whether one of these types has a pending name, as for a resource that a store left out.
    pub(crate) fn has_pending(&self, snapshot: &Snapshot) -> bool {
        snapshot
            .sets()
            .any(|(url, set)| set.has_pending() && self.contains(url))
    }

    /// The resources that are new or changed in `new`.
    pub(crate) fn changed(&self, new: &Snapshot, old: &Snapshot) -> Vec<Resource> {
        let diffs = self
            .iter()
            .map(|url| set_of(new, url).diff_from(&set_of(old, url)));
        diffs.flat_map(|diff| diff.upserts().to_vec()).collect()
    }

    /// The other types that differ, sorted. A type that a store left out of one snapshot does not count.
    pub(crate) fn others_changed(&self, new: &Snapshot, old: &Snapshot) -> Vec<TypeUrl> {
        let urls = new.sets().chain(old.sets()).map(|(url, _)| url);
        let differs = |url: &&TypeUrl| {
            let sets = new.set(url).zip(old.set(url));
            !self.contains(url) && sets.is_some_and(|(new, old)| !new.same_content(old))
        };
        Vec::from_iter(urls.filter(differs).cloned().collect::<BTreeSet<_>>())
    }

    /// A type without resources leaves the id as it is, so a declaration only affects the groups that use the type.
    fn extend(&self, id: ConfigId, snapshot: &Snapshot) -> ConfigId {
        self.declared().iter().fold(id, |id, url| {
            match snapshot.set(url).filter(|set| set.entries_len() > 0) {
                Some(set) => id.with_declared(url, set),
                None => id,
            }
        })
    }
}

impl Default for ConfigTypes {
    fn default() -> Self {
        Self(STEERED.iter().cloned().collect())
    }
}

impl Deref for ConfigTypes {
    type Target = [TypeUrl];

    fn deref(&self) -> &[TypeUrl] {
        &self.0
    }
}
