//! Exchanges the decisions of a group with the store: read, apply the pending changes, compare and swap.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::Ordering;

use portolan_core::internal::lock;
use tokio::time::sleep;

use super::state::Driver;
use crate::config::Config;
use crate::decisions::Change;
use crate::event::Event;
use crate::key;
use crate::store::{Found, Record, Upload};
use crate::store_error::StoreError;
use crate::stores::{MAX_CONFLICTS, RETRY};

impl Driver {
    pub(crate) async fn keep_synced(&self) {
        loop {
            if self.group().revision.is_some() {
                self.needs_sync.notified().await;
            }
            while self.sync().await.is_err() {
                sleep(RETRY).await;
            }
        }
    }

    /// The next exchange reads the store, even if the group had no record.
    pub(crate) fn expect_record(&self) {
        self.lacks_record.store(false, Ordering::Relaxed);
        self.needs_sync.notify_one();
    }

    pub(crate) fn has_record(&self, name: &str) -> bool {
        lock(&self.record).0 == name
    }

    /// Whether the revisions in the store differ from the one that the group has read.
    pub(crate) fn is_behind(&self, listed: &BTreeMap<String, u64>) -> bool {
        let differs = |(name, revision): &(String, u64)| listed.get(name).unwrap_or(&0) != revision;
        lock(&self.record).1.iter().any(differs)
    }

    pub(crate) async fn sync(&self) -> Result<(), StoreError> {
        let mut upload = self.syncing.lock().await;
        let result = self.exchange(&mut upload).await;
        let error = self
            .change(|group| group.set_store_error(result.as_ref().err().map(ToString::to_string)));
        if error.is_some() {
            self.needs_sync.notify_one();
        }
        self.log_error(error, "the decision store failed");
        result
    }

    async fn exchange(&self, upload: &mut Option<Upload>) -> Result<(), StoreError> {
        let fleet = Arc::clone(&self.group().fleet);
        fleet.first_read().await?;
        if self.lacks_record.load(Ordering::Relaxed) && self.settle() {
            return Ok(());
        }
        for _ in 0..MAX_CONFLICTS {
            // A listing during the exchange resets this.
            self.lacks_record.store(true, Ordering::Relaxed);
            let result = self.try_exchange(upload).await;
            if result.is_err() || !self.group().archive.ledger.is_local() {
                self.lacks_record.store(false, Ordering::Relaxed);
            }
            if result? {
                *upload = None;
                return Ok(());
            }
        }
        Err(StoreError::new(
            "other replicas keep changing the decisions",
        ))
    }

    /// Makes the pending changes final without the store. Returns `false` if the group needs a record instead.
    fn settle(&self) -> bool {
        let now = self.settings.clock.time();
        let events = self.change(|group| {
            if group.wants_record() || group.read(0, None, now, Vec::new()) {
                return None;
            }
            group.count_acks();
            let mut proposal = group.archive.ledger.propose(group.changes());
            proposal.is_local = true;
            let events = proposal.events.clone();
            group.accepted(proposal, now);
            Some(events)
        });
        events.inspect(|events| self.log_events(events)).is_some()
    }

    fn log_events(&self, events: &[Event]) {
        let now = self.settings.clock.elapsed();
        events
            .iter()
            .for_each(|event| self.stores.log_event(&self.name, event, now));
    }

    /// Returns `false` after a conflict.
    async fn try_exchange(&self, upload: &mut Option<Upload>) -> Result<bool, StoreError> {
        let (records, clock) = (&self.stores.records, &self.settings.clock);
        let (key, discards) = {
            let mut group = self.group();
            group.archive.ledger.compact(clock.time());
            let mut pending = group.archive.ledger.pending().iter();
            (
                group.archive.key,
                pending.any(|(change, _)| matches!(change.bare(), Change::Release(_))),
            )
        };
        let Found {
            name,
            revision,
            record,
            seen,
        } = records.find(&self.name, key).await?;
        *lock(&self.record) = (name.clone(), seen);
        self.check_name(&name, key);
        let is_unreadable = record.is_err();
        let mut record = record.or_else(|error| discards.then(Record::default).ok_or(error))?;
        let downloaded = self.download(&record).await?;
        let is_damaged = is_unreadable || downloaded.is_none();
        if is_damaged {
            record.forget_configs();
        }
        // The replica obeys what it has read, even if it cannot write.
        let (is_lost, proposal, copies) = self.change(|group| {
            let written = if revision == 0 {
                clock.time()
            } else {
                record.written
            };
            let is_lost = group.read(
                revision,
                Some(&record.decisions).filter(|_| revision > 0),
                written,
                downloaded.unwrap_or_default(),
            );
            // The ACKs of these nodes can outvote a new suspect, but only before they get its replacement.
            group.count_acks();
            let mut proposal = group.archive.ledger.propose(group.changes());
            proposal.is_local = revision == 0 && !is_lost && !group.wants_record();
            let needed = proposal.decisions.configs().into_iter();
            let copies: Vec<_> = needed
                .filter_map(|id| group.archive.config(id).cloned())
                .collect();
            (is_lost, proposal, copies)
        });
        let ids: BTreeSet<_> = copies.iter().map(|config| config.id).collect();
        let is_news =
            is_damaged || proposal.decisions != record.decisions || ids != *record.configs();
        if is_news && !proposal.is_local {
            if ids == *record.configs() {
                *upload = None;
            } else if upload.as_ref().is_none_or(|upload| upload.configs != ids) {
                *upload = Some(records.encode(copies).await?);
            }
            (record.decisions, record.written) = (proposal.decisions.clone(), clock.time());
            record.key = record.key.or(key);
            if !records
                .write(&name, revision, &mut record, upload.as_ref())
                .await?
            {
                return Ok(false);
            }
        } else if revision == 0 {
            record.written = clock.time();
        }
        self.warn(is_lost.then(|| {
            "the decision store had lost decisions; this replica restored them".to_owned()
        }));
        self.log_events(&proposal.events);
        self.change(|group| group.accepted(proposal, record.written));
        Ok(true)
    }

    /// The configurations of a record, unless the group has all of them. `None` if they are damaged.
    async fn download(&self, record: &Record) -> Result<Option<Vec<Config>>, StoreError> {
        let has_all = {
            let group = self.group();
            record
                .configs()
                .iter()
                .all(|id| group.archive.config(*id).is_some())
        };
        match has_all {
            true => Ok(Some(Vec::new())),
            false => self.stores.records.download(record).await,
        }
    }

    fn check_name(&self, name: &str, key: Option<u64>) {
        let plain = key::without_suffix(&self.name, key);
        if name != plain {
            let warning = self.group().name_clashes(plain);
            self.warn(warning);
        }
    }
}
