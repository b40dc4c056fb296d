//! Remembers in the store which groups have a folder, so that a folder that is missing at a restart counts as vanished.
//!
//! The stored snapshot is not enough: that of a group without a folder also differs from files that changed during the restart.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use portolan::core::Snapshot;
use portolan::steering::{DecisionStore as _, DiskStore, Steering};
use portolan::translator::BoxError;
use tokio::sync::watch;
use tokio::time::timeout;

use super::protection::Protected;

/// Its value is a JSON list of names. Steering reads only keys with its own prefixes.
const KEY: &str = "serve/folders";

/// How soon a confirmation is noticed, and a failed write repeated.
const INTERVAL: Duration = Duration::from_secs(1);

#[derive(Debug)]
pub(super) struct RememberedFolders {
    disk: DiskStore,
    steering: Steering,
    /// The names that this process has read or written.
    names: BTreeSet<String>,
}

impl RememberedFolders {
    pub(super) async fn load(disk: DiskStore, steering: Steering) -> Self {
        let (_, names) = read(&disk).await.unwrap_or_else(|error| {
            tracing::warn!(%error, "cannot read the names of the folders from --store, so a missing one is not noticed");
            (0, BTreeSet::new())
        });
        Self {
            disk,
            steering,
            names,
        }
    }

    /// The stored resources of each group that had a folder.
    pub(super) fn snapshots(&self) -> BTreeMap<String, Snapshot> {
        let stored = |name: &String| Some((name.clone(), self.model(name)?));
        self.names.iter().filter_map(stored).collect()
    }

    /// Keeps the names current, until the sender is dropped. It is a task of its own, so that a slow disk delays no file.
    pub(super) async fn follow(mut self, mut states: watch::Receiver<Arc<Protected>>) {
        let mut has_failed = false;
        let mut is_open = states.changed().await.is_ok();
        while is_open {
            let protected = Arc::clone(&states.borrow_and_update());
            let result = self.write(self.current(&protected)).await;
            if let (Err(error), false) = (&result, has_failed) {
                tracing::warn!(%error, "cannot write the names of the folders to --store");
            }
            has_failed = result.is_err();
            is_open = !matches!(timeout(INTERVAL, states.changed()).await, Ok(Err(_)));
        }
    }

    /// A vanished folder is forgotten when its group has none of its resources.
    fn current(&self, protected: &Protected) -> BTreeSet<String> {
        let is_in_use = |name: &String| {
            let has_own = |model| protected.has_own_resource(name, &model);
            self.names.contains(name) && self.model(name).is_some_and(has_own)
        };
        let names = protected.folders();
        let names = names.filter(|name| !protected.has_vanished(name) || is_in_use(name));
        names.cloned().collect()
    }

    fn model(&self, group: &str) -> Option<Snapshot> {
        let id = self.steering.status(group)?.model;
        self.steering.configuration(group, id)
    }

    /// Writes only the difference, because two processes can share the file.
    async fn write(&mut self, names: BTreeSet<String>) -> Result<(), BoxError> {
        while names != self.names {
            let (revision, mut stored) = read(&self.disk).await?;
            stored.retain(|name| !self.names.contains(name));
            stored.extend(names.iter().cloned());
            let value = serde_json::to_vec(&stored)?;
            if self.disk.swap(KEY, revision, Some(value)).await? {
                self.names.clone_from(&names);
            }
        }
        Ok(())
    }
}

async fn read(disk: &DiskStore) -> Result<(u64, BTreeSet<String>), BoxError> {
    Ok(match disk.get(KEY).await? {
        Some((revision, value)) => (revision, serde_json::from_slice(&value)?),
        None => (0, BTreeSet::new()),
    })
}
