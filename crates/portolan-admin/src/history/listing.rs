//! Lists a history in the order of events, so that each entry is compared with the configuration that it replaced.

use std::time::SystemTime;

use portolan_cache::PastPublication;
use portolan_steering::ConfigId;
use portolan_steering::internal::ModelChange;

use super::difference::{self, ChangedResource};
use super::nodes::GroupNodes;
use super::{Entry, History, Types};
use crate::api::{BaseJson, ChangeCounts, ConfigurationJson, ConfigurationNodes};
use crate::groups::label;

/// The number of changed resources that an entry names.
const MAX_NAMED: usize = 2;

pub(super) struct Row<'a> {
    pub(super) entry: &'a Entry,
    /// `None` if the source of this replica never had the configuration, or if it is only stored because it is served.
    change: Option<&'a ModelChange>,
    is_repeated: bool,
}

impl History {
    /// One entry for each change, newest first.
    pub(super) fn listing(&self, nodes: &GroupNodes) -> Vec<ConfigurationJson> {
        let rows = self.rows();
        let mut listing = Vec::new();
        for (position, row) in rows.iter().enumerate() {
            let mut json = row.json(nodes);
            if let Some(old) = self.replaced_entry(row, rows.get(position + 1)) {
                let edit = row.entry.compared_with(old);
                json.replaced = Some(edit.id);
                json.changes = Some(edit.changes);
                json.first_changes = edit.first_changes;
            }
            let base = self.base(&rows, position);
            let base = base.filter(|base| Some(base.json.id) != json.replaced);
            json.base = base.map(|base| row.entry.compared_with(base));
            listing.push(json);
        }
        listing
    }

    /// The entries in their order, and between them the earlier changes to the same configurations. `changes` is oldest first.
    ///
    /// `entries` starts with the local model, even if this replica lags and others are newer. The earlier local models follow, by their
    /// last change, newest first. Steering inserts those of other replicas by the shared history, and appends the served one if it is
    /// missing. `since` is therefore not monotonic. `replaced_entry`, `base.rs` and `nack_origin.rs` take a later row for an earlier
    /// event, so another order changes the differences and the change that is blamed for a NACK.
    pub(super) fn rows(&self) -> Vec<Row<'_>> {
        let mut rows = Vec::new();
        let mut unlisted = &self.changes[..];
        for entry in &self.entries {
            let mut last_change = None;
            if let Some(last) = unlisted
                .iter()
                .rposition(|change| change.config == entry.json.id)
            {
                rows.extend(self.repeated_rows(&unlisted[last + 1..]));
                last_change = Some(&unlisted[last]);
                unlisted = &unlisted[..last];
            }
            // A configuration without a change is older than all changes, unless it came from another replica.
            let is_oldest = self
                .entries
                .last()
                .is_some_and(|oldest| oldest.json.id == entry.json.id);
            if last_change.is_none() && is_oldest {
                let older = unlisted
                    .iter()
                    .take_while(|change| change.at < entry.json.since)
                    .count();
                rows.extend(self.repeated_rows(&unlisted[older..]));
                unlisted = &unlisted[..older];
            }
            rows.push(Row {
                entry,
                change: last_change,
                is_repeated: false,
            });
        }
        rows.extend(self.repeated_rows(unlisted));
        rows
    }

    fn repeated_rows<'a>(&'a self, changes: &'a [ModelChange]) -> impl Iterator<Item = Row<'a>> {
        changes.iter().rev().filter_map(|change| {
            Some(Row {
                entry: self.entry(change.config)?,
                change: Some(change),
                is_repeated: true,
            })
        })
    }

    /// `None` if it is no longer stored. A comparison with an older one would blame this row for other changes.
    pub(super) fn replaced_entry<'a>(
        &'a self,
        row: &Row<'_>,
        below: Option<&Row<'a>>,
    ) -> Option<&'a Entry> {
        let Some(replaced) = row.change.and_then(|change| change.replaced) else {
            return Some(below?.entry);
        };
        let replaced = self.entry(replaced)?;
        match below {
            // The nodes had the configuration of another replica in between.
            Some(below)
                if below.change.is_none() && below.entry.json.since > replaced.json.since =>
            {
                Some(below.entry)
            }
            _ => Some(replaced),
        }
    }
}

impl Entry {
    fn compared_with(&self, old: &Self) -> BaseJson {
        let types = Types::Configuration(self.steering.as_ref());
        let changes = difference::changes(&old.snapshot, &self.snapshot, types);
        let named = changes.iter().take(MAX_NAMED);
        BaseJson {
            id: old.json.id,
            changes: ChangeCounts::of(&changes),
            first_changes: named.map(ChangedResource::title).collect(),
        }
    }
}

impl Row<'_> {
    /// The time at which the model changed to the configuration.
    pub(super) fn since(&self) -> SystemTime {
        match self.change {
            Some(change) if self.is_repeated => change.at,
            _ => self.entry.json.since,
        }
    }

    fn json(&self, nodes: &GroupNodes) -> ConfigurationJson {
        let newest = self.entry.json.clone();
        match self.change {
            Some(change) if self.is_repeated => ConfigurationJson {
                since: change.at,
                label: change.label.clone(),
                repeated: true,
                publication: None,
                model: false,
                served: false,
                on_canaries: false,
                overtaken: false,
                denied: false,
                nodes: Some(ConfigurationNodes::default()),
                ..newest
            },
            _ => ConfigurationJson {
                nodes: Some(nodes.of(newest.id)),
                ..newest
            },
        }
    }
}

/// The changes of a group without steering. Both lists are oldest first.
pub(super) fn published_changes(published: &[PastPublication]) -> Vec<ModelChange> {
    let mut changes = Vec::<ModelChange>::new();
    for past in published {
        let config = ConfigId::of(past.snapshot());
        let replaced = changes.last().map(|last| last.config);
        if replaced != Some(config) {
            changes.push(ModelChange {
                config,
                replaced,
                at: past.published().unwrap_or(SystemTime::UNIX_EPOCH),
                label: label(past.snapshot()),
            });
        }
    }
    changes
}
