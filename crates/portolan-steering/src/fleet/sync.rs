//! Exchanges the state of the fleet and the reports with the store.
//!
//! `fleet/decisions` has the state, and `fleet/reports/REPLICA` the report of a replica. Earlier releases read neither.
//!
//! An exchange lists these keys, and reads only the values whose revision is new. It then writes the state if changes are pending,
//! and the report of this replica if that has changed. Say two replicas propose `Pass` for the same step. The second one loses the
//! compare-and-swap, and reads again. Its change has no effect on the new state, so it writes nothing.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use portolan_core::internal::{LogLimit, lock};
use tokio::time::sleep;

use super::handle::{Fleet, Known, KnownReport, OtherReplica, Outage};
use super::reports::ReplicaReport;
use super::state::{FleetChange, FleetState, Requested};
use crate::driver::stores::RETRY;
use crate::replication::{BACKLOG, Ledger, Link, Proposal, Replicated, StoredKey, replicate};
use crate::status::event::Event;
use crate::store::StoreError;

const PREFIX: &str = "fleet/";
pub(crate) const STATE: &str = "fleet/decisions";
const REPORTS: &str = "fleet/reports/";
/// The least time between two exchanges.
const PAUSE: Duration = Duration::from_millis(50);
/// A report that has not changed for this time is deleted. Its replica writes it again if it is alive. Judges stop waiting for it much
/// earlier, after `EXPIRY`.
const REPORT_EXPIRY: Duration = Duration::from_mins(10);
/// Each restart of a replica can leave a report. Only the newest ones are read.
const MAX_REPORTS: usize = 128;

/// The handling of a state that cannot be read. Only an operator's release of the fleet discards it, because it could have a rollback.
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
        let state_before = self.state();
        let reports_before = known.reports.clone();
        let result = self.exchange(&mut known, unreadable).await;

        let clock = &self.settings.clock;
        let mut exchange = lock(&self.exchange);
        exchange
            .ledger
            .set_link(Link::new(result.is_err(), self.settings.is_shared));
        let earlier_outage = exchange.outage.take();
        if let Err(error) = &result {
            let since = earlier_outage.as_ref().map(|outage| outage.since);
            let since = since.unwrap_or_else(|| clock.time());
            let reason = error.to_string();
            exchange.outage = Some(Outage { reason, since });
        }
        let is_news = earlier_outage.is_some() != result.is_err()
            || *exchange.ledger.state() != state_before
            || known.reports != reports_before;
        let is_read = exchange.is_read;
        drop(exchange);

        // The groups wait for the first read even if the store is empty.
        let view_lacks_first_read = is_read != self.is_read();
        if is_news || view_lacks_first_read {
            self.needs_pass.notify_one();
        }
        if let Err(error) = &result
            && earlier_outage.is_none()
        {
            let text = "the decision store failed";
            self.stores
                .log_error("", &error.to_string(), text, clock.elapsed());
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
        let keys = state.keys;
        self.write_report(known, &keys).await?;
        Ok(known.revision)
    }

    /// An empty report is deleted, so that an idle replica leaves nothing in the store.
    async fn write_report(
        &self,
        known: &mut Known,
        keys: &BTreeMap<String, u64>,
    ) -> Result<(), StoreError> {
        let key = report_key(self.settings.replica);
        let own = lock(&self.exchange).own.clone();
        let is_empty = own == ReplicaReport::default();
        let revision = keys.get(&key).copied();
        let is_up_to_date = match revision {
            Some(_) => !is_empty && own == known.own,
            None => is_empty,
        };
        if is_up_to_date {
            return Ok(());
        }
        let value = if is_empty { None } else { Some(&own) };
        let records = &self.stores.records;
        let is_written = records
            .set_value(&key, revision.unwrap_or_default(), value)
            .await?;
        if is_written {
            known.own = own;
        } else {
            // Another replica has deleted the report as expired.
            self.needs_sync.notify_one();
        }
        Ok(())
    }

    async fn read_reports(
        &self,
        known: &mut Known,
        keys: &BTreeMap<String, u64>,
    ) -> Result<(), StoreError> {
        let records = &self.stores.records;
        let now = self.settings.clock.elapsed();
        let listed = newest_reports(keys, self.settings.replica);
        let is_listed = |replica: &u64| listed.iter().any(|(_, other)| other == replica);
        known.reports.retain(|replica, _| is_listed(replica));
        lock(&self.exchange)
            .others
            .retain(|replica, _| is_listed(replica));

        for (revision, replica) in listed {
            let key = report_key(replica);
            if let Some(read) = known.reports.get(&replica)
                && read.revision == revision
            {
                if now >= read.since + REPORT_EXPIRY {
                    // A store that cannot delete can still be read, so the error does not count.
                    let _ = records
                        .set_value(&key, revision, None::<&ReplicaReport>)
                        .await;
                }
                continue;
            }
            // An unreadable report counts as an empty one.
            let (_, report) = records.value::<ReplicaReport>(&key).await?;
            let mut other = OtherReplica {
                report: report.unwrap_or_default(),
                changed: Some(now),
            };
            if !self.settings.is_shared {
                // No other replica uses the store, so the report is from an earlier process. Only its slots still count.
                other.changed = None;
                other.report.first_step = None;
                other.report.votes = Vec::new();
            }
            lock(&self.exchange).others.insert(replica, other);
            let read = KnownReport {
                revision,
                since: now,
            };
            known.reports.insert(replica, read);
        }
        Ok(())
    }
}

impl FleetKey<'_> {
    /// Reads the state if its revision is new. Returns whether it was unreadable, and must be replaced.
    async fn read_state(&mut self) -> Result<bool, StoreError> {
        let listed_revision = self.keys.get(STATE).copied().unwrap_or_default();
        if listed_revision == self.known.state_revision {
            return Ok(false);
        }
        let records = &self.fleet.stores.records;
        let (revision, state) = records.value::<FleetState>(STATE).await?;
        if let Err(problem) = &state
            && self.unreadable == Unreadable::Fails
        {
            return Err(StoreError::new(format!(
                "cannot read the stored decisions of the fleet: {problem}; release the fleet to discard them"
            )));
        }
        let is_damaged = state.is_err();
        self.known.state_revision = revision;
        self.known.state = Arc::new(state.unwrap_or_default());
        Ok(is_damaged)
    }
}

impl StoredKey for FleetKey<'_> {
    type State = Arc<FleetState>;

    async fn read(&mut self) -> Result<(Proposal<Self::State>, bool), StoreError> {
        let (revision, keys) = self.fleet.stores.records.keys(PREFIX).await?;
        // A store whose revision went back has other content under the same revisions.
        if revision < self.known.revision {
            *self.known = Known::default();
        }
        self.known.revision = revision;
        self.keys = keys;
        let is_damaged = self.read_state().await?;
        self.fleet.read_reports(self.known, &self.keys).await?;

        let stored = &self.known.state;
        let mut exchange = lock(&self.fleet.exchange);
        exchange.is_read = true;
        let ledger = &mut exchange.ledger;
        // If the store has lost a newer state, the ledger keeps that, and the proposal restores it.
        let has_lost_state = stored.changed < ledger.stored().changed;
        if !has_lost_state && stored != ledger.stored() {
            let has_missed_release =
                ledger.is_isolated() && stored.released_at != ledger.stored().released_at;
            ledger.rebase(Arc::clone(stored), |pending| {
                if has_missed_release {
                    drop_released_orders(pending, stored);
                }
            });
        }
        if ledger.pending().len() > BACKLOG {
            shorten_backlog(ledger);
        }
        let proposal = ledger.propose(ledger.pending().len());
        let is_news = is_damaged || proposal.state != *stored;
        Ok((proposal, is_news))
    }

    async fn swap(&mut self, state: &Self::State) -> Result<bool, StoreError> {
        let expected = self.known.state_revision;
        // The new revision is unknown, so the next exchange reads the value.
        self.known.state_revision = u64::MAX;
        self.known.state = Arc::default();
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
    type Change = Requested;

    fn replay(&mut self, requested: &Requested, at: SystemTime) -> Vec<Event> {
        let requester = requested.requester.as_deref();
        let event = Self::make_mut(self).apply(&requested.change, requester, at);
        event.into_iter().collect()
    }

    fn anticipates(requested: &Requested, link: Link) -> bool {
        match requested.change {
            // A rollout only advances through a shared store, because another replica may have stopped it.
            FleetChange::Draft { .. }
            | FleetChange::Pass { .. }
            | FleetChange::Complete { .. }
            | FleetChange::ListNodes { .. } => link == Link::Alone,
            // The store orders these among the replicas. During an outage, a rollout must still start, and an operator can end it.
            FleetChange::Join { .. } | FleetChange::Skip(_) | FleetChange::Drop(_) => {
                link != Link::Works
            }
            // Failures and the other commands never wait.
            _ => true,
        }
    }
}

/// An operator rolls back on each replica during an outage. The later release on one of them is meant for all these orders.
fn drop_released_orders(pending: &mut [(Requested, SystemTime)], stored: &FleetState) {
    for (requested, _) in pending {
        if let FleetChange::Rollback(order) = &requested.change
            && Some(order.since()) < stored.released_at
        {
            requested.change = FleetChange::DropOrder(order.id);
        }
    }
}

/// After a long outage of the store.
fn shorten_backlog(ledger: &mut Ledger<Arc<FleetState>>) {
    if ledger.is_alone() {
        // No other replica writes, so the result can replace the changes.
        ledger.rebase(Arc::clone(ledger.state()), Vec::clear);
        return;
    }
    // The next pass repeats the other changes if they are still needed, and the groups keep their verdicts.
    ledger.rebase(Arc::clone(ledger.stored()), |pending| {
        pending.retain(|(requested, _)| is_proposed_only_once(&requested.change));
    });
}

fn is_proposed_only_once(change: &FleetChange) -> bool {
    matches!(
        change,
        FleetChange::Rollback(_)
            | FleetChange::DropOrder(_)
            | FleetChange::Release(_)
            | FleetChange::ReleaseQuarantines(_)
            | FleetChange::Retry(_)
    )
}

/// The revision and the replica of the other reports, newest first.
fn newest_reports(keys: &BTreeMap<String, u64>, own_replica: u64) -> Vec<(u64, u64)> {
    let mut listed = Vec::new();
    for (key, revision) in keys {
        if let Some(digits) = key.strip_prefix(REPORTS)
            && let Ok(replica) = u64::from_str_radix(digits, 16)
            && replica != own_replica
        {
            listed.push((*revision, replica));
        }
    }
    listed.sort_unstable();
    listed.reverse();
    listed.truncate(MAX_REPORTS);
    listed
}

fn report_key(replica: u64) -> String {
    format!("{REPORTS}{replica:016x}")
}
