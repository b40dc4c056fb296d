//! The one record of why the nodes do not have what is in the source, or need an operator for another reason.
//!
//! The list of problems, the groups, the roles of nodes, the progress of a command and its refusal all read these records. Only this
//! module reads the problems of the publish loop and the holds of steering.

mod certificates;
mod diagnosis;
mod extensions;
mod kind;
mod lines;
#[cfg(feature = "metrics")]
mod metrics;
pub(crate) mod nacked_rollout;
mod no_endpoints;
mod oversized;
mod unreported;

use std::collections::{BTreeSet, HashSet};
use std::sync::Arc;
use std::time::SystemTime;

use portolan_server::XdsServer;
use portolan_steering::Steering;
use portolan_translator::{Cause, PublishStatus};

use self::certificates::Certificates;
pub(crate) use self::diagnosis::Diagnosis;
use self::extensions::ExtensionDiagnoses;
pub(crate) use self::kind::DiagnosisKind;
pub(crate) use self::lines::{lines, titles};
use self::no_endpoints::EmptyClusters;
use self::unreported::UnreportedClusters;
use crate::findings::AdvisorySource;
use crate::groups::{GroupStore, group_of};

/// The parts of a control plane that the routes read.
#[derive(Clone, Debug)]
pub(crate) struct Origins {
    pub(crate) xds: XdsServer,
    pub(crate) groups: Option<Arc<dyn GroupStore>>,
    pub(crate) publishing: Option<PublishStatus>,
    pub(crate) steering: Option<Steering>,
    pub(crate) advisories: Option<AdvisorySource>,
    certificates: Arc<Certificates>,
    empty_clusters: Arc<EmptyClusters>,
    extensions: Arc<ExtensionDiagnoses>,
    unreported: Arc<UnreportedClusters>,
}

impl Origins {
    pub(crate) fn new(xds: XdsServer) -> Self {
        Self {
            xds,
            groups: None,
            publishing: None,
            steering: None,
            advisories: None,
            certificates: Arc::default(),
            empty_clusters: Arc::default(),
            extensions: Arc::default(),
            unreported: Arc::default(),
        }
    }

    /// The diagnoses of this replica, ordered by kind, and then oldest first. The time grows with the groups.
    pub(crate) fn diagnoses(&self) -> Vec<Diagnosis> {
        let problems = self.publishing.iter().flat_map(PublishStatus::problems);
        let mut diagnoses: Vec<_> = problems
            // These are read from the server below, which may have no publish loop.
            .filter(|problem| problem.cause != Cause::SecretsRefused)
            .flat_map(|problem| Diagnosis::of_problem(&problem))
            .collect();
        // An invalid folder freezes nothing if no group of its name is served.
        let is_unserved = |name: &str| {
            (self.groups.as_ref()).is_some_and(|groups| groups.publications(name).is_none())
        };
        for diagnosis in diagnoses
            .iter_mut()
            .filter(|diagnosis| diagnosis.source.is_some())
        {
            diagnosis.frozen = diagnosis
                .frozen
                .filter(|_| !diagnosis.group.as_deref().is_some_and(is_unserved));
        }
        freeze_behind_sources(&mut diagnoses);
        drop_deserted_groups(&mut diagnoses, &self.xds);
        if let Some(steering) = &self.steering {
            let is_fleet_rolled_back = steering.fleet_status().rollback.is_some();
            let holds = steering.holds().into_iter();
            diagnoses.extend(
                holds.map(|hold| Diagnosis::of_hold(&hold, steering, is_fleet_rolled_back)),
            );
        }
        let held = diagnoses
            .iter()
            .filter_map(|diagnosis| diagnosis.group.as_deref());
        let empty_clusters = self
            .empty_clusters
            .diagnoses(self, &HashSet::from_iter(held));
        diagnoses.extend(empty_clusters);
        diagnoses.extend(self.certificates.diagnoses(self, SystemTime::now()));
        diagnoses.extend(self.extensions.diagnoses(self));
        diagnoses.extend(self.unreported.diagnoses(self, SystemTime::now()));
        diagnoses.extend(oversized::diagnoses(self.xds.status()));
        let refused = self.xds.refused_secrets().groups();
        diagnoses.extend(refused.into_iter().map(Diagnosis::of_refused_secrets));
        if let Some(since) = self.xds.expired_handshakes_since() {
            diagnoses.push(Diagnosis::new(
                DiagnosisKind::ExpiredHandshakes,
                "expired_handshakes",
                "TLS handshakes with the control plane have lately failed, because a certificate had expired",
                since,
            ));
        }
        if let Some(refused) = self.xds.refused_connections() {
            let cause = "connections_refused";
            diagnoses.push(Diagnosis::new(
                DiagnosisKind::Refused,
                cause,
                &refused.reason,
                refused.since,
            ));
        }
        diagnoses.sort_by_key(|diagnosis| (diagnosis.kind, diagnosis.since));
        diagnoses
    }
}

/// The publish loop keeps a group for a while after its last node has left. A missing group without nodes is no problem.
fn drop_deserted_groups(diagnoses: &mut Vec<Diagnosis>, xds: &XdsServer) {
    let is_missing = |diagnosis: &Diagnosis| diagnosis.kind == DiagnosisKind::NoSuchGroup;
    let missing = diagnoses.iter().filter(|diagnosis| is_missing(diagnosis));
    let mut deserted: BTreeSet<_> = missing
        .filter_map(|diagnosis| diagnosis.group.clone())
        .collect();
    if deserted.is_empty() {
        return;
    }
    for node in xds.status().nodes() {
        if let Some(group) = group_of(&node) {
            deserted.remove(group);
        }
    }
    diagnoses.retain(|diagnosis| {
        let group = diagnosis.group.as_ref();
        !(is_missing(diagnosis) && group.is_some_and(|group| deserted.contains(group)))
    });
}

/// No endpoints pass a denial while the source of the group is stuck.
fn freeze_behind_sources(diagnoses: &mut [Diagnosis]) {
    let of_sources = diagnoses
        .iter()
        .filter(|diagnosis| diagnosis.source.is_some());
    let stuck = of_sources.filter(|diagnosis| diagnosis.frozen == Some(true));
    let stuck: BTreeSet<_> = stuck.map(|diagnosis| diagnosis.group.clone()).collect();
    for diagnosis in diagnoses
        .iter_mut()
        .filter(|diagnosis| diagnosis.frozen == Some(false))
    {
        if stuck.contains(&None) || stuck.contains(&diagnosis.group) {
            (diagnosis.frozen, diagnosis.withheld) = (Some(true), (Vec::new(), 0));
        }
    }
}
