use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use portolan_core::{Name, Snapshot, TypeUrl};

use crate::finding::FindingKey;
use crate::places::add_places;
use crate::{Finding, FindingKind, Policy, Severity};

/// The findings of a check.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Report {
    shown: Vec<Finding>,
    counts: BTreeMap<FindingKind, usize>,
    denied: bool,
    /// `None` instead of an empty list.
    advisories: Option<Arc<[Finding]>>,
}

impl Report {
    /// The findings, the most severe first, then by type and name. [`Checks::with_most_shown`](crate::Checks::with_most_shown) limits their number.
    #[must_use]
    pub fn findings(&self) -> &[Finding] {
        &self.shown
    }

    /// All settings that clients ACK and that do not work, and those that gRPC cannot use, by type and name.
    /// [`Checks::all`](crate::Checks::all) looks for them.
    ///
    /// They deny nothing, and no other method of the report counts them. If [`FindingKind::NoEffect`] has a
    /// [policy](crate::Checks::with_policy), they are among the [findings](Self::findings) instead, and this list is empty.
    #[must_use]
    pub fn advisories(&self) -> &[Finding] {
        self.advisories.as_deref().unwrap_or_default()
    }

    /// The number of findings of a kind.
    #[must_use]
    pub fn count(&self, kind: FindingKind) -> usize {
        self.counts.get(&kind).copied().unwrap_or_default()
    }

    /// The number of all findings, including those beyond the limit.
    #[must_use]
    pub fn total(&self) -> usize {
        self.counts.values().sum()
    }

    /// Whether there are no findings.
    #[must_use]
    pub fn is_clean(&self) -> bool {
        self.total() == 0
    }

    /// Whether at least one finding has the policy [`Policy::Deny`]. Do not publish such a snapshot.
    #[must_use]
    pub fn is_denied(&self) -> bool {
        self.denied
    }
}

/// The most severe finding and the number of the others, in one line.
impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Some(first) = self.shown.first() else {
            return write!(f, "{} findings", self.total());
        };
        write!(f, "{first}")?;
        match self.total() {
            1 => Ok(()),
            total => write!(f, "; and {} more", total - 1),
        }
    }
}

/// The findings of the previously checked snapshot.
#[derive(Debug, Default)]
pub(crate) struct Store {
    by_severity: BTreeMap<Severity, BTreeMap<FindingKey, Finding>>,
    counts: BTreeMap<FindingKind, usize>,
    denied: usize,
    /// By resource. No list is empty.
    advisories: BTreeMap<(TypeUrl, Name), Vec<Finding>>,
    /// The reports share this copy until an advisory changes.
    listed_advisories: Option<Arc<[Finding]>>,
}

impl Store {
    pub(crate) fn put(&mut self, finding: Finding) {
        self.remove(&finding.key);
        *self.counts.entry(finding.key.kind).or_default() += 1;
        self.denied += usize::from(finding.policy == Policy::Deny);
        let alike = self.by_severity.entry(finding.severity).or_default();
        alike.insert(finding.key.clone(), finding);
    }

    pub(crate) fn remove(&mut self, key: &FindingKey) {
        let mut stores = self.by_severity.values_mut();
        if let Some(finding) = stores.find_map(|findings| findings.remove(key))
            && let Some(count) = self.counts.get_mut(&key.kind)
        {
            *count -= 1;
            self.denied -= usize::from(finding.policy == Policy::Deny);
        }
    }

    #[cfg(feature = "schema")]
    pub(crate) fn set_advisories(&mut self, resource: (TypeUrl, Name), advisories: Vec<Finding>) {
        if self.advisories.remove(&resource).unwrap_or_default() != advisories {
            self.listed_advisories = None;
        }
        if !advisories.is_empty() {
            self.advisories.insert(resource, advisories);
        }
    }

    /// Removes all findings of a resource except cycles and settings without effect, which involve other resources too.
    pub(crate) fn forget(&mut self, type_url: &TypeUrl, name: &Name) {
        if self.by_severity.values().all(BTreeMap::is_empty) {
            return;
        }
        for kind in FindingKind::ALL.into_iter().chain([FindingKind::Shadowed]) {
            if kind != FindingKind::Cycle {
                self.remove_of(type_url, Some(name), kind);
            }
        }
    }

    /// Removes the findings of one kind of a resource.
    pub(crate) fn remove_of(&mut self, type_url: &TypeUrl, name: Option<&Name>, kind: FindingKind) {
        let Some(name) = name else {
            return;
        };
        let first = FindingKey {
            type_url: type_url.clone(),
            name: name.clone(),
            kind,
            value: String::new(),
            target: None,
            nth: 0,
        };
        let is_its =
            |key: &&FindingKey| (&key.type_url, &key.name, key.kind) == (type_url, name, kind);
        let all = self.by_severity.values().flat_map(|findings| {
            let behind = findings.range(&first..).map(|(key, _)| key);
            behind.take_while(is_its)
        });
        for key in all.cloned().collect::<Vec<_>>() {
            self.remove(&key);
        }
    }

    /// `checked` is the snapshot that the findings are about.
    pub(crate) fn report(&mut self, most_shown: usize, checked: &Snapshot) -> Report {
        self.add_places(most_shown, checked);
        if self.listed_advisories.is_none() && !self.advisories.is_empty() {
            self.listed_advisories = Some(self.advisories.values().flatten().cloned().collect());
        }
        let findings = self.by_severity.values().rev().flat_map(BTreeMap::values);
        let counts = self.counts.iter().filter(|(_, count)| **count > 0);
        let counts: BTreeMap<_, _> = counts.map(|(kind, count)| (*kind, *count)).collect();
        Report {
            shown: findings.take(most_shown).cloned().collect(),
            denied: self.denied > 0,
            counts,
            advisories: self.listed_advisories.clone(),
        }
    }

    /// The places of a stored finding stay valid, because a change of its resource removes it.
    fn add_places(&mut self, most_shown: usize, checked: &Snapshot) {
        let by_severity = self.by_severity.values_mut().rev();
        let shown = by_severity.flat_map(BTreeMap::values_mut).take(most_shown);
        let mut new = Vec::from_iter(shown.filter(|finding| finding.needs_places()));
        add_places(&mut new, checked);
    }
}
