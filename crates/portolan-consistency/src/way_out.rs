//! The line of code that lets a program publish a denied snapshot.

use portolan_core::well_known::{CLUSTER, ENDPOINT};

use crate::finding::last_field;
use crate::{Finding, FindingKind, Report};

impl Report {
    /// How a program whose resources are correct can publish them despite this finding. `None` if the program has chosen the checks
    /// that deny it, unless a declaration may be missing.
    #[doc(hidden)]
    #[must_use]
    pub fn way_out(&self, finding: &Finding) -> Option<String> {
        let kind = finding.kind();
        if kind == FindingKind::Missing && finding.target() == Some(&CLUSTER) {
            return Some(format!(
                "if this cluster is in the proxies' bootstrap, call `with_external(well_known::CLUSTER, [{:?}])`",
                finding.value()
            ));
        }
        if !self.is_by_default_checks {
            return None;
        }
        if kind == FindingKind::Missing && finding.target() == Some(&ENDPOINT) {
            return Some(format!(
                "if the cluster has no endpoints yet, add `build::assignment({:?}, [])`",
                finding.value()
            ));
        }
        let field = last_field(finding.path());
        let is_about_value = matches!(kind, FindingKind::Schema | FindingKind::Structure);
        let exception = if is_about_value && !field.is_empty() {
            format!("with_ignored_field(FindingKind::{kind:?}, {field:?})")
        } else {
            format!("with_policy(FindingKind::{kind:?}, Policy::Warn)")
        };
        Some(format!(
            "if your clients accept it, call `with_checks(Checks::default().{exception})`"
        ))
    }
}
