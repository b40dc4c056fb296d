use std::collections::BTreeMap;

use portolan_core::{References, ResourceSet, Snapshot};

use crate::archive::Archive;
use crate::compose::{compose, fill_gaps};
use crate::config::{ConfigId, STEERED};
use crate::quarantine::{Finding, withhold};
use crate::settings::Settings;

/// A snapshot for some nodes of a group.
#[derive(Clone, Debug)]
pub(super) struct Variant {
    /// The configuration that it was made from.
    pub(super) origin: ConfigId,
    /// Differs from `origin` if parts are withheld.
    pub(super) content: ConfigId,
    pub(super) snapshot: Snapshot,
}

impl Variant {
    /// Combines a configuration with the other types of the model.
    pub(super) fn new(
        origin: ConfigId,
        config: &Snapshot,
        archive: &Archive,
        references: &dyn References,
    ) -> Self {
        let snapshots = archive.configs().map(|config| &config.snapshot);
        let snapshots: Vec<_> = snapshots.chain([config]).collect();
        let snapshot = match snapshots[0].id() == config.id() {
            true => config.clone(),
            false => compose(config, snapshots[0], &snapshots[1..], references),
        };
        Self {
            origin,
            content: ConfigId::of(&snapshot),
            snapshot,
        }
    }

    /// Takes the endpoints and secrets of a new model.
    pub(super) fn update(&mut self, archive: &Archive, references: &dyn References) {
        *self = Self::new(self.origin, &self.snapshot, archive, references);
    }
}

/// The variants in use. Streams share them, and therefore their differences and encoded responses.
#[derive(Debug, Default)]
pub(super) struct Variants(Vec<(Vec<(Finding, ConfigId)>, Variant)>);

impl Variants {
    /// The variant of a configuration for a client version, or `None` if this replica does not have the configuration.
    pub(super) fn get(
        &mut self,
        id: ConfigId,
        client: &str,
        archive: &Archive,
        settings: &Settings,
    ) -> Option<Variant> {
        let suspects = archive.ledger.decisions().quarantine.0.iter();
        let suspects = suspects.filter(|suspect| suspect.applies_to(client, settings.quorum));
        let withheld: Vec<_> = suspects
            .filter_map(|suspect| Some((suspect.finding.clone(), suspect.fallback?)))
            .collect();
        let known = self
            .0
            .iter()
            .find(|(key, variant)| variant.origin == id && *key == withheld);
        if let Some((_, variant)) = known {
            return Some(variant.clone());
        }
        let model = &archive.model()?.snapshot;
        let complete = |id| {
            let stored = &archive.config(id)?.snapshot;
            Some(if ConfigId::of(stored) == id {
                stored.clone()
            } else {
                fill_gaps(stored, model)
            })
        };
        let mut config = complete(id)?;
        let mut parts = BTreeMap::<_, Vec<_>>::new();
        for (finding, fallback) in &withheld {
            if finding.part.version(&config) == Some(finding.version) {
                parts
                    .entry(*fallback)
                    .or_default()
                    .push(finding.part.clone());
            }
        }
        for (fallback, parts) in parts {
            if let Some(fallback) = complete(fallback) {
                config = withhold(&config, &fallback, parts, &*settings.references);
            }
        }
        let variant = Variant::new(id, &config, archive, &*settings.references);
        self.0.push((withheld, variant.clone()));
        Some(variant)
    }

    /// The model was `previous` before. A change of endpoints does not repeat the work on the configuration.
    pub(super) fn model_changed(
        &mut self,
        previous: &Snapshot,
        model: &Snapshot,
        archive: &Archive,
        references: &dyn References,
    ) {
        let is_same = STEERED.iter().all(|url| {
            let id = |snapshot: &Snapshot| {
                snapshot
                    .set(url)
                    .filter(|set| set.entries_len() > 0)
                    .map(ResourceSet::id)
            };
            id(previous) == id(model) && previous.label(url) == model.label(url)
        });
        self.0
            .retain(|(_, variant)| is_same && variant.content != variant.origin);
        self.0
            .iter_mut()
            .for_each(|(_, variant)| variant.update(archive, references));
    }
}
