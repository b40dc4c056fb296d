//! Logs each advisory of the checks once, however many groups and publications have it.

use std::collections::{HashMap, HashSet};
use std::hash::{DefaultHasher, Hash, Hasher};
use std::sync::Arc;
use std::time::Duration;

use portolan_consistency::{Finding, Report};
use portolan_core::internal::LogLimit;

/// A `LogLimit` would drop the eleventh advisory of a first snapshot, and no later line repeats it.
const LINES_PER_MINUTE: usize = 500;

#[derive(Debug, Default)]
pub(super) struct AdvisoryLog {
    /// The number of groups that have each advisory. One that no group has is forgotten, so a repeated mistake is logged again.
    groups_by_id: HashMap<u64, usize>,
    minute: u64,
    lines_in_minute: usize,
}

/// The advisories of a group's published snapshot.
#[derive(Debug)]
pub(super) struct Noted {
    report: Arc<Report>,
    ids: HashSet<u64>,
}

impl Noted {
    /// A checker shares its list between reports until an advisory changes.
    pub(super) fn is_current(&self, report: &Report) -> bool {
        std::ptr::eq(self.report.advisories(), report.advisories())
    }
}

impl AdvisoryLog {
    /// Logs the advisories that no group has yet. [Release](Self::release) the group's previous ones afterwards.
    pub(super) fn note(&mut self, report: &Arc<Report>, group: &str, now: Duration) -> Noted {
        let minute = now.as_secs() / 60;
        if self.minute != minute {
            self.minute = minute;
            self.lines_in_minute = 0;
        }
        let mut ids = HashSet::new();
        let mut occurrences = HashMap::<u64, u64>::new();
        for advisory in report.advisories() {
            // Several routes of one virtual host can have the same mistake.
            let digest = digest_without_positions(advisory);
            let nth = occurrences.entry(digest).or_default();
            let id = digest.wrapping_add(*nth);
            *nth += 1;
            ids.insert(id);
            let groups = self.groups_by_id.entry(id).or_default();
            *groups += 1;
            if *groups == 1 {
                self.write(advisory, group);
            }
        }
        Noted {
            report: Arc::clone(report),
            ids,
        }
    }

    pub(super) fn release(&mut self, noted: &Noted) {
        for id in &noted.ids {
            if let Some(groups @ 2..) = self.groups_by_id.remove(id) {
                self.groups_by_id.insert(*id, groups - 1);
            }
        }
    }

    fn write(&mut self, advisory: &Finding, group: &str) {
        if self.lines_in_minute < LINES_PER_MINUTE {
            tracing::warn!(
                group = LogLimit::cut(group),
                finding = LogLimit::cut(advisory),
                remedy = advisory.remedy(),
                "a published setting does not work"
            );
        } else if self.lines_in_minute == LINES_PER_MINUTE {
            tracing::warn!(
                "further settings do not work, only the reports of the checks list them"
            );
        }
        self.lines_in_minute += 1;
    }
}

/// A new virtual host or filter chain moves all later ones, which must not make their advisories new.
fn digest_without_positions(advisory: &Finding) -> u64 {
    let mut hasher = DefaultHasher::new();
    advisory.name().hash(&mut hasher);
    for piece in advisory.to_string().split('[') {
        piece
            .trim_start_matches(|letter: char| letter.is_ascii_digit())
            .hash(&mut hasher);
    }
    hasher.finish()
}
