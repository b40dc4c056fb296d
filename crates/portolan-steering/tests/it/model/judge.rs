//! The properties. The judge only reads what the nodes have, and what the replicas report to an operator.

use std::collections::{BTreeMap, BTreeSet};

use portolan_core::Snapshot;
use portolan_core::well_known::SECRET;
use portolan_steering::{ConfigId, EventKind, GroupStatus, HoldCause};
use portolan_testkit::fixture;

use crate::bed::{Envoy, with};

/// The ticks of the simulation in a second.
pub(super) const SECOND: u64 = 4;
/// Longer than the deadline of the decision store.
const ENDPOINTS_WITHIN: u64 = 8 * SECOND;
/// Longer than a transition, and than the watch on a store whose revision went back.
pub(super) const SETTLED_WITHIN: u64 = 20 * SECOND;

/// A publication: a listener with a secret, its route configuration, and a cluster with endpoints. The revisions of the
/// listener and the routes only increase.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(super) struct Release {
    pub(super) listener: u32,
    pub(super) route: u32,
    pub(super) secret: u32,
    pub(super) host: u32,
    pub(super) has_bad_listener: bool,
    pub(super) has_bad_route: bool,
}

impl Release {
    pub(super) fn snapshot(&self) -> Snapshot {
        let secret = format!("s{}", self.secret);
        let listener = fixture::listener("l", "r")
            .uses_secret(&secret)
            .revision(self.listener);
        let route = fixture::route("r", ["c"]).revision(self.route);
        with(
            &Snapshot::empty(),
            [
                if self.has_bad_listener {
                    listener.bad()
                } else {
                    listener
                },
                if self.has_bad_route {
                    route.bad()
                } else {
                    route
                },
                fixture::secret(secret),
                fixture::cluster("c"),
                fixture::endpoints("c", self.host),
            ],
        )
    }

    pub(super) fn revisions(&self) -> [Option<u32>; 2] {
        [Some(self.listener), Some(self.route)]
    }

    pub(super) fn is_valid(&self) -> bool {
        !self.has_bad_listener && !self.has_bad_route
    }
}

pub(super) struct Proxy {
    pub(super) envoy: Envoy,
    pub(super) replica: usize,
    pub(super) is_connected: bool,
    /// The revision of the listener that only this node NACKs.
    pub(super) dislikes: Option<u32>,
    pub(super) record: Record,
}

impl Proxy {
    /// The revisions of the listener and the routes.
    pub(super) fn revisions(&self) -> [Option<u32>; 2] {
        let client = &self.envoy.client;
        [client.listeners().remove("l"), client.routes().remove("r")].map(|body| {
            body?
                .split(' ')
                .find_map(|word| word.strip_prefix("rev=")?.parse().ok())
        })
    }
}

/// The judge's knowledge of a node.
#[derive(Default)]
pub(super) struct Record {
    last: [Option<u32>; 2],
    /// The listeners that the node had, or that its replica reported as in use while the node ran.
    permitted: BTreeSet<u32>,
    /// The ticks for which each state has lasted.
    durations: BTreeMap<&'static str, u64>,
}

/// A replica as an operator sees it.
pub(super) struct Report {
    pub(super) status: GroupStatus,
    /// The last model from the source.
    pub(super) model: Option<Release>,
    pub(super) reaches_store: bool,
}

#[derive(Default)]
pub(super) struct Judge {
    pub(super) log: Vec<String>,
    pub(super) faults: BTreeMap<&'static str, String>,
    pub(super) tick: u64,
    pub(super) releases: BTreeMap<ConfigId, Release>,
    /// The target of the last rollback that returned `Ok` and was not released.
    pub(super) rollback: Option<Release>,
    /// Nodes may return to older revisions until this tick, because of a rollback, a NACK or a fault.
    turbulent_until: u64,
    /// The targets of the rollouts since the last one that ended.
    rolling_out: BTreeSet<ConfigId>,
}

impl Judge {
    pub(super) fn note(&mut self, text: impl std::fmt::Display) {
        self.log.push(format!(
            "{:>6.2} s  {text}",
            self.tick as f64 / SECOND as f64
        ));
    }

    pub(super) fn fault(&mut self, fault: &'static str, details: String) {
        let history = || format!("{}\ntick {}: {details}", self.log.join("\n"), self.tick);
        self.faults.entry(fault).or_insert_with(history);
    }

    pub(super) fn disturb(&mut self) {
        self.turbulent_until = self.tick + 3 * SECOND;
    }

    pub(super) fn watch_replicas(&mut self, reports: &[Option<Report>]) {
        self.tick += 1;
        let statuses = || reports.iter().flatten().map(|report| &report.status);
        let targets: Vec<_> = statuses()
            .filter_map(|status| Some(status.rollout.as_ref()?.to))
            .collect();
        if targets.is_empty() && reports.iter().all(Option::is_some) {
            self.rolling_out.clear();
        }
        self.rolling_out.extend(targets);
        let models: BTreeSet<_> = statuses().map(|status| status.model).collect();
        let is_calm = |report: &Option<Report>| {
            report.as_ref().is_some_and(
                |Report {
                     status,
                     model,
                     reaches_store,
                 }| {
                    let ended = status.events.first().map(|event| event.kind);
                    *reaches_store
                        && model.is_some_and(|model| model.is_valid())
                        && status.errors.is_empty()
                        && status.rollback.is_none()
                        && status.quarantine.is_empty()
                        && ended != Some(EventKind::RolloutFailed)
                },
            )
        };
        if models.len() > 1 || !reports.iter().all(is_calm) {
            self.disturb();
        }
    }

    pub(super) fn watch_node(&mut self, number: usize, proxy: &mut Proxy, report: Option<&Report>) {
        let now = proxy.revisions();
        let last = std::mem::replace(&mut proxy.record.last, now);
        let Some(report) = report else {
            return;
        };
        let status = &report.status;
        let details = || format!("node {number} went from {last:?} to {now:?}; {status:?}");
        let in_use = [status.model, status.served]
            .into_iter()
            .chain(self.rolling_out.iter().copied());
        let in_use: Vec<_> = in_use
            .filter_map(|id| self.releases.get(&id).copied())
            .collect();
        let has_nacks = in_use
            .iter()
            .any(|release| !release.is_valid() || proxy.dislikes == Some(release.listener));

        // No invented behaviour.
        let permitted = &mut proxy.record.permitted;
        permitted.extend(in_use.iter().map(|release| release.listener));
        if now[0].is_some_and(|listener| permitted.insert(listener)) && status.quarantine.is_empty()
        {
            self.fault(
                "a node got a listener that it never had and that is not current",
                details(),
            );
        }
        let went_back = (0..2).any(|at| now[at] < last[at]);
        if went_back && !has_nacks && self.tick > self.turbulent_until {
            self.fault("a node lost a change without a rollback", details());
        }
        // Each release has the listener, so neither a NACK nor a fault is a reason to lose it.
        if last[0].is_some() && now[0].is_none() {
            self.fault("a running node lost its listener", details());
        }
        let is_published = self
            .releases
            .values()
            .any(|release| release.revisions() == now);
        let is_complete = now.iter().all(Option::is_some);
        let is_mixed = is_complete && !is_published;
        let is_new = last.contains(&None);
        if is_mixed && is_new && !status.quarantine.is_empty() && proxy.dislikes.is_none() {
            self.fault(
                "the quarantine gave a new node a listener and routes of two configurations",
                details(),
            );
        }

        self.watch_limits(proxy, report, has_nacks, &details);
    }

    /// Convergence, visibility, and the effect of commands. Each of them may take some time.
    fn watch_limits(
        &mut self,
        proxy: &mut Proxy,
        report: &Report,
        has_nacks: bool,
        details: &dyn Fn() -> String,
    ) {
        let (
            Report {
                status,
                model,
                reaches_store,
            },
            now,
        ) = (report, proxy.record.last);
        let client = &proxy.envoy.client;
        let lacks_secret = client.missing().iter().any(|(url, _)| *url == SECRET)
            || !client.warming_listeners().is_empty();
        let has_hold = |cause| status.holds.iter().any(|hold| hold.cause == cause);
        let is_withheld = model.is_some_and(|model| model.revisions() != now) && !has_nacks;
        let is_stale = model.is_some_and(|model| {
            client
                .endpoints("c")
                .is_some_and(|host| host != format!("host={}", model.host))
        });
        let disobeys = self.rollback.is_some_and(|to| {
            to.is_valid() && proxy.dislikes != Some(to.listener) && to.revisions() != now
        });
        let is_equipped = !has_hold(HoldCause::MissingSecret);
        for (fault, is_so, limit) in [
            (
                "a node lacks the secret of its listener",
                lacks_secret && model.is_some() && is_equipped,
                5 * SECOND,
            ),
            ("endpoints did not reach a node", is_stale, ENDPOINTS_WITHIN),
            (
                "a change is withheld without a hold",
                is_withheld && status.holds.is_empty(),
                SETTLED_WITHIN,
            ),
            (
                "a rollback that returned Ok is not in effect",
                disobeys && *reaches_store && is_equipped && status.quarantine.is_empty(),
                SETTLED_WITHIN,
            ),
        ] {
            let duration = proxy.record.durations.entry(fault).or_default();
            *duration = if is_so { *duration + 1 } else { 0 };
            if *duration > limit {
                self.fault(fault, details());
            }
        }
    }
}

impl Record {
    /// The node's time limits start again, because it has another replica, or the expected state has changed.
    pub(super) fn restart_limits(&mut self) {
        self.durations.clear();
    }
}
