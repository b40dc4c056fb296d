use std::fmt::Debug;
use std::sync::Arc;

use crate::{GroupKey, Snapshot};

/// The writing side of a cache that contains one snapshot per group.
pub trait SnapshotWriter<K: GroupKey>: Debug + Send + Sync {
    /// Publishes a snapshot for a group. This call neither waits for streams nor runs their work.
    fn set(&self, group: &K, snapshot: Snapshot) -> Published;

    /// The last published snapshot of the group.
    fn get(&self, group: &K) -> Option<Snapshot>;

    /// Deletes the snapshot of the group. Its streams stay open, and their clients keep their resources. The server
    /// sends nothing until a snapshot is published again.
    fn clear(&self, group: &K);

    /// The groups that have a snapshot or open streams, sorted.
    fn groups(&self) -> Vec<K>;

    /// The name of a group on the fleet page, in commands and in stores. Default:
    /// [`group_name`](crate::node_hash::group_name).
    fn group_name(&self, group: &K) -> String {
        crate::node_hash::group_name(group)
    }

    /// Like `set`, for a snapshot whose deletions are neither allowed nor confirmed.
    #[doc(hidden)]
    fn set_guarded(
        &self,
        group: &K,
        snapshot: Snapshot,
        _guard: &Arc<dyn SharedGuard<K>>,
    ) -> Published {
        self.set(group, snapshot)
    }

    /// The publisher has its first model. From now on, each group with a stream gets `set` or one of the calls below.
    #[doc(hidden)]
    fn model_arrived(&self) {}

    /// The translator returned an error that means a removed group. A snapshot from before the restart must be deleted.
    #[doc(hidden)]
    fn translation_failed(&self, _group: &K) {}

    /// The translator returned an error for a registered group. A snapshot from before the restart stays stored and served.
    #[doc(hidden)]
    fn keep_stored(&self, group: &K) {
        self.translation_failed(group);
    }

    /// The translator returned an error for a group that may have been removed. A snapshot from before the restart must be neither
    /// stored nor served, but the group's history returns with the next `set`.
    #[doc(hidden)]
    fn suspend_stored(&self, group: &K) {
        self.translation_failed(group);
    }

    /// Whether `set` can affect the nodes of other replicas.
    #[doc(hidden)]
    fn has_shared_decisions(&self) -> bool {
        false
    }

    /// A translation of the group has passed the gates. Its snapshot is set, or equals the last one.
    #[doc(hidden)]
    fn publication_accepted(&self, _group: &K) {}

    /// A translation of the group ended without a publication for another reason: a gate, a panic or the deadline. If endpoints pass
    /// the denial, this call also precedes their `set`.
    #[doc(hidden)]
    fn publication_denied(&self, _group: &K) {}

    /// The model has no such group. Its streams must get nothing further, also after a restart, until `set` is called again.
    #[doc(hidden)]
    fn group_ended(&self, group: &K) {
        self.clear(group);
    }

    /// The state of a group whose nodes may get other snapshots than the last one that was set.
    #[doc(hidden)]
    fn withheld(&self, _group: &K) -> Option<Withheld> {
        None
    }

    /// If a rollback or a rollout withholds the last snapshot that was set, the first generation that can contain it again.
    #[doc(hidden)]
    fn withheld_until(&self, _group: &K) -> Option<crate::Generation> {
        None
    }

    /// The validation contexts of the last snapshot that was set, also if a store has omitted its secrets. Only their names and
    /// bodies are those of the secrets.
    #[doc(hidden)]
    fn validation_contexts(&self, _group: &K) -> Option<crate::ResourceSet> {
        None
    }

    /// The groups whose new authorities wait for a rollback or a rollout, each with its name, a description and the start.
    #[doc(hidden)]
    fn withheld_trust(&self) -> Vec<(String, String, std::time::SystemTime)> {
        Vec::new()
    }
}

/// The deletion guard of a publisher, for a cache that knows what the nodes of other replicas have.
pub trait SharedGuard<K>: Debug + Send + Sync {
    /// Whether `next` deletes too much of `served`. If so, the publisher translates the group again, and the cache must return
    /// the configuration of `served` from [`SnapshotWriter::get`].
    fn denies(&self, group: &K, served: &Snapshot, next: &Snapshot) -> bool;
}

/// See [`SnapshotWriter::withheld`].
#[derive(Debug)]
#[expect(
    clippy::exhaustive_structs,
    reason = "only for the crates of the project"
)]
pub struct Withheld {
    /// A description for operators.
    pub reason: String,
    /// The node id and the snapshot of each stream.
    pub nodes: Vec<(String, Snapshot)>,
    /// The type, the resource and the virtual host of each quarantine, with its own description.
    pub quarantined: Vec<(crate::TypeUrl, crate::Name, Option<crate::Name>, String)>,
}

/// The result of publishing a snapshot.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[must_use]
#[non_exhaustive]
pub enum Published {
    /// The snapshot is the group's newest publication. The server is notifying its streams.
    Changed(crate::Generation),
    /// The group already had a snapshot with this content. There is no new publication.
    Unchanged(crate::Generation),
}

impl Published {
    /// The group's newest publication.
    #[must_use]
    pub const fn generation(self) -> crate::Generation {
        match self {
            Self::Changed(generation) | Self::Unchanged(generation) => generation,
        }
    }
}
