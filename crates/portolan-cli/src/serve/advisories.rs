//! Passes the settings without effect from the checks of the files to the fleet page.
//!
//! The publish loop of `serve` checks only references, so its reports do not contain them.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};

use portolan::consistency::{Finding, FindingKind};
use portolan::core::internal::lock;

use crate::folders::{Folders, GroupVerdict, Scope};

/// The advisories of each folder's last valid files. Clones share them.
#[derive(Clone, Debug, Default)]
pub(super) struct Advisories(Arc<Mutex<BTreeMap<Scope, Arc<[Finding]>>>>);

impl Advisories {
    pub(super) fn update(&self, folders: &Folders, changed: &BTreeSet<Scope>) {
        let mut by_scope = lock(&self.0);
        by_scope.retain(|scope, _| folders.group(scope).is_some());
        for scope in changed {
            // An invalid folder needs an entry too, or its group would show the advisories of the shared files.
            let advisories = by_scope.entry(scope.clone()).or_default();
            if let Some(group) = folders.group(scope)
                && group.verdict() == GroupVerdict::Served
            {
                let findings = group.findings().iter();
                let found = findings.filter(|finding| finding.kind() == FindingKind::NoEffect);
                *advisories = found.cloned().collect();
            }
        }
    }

    pub(super) fn of(&self, group: &str) -> Arc<[Finding]> {
        let by_scope = lock(&self.0);
        let of_folder = by_scope.get(&Some(group.to_owned()));
        let found = of_folder.or_else(|| by_scope.get(&None));
        found.cloned().unwrap_or_default()
    }
}
