//! Exchanges the state of the fleet and the reports with the store.
//!
//! `fleet/decisions` has the state, and `fleet/reports/REPLICA` the report of a replica. Earlier releases read neither.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use portolan_core::LogLimit;
use portolan_core::internal::lock;
use tokio::time::sleep;

use super::handle::{Fleet, Known};
use super::ledger::Link;
use super::reports::ReplicaReport;
use super::state::FleetState;
use crate::store_error::StoreError;
use crate::stores::{MAX_CONFLICTS, RETRY};

const PREFIX: &str = "fleet/";
const STATE: &str = "fleet/decisions";
const REPORTS: &str = "fleet/reports/";
/// The least time between two exchanges.
const PAUSE: Duration = Duration::from_millis(50);
/// A report that has not changed for this time is deleted. Its replica writes it again if it is alive.
const REPORT_EXPIRY: Duration = Duration::from_secs(600);
/// Each restart of a replica can leave a report. Only the newest ones are read.
const MAX_REPORTS: usize = 128;

/// The handling of a state that cannot be read.
#[derive(Clone, Copy, PartialEq)]
pub(crate) enum Unreadable {
    Fails,
    IsDiscarded,
}

impl Fleet {
    pub(crate) async fn keep_synced(self: Arc<Self>) {
        loop {
            let works = match self.sync(Unreadable::Fails).await {
                Ok(revision) => tokio::select! {
                    biased;
                    () = self.needs_sync.notified() => true,
                    changed = self.stores.records.changed(revision) => changed.is_ok(),
                },
                Err(_) => false,
            };
            sleep(if works { PAUSE } else { RETRY }).await;
        }
    }

    /// Returns the revision of the store before the writes.
    pub(crate) async fn sync(&self, unreadable: Unreadable) -> Result<u64, StoreError> {
        let mut known = self.known.lock().await;
        let before = (self.state(), known.reports.clone());
        let mut result = Err(StoreError::new(
            "other replicas keep changing the decisions",
        ));
        for _ in 0..MAX_CONFLICTS {
            if let Some(ended) = self.exchange(&mut known, unreadable).await.transpose() {
                result = ended;
                break;
            }
        }
        let (error, clock) = (
            result.as_ref().err().map(ToString::to_string),
            &self.settings.clock,
        );
        let mut exchange = lock(&self.exchange);
        exchange.ledger.set_link(match error {
            None => Link::Works,
            Some(_) if self.settings.is_shared => Link::Isolated,
            Some(_) => Link::Alone,
        });
        let since = exchange.error.take().map(|(_, since)| since);
        exchange.error = error
            .clone()
            .map(|error| (error, since.unwrap_or_else(|| clock.time())));
        let is_news = since.is_some() != error.is_some()
            || *exchange.ledger.state() != before.0
            || known.reports != before.1;
        let is_read = exchange.is_read;
        drop(exchange);
        if is_news || is_read != self.is_read() {
            self.needs_pass.notify_one();
        }
        if let Some(error) = error.filter(|_| since.is_none()) {
            self.stores
                .log_error("", &error, "the decision store failed", clock.elapsed());
        }
        result
    }

    /// Returns `None` after a conflict.
    async fn exchange(
        &self,
        known: &mut Known,
        unreadable: Unreadable,
    ) -> Result<Option<u64>, StoreError> {
        let records = &self.stores.records;
        let (revision, keys) = records.keys(PREFIX).await?;
        // A store whose revision went back has other content under the same revisions.
        if revision < known.revision {
            *known = Known::default();
        }
        known.revision = revision;
        let mut is_damaged = false;
        if keys.get(STATE).copied().unwrap_or_default() != known.state.0 {
            known.state = match records.value(STATE).await? {
                (revision, Ok(state)) => (revision, state),
                (revision, Err(_)) if unreadable == Unreadable::IsDiscarded => {
                    is_damaged = true;
                    (revision, FleetState::default())
                }
                (_, Err(problem)) => {
                    return Err(StoreError::new(format!(
                        "cannot read the stored decisions of the fleet: {problem}; release the fleet to discard them"
                    )));
                }
            };
        }
        self.read_reports(known, &keys).await?;
        // The replica obeys what it has read, even if it cannot write.
        let (state, events, count) = {
            let mut exchange = lock(&self.exchange);
            exchange.is_read = true;
            exchange.ledger.read(&known.state.1);
            exchange.ledger.propose()
        };
        if is_damaged || state != known.state.1 {
            // The new revision is unknown, so the next exchange reads the value.
            let (expected, _) =
                std::mem::replace(&mut known.state, (u64::MAX, FleetState::default()));
            if !records.set_value(STATE, expected, Some(&state)).await? {
                return Ok(None);
            }
        }
        lock(&self.exchange).ledger.accepted(state, count);
        for event in events {
            tracing::info!(kind = ?event.kind, text = LogLimit::cut(&event.text), "steering event of the fleet");
        }
        let (key, own) = (
            report_key(self.settings.replica),
            lock(&self.exchange).own.clone(),
        );
        let (expected, is_empty) = (keys.get(&key).copied(), own == ReplicaReport::default());
        if expected.map_or(!is_empty, |_| is_empty || own != known.own) {
            let value = Some(&own).filter(|_| !is_empty);
            if !records
                .set_value(&key, expected.unwrap_or_default(), value)
                .await?
            {
                return Ok(None);
            }
            known.own = own;
        }
        Ok(Some(revision))
    }

    async fn read_reports(
        &self,
        known: &mut Known,
        keys: &BTreeMap<String, u64>,
    ) -> Result<(), StoreError> {
        let (records, now) = (&self.stores.records, self.settings.clock.elapsed());
        let replica = |key: &str| u64::from_str_radix(key.strip_prefix(REPORTS)?, 16).ok();
        let listed = keys
            .iter()
            .filter_map(|(key, revision)| Some((*revision, replica(key)?)));
        let mut listed: Vec<_> = listed
            .filter(|(_, it)| *it != self.settings.replica)
            .collect();
        listed.sort_unstable_by(|a, b| b.cmp(a));
        listed.truncate(MAX_REPORTS);
        let is_listed = |replica: &u64| listed.iter().any(|(_, other)| other == replica);
        known.reports.retain(|replica, _| is_listed(replica));
        lock(&self.exchange)
            .others
            .retain(|replica, _| is_listed(replica));
        for (revision, replica) in listed {
            let key = report_key(replica);
            match known.reports.get(&replica) {
                Some((read, since)) if *read == revision => {
                    if now >= *since + REPORT_EXPIRY {
                        // A store that cannot delete can still be read.
                        let _ = records
                            .set_value(&key, revision, None::<&ReplicaReport>)
                            .await;
                    }
                }
                _ => {
                    let report = records.value(&key).await?.1.unwrap_or_default();
                    lock(&self.exchange)
                        .others
                        .insert(replica, (Arc::new(report), now));
                    known.reports.insert(replica, (revision, now));
                }
            }
        }
        Ok(())
    }
}

fn report_key(replica: u64) -> String {
    format!("{REPORTS}{replica:016x}")
}
