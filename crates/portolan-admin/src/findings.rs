//! The findings of the consistency checks in a group.

use std::fmt;
use std::sync::Arc;

use portolan_consistency::{Finding, Policy, Report};
use serde::Serialize;

use crate::type_names::type_name;

/// The number of listed advisories.
const MAX_ADVISORIES: usize = 100;

type ReadAdvisories = dyn Fn(&str) -> Arc<[Finding]> + Send + Sync;

/// Returns a group's advisories, for a control plane that checks its resources before the publish loop.
#[derive(Clone)]
pub(crate) struct AdvisorySource(pub(crate) Arc<ReadAdvisories>);

impl fmt::Debug for AdvisorySource {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("AdvisorySource").finish_non_exhaustive()
    }
}

#[derive(Debug, Default, Serialize)]
pub(crate) struct Findings {
    omitted: usize,
    /// The most severe first.
    listed: Vec<ListedFinding>,
}

#[derive(Debug, Serialize)]
struct ListedFinding {
    kind: String,
    severity: String,
    #[serde(rename = "type")]
    type_name: String,
    name: String,
    text: String,
    remedy: Option<&'static str>,
    denies: bool,
}

impl Findings {
    pub(crate) fn of(report: &Report) -> Self {
        Self {
            omitted: report.total() - report.findings().len(),
            listed: report.findings().iter().map(ListedFinding::of).collect(),
        }
    }

    pub(crate) fn of_advisories(advisories: &[Finding]) -> Self {
        let listed = advisories.iter().take(MAX_ADVISORIES);
        Self {
            omitted: advisories.len() - listed.len(),
            listed: listed.map(ListedFinding::of).collect(),
        }
    }
}

impl ListedFinding {
    fn of(finding: &Finding) -> Self {
        Self {
            kind: finding.kind().to_string(),
            severity: finding.severity().to_string(),
            type_name: type_name(finding.type_url()).into_owned(),
            name: finding.name().to_string(),
            text: finding.to_string(),
            remedy: finding.remedy(),
            denies: finding.policy() == Policy::Deny,
        }
    }
}
