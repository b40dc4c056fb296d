//! The model and the decisions of a group.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use portolan_core::{Generation, Resource, Snapshot};

use super::kept::Arrivals;
use super::membership::Membership;
use super::staging::{Hurry, Staging};
use super::stream::{Ended, Stream};
use super::variants::Variants;
use super::waking::Waking;
use crate::archive::{Archive, Circumstances};
use crate::compose::compose;
use crate::config::{Config, ConfigId, Target};
use crate::decisions::{DecisionChange, Decisions};
use crate::fleet::Fleet;
use crate::ledger::GroupLedger;
use crate::quarantine::{Finding, empties_backend};
use crate::replication::{Link, Proposal};
use crate::rollout::{Judge, RolloutChange};
use crate::settings::Settings;

/// A text for operators, and the time since when such a text applies.
pub(super) type Notice = Option<(String, SystemTime)>;

#[derive(Debug)]
pub(crate) struct Group {
    pub(super) settings: Arc<Settings>,
    pub(crate) fleet: Arc<Fleet>,
    pub(super) membership: Membership,
    pub(crate) archive: Archive,
    pub(super) origin: Origin,
    /// Whether the configuration of the model is still the stored one, because the gates have denied all newer ones.
    pub(super) has_stored_config: bool,
    pub(super) staging: Staging,
    /// The last generation of the cache.
    pub(crate) generation: Generation,
    /// The revision of the decisions in the store; `None` until they were read.
    pub(crate) revision: Option<u64>,
    /// Whether the disk had decisions at the start.
    has_own_decisions: bool,
    /// Whether an operator has given a command to this process.
    pub(super) is_commanded: bool,
    /// Whether the archive changed since it was written to the disk.
    pub(crate) is_unsaved: bool,
    pub(crate) store_error: Notice,
    pub(crate) disk_error: Notice,
    pub(crate) streams: BTreeMap<u64, Stream>,
    /// The last request of each polling client, by its node and subscription.
    pub(super) polls: HashMap<u64, u64>,
    pub(super) variants: Variants,
    pub(super) waking: Waking,
    pub(crate) judge: Option<Judge>,
    /// The streams that ended during the rollout, until its judge takes them.
    pub(super) ended: Vec<Ended>,
    /// The configurations before and after the rollout, and the changed resources.
    pub(super) change: Option<([ConfigId; 2], Vec<Resource>)>,
    /// The suspects that only other replicas still need, see [`corrections`](super::corrections).
    pub(super) corrected: Vec<Finding>,
    pub(super) notices: Notices,
    pub(super) arrivals: Arrivals,
    /// The last time at which the group had a stream. The epoch if it never had one.
    pub(super) last_used: SystemTime,
    /// The number of steps of the wall clock that the archive includes.
    pub(super) clock_steps: usize,
}

/// The origin of the model.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Origin {
    /// The disk, unless there is no model.
    Disk,
    /// The disk. The model source has a model, and its translation decides whether the group still exists.
    DiskUntilTranslated,
    ModelSource,
}

/// The holds that do not follow from the decisions.
#[derive(Debug, Default)]
pub(super) struct Notices {
    pub(super) lack: Notice,
    pub(super) probing: Notice,
    pub(super) small: Notice,
    /// Whether the group has been small for so long that its nodes are not just connecting.
    pub(super) stays_small: bool,
    pub(super) clash: Notice,
    /// The time after which a write counts as slow.
    pub(super) write_wait: Duration,
}

impl Group {
    pub(crate) fn new(
        mut archive: Archive,
        revision: Option<u64>,
        write_wait: Duration,
        fleet: Arc<Fleet>,
        settings: Arc<Settings>,
    ) -> Self {
        archive.types = settings.types.clone();
        // A new group has no time to move, but it must know a step back whose correction is still to come.
        let is_new = archive.model().is_none();
        let clock_steps = if is_new {
            0
        } else {
            settings.clock.step_count()
        };
        let mut group = Self {
            arrivals: Arrivals::default(),
            last_used: archive.last_use(settings.clock.time()),
            clock_steps,
            settings,
            fleet,
            membership: Membership::default(),
            has_own_decisions: archive.ledger.written().is_some()
                || archive.ledger.decisions().decided().is_some(),
            archive,
            origin: Origin::Disk,
            has_stored_config: false,
            staging: Staging::default(),
            generation: Generation::default(),
            revision,
            is_commanded: false,
            is_unsaved: false,
            store_error: None,
            disk_error: None,
            streams: BTreeMap::new(),
            polls: HashMap::new(),
            variants: Variants::default(),
            waking: Waking::default(),
            judge: None,
            ended: Vec::new(),
            change: None,
            corrected: Vec::new(),
            notices: Notices {
                write_wait,
                ..Notices::default()
            },
        };
        group.count_in_fleet();
        group
    }

    pub(crate) fn decisions(&self) -> &Decisions {
        self.archive.ledger.decisions()
    }

    /// The model as the target of a change.
    pub(crate) fn target(&self) -> Option<Target> {
        Some(self.settings.target(self.archive.model()?.id, None))
    }

    /// The configuration of all nodes except canaries.
    pub(crate) fn served(&self) -> Option<ConfigId> {
        let target = self.target()?;
        Some(self.decisions().served(target.id, target.in_steps))
    }

    /// The last model from the publisher, even if it waits for the disk.
    pub(crate) fn newest_model(&self) -> Option<&Config> {
        self.staging.newest().or_else(|| self.archive.model())
    }

    pub(crate) fn is_live(&self) -> bool {
        self.origin == Origin::ModelSource
    }

    pub(crate) fn is_restored(&self) -> bool {
        !self.is_live() && !self.is_staging() && self.archive.model().is_some()
    }

    /// Whether the replica knows whether the model is rolled back. While the store fails, its own last knowledge counts.
    pub(super) fn knows_decisions(&self) -> bool {
        let has_own = self.has_own_decisions || !self.settings.is_shared;
        self.revision.is_some() || self.is_commanded || (self.store_error.is_some() && has_own)
    }

    pub(crate) fn expect_translation(&mut self) {
        if self.is_restored() {
            self.origin = Origin::DiskUntilTranslated;
        }
    }

    /// A translation has passed the gates. Returns whether running nodes have waited for that.
    pub(crate) fn config_confirmed(&mut self) -> bool {
        std::mem::take(&mut self.has_stored_config)
    }

    pub(crate) fn keep_restored(&mut self) {
        self.has_stored_config |= self.is_restored();
        if self.origin == Origin::DiskUntilTranslated {
            self.origin = Origin::Disk;
            self.membership.parked = None;
        }
    }

    /// Takes a snapshot from the publisher. With `waits`, nodes get it after the next write.
    pub(crate) fn set_model(&mut self, snapshot: Snapshot, waits: bool) -> ConfigId {
        self.follow_clock();
        self.unpark();
        let mut model = self
            .settings
            .types
            .config(snapshot, self.settings.clock.time());
        model
            .label
            .iter()
            .for_each(|label| self.fleet.label_arrived(label));
        // After a denial, the publisher returns the restored configuration with new endpoints.
        if let Some(stored) = self
            .archive
            .model()
            .filter(|stored| self.settings.types.id(&stored.snapshot) == model.id)
        {
            model.id = stored.id;
            model.omitted = stored.omitted.clone();
        } else {
            self.has_stored_config = false;
        }
        let id = model.id;
        let is_new = self
            .archive
            .model()
            .is_none_or(|current| !current.snapshot.same_content(&model.snapshot));
        if waits && is_new {
            self.staging.add(model);
        } else {
            self.staging.discard();
            self.adopt(&model);
        }
        id
    }

    /// Starts a write. Returns its number, and the archive as it is after the newest model.
    pub(crate) fn begin_write(&mut self) -> (u64, Archive) {
        self.is_unsaved = false;
        if !self.streams.is_empty() {
            self.last_used = self.settings.clock.time();
        }
        self.archive.last_used = Some(self.last_used);
        let mut archive = self.archive.clone();
        if let Some(model) = self.staging.newest() {
            archive.add_model(model.clone(), self.circumstances(), &self.settings);
        }
        (self.staging.begin(self.settings.clock.elapsed()), archive)
    }

    pub(crate) fn is_staging(&self) -> bool {
        self.staging.newest().is_some()
    }

    pub(crate) fn is_writing(&self) -> bool {
        self.staging.waits_since().is_some()
    }

    /// A write has succeeded or failed.
    pub(crate) fn write_ended(&mut self, number: u64) {
        if let Some(model) = self.staging.ended(number, self.settings.clock.elapsed()) {
            self.adopt(&model);
        }
    }

    /// Lets models pass a slow write. Returns the time of the next call.
    pub(crate) fn hurry(&mut self) -> Option<Duration> {
        let (wait, now) = (self.notices.write_wait, self.settings.clock.elapsed());
        let current = self.archive.model().filter(|_| self.is_live()).cloned();
        match (self.staging.hurry(current.as_ref(), wait, now), current) {
            (Some(Hurry::Everything(model)), _) => self.adopt(&model),
            (Some(Hurry::Endpoints(model)), Some(mut current)) => {
                let old = &current.snapshot;
                current.snapshot = compose(old, &model.snapshot, &[old], &self.settings);
                self.adopt(&current);
            }
            _ => {}
        }
        self.staging.deadline(wait)
    }

    pub(crate) fn clear(&mut self) {
        self.archive.history.clear();
        self.archive.timeline.clear();
        self.archive.updates.0.clear();
        (self.archive.answers, self.archive.earlier) = (Vec::new(), None);
        self.membership.parked = None;
        self.staging.discard();
        (self.origin, self.variants) = (Origin::Disk, Variants::default());
    }

    pub(crate) fn command(&mut self, change: DecisionChange) {
        self.is_commanded |= !matches!(change.bare(), DecisionChange::Quarantine(_));
        let before = self.decisions().clone();
        self.decide(change);
        self.membership.is_commanded |= *self.decisions() != before;
    }

    /// An operator has given a command for the cohort of the group.
    pub(crate) fn note_command(&mut self) {
        self.is_commanded = true;
    }

    /// Whether a release would change anything.
    pub(crate) fn is_releasable(&self) -> bool {
        let (Some(target), mut next) = (self.target(), self.decisions().clone()) else {
            return false;
        };
        let events = next.apply(&DecisionChange::Release(target), self.settings.clock.time());
        let waits = !self.is_commanded && (self.is_restored() || !self.knows_decisions());
        waits || !events.is_empty() || next.denied != self.decisions().denied
    }

    /// Whether the group has decisions without a record, and should get one now.
    pub(crate) fn awaits_record(&self) -> bool {
        self.archive.ledger.is_local() && self.wants_record()
    }

    pub(super) fn decide(&mut self, change: DecisionChange) {
        self.is_unsaved |= !matches!(
            change,
            DecisionChange::Rollout(_, RolloutChange::Report(..))
        );
        self.archive.ledger.push(change, self.settings.clock.time());
    }

    /// The number of changes for the store. A model from the disk may be outdated, so it waits for the model source.
    pub(crate) fn changes(&self) -> usize {
        let pending = self.archive.ledger.pending();
        let is_due = pending
            .iter()
            .any(|(change, _)| self.is_live() || !matches!(change, DecisionChange::Model(_)));
        if is_due { pending.len() } else { 0 }
    }

    /// The store has no record, or these decisions, which refer to `copies`. Returns whether it has lost newer ones.
    pub(crate) fn read(
        &mut self,
        revision: u64,
        stored: Option<&Decisions>,
        written: SystemTime,
        copies: Vec<Config>,
    ) -> bool {
        let now = self.settings.clock.time();
        let needed = self.retired_too_early(stored);
        self.revision = Some(revision);
        if !copies.is_empty() {
            self.archive.copies.extend(copies);
            self.variants = Variants::default();
        }
        let (was_local, previous) = (self.archive.ledger.is_local(), self.decisions().base());
        // One change of the ledger does both, so that the archive keeps the replacements.
        let is_lost = self.change_ledger(|ledger| {
            let is_lost = ledger.read(stored, written, now);
            for suspect in needed {
                if ledger.decisions().retired.contains(&suspect.finding) {
                    ledger.push(DecisionChange::Restore(Box::new(suspect)), now);
                }
            }
            is_lost
        });
        self.note_corrected();
        // Another replica has created the record, and has never seen the models of this one.
        let is_adopted = was_local && stored.is_some() && !self.archive.ledger.is_local();
        let known = [self.decisions().model, self.decisions().base()];
        if let Some(model) = self
            .archive
            .model()
            .filter(|it| is_adopted && !known.contains(&Some(it.id)))
        {
            self.decide(DecisionChange::Model(
                self.settings.target(model.id, previous),
            ));
        }
        is_lost
    }

    pub(crate) fn accepted(
        &mut self,
        proposal: Proposal<Decisions>,
        is_local: bool,
        written: SystemTime,
    ) {
        let has_events = !proposal.events.is_empty();
        self.is_unsaved |= has_events;
        self.change_ledger(|ledger| ledger.accepted(proposal, is_local, written));
        // The end of a rollout can replace the last configuration with a suspect.
        if has_events && self.is_live() && self.decisions().rollout().is_none() {
            self.retire_changed_parts();
        }
    }

    /// Returns the error if it is the first one since the last success.
    pub(crate) fn set_store_error(&mut self, error: Option<String>) -> Option<String> {
        let link = Link::new(error.is_some(), self.settings.is_shared);
        self.change_ledger(|ledger| ledger.set_link(link));
        notice(&mut self.store_error, error, self.settings.clock.time())
    }

    /// Returns the error if it is the first one since the last success.
    pub(crate) fn set_disk_error(&mut self, error: Option<String>) -> Option<String> {
        notice(&mut self.disk_error, error, self.settings.clock.time())
    }

    fn change_ledger<T>(&mut self, change: impl FnOnce(&mut GroupLedger) -> T) -> T {
        // Reports of a rollout change all the time, and are of no use after a restart.
        let essence = |ledger: &GroupLedger| {
            let hour = ledger
                .written()
                .and_then(|at| at.duration_since(SystemTime::UNIX_EPOCH).ok());
            let has_models = ledger
                .pending()
                .iter()
                .any(|(change, _)| matches!(change, DecisionChange::Model(_)));
            let decisions = ledger.decisions();
            (
                decisions.decided(),
                decisions.model,
                decisions.quarantine.clone(),
                has_models,
                ledger.is_local(),
                hour.map(|age| age.as_secs() / 3600),
            )
        };
        let (before, configs) = (essence(&self.archive.ledger), self.decisions().configs());
        let result = change(&mut self.archive.ledger);
        self.archive.update_copies();
        self.is_unsaved |= before != essence(&self.archive.ledger);
        if configs != self.decisions().configs() {
            self.variants = Variants::default();
        }
        result
    }

    fn circumstances(&self) -> Circumstances {
        Circumstances {
            is_first: !self.is_live(),
            has_nodes: self.has_nodes(),
            in_steps: self.changes_in_steps(),
        }
    }

    fn adopt(&mut self, model: &Config) {
        let previous = self
            .archive
            .model()
            .filter(|previous| self.is_live() && previous.id == model.id)
            .cloned();
        if self.archive.model().is_none_or(|it| it.id != model.id) {
            self.membership.is_repeated = self.archive.history.iter().any(|it| it.id == model.id);
        }
        self.archive
            .add_model(model.clone(), self.circumstances(), &self.settings);
        self.origin = Origin::ModelSource;
        let has_quarantine = self.decisions().quarantine.fallbacks().next().is_some();
        let references = &*self.settings.references;
        match previous {
            // A backend that loses its endpoints can end a quarantine, like a change of the configuration.
            Some(previous)
                if !(has_quarantine
                    && empties_backend(&previous.snapshot, &model.snapshot, references)) =>
            {
                self.variants.model_changed(
                    &previous.snapshot,
                    &model.snapshot,
                    &self.archive,
                    &self.settings,
                );
            }
            _ => {
                self.variants = Variants::default();
                self.retire_changed_parts();
            }
        }
        if model.snapshot.is_urgent()
            && self
                .decisions()
                .rollout()
                .is_some_and(|rollout| rollout.to == model.id)
        {
            self.decide(DecisionChange::Rollout(model.id, RolloutChange::Complete));
        }
    }
}

/// Replaces the text of a notice, and keeps its start. Returns the text if the notice is new.
pub(super) fn notice(slot: &mut Notice, text: Option<String>, now: SystemTime) -> Option<String> {
    let since = slot.take().map(|(_, since)| since);
    *slot = text.clone().map(|text| (text, since.unwrap_or(now)));
    text.filter(|_| since.is_none())
}
