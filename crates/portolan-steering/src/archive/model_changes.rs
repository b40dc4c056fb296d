//! The order in which the model has changed.
//!
//! The source has `a`, `b` and `c`, and is then reverted to `b`. The history keeps each configuration once, so it reads `a`, `c`, `b`,
//! and `c` seems to contain the change of `b`. This list reads `a`, `b`, `c`, `b`.

use std::collections::HashSet;
use std::time::SystemTime;

use super::timeline::Period;
use crate::configuration::{Config, ConfigId};

/// The model of a group has changed to another configuration.
#[derive(Clone, Debug, PartialEq, Eq)]
#[expect(
    clippy::exhaustive_structs,
    reason = "only crates of the same version use it"
)]
pub struct ModelChange {
    /// The configuration after the change.
    pub config: ConfigId,
    /// The configuration before the change, if it is known.
    pub replaced: Option<ConfigId>,
    /// The time of the change.
    pub at: SystemTime,
    /// The label of the model.
    pub label: Option<String>,
}

/// Oldest first.
#[derive(Clone, Debug, Default)]
pub(crate) struct ModelChanges(pub(crate) Vec<ModelChange>);

impl ModelChanges {
    /// Earlier releases stored no changes. Their history has the last change to each configuration, and their timeline has the
    /// earlier ones that reached all nodes.
    pub(super) fn estimate(history: &[Config], timeline: &[Period]) -> Self {
        let mut changes = Vec::from_iter(history.iter().map(ModelChange::to));
        for period in timeline {
            let is_same = |change: &&ModelChange| change.config == period.config;
            let has_returned = changes
                .iter()
                .rfind(is_same)
                .is_some_and(|last| last.at > period.born);
            if has_returned {
                let change = ModelChange {
                    config: period.config,
                    replaced: None,
                    at: period.born,
                    label: period.label.clone(),
                };
                changes.insert(
                    changes
                        .iter()
                        .take_while(|known| known.at <= change.at)
                        .count(),
                    change,
                );
            }
        }
        let mut estimated = Self::default();
        for change in changes {
            estimated.push(change);
        }
        estimated
    }

    /// Notes the newest model, whose configuration may be unchanged.
    pub(super) fn note(&mut self, model: &Config) {
        self.push(ModelChange::to(model));
    }

    /// Adds the changes from before an absence of all nodes.
    pub(super) fn join_earlier(&mut self, earlier: Self) {
        for change in std::mem::replace(self, earlier).0 {
            self.push(change);
        }
    }

    /// Keeps the last change to each configuration of the history, and the newest `max_repeated` of the other changes to them.
    pub(super) fn trim(&mut self, history: &[Config], max_repeated: usize) {
        let mut seen = HashSet::new();
        let mut repeated = 0;
        self.0.reverse();
        self.0.retain(|change| {
            if history.iter().all(|config| config.id != change.config) {
                return false;
            }
            if seen.insert(change.config) {
                return true;
            }
            repeated += 1;
            repeated <= max_repeated
        });
        self.0.reverse();
    }

    fn push(&mut self, mut change: ModelChange) {
        if let Some(last) = self.0.last_mut() {
            if last.config == change.config {
                last.label = last.label.take().or(change.label);
                return;
            }
            change.replaced = Some(last.config);
        }
        self.0.push(change);
    }
}

impl ModelChange {
    fn to(model: &Config) -> Self {
        Self {
            config: model.id,
            replaced: None,
            at: model.since,
            label: model.label.clone(),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::{Duration, UNIX_EPOCH};

    use portolan_core::Snapshot;
    use prost::Message as _;

    use super::*;
    use crate::archive::messages::StoredArchive;
    use crate::archive::{Archive, Circumstances, Encoder, Secrets, decode};
    use crate::settings::Settings;

    /// An archive whose model had these IDs, each of which was served.
    fn archive_of(ids: &[u64], history: usize) -> Archive {
        let settings = Settings {
            history,
            ..Settings::default()
        };
        let group = Circumstances {
            is_first: false,
            has_nodes: true,
            in_steps: false,
        };
        let mut archive = Archive::default();
        for (second, id) in (0..).zip(ids) {
            let now = UNIX_EPOCH + Duration::from_secs(second);
            let model = Config {
                id: ConfigId(*id),
                ..Config::new(Snapshot::empty(), now)
            };
            archive.add_model(model, group, &settings);
            archive.note_served(ConfigId(*id), now);
        }
        archive
    }

    /// Each change as the replaced and the new ID. 0 is an unknown configuration.
    fn steps(archive: &Archive) -> Vec<(u64, u64)> {
        let changes = archive.model_changes.0.iter();
        changes
            .map(|change| (change.replaced.map_or(0, |id| id.0), change.config.0))
            .collect()
    }

    #[test]
    fn a_revert_keeps_the_order_of_changes_across_a_restart() {
        let mut archive = archive_of(&[1, 2, 3, 3, 2], 16);
        assert_eq!(steps(&archive), [(0, 1), (1, 2), (2, 3), (3, 2)]);
        // Configurations that a rollback has held back are in no period.
        archive.timeline.truncate(1);
        let restored = decode(&Encoder::new(Secrets::Store).encode_alone(&archive)).unwrap();
        assert_eq!(restored.model_changes.0, archive.model_changes.0);
    }

    #[test]
    fn the_archive_of_an_earlier_release_gets_its_order_from_the_timeline() {
        let archive = archive_of(&[1, 2, 3, 2], 16);
        let bytes = Encoder::new(Secrets::Store).encode_alone(&archive);
        let mut stored = StoredArchive::decode(&bytes[..]).unwrap();
        stored.model_changes.clear();
        let restored = decode(&stored.encode_to_vec()).unwrap();
        assert_eq!(restored.model_changes.0, archive.model_changes.0);
    }

    #[test]
    fn a_flapping_source_neither_grows_the_list_nor_pushes_a_configuration_out() {
        let mut ids = vec![1, 2];
        ids.extend([3, 4].repeat(50));
        let expected = [(1, 2), (3, 4), (4, 3), (3, 4), (4, 3), (3, 4)];
        assert_eq!(steps(&archive_of(&ids, 3)), expected);
    }
}
