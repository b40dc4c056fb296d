//! Exchanges the state of the fleet and the reports with the store.
//!
//! `fleet/decisions` has the state, and `fleet/reports/REPLICA` the report of a replica. Earlier releases read neither.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use portolan_core::LogLimit;
use portolan_core::internal::lock;
use tokio::time::sleep;

use super::handle::{Fleet, Known};
use super::reports::ReplicaReport;
use super::state::{FleetChange, FleetState};
use crate::driver::stores::RETRY;
use crate::replication::{BACKLOG, Link, Proposal, Replicated, StoredKey, replicate};
use crate::status::event::Event;
use crate::store::StoreError;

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

/// One exchange of the state.
struct FleetKey<'a> {
    fleet: &'a Fleet,
    known: &'a mut Known,
    unreadable: Unreadable,
    /// The revisions of the last listing.
    keys: BTreeMap<String, u64>,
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
        let result = self.exchange(&mut known, unreadable).await;
        let (error, clock) = (
            result.as_ref().err().map(ToString::to_string),
            &self.settings.clock,
        );
        let mut exchange = lock(&self.exchange);
        let link = Link::new(error.is_some(), self.settings.is_shared);
        exchange.ledger.set_link(link);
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

    async fn exchange(&self, known: &mut Known, unreadable: Unreadable) -> Result<u64, StoreError> {
        let mut state = FleetKey {
            fleet: self,
            known,
            unreadable,
            keys: BTreeMap::new(),
        };
        replicate(&mut state).await?;
        let (key, own) = (
            report_key(self.settings.replica),
            lock(&self.exchange).own.clone(),
        );
        let (expected, is_empty) = (
            state.keys.get(&key).copied(),
            own == ReplicaReport::default(),
        );
        if expected.map_or(!is_empty, |_| is_empty || own != known.own) {
            let records = &self.stores.records;
            let value = (!is_empty).then_some(&own);
            match records
                .set_value(&key, expected.unwrap_or_default(), value)
                .await?
            {
                true => known.own = own,
                // Another replica has deleted the report as expired.
                false => self.needs_sync.notify_one(),
            }
        }
        Ok(known.revision)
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
                    let mut report: ReplicaReport =
                        records.value(&key).await?.1.unwrap_or_default();
                    // In a store that no other replica uses, the report is from an earlier process.
                    let changed = self.settings.is_shared.then_some(now);
                    if changed.is_none() {
                        (report.first_step, report.votes) = (None, Vec::new());
                    }
                    lock(&self.exchange)
                        .others
                        .insert(replica, (Arc::new(report), changed));
                    known.reports.insert(replica, (revision, now));
                }
            }
        }
        Ok(())
    }
}

impl StoredKey for FleetKey<'_> {
    type State = Arc<FleetState>;

    async fn read(&mut self) -> Result<(Proposal<Self::State>, bool), StoreError> {
        let (records, known) = (&self.fleet.stores.records, &mut *self.known);
        let (revision, keys) = records.keys(PREFIX).await?;
        // A store whose revision went back has other content under the same revisions.
        if revision < known.revision {
            *known = Known::default();
        }
        (known.revision, self.keys) = (revision, keys);
        let mut is_damaged = false;
        if self.keys.get(STATE).copied().unwrap_or_default() != known.state.0 {
            let (revision, state) = records.value::<FleetState>(STATE).await?;
            is_damaged = state.is_err();
            if let (Err(problem), Unreadable::Fails) = (&state, self.unreadable) {
                return Err(StoreError::new(format!(
                    "cannot read the stored decisions of the fleet: {problem}; release the fleet to discard them"
                )));
            }
            known.state = (revision, Arc::new(state.unwrap_or_default()));
        }
        self.fleet.read_reports(known, &self.keys).await?;
        let mut exchange = lock(&self.fleet.exchange);
        exchange.is_read = true;
        let (ledger, stored) = (&mut exchange.ledger, &known.state.1);
        // If the store has lost a newer state, the proposal restores that.
        if stored.changed >= ledger.stored().changed && stored != ledger.stored() {
            ledger.rebase(Arc::clone(stored), |_| ());
        }
        if ledger.pending().len() > BACKLOG && ledger.is_alone() {
            // No other replica writes, so the result can replace the changes.
            ledger.rebase(Arc::clone(ledger.state()), Vec::clear);
        } else if ledger.pending().len() > BACKLOG {
            // The next pass repeats those that are still needed, and the groups keep their verdicts.
            use FleetChange::{Release, ReleaseQuarantines, Retry, Rollback};
            ledger.rebase(Arc::clone(ledger.stored()), |pending| {
                pending.retain(|((it, _), _)| {
                    matches!(
                        it,
                        Rollback(_) | Release(_) | ReleaseQuarantines(_) | Retry(_)
                    )
                });
            });
        }
        let proposal = ledger.propose(ledger.pending().len());
        let is_news = is_damaged || proposal.state != *stored;
        Ok((proposal, is_news))
    }

    async fn swap(&mut self, state: &Self::State) -> Result<bool, StoreError> {
        // The new revision is unknown, so the next exchange reads the value.
        let (expected, _) = std::mem::replace(&mut self.known.state, (u64::MAX, Arc::default()));
        let records = &self.fleet.stores.records;
        records.set_value(STATE, expected, Some(&**state)).await
    }

    fn accepted(&mut self, mut proposal: Proposal<Self::State>) {
        let events = std::mem::take(&mut proposal.events);
        lock(&self.fleet.exchange).ledger.accept(proposal);
        for event in events {
            tracing::info!(kind = ?event.kind, text = LogLimit::cut(&event.text), "steering event of the fleet");
        }
    }
}

impl Replicated for Arc<FleetState> {
    /// With its requester.
    type Change = (FleetChange, Option<Arc<str>>);

    fn replay(&mut self, (change, by): &Self::Change, at: SystemTime) -> Vec<Event> {
        Vec::from_iter(Self::make_mut(self).apply(change, by.as_deref(), at))
    }

    /// A rollout only advances through a shared store, because another replica may have stopped it. Operators can override that.
    fn anticipates((change, _): &Self::Change, link: Link) -> bool {
        use FleetChange::{Complete, Count, Draft, Drop, Join, Pass, Skip};
        match change {
            Draft(..) | Pass(..) | Complete(_) | Count(..) => link == Link::Alone,
            Join { .. } | Skip(_) | Drop(_) => link != Link::Works,
            _ => true,
        }
    }
}

fn report_key(replica: u64) -> String {
    format!("{REPORTS}{replica:016x}")
}
