//! The part of the fleet that the groups of a replica hold. Its locks come after that of a group.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::AtomicUsize;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::{Duration, SystemTime};

use portolan_core::internal::lock;
use tokio::sync::{Notify, watch};

use super::order::Order;
use super::reports::{CohortProgress, CohortReport, ReplicaReport, VoteSubject};
use super::resolver::{Labels, Past, Resolver};
use super::state::{Cohort, FleetChange, FleetState};
use super::withheld::Withheld;
use crate::clock::Boot;
use crate::configuration::ConfigId;
use crate::driver::stores::Stores;
use crate::replication::Ledger;
use crate::rollout::{EXPIRY, Rollout};
use crate::settings::Settings;
use crate::store::StoreError;

#[derive(Debug)]
pub(crate) struct Fleet {
    pub(crate) settings: Arc<Settings>,
    pub(crate) stores: Arc<Stores>,
    pub(crate) exchange: Mutex<Exchange>,
    pub(crate) view: watch::Sender<Arc<View>>,
    labels: Mutex<Labels>,
    pub(crate) progress: Mutex<BTreeMap<ConfigId, CohortProgress>>,
    /// The number of groups that would share a rollout, and the sum of their voters. Each group adds at most a quorum.
    pub(crate) sharing_groups: AtomicUsize,
    pub(crate) sharing_nodes: AtomicUsize,
    /// Orders the exchanges with the store.
    pub(super) known: tokio::sync::Mutex<Known>,
    pub(crate) needs_pass: Notify,
    pub(crate) needs_sync: Notify,
}

/// The data that passes and the store exchange.
#[derive(Debug, Default)]
pub(crate) struct Exchange {
    pub(crate) ledger: Ledger<Arc<FleetState>>,
    pub(crate) own: ReplicaReport,
    /// The reports of the other replicas, each with the time of its last change, or `None` if it is from an earlier process.
    pub(crate) others: BTreeMap<u64, (Arc<ReplicaReport>, Option<Duration>)>,
    pub(crate) is_read: bool,
    pub(crate) error: Option<(String, SystemTime)>,
}

/// The content of the store, as far as this replica has read or written it.
#[derive(Debug, Default)]
pub(super) struct Known {
    pub(super) revision: u64,
    pub(super) state: (u64, Arc<FleetState>),
    /// The revision of each other report, and the time at which it was first listed.
    pub(super) reports: BTreeMap<u64, (u64, Duration)>,
    pub(super) own: ReplicaReport,
}

/// All that a group needs to follow the fleet.
#[derive(Debug, Default, PartialEq)]
pub(crate) struct View {
    pub(crate) state: Arc<FleetState>,
    /// `None` until the first attempt to read the state has ended. An error lasts until the first success.
    pub(crate) read: Option<Result<(), String>>,
    /// For the rollback in `state`.
    pub(crate) resolver: Option<Arc<Resolver>>,
    pub(crate) withheld: Arc<Withheld>,
    /// The cohorts that some replica judges.
    pub(crate) judged: BTreeSet<ConfigId>,
    /// The votes that have a quorum across groups.
    pub(crate) quorums: BTreeMap<VoteSubject, BTreeSet<String>>,
}

impl Fleet {
    pub(crate) fn new(settings: Arc<Settings>, stores: Arc<Stores>) -> Self {
        Self {
            settings,
            stores,
            exchange: Mutex::default(),
            view: watch::Sender::default(),
            labels: Mutex::default(),
            progress: Mutex::default(),
            sharing_groups: AtomicUsize::new(0),
            sharing_nodes: AtomicUsize::new(0),
            known: tokio::sync::Mutex::default(),
            needs_pass: Notify::new(),
            needs_sync: Notify::new(),
        }
    }

    pub(crate) fn view(&self) -> Arc<View> {
        Arc::clone(&self.view.borrow())
    }

    pub(crate) fn is_read(&self) -> bool {
        self.view.borrow().read == Some(Ok(()))
    }

    /// Waits for the first attempt to read the state. Before that, no group knows whether its model is rolled back.
    pub(crate) async fn first_read(&self) -> Result<(), StoreError> {
        let mut view = self.view.subscribe();
        let view = view.wait_for(|view| view.read.is_some()).await;
        let read = view.map_err(StoreError::new)?.read.clone();
        read.unwrap_or(Ok(())).map_err(StoreError::new)
    }

    pub(crate) fn error(&self) -> Option<(String, SystemTime)> {
        lock(&self.exchange).error.clone()
    }

    pub(crate) fn label_arrived(&self, label: &str) {
        self.labels().add(label, self.settings.clock.time());
    }

    fn labels(&self) -> MutexGuard<'_, Labels> {
        let mut labels = lock(&self.labels);
        labels.follow_clock(Boot::read().time);
        labels
    }

    pub(crate) fn resolver(&self, order: Order, pasts: &[Past]) -> Resolver {
        let started = self.settings.clock.time_at(Duration::ZERO);
        Resolver::new(order, &self.labels(), started, pasts)
    }

    pub(crate) fn state(&self) -> Arc<FleetState> {
        Arc::clone(lock(&self.exchange).ledger.state())
    }

    pub(crate) fn decide(&self, change: FleetChange, requester: Option<Arc<str>>) {
        let now = self.settings.clock.time();
        lock(&self.exchange).ledger.push((change, requester), now);
        self.needs_sync.notify_one();
    }
}

impl Exchange {
    /// The reports of the other live replicas on a cohort. An outage of the store is no reason to ignore them.
    pub(crate) fn reports(&self, cohort: ConfigId, now: Duration) -> Vec<(u64, CohortReport)> {
        let is_live = |changed: Duration| self.error.is_some() || now < changed + EXPIRY;
        let live = self
            .others
            .iter()
            .filter(|(_, (_, changed))| changed.is_some_and(is_live));
        live.filter_map(|(replica, (report, _))| {
            let report = report.cohorts.iter().find(|other| other.cohort == cohort)?;
            Some((*replica, report.clone()))
        })
        .collect()
    }

    /// The rollout of a cohort with the reports of the other replicas. Those of stopped replicas only matter for their seats.
    pub(crate) fn reported(&self, cohort: &Cohort, now: Duration) -> Rollout {
        let mut rollout = cohort.rollout.clone();
        for (replica, (report, _)) in &self.others {
            let on_step = |other: &&CohortReport| {
                other.to == cohort.rollout.to && other.report.is_original_in(cohort.rollout.step)
            };
            if let Some(other) = report.cohorts.iter().find(on_step) {
                rollout.report(*replica, &other.report);
            }
        }
        for (replica, other) in self.reports(cohort.id, now) {
            if other.to == rollout.to {
                rollout.report(replica, &other.report);
            } else {
                rollout.report(replica, &other.report.outdated());
            }
        }
        rollout
    }
}
