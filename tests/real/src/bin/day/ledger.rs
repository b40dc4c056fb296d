//! Judges each response by the versions that its tenant has written.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use crate::findings::{Findings, Kind};
use crate::gateway::Setting;
use crate::tenant::{Facet, Tenant};

/// The debounce, the tenant's own slow cluster, and the 3 s that its neighbours may cost.
const LIMIT: Duration = Duration::from_secs(5);
/// No slack raises that limit above this one. A neighbour that waits for a hanging cluster gets its change 20 s after that cluster's
/// publication, and at least 16 s after its own. The day must find that on any machine.
const MAX_LIMIT: Duration = Duration::from_secs(14);
/// [`LIMIT`] for both steps of a rollout, and once more for a rollout that the canaries NACK.
const ROLLOUT_LIMIT: Duration = Duration::from_secs(15);
/// After this time, the change of a neighbour may end the wait for a cluster.
const PROTECTION: Duration = Duration::from_secs(2);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Probe {
    Root,
    Guarded,
    Handshake,
}

/// The result of a probe.
#[derive(Debug)]
pub(crate) enum Sight {
    /// The body has the name of the pod's tenant, the version of the pod, and that of the routes.
    Served(String),
    Blocked,
    Certificate(Vec<u8>),
    /// No virtual host or filter chain matched.
    Absent(String),
    Failed(String),
}

pub(crate) struct Ledger {
    pub(crate) tenants: Vec<Tenant>,
    pub(crate) findings: Findings,
    /// An exception of INV-16 applies: routes need not follow the model.
    pub(crate) held: bool,
    /// Nodes may return to an earlier configuration.
    pub(crate) reverting: bool,
    /// The time limits of earlier changes start here.
    pub(crate) resumed: Instant,
    pub(crate) probes: usize,
    /// The requests that were lost within the limit that the manual states for a slow cluster.
    pub(crate) excused: usize,
    /// The longest time for which a node served a replaced version, outside the exceptions.
    pub(crate) slowest: Duration,
    setting: Setting,
    slack: u32,
    /// The last version of each facet, by node and tenant.
    seen: BTreeMap<(usize, usize), [Option<usize>; 3]>,
}

impl Ledger {
    pub(crate) fn new(findings: Findings, setting: Setting, slack: u32) -> Self {
        Self {
            tenants: Vec::new(),
            findings,
            held: false,
            reverting: false,
            resumed: Instant::now(),
            probes: 0,
            excused: 0,
            slowest: Duration::ZERO,
            setting,
            slack,
            seen: BTreeMap::new(),
        }
    }

    pub(crate) fn limit(&self, facet: Facet) -> Duration {
        match (facet, self.setting) {
            (Facet::Routes, Setting::Rollouts) => ROLLOUT_LIMIT * self.slack,
            _ => (LIMIT * self.slack).min(MAX_LIMIT),
        }
    }

    pub(crate) fn seen(&self, node: usize, id: usize, facet: Facet) -> Option<usize> {
        self.seen.get(&(node, id))?[facet as usize]
    }

    /// The node has restarted.
    pub(crate) fn forget(&mut self, node: usize) {
        self.seen.retain(|(of, _), _| *of != node);
    }

    /// A facet whose changes before this time the node has not shown yet, although it must.
    pub(crate) fn pending(&self, node: usize, id: usize, before: Instant) -> Option<Facet> {
        let tenant = &self.tenants[id];
        let is_old = |facet| match self.seen(node, id, facet) {
            Some(version) => tenant
                .replaced(facet, version)
                .is_some_and(|at| at <= before),
            None => true,
        };
        let routes = self.seen(node, id, Facet::Routes);
        let is_served = routes.is_some_and(|version| tenant.routes[version].1.is_some());
        let is_due = |facet: &Facet| match facet {
            Facet::Routes => !self.held,
            Facet::Pod => is_served,
            Facet::Certificate => is_served && tenant.tls,
        };
        let facets = [Facet::Routes, Facet::Pod, Facet::Certificate].into_iter();
        facets
            .filter(is_due)
            .find(|facet| tenant.mistake.is_none() && is_old(*facet))
    }

    /// The probes of one node must not overlap, because their order counts.
    pub(crate) fn judge(
        &mut self,
        node: usize,
        id: usize,
        probe: Probe,
        sent: Instant,
        sight: &Sight,
    ) {
        self.probes += 1;
        let tenant = &self.tenants[id];
        let versions = match sight {
            Sight::Served(body) => served(tenant, probe, body),
            Sight::Certificate(der) => {
                let version = tenant
                    .certificates
                    .iter()
                    .position(|(_, issued)| issued.der == *der);
                version.map(|version| vec![(Facet::Certificate, version)])
            }
            Sight::Blocked => {
                let blocks = |(_, routes): &(_, Option<crate::tenant::Routes>)| {
                    routes.is_some_and(|it| it.blocked)
                };
                match tenant
                    .routes
                    .iter()
                    .rposition(blocks)
                    .filter(|_| probe == Probe::Guarded)
                {
                    // The response has no version, so the newest one that explains it counts.
                    Some(version) => {
                        return self.check_time(node, id, Facet::Routes, version, sent);
                    }
                    None => None,
                }
            }
            Sight::Absent(what) => match self.absent(node, id) {
                Some(version) => Some(vec![(Facet::Routes, version)]),
                None => return self.lost(node, id, sent, what),
            },
            Sight::Failed(what) => return self.lost(node, id, sent, what),
        };
        let Some(versions) = versions else {
            let text = format!("node {node} answers the probe {probe:?} with {sight:?}");
            return self.findings.add(Kind::Invented, &tenant.name, &text);
        };
        for (facet, version) in versions {
            self.seen.entry((node, id)).or_default()[facet as usize] = Some(version);
            self.check_time(node, id, facet, version, sent);
        }
    }

    /// The version in which the tenant does not exist, if the node may have it.
    fn absent(&self, node: usize, id: usize) -> Option<usize> {
        let tenant = &self.tenants[id];
        if tenant.current().is_none() {
            return Some(tenant.routes.len() - 1);
        }
        let has_arrived = self.seen(node, id, Facet::Routes) > Some(0) && !self.reverting;
        (tenant.routes[0].1.is_none() && !has_arrived).then_some(0)
    }

    fn check_time(&mut self, node: usize, id: usize, facet: Facet, version: usize, sent: Instant) {
        let tenant = &self.tenants[id];
        let is_exempt = tenant.mistake.is_some() || (self.held && facet == Facet::Routes);
        let Some(replaced) = tenant.replaced(facet, version).filter(|_| !is_exempt) else {
            return;
        };
        let repaired = tenant.repair.map_or(replaced, |(at, _)| at);
        let age = sent.saturating_duration_since(replaced.max(repaired).max(self.resumed));
        self.slowest = self.slowest.max(age);
        if age > self.limit(facet) {
            let text = format!(
                "node {node} has version {version} of the {facet:?} {age:.1?} after the next one"
            );
            self.findings.add(Kind::Late, &tenant.name, &text);
        }
    }

    fn lost(&mut self, node: usize, id: usize, sent: Instant, what: &str) {
        let (tenant, limit) = (&self.tenants[id], self.limit(Facet::Routes));
        let is_recovering = tenant.repair.is_some_and(|(at, version)| {
            self.seen(node, id, Facet::Routes) < Some(version)
                && sent < at.max(self.resumed) + limit
        });
        if tenant.mistake.is_some() || is_recovering {
            return;
        }
        let moved = tenant
            .moved
            .filter(|_| tenant.reserved && what.starts_with("503"));
        // On a busy machine, each cluster can need more than 2 s.
        if self.slack > 1 && moved.is_some_and(|at| (PROTECTION..limit).contains(&at.elapsed())) {
            self.excused += 1;
            return;
        }
        let kind = if moved.is_some() {
            Kind::LostInMove
        } else {
            Kind::Lost
        };
        self.findings
            .add(kind, &tenant.name, &format!("node {node}: {what}"));
    }
}

/// The versions in the response of a pod, if these routes send this request to this pod.
fn served(tenant: &Tenant, probe: Probe, body: &str) -> Option<Vec<(Facet, usize)>> {
    let (pod, version) = body
        .strip_prefix(&format!("{} ", tenant.name))?
        .split_once(' ')?;
    let (pod, version): (usize, usize) = (pod.parse().ok()?, version.parse().ok()?);
    let routes = tenant.routes.get(version)?.1?;
    let is_blocked = routes.blocked && probe == Probe::Guarded;
    (routes.backend == tenant.pods.get(pod)?.1.backend && !is_blocked)
        .then(|| vec![(Facet::Routes, version), (Facet::Pod, pod)])
}
