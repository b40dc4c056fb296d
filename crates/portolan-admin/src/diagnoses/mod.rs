//! The one record of why the nodes do not have what is in the source, or need an operator for another reason.
//!
//! The list of problems, the groups, the roles of nodes, the progress of a command and its refusal all read these records. Only this
//! module reads the problems of the publish loop and the holds of steering.

mod certificates;
mod extensions;
mod kind;
mod lines;
#[cfg(feature = "metrics")]
mod metrics;
mod unreported;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::SystemTime;

use portolan_core::LogLimit;
use portolan_server::XdsServer;
use portolan_steering::{Hold, Steering, Until};
use portolan_translator::{Cause, Problem, PublishStatus};

use self::certificates::Certificates;
use self::extensions::ExtensionDiagnoses;
pub(crate) use self::kind::DiagnosisKind;
pub(crate) use self::lines::{lines, titles};
use self::unreported::UnreportedClusters;
use crate::api::Remedy;
use crate::groups::GroupStore;

/// The number of withheld resources that a diagnosis names.
const MAX_WITHHELD: usize = 5;

#[derive(Clone, Debug)]
pub(crate) struct Diagnosis {
    pub(crate) kind: DiagnosisKind,
    /// The name in JSON and in metrics.
    pub(crate) cause: &'static str,
    /// `None` for the whole fleet.
    pub(crate) group: Option<String>,
    /// The model source at fault.
    pub(crate) source: Option<String>,
    /// It names the culprit: a file, a part, nodes or an operator.
    pub(crate) reason: String,
    pub(crate) since: SystemTime,
    remedy: Option<Remedy>,
    /// Whether endpoints and secrets are held back too. `None` if the cause does not affect them.
    frozen: Option<bool>,
    /// The first endpoints and secrets that do not pass although others do, and their number.
    withheld: (Vec<String>, usize),
}

impl Diagnosis {
    pub(crate) fn new(
        kind: DiagnosisKind,
        cause: &'static str,
        reason: &str,
        since: SystemTime,
    ) -> Self {
        Self {
            kind,
            cause,
            group: None,
            source: None,
            reason: LogLimit::cut(reason),
            since,
            remedy: None,
            frozen: None,
            withheld: (Vec::new(), 0),
        }
    }

    pub(crate) fn concerns(&self, group: &str) -> bool {
        self.group.as_deref().is_none_or(|own| own == group)
    }

    fn in_group(self, group: &str) -> Self {
        Self {
            group: Some(group.to_owned()),
            ..self
        }
    }

    fn of_problem(problem: &Problem) -> Vec<Self> {
        let cause = problem.cause;
        let name = &*problem.name;
        let kind = DiagnosisKind::of_problem(cause);
        let mut diagnosis = Self::new(kind, cause.name(), &problem.reason, problem.since);
        let is_local = matches!(cause, Cause::Repaired | Cause::PartOmitted);
        diagnosis.frozen = (!is_local).then_some(problem.withheld.is_none());
        if let Some(names) = &problem.withheld {
            let first = names.first().iter().take(MAX_WITHHELD);
            diagnosis.withheld = (first.map(ToString::to_string).collect(), names.total());
        }
        diagnosis.remedy = problem.deletion.map(|id| Remedy {
            command: "confirm".to_owned(),
            group: Some(name.to_owned()),
            id: Some(id.to_string()),
        });
        if !cause.is_in_source() {
            return vec![diagnosis.in_group(name)];
        }
        diagnosis.source = Some(name.to_owned());
        match problem.groups.as_deref() {
            None => vec![diagnosis],
            // Each group still gets its other changes.
            Some([]) => vec![Self {
                kind: DiagnosisKind::InvalidPart,
                frozen: None,
                ..diagnosis
            }],
            Some(groups) => groups
                .iter()
                .map(|group| diagnosis.clone().in_group(group))
                .collect(),
        }
    }

    fn of_hold(hold: &Hold, steering: &Steering, is_fleet_rolled_back: bool) -> Self {
        let kind = DiagnosisKind::of_hold(hold.cause);
        let mut diagnosis = Self::new(kind, hold.cause.name(), &hold.reason, hold.since);
        let is_of_store = matches!(kind, DiagnosisKind::Store | DiagnosisKind::StoreDamaged);
        diagnosis.group = (!is_of_store || !hold.group.is_empty()).then(|| hold.group.clone());
        let until = || steering.placement(&hold.group)?.until;
        // Each group gets its own command unless one decision holds them all, because another team may have rolled a group back.
        let command = match kind {
            // The correction ends such a rollback. A release would send the bad model again.
            DiagnosisKind::Rollback if until() == Some(Until::ModelChanges) => None,
            // Without a rollback of the fleet, a failed rollout holds the group. A release would repeat it in all its groups.
            DiagnosisKind::NoEarlierConfig if !is_fleet_rolled_back => None,
            DiagnosisKind::Rollback | DiagnosisKind::NoEarlierConfig => {
                Some(("release", is_fleet_rolled_back))
            }
            // During a rollback, the command sends the parts of an earlier configuration, which the source may have reverted.
            DiagnosisKind::Quarantine if until().is_none() => Some(("release-quarantine", false)),
            _ => None,
        };
        diagnosis.remedy = command.map(|(command, is_for_all)| Remedy {
            command: command.to_owned(),
            group: (!is_for_all).then(|| hold.group.clone()),
            id: None,
        });
        diagnosis
    }
}

/// The parts of a control plane that the routes read.
#[derive(Clone, Debug)]
pub(crate) struct Origins {
    pub(crate) xds: XdsServer,
    pub(crate) groups: Option<Arc<dyn GroupStore>>,
    pub(crate) publishing: Option<PublishStatus>,
    pub(crate) steering: Option<Steering>,
    certificates: Arc<Certificates>,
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
            certificates: Arc::default(),
            extensions: Arc::default(),
            unreported: Arc::default(),
        }
    }

    /// The diagnoses of this replica, ordered by kind, and then oldest first. The time grows with the groups.
    pub(crate) fn diagnoses(&self) -> Vec<Diagnosis> {
        let problems = self.publishing.iter().flat_map(PublishStatus::problems);
        let mut diagnoses: Vec<_> = problems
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
        if let Some(steering) = &self.steering {
            let is_fleet_rolled_back = steering.fleet_status().rollback.is_some();
            let holds = steering.holds().into_iter();
            diagnoses.extend(
                holds.map(|hold| Diagnosis::of_hold(&hold, steering, is_fleet_rolled_back)),
            );
        }
        diagnoses.extend(self.certificates.diagnoses(self, SystemTime::now()));
        diagnoses.extend(self.extensions.diagnoses(self));
        diagnoses.extend(self.unreported.diagnoses(self, SystemTime::now()));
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
