//! The model, the decisions and the streams of a group.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::task::Waker;

use portolan_core::{Coverage, Snapshot, TurnEnd};

use super::stream::Stream;
use super::variants::{Variant, Variants};
use crate::archive::Archive;
use crate::config::{Config, ConfigId, Target};
use crate::decisions::{Change, Decisions};
use crate::rollout::Judge;
use crate::settings::Settings;

/// The number of ACKed snapshots from which the search of a new stream can start.
const MAX_ACKED: usize = 4;

#[derive(Debug)]
pub(crate) struct Group {
    pub(super) settings: Arc<Settings>,
    pub(crate) archive: Archive,
    pub(crate) streams: BTreeMap<u64, Stream>,
    /// Whether the model is from the source, and not from the disk.
    pub(crate) is_live: bool,
    /// The revision of the decisions in the store; `None` until they were read.
    pub(crate) revision: Option<u64>,
    /// Whether the archive changed since it was written to the disk.
    pub(crate) is_unsaved: bool,
    pub(crate) store_error: Option<String>,
    pub(crate) disk_error: Option<String>,
    pub(crate) judge: Option<Judge>,
    pub(super) variants: Variants,
    /// The last configurations that any client ACKed, newest first.
    pub(super) acked: Vec<(ConfigId, Snapshot)>,
}

impl Group {
    pub(crate) fn new(archive: Archive, revision: Option<u64>, settings: Arc<Settings>) -> Self {
        Self {
            settings,
            archive,
            streams: BTreeMap::new(),
            is_live: false,
            revision,
            is_unsaved: false,
            store_error: None,
            disk_error: None,
            judge: None,
            variants: Variants::default(),
            acked: Vec::new(),
        }
    }

    pub(crate) fn decisions(&self) -> &Decisions {
        self.archive.ledger.decisions()
    }

    /// The model as the target of a change.
    pub(crate) fn target(&self) -> Option<Target> {
        Some(Target {
            id: self.archive.model()?.id,
            previous: None,
            in_steps: self.settings.plan.is_some(),
        })
    }

    /// The configuration of all nodes except canaries.
    pub(crate) fn served(&self) -> Option<ConfigId> {
        let target = self.target()?;
        Some(self.decisions().served(target.id, target.in_steps))
    }

    /// The snapshot for the cache.
    pub(crate) fn snapshot(&mut self) -> Option<Snapshot> {
        let variant = self
            .variants
            .get(self.served()?, "", &self.archive, &self.settings)?;
        Some(variant.snapshot)
    }

    /// Whether this replica may know less than its clients or the other replicas.
    pub(crate) fn is_provisional(&self) -> bool {
        !self.is_live || self.revision.is_none()
    }

    /// Whether the group has changes for the store. A model from the disk may be outdated, so it waits for the source.
    pub(crate) fn has_changes(&self) -> bool {
        let mut pending = self.archive.ledger.pending().iter();
        pending.any(|(change, _)| self.is_live || !matches!(change, Change::Model(_)))
    }

    pub(crate) fn set_model(&mut self, model: &Config) {
        let previous = self
            .archive
            .model()
            .cloned()
            .filter(|previous| self.is_live && previous.id == model.id);
        self.archive
            .add_model(model.clone(), !self.is_live, &self.settings);
        self.is_live = true;
        match previous {
            Some(previous) => self.variants.model_changed(
                &previous.snapshot,
                &model.snapshot,
                &self.archive,
                &*self.settings.references,
            ),
            None => {
                self.variants = Variants::default();
                self.release_changed_parts();
            }
        }
    }

    pub(crate) fn clear(&mut self) {
        self.archive.history.clear();
        self.is_live = false;
    }

    pub(crate) fn decide(&mut self, change: Change) {
        self.archive.ledger.push(change, self.settings.clock.time());
        self.is_unsaved = true;
    }

    /// The store has these decisions, which include the first `count` pending changes and refer to `copies`.
    pub(crate) fn stored(
        &mut self,
        revision: u64,
        decisions: Decisions,
        count: usize,
        copies: Vec<Config>,
    ) {
        let before = self.decisions().clone();
        self.revision = Some(revision);
        self.archive.ledger.stored(decisions, count);
        self.archive.copies.extend(copies);
        self.archive.update_copies();
        self.is_unsaved |= count > 0 || before != *self.decisions();
        if before.configs() != self.decisions().configs() {
            self.variants = Variants::default();
        }
        // The end of a rollout can replace the last configuration with a suspect.
        if count > 0 && self.is_live && self.decisions().rollout().is_none() {
            self.release_changed_parts();
        }
        if before.quarantine != self.decisions().quarantine {
            self.count_acks();
        }
    }

    /// The snapshot for a stream.
    pub(crate) fn load(&mut self, id: u64) -> Option<Snapshot> {
        let variant = self.variant(id)?;
        let snapshot = variant.snapshot.clone();
        let is_provisional = self.is_provisional();
        let stream = self.streams.get_mut(&id)?;
        if !is_provisional {
            stream.load(variant);
            return Some(snapshot);
        }
        // The client may have newer resources of the types that it has not requested yet.
        let mut requested = Snapshot::builder();
        requested.set_coverage(Coverage::only([]));
        for url in stream.types.keys() {
            if let Some(set) = snapshot.set(url) {
                requested.put_set(url, set.clone()).ok()?;
            }
        }
        Some(requested.build())
    }

    /// Whether the stream has loaded the model, except for quarantined parts.
    pub(crate) fn has_model(&self, id: u64) -> bool {
        let stream = self
            .streams
            .get(&id)
            .filter(|stream| stream.probe.is_none());
        let loaded = stream.and_then(|stream| stream.loaded.as_ref());
        loaded
            .zip(self.archive.model())
            .is_some_and(|(loaded, model)| loaded.origin == model.id)
    }

    /// Returns whether the driver has work because of the turn.
    pub(crate) fn turn_ended(&mut self, id: u64, turn: &TurnEnd<'_>) -> bool {
        let has_new_sets = self.archive.add_sent(turn.permitted);
        self.is_unsaved |= has_new_sets;
        let Some(stream) = self.streams.get_mut(&id) else {
            return false;
        };
        let Some(is_nacking) = stream
            .turn_ended(turn)
            .map(|answer| !answer.nacked.is_empty())
        else {
            return has_new_sets;
        };
        let content = stream.loaded.as_ref().map(|loaded| loaded.content);
        let is_acked = stream
            .acked
            .as_ref()
            .is_some_and(|acked| acked.id() == turn.loaded.id());
        if let Some(content) =
            content.filter(|_| is_acked && stream.probe.is_none() && self.settings.quarantines)
        {
            self.acked.retain(|(other, _)| *other != content);
            self.acked.insert(0, (content, turn.loaded.clone()));
            self.acked.truncate(MAX_ACKED);
        }
        let needs_search = self.settings.quarantines && is_nacking && stream.searched != content;
        has_new_sets || needs_search || stream.probe.is_some()
    }

    /// The streams that need another snapshot than they loaded. The cache only wakes streams after its own changes.
    pub(crate) fn outdated(&mut self) -> Vec<Waker> {
        let mut wakers = Vec::new();
        for id in self.stream_ids() {
            let (variant, stream) = (self.variant(id), &self.streams[&id]);
            let value = |variant: &Variant| variant.snapshot.id();
            if variant.is_some() && variant.as_ref().map(value) != stream.loaded.as_ref().map(value)
            {
                wakers.push(stream.waker.clone());
            }
        }
        wakers
    }

    /// Whether a rollout or a search depends on the time.
    pub(crate) fn is_active(&self) -> bool {
        self.decisions().rollout().is_some()
            || self.streams.values().any(|stream| stream.probe.is_some())
    }

    pub(super) fn stream_ids(&self) -> Vec<u64> {
        self.streams.keys().copied().collect()
    }

    pub(super) fn variant(&mut self, id: u64) -> Option<Variant> {
        let assigned = self.assigned(id)?;
        let probe = self.streams.get_mut(&id)?.probe.as_mut();
        let probe = probe.and_then(|probe| probe.variant(&assigned, &self.archive, &self.settings));
        Some(probe.unwrap_or(assigned))
    }

    /// The variant that the decisions assign to a stream.
    pub(super) fn assigned(&mut self, id: u64) -> Option<Variant> {
        let stream = self.streams.get(&id)?;
        // The model may be rolled back, so it waits for the first attempt to read the decisions.
        let is_reading = self.is_live && self.store_error.is_none();
        if self.is_provisional() && (stream.is_resumed || is_reading) {
            return None;
        }
        let rollout = self
            .decisions()
            .rollout()
            .filter(|_| self.is_canary(stream));
        let canary = rollout
            .map(|rollout| rollout.to)
            .filter(|to| self.archive.config(*to).is_some());
        let config = canary.or_else(|| self.served())?;
        self.variants
            .get(config, &stream.client, &self.archive, &self.settings)
    }
}
