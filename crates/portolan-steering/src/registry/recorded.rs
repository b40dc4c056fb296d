//! Lists the groups of other replicas, so that a server can follow them without a node.

use std::sync::{Arc, Weak};
use std::time::Duration;

use portolan_core::internal::lock;
use tokio::time::sleep;

use super::Groups;
use crate::configuration::ConfigId;

const READ_EVERY: Duration = Duration::from_secs(1);

/// A group with a record in the shared store.
#[derive(Debug)]
#[non_exhaustive]
pub struct RecordedGroup {
    /// The name of the group.
    pub name: String,
    /// Whether the record has had the model of the query. Only known while the publisher does not translate the group.
    pub has_had_model: bool,
}

impl Groups {
    /// See [`Steering::recorded_groups`](crate::Steering::recorded_groups).
    pub(crate) fn recorded(self: &Arc<Self>, model: ConfigId) -> Option<Vec<RecordedGroup>> {
        if !self.settings.is_shared {
            return None;
        }
        let state = &mut *lock(&self.state);
        if state.unfollowed.is_none() {
            state
                .tasks
                .spawn_on(keep_reading(Arc::downgrade(self)), &self.runtime);
        }
        let unfollowed = state.unfollowed.get_or_insert_default();
        let listed = state.listed.as_ref()?;
        unfollowed.retain(|name, _| listed.contains_key(name));
        let mut groups = Vec::new();
        for name in listed.keys().filter(|name| !state.deserted.contains(*name)) {
            let has_had_model = unfollowed.get(name).is_some_and(|(_, decisions)| {
                decisions.model == Some(model) || decisions.history.has_had(model)
            });
            groups.push(RecordedGroup {
                name: name.clone(),
                has_had_model,
            });
        }
        Some(groups)
    }

    async fn read_unfollowed(&self) {
        let listed = lock(&self.state).listed.clone().unwrap_or_default();
        for (name, revision) in listed.iter() {
            let is_followed = self
                .get(name)
                .is_some_and(|driver| driver.group().is_live());
            if is_followed || self.read_revision(name) == Some(*revision) {
                continue;
            }
            // The watch reports a store that fails.
            let Ok((revision, record)) = self.stores.records.read(name).await else {
                return;
            };
            let decisions = record.unwrap_or_default().decisions;
            lock(&self.state)
                .unfollowed
                .get_or_insert_default()
                .insert(name.clone(), (revision, decisions));
        }
    }

    fn read_revision(&self, name: &str) -> Option<u64> {
        Some(lock(&self.state).unfollowed.as_ref()?.get(name)?.0)
    }
}

async fn keep_reading(groups: Weak<Groups>) {
    while let Some(groups) = groups.upgrade() {
        groups.read_unfollowed().await;
        drop(groups);
        sleep(READ_EVERY).await;
    }
}
