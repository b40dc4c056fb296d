//! The settings without effect in each group's published snapshot.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use portolan_consistency::Report;
use portolan_core::GroupKey;
use portolan_core::internal::lock;

use crate::{Outcome, PublishReport};

/// Kept apart from the problems, which the loop scans: every group of a healthy fleet can have an advisory.
#[derive(Debug)]
pub(super) struct Advisories<G>(Mutex<BTreeMap<G, GroupAdvisories>>);

#[derive(Debug)]
struct GroupAdvisories {
    name: Arc<str>,
    report: Arc<Report>,
}

impl<G: GroupKey> Advisories<G> {
    pub(super) fn new() -> Self {
        Self(Mutex::default())
    }

    /// Shares the report, so the cost does not depend on the number of advisories.
    pub(super) fn reported(&self, group: &G, report: &PublishReport, name: impl Fn() -> Arc<str>) {
        if matches!(report.outcome, Outcome::NoSuchGroup) {
            return self.forget(group);
        }
        let Some(checked) = report.findings.as_ref().filter(|_| report.is_current()) else {
            return;
        };
        if checked.advisories().is_empty() {
            return self.forget(group);
        }
        let entry = GroupAdvisories {
            name: name(),
            report: Arc::clone(checked),
        };
        lock(&self.0).insert(group.clone(), entry);
    }

    pub(super) fn forget(&self, group: &G) {
        lock(&self.0).remove(group);
    }

    pub(super) fn of(&self, name: &str) -> Option<Arc<Report>> {
        let groups = lock(&self.0);
        let entry = groups.values().find(|entry| *entry.name == *name)?;
        Some(Arc::clone(&entry.report))
    }
}
