//! Exchanges the decisions of a group with the store: read, apply the pending changes, compare and swap.

use portolan_core::LogLimit;
use tokio::time::sleep;

use super::state::{Driver, RETRY};
use crate::config::Config;
use crate::decisions::Change;
use crate::event::{Event, EventKind};
use crate::lock::lock;
use crate::store::Record;
use crate::store_error::StoreError;

/// Each conflict means that another replica made progress.
const MAX_CONFLICTS: usize = 32;

impl Driver {
    pub(super) async fn keep_synced(&self) {
        loop {
            if self.group().revision.is_some() {
                self.needs_sync.notified().await;
            }
            while self.sync().await.is_err() {
                sleep(RETRY).await;
            }
        }
    }

    pub(crate) async fn sync(&self) -> Result<(), StoreError> {
        let _syncing = self.syncing.lock().await;
        let result = self.exchange().await;
        let error = result.as_ref().err().map(ToString::to_string);
        let before = self.change(|group| std::mem::replace(&mut group.store_error, error.clone()));
        if let (None, Some(error)) = (before, error) {
            self.log_error(&error, "the decision store failed");
            self.needs_sync.notify_one();
        }
        result
    }

    async fn exchange(&self) -> Result<(), StoreError> {
        for _ in 0..MAX_CONFLICTS {
            if self.try_exchange().await? {
                return Ok(());
            }
        }
        Err(StoreError::new(
            "other replicas keep changing the decisions",
        ))
    }

    /// Returns `false` after a conflict.
    async fn try_exchange(&self) -> Result<bool, StoreError> {
        let (changes, mut known) = {
            let mut group = self.group();
            group.archive.ledger.compact();
            let changes = if group.has_changes() {
                group.archive.ledger.pending().to_vec()
            } else {
                Vec::new()
            };
            (
                changes,
                group.archive.configs().cloned().collect::<Vec<_>>(),
            )
        };
        let records = &self.stores.records;
        let (revision, record) = self.read(&mut known).await?;
        let is_damaged = record.is_err();
        let mut record = match record {
            Err(_)
                if changes
                    .iter()
                    .any(|(change, _)| matches!(change, Change::Release(_))) =>
            {
                Record::default()
            }
            // Another replica may have replaced the content since the record was read.
            Err(_) if records.read(&self.name).await?.0 != revision => return Ok(false),
            record => record?,
        };
        let before = record.decisions.clone();
        let events: Vec<_> = changes
            .iter()
            .flat_map(|(change, at)| record.decisions.apply(change, *at))
            .collect();
        let needed = record.decisions.configs();
        let find = |id: &_| known.iter().find(|config| config.id == *id).cloned();
        let copies: Vec<_> = needed.iter().filter_map(find).collect();
        if is_damaged || record.decisions != before {
            record.written = self.settings.clock.time();
            let upload = (needed != *record.configs()).then(|| copies.clone());
            if !records
                .write(&self.name, revision, &mut record, upload)
                .await?
            {
                return Ok(false);
            }
        }
        events.iter().for_each(|event| self.report(event));
        self.change(|group| group.stored(revision, record.decisions, changes.len(), copies));
        Ok(true)
    }

    /// Reads the record, and adds its configurations to `known`.
    async fn read(
        &self,
        known: &mut Vec<Config>,
    ) -> Result<(u64, Result<Record, StoreError>), StoreError> {
        let (revision, record) = self.stores.records.read(&self.name).await?;
        if let Ok(record) = &record
            && record
                .configs()
                .iter()
                .any(|id| known.iter().all(|config| config.id != *id))
        {
            match self.stores.records.download(record).await? {
                Ok(copies) => known.extend(copies),
                Err(damage) => return Ok((revision, Err(damage))),
            }
        }
        Ok((revision, record))
    }

    fn report(&self, Event { kind, text, .. }: &Event) {
        #[cfg(feature = "metrics")]
        crate::event::count(*kind);
        let is_warning = matches!(
            kind,
            EventKind::RolledBack | EventKind::RolloutFailed | EventKind::Quarantined
        );
        let limit = &self.stores.event_logs[usize::from(is_warning)];
        let Some(suppressed) = lock(limit).next_line(self.settings.clock.elapsed()) else {
            return;
        };
        let (group, text) = (LogLimit::cut(&self.name), LogLimit::cut(text));
        match is_warning {
            true => tracing::warn!(group, ?kind, text, suppressed, "steering event"),
            false => tracing::info!(group, ?kind, text, suppressed, "steering event"),
        }
    }
}
