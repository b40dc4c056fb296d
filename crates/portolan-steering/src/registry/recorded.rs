//! Lists the groups of other replicas, so that a server can follow them without a node.
//!
//! The watch on the store only has the names and revisions of the records. The list also needs the decisions of each *unfollowed*
//! group, which is one that the publisher of this replica does not translate. A task reads these, and the query only looks them up.
//! Most programs never need the list, so the task starts with [`Groups::start_reading_records`], and then runs until the groups end.

use std::sync::{Arc, Weak};
use std::time::Duration;

use portolan_core::internal::lock;
use tokio::time::sleep;

use super::Groups;
use super::unfollowed::{ReadRecord, Reader};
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
    /// Spawns the reader, unless it runs already or there is no shared store.
    pub(crate) fn start_reading_records(self: &Arc<Self>) {
        if !self.settings.is_shared {
            return;
        }
        let mut state = lock(&self.state);
        if state.unfollowed.reader == Reader::NotStarted {
            state.unfollowed.reader = Reader::Running;
            let reader = keep_reading(Arc::downgrade(self));
            state.tasks.spawn_on(reader, &self.runtime);
        }
    }

    /// See [`Steering::recorded_groups`](crate::Steering::recorded_groups). A record that the reader lacks has had no model.
    pub(crate) fn recorded(&self, model: ConfigId) -> Option<Vec<RecordedGroup>> {
        if !self.settings.is_shared {
            return None;
        }
        let state = lock(&self.state);
        let listed = state.listed.as_ref()?;
        let mut groups = Vec::new();
        for name in listed.keys().filter(|name| !state.deserted.contains(*name)) {
            let record = state.unfollowed.records.get(name);
            groups.push(RecordedGroup {
                name: name.clone(),
                has_had_model: record.is_some_and(|record| record.has_had(model)),
            });
        }
        Some(groups)
    }

    /// One round of the reader.
    async fn read_unfollowed(&self) {
        let Some(listed) = lock(&self.state).listed.clone() else {
            return;
        };
        let is_listed = |name: &String, _: &mut ReadRecord| listed.contains_key(name);
        lock(&self.state).unfollowed.records.retain(is_listed);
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
            let record = ReadRecord {
                revision,
                decisions: record.unwrap_or_default().decisions,
            };
            let records = &mut lock(&self.state).unfollowed.records;
            records.insert(name.clone(), record);
        }
    }

    fn read_revision(&self, name: &str) -> Option<u64> {
        Some(lock(&self.state).unfollowed.records.get(name)?.revision)
    }
}

async fn keep_reading(groups: Weak<Groups>) {
    while let Some(groups) = groups.upgrade() {
        groups.read_unfollowed().await;
        drop(groups);
        sleep(READ_EVERY).await;
    }
}
