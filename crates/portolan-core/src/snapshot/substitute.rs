use std::sync::Arc;

use super::{Referrers, Snapshot, SnapshotInner, TypeEntry};
use crate::resource_set::ValueId;
use crate::{ResourceSet, TypeUrl, Version};

/// Number of characters of the set's own version that follow a label.
const SHOWN: usize = 8;

impl Snapshot {
    /// Returns this snapshot with other sets for some types. Clients receive such snapshots during a transition. If a
    /// replaced set has a label, the start of the new set's own version is appended to it, for example `v7+01234567`,
    /// because the label refers to the original content.
    #[doc(hidden)]
    #[must_use]
    pub fn with_sets(&self, sets: impl IntoIterator<Item = (TypeUrl, ResourceSet)>) -> Self {
        let mut types = self.0.types.to_vec();
        for (url, set) in sets {
            match types.binary_search_by(|entry| entry.url.cmp(&url)) {
                Ok(at) if types[at].set.id() == set.id() => {}
                Ok(at) => {
                    let label = types[at].label.take();
                    types[at].label = label.map(|label| decorate(&label, &set));
                    types[at].set = set;
                }
                Err(at) => {
                    let label = None;
                    types.insert(at, TypeEntry { url, set, label });
                }
            }
        }
        Self(Arc::new(SnapshotInner {
            id: ValueId::next(),
            types: types.into_boxed_slice(),
            coverage: self.0.coverage.clone(),
            empty: self.0.empty.clone(),
            referrers: Referrers::of_substitute(self),
            urgency: self.0.urgency,
        }))
    }
}

fn decorate(label: &Version, set: &ResourceSet) -> Version {
    let own = set.version().as_str();
    Version::from(format!("{label}+{}", own.get(..SHOWN).unwrap_or(own)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Resource;
    use crate::well_known::{CLUSTER, LISTENER};

    #[test]
    fn a_label_is_marked_if_its_set_was_replaced() {
        let cluster = |name: &str| Resource::builder(CLUSTER, name, &b"1"[..]);
        let mut builder = Snapshot::builder();
        builder.insert(cluster("a")).unwrap();
        builder.set_label(CLUSTER, "v7").set_label(LISTENER, "v8");
        let snapshot = builder.build();
        let own = snapshot.set(&CLUSTER).unwrap();
        let mut edit = own.edit();
        edit.upsert(cluster("b").build().unwrap());
        let union = edit.finish();
        let shown = snapshot.with_sets([(CLUSTER, union.clone())]);
        assert_eq!(shown.set(&CLUSTER).unwrap().len(), 2);
        let expected = format!("v7+{}", &union.version().as_str()[..8]);
        assert_eq!(shown.version_info(&CLUSTER), expected.as_str());
        assert_eq!(shown.version_info(&LISTENER), "v8");

        let same = snapshot.with_sets([(CLUSTER, own.clone())]);
        assert_eq!(same.version_info(&CLUSTER), "v7");
        let unlabelled = Snapshot::empty().with_sets([(CLUSTER, union.clone())]);
        assert_eq!(unlabelled.version_info(&CLUSTER), *union.version());
    }
}
