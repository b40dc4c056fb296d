//! Decides whether a store protects the resources of a file that is blank at the start.

use std::collections::BTreeMap;

use portolan::core::well_known::SECRET;
use portolan::core::{Name, ResourceSet, Snapshot, TypeUrl};
use portolan::steering::{ConfigId, Steering};

use super::Group;

/// The stored models of the groups that were served from a folder, until this folder is served again.
#[derive(Debug)]
pub(crate) struct StoredFolders {
    steering: Steering,
    models: BTreeMap<String, (ConfigId, Snapshot)>,
}

impl StoredFolders {
    pub(crate) fn new(steering: &Steering, snapshots: &BTreeMap<String, Snapshot>) -> Self {
        let mut models = BTreeMap::new();
        for (name, snapshot) in snapshots {
            if let Some(status) = steering.status(name) {
                models.insert(name.clone(), (status.model, snapshot.clone()));
            }
        }
        Self {
            steering: steering.clone(),
            models,
        }
    }

    /// Whether the guard would notice each loss from a blank file of this folder. It cannot see the resources that the store
    /// omits for their secrets, so the folder's other files must account for these.
    pub(super) fn protects(&self, folder: &str, group: &Group) -> bool {
        let Some((id, stored)) = self.models.get(folder) else {
            return false;
        };
        let has = |snapshot: &Snapshot, url: &TypeUrl, name: &Name| {
            snapshot.set(url).is_some_and(|set| set.contains(name))
        };
        // The id covers the content of the omitted resources of a configuration.
        let is_unchanged = self.steering.config_id(group.snapshot()) == *id;
        let may_lose_omitted = stored.sets().any(|(url, set)| {
            let is_covered = is_unchanged && self.steering.steers(url);
            !is_covered && set.pending().any(|name| !has(group.own(), url, name))
        });
        // The store does not even have the names of omitted SDS secrets, so the file may have replaced any shared one.
        let secrets = group.snapshot().set(&SECRET).into_iter();
        let may_lose_secret = secrets.flat_map(ResourceSet::iter).any(|secret| {
            !has(group.own(), &SECRET, secret.name()) && !has(stored, &SECRET, secret.name())
        });
        !may_lose_omitted && !may_lose_secret
    }

    pub(super) fn forget(&mut self, folder: &str) {
        self.models.remove(folder);
    }
}
