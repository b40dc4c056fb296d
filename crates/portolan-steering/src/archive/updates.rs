//! The changes of endpoints, secrets and other types that are no part of a configuration. They cause no write of their own, because
//! the write of the model includes them.

use std::time::SystemTime;

use portolan_core::{Name, Snapshot, TypeUrl};

use crate::configuration::types::ConfigTypes;

/// The number of entries of each type, so that constant changes of endpoints do not displace the renewal of a secret.
const MAX_OF_TYPE: usize = 16;
/// The number of the newest entries of each type that are never merged.
const UNMERGED: usize = 8;
const MAX_NAMES: usize = 3;
const MAX_NAME_LEN: usize = 200;

/// One change of the resources of a type, or several successive ones.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct PastUpdate {
    /// The type.
    pub type_url: TypeUrl,
    /// Some of the changed resources, sorted.
    pub names: Vec<Name>,
    /// The least number of further ones.
    pub more: u32,
    /// The number of changes.
    pub count: u32,
    /// The time of the first change.
    pub first: SystemTime,
    /// The time of the last change.
    pub last: SystemTime,
    /// The publication with the last change. It is 0 after a restart, because the numbers start anew.
    pub publication: Option<u64>,
}

/// Oldest first.
#[derive(Clone, Debug, Default)]
pub(crate) struct Updates(pub(crate) Vec<PastUpdate>);

impl Updates {
    pub(super) fn note(&mut self, [old, new]: [&Snapshot; 2], types: &ConfigTypes, at: SystemTime) {
        for url in types.others_changed(new, old) {
            let Some((old, new)) = old.set(&url).zip(new.set(&url)) else {
                continue;
            };
            let diff = new.diff_from(old);
            // A store leaves resources with secrets out, so their return is no change.
            let names = diff.names().filter(|name| !old.is_pending(name));
            let (names, more) = first_names(names.collect());
            if !names.is_empty() || more > 0 {
                self.push(PastUpdate {
                    type_url: url,
                    names,
                    more,
                    count: 1,
                    first: at,
                    last: at,
                    publication: None,
                });
            }
        }
    }

    /// The cache has all noted changes in this publication.
    pub(crate) fn published(&mut self, publication: u64) {
        let newest = self.0.iter_mut().rev();
        for update in newest.take_while(|it| it.publication.is_none()) {
            update.publication = Some(publication);
        }
    }

    /// Adds the entries from before an absence of all nodes.
    pub(super) fn join_earlier(&mut self, earlier: Self) {
        for update in std::mem::replace(self, earlier).0 {
            self.push(update);
        }
    }

    /// Above the limit, merges the two neighbours that cover the shortest time. No change is lost, but old ones get coarser.
    fn push(&mut self, update: PastUpdate) {
        let of_type = (0..self.0.len()).filter(|at| self.0[*at].type_url == update.type_url);
        let of_type: Vec<_> = of_type.collect();
        self.0.push(update);
        if of_type.len() < MAX_OF_TYPE {
            return;
        }
        let span = |pair: &&[usize]| {
            let span = self.0[pair[1]].last.duration_since(self.0[pair[0]].first);
            span.unwrap_or_default()
        };
        let pairs = of_type[..=of_type.len() - UNMERGED].windows(2);
        if let Some(&[older, newer]) = pairs.min_by_key(span) {
            let older = self.0.remove(older);
            self.0[newer - 1].include(&older);
        }
    }
}

impl PastUpdate {
    fn include(&mut self, older: &Self) {
        let (names, more) = first_names(self.names.iter().chain(&older.names).collect());
        (self.names, self.more) = (names, more.max(self.more).max(older.more));
        (self.first, self.count) = (older.first, self.count.saturating_add(older.count));
    }
}

fn first_names(mut names: Vec<&Name>) -> (Vec<Name>, u32) {
    names.sort_unstable();
    names.dedup();
    let short = names.iter().filter(|name| name.len() <= MAX_NAME_LEN);
    let first: Vec<_> = short.take(MAX_NAMES).map(|it| (*it).clone()).collect();
    let more = u32::try_from(names.len() - first.len()).unwrap_or(u32::MAX);
    (first, more)
}

#[cfg(test)]
mod tests {
    use std::time::{Duration, UNIX_EPOCH};

    use portolan_core::well_known::SECRET;
    use portolan_testkit::fixture;

    use super::*;

    #[test]
    fn constant_changes_of_endpoints_are_merged_and_displace_no_secret() {
        let snapshot = |second: u32| {
            let mut snapshot = Snapshot::builder();
            let secret = fixture::secret("s").revision(u32::from(second >= 5));
            for resource in [fixture::endpoints("c", second), secret] {
                snapshot.insert(resource.into()).unwrap();
            }
            snapshot.build()
        };
        let at = |second: u32| UNIX_EPOCH + Duration::from_secs(second.into());
        let (mut updates, types) = (Updates::default(), ConfigTypes::default());
        for second in 1..=1_000 {
            let [old, new] = [second - 1, second].map(snapshot);
            updates.note([&old, &new], &types, at(second));
        }
        let (secrets, endpoints): (Vec<_>, Vec<_>) =
            updates.0.iter().partition(|it| it.type_url == SECRET);
        assert_eq!((secrets.len(), secrets[0].last), (1, at(5)));
        assert_eq!(endpoints.len(), MAX_OF_TYPE);
        assert_eq!(endpoints.iter().map(|it| it.count).sum::<u32>(), 1_000);
        assert_eq!(endpoints[0].first, at(1));
        assert!(endpoints.iter().all(|it| it.count < 400), "{endpoints:?}");
        let newest = &endpoints[MAX_OF_TYPE - UNMERGED..];
        assert!(newest.iter().all(|it| it.count == 1));
    }
}
