use std::collections::BTreeSet;
use std::time::Duration;

use portolan_core::{Snapshot, TypeUrl};

use super::variants::Variant;
use crate::archive::Archive;
use crate::config::{STEERED, set_of};
use crate::quarantine::{Part, Progress, Search, withhold};
use crate::settings::Settings;

/// A search on one stream.
#[derive(Debug)]
pub(super) struct Probe {
    pub(super) search: Search,
    pub(super) progress: Progress,
    pub(super) url: TypeUrl,
    /// The variant that the stream gets after the search.
    pub(super) assigned: Variant,
    pub(super) fallback: Snapshot,
    /// Changes of other NACKed types, which no probe contains. A transition removes no cluster while the client NACKs them.
    pub(super) postponed: Vec<Part>,
    pub(super) began: Duration,
    /// The current probe.
    pub(super) variant: Option<Variant>,
}

impl Probe {
    /// The snapshot for the stream. Changes pass during a search, but one of a withheld part ends it.
    pub(super) fn variant(
        &mut self,
        assigned: &Variant,
        archive: &Archive,
        settings: &Settings,
    ) -> Option<Variant> {
        let references = &*settings.references;
        let before = std::mem::replace(&mut self.assigned, assigned.clone());
        if before.content != assigned.content {
            self.config_changed(&before.snapshot, &assigned.snapshot);
        } else if before.snapshot.id() != assigned.snapshot.id()
            && let Some(variant) = &mut self.variant
        {
            variant.update(archive, references);
        }
        if self.variant.is_none() && self.progress != Progress::Failed {
            let config = withhold(
                &assigned.snapshot,
                &self.fallback,
                self.withheld(),
                references,
            );
            self.variant = Some(Variant::new(assigned.origin, &config, archive, references));
        }
        self.variant.clone()
    }

    fn withheld(&self) -> Vec<Part> {
        [self.search.withheld(), self.postponed.clone()].concat()
    }

    fn config_changed(&mut self, old: &Snapshot, new: &Snapshot) {
        let changed = |url, from, to| Part::changed(&set_of(to, url), &set_of(from, url));
        let replaced: BTreeSet<_> = STEERED
            .iter()
            .flat_map(|url| changed(url, new, old))
            .collect();
        if self.withheld().iter().any(|part| replaced.contains(part)) {
            self.progress = Progress::Failed;
        }
        self.search.add(changed(&self.url, old, new));
        self.variant = None;
    }
}
