//! The configurations that nodes keep although another one is served.
//!
//! The nodes have `v1`, and move to a standby with the models `v1` to `v3`. The rollout of `v3` fails there, so the standby serves
//! `v2`, which no node has ever had. A rollback command applies to all nodes, so its target and its preview must start from `v1`.

use portolan_steering::ConfigId;

use super::{Entry, History};
use crate::reply::Problem;

impl History {
    /// The number of streams that keep a configuration. It is 0 while all nodes must have the served one.
    pub(crate) fn streams_with(&self, config: ConfigId) -> usize {
        self.kept.get(&Some(config)).copied().unwrap_or_default()
    }

    /// The number of streams that keep none of these configurations.
    pub(crate) fn streams_without(&self, configs: &[ConfigId]) -> usize {
        let is_listed = |config: &Option<ConfigId>| config.is_some_and(|id| configs.contains(&id));
        let others = self.kept.iter().filter(|(config, _)| !is_listed(config));
        others.map(|(_, streams)| streams).sum()
    }

    /// The configuration that most streams would lose by a rollback to `target`, or else the served one.
    pub(crate) fn replaced_by(&self, target: ConfigId) -> &Entry {
        let streams = |entry: &&Entry| self.streams_with(entry.json.id);
        let entries = self.entries.iter();
        let replaced = entries.filter(|entry| entry.json.id != target && streams(entry) > 0);
        replaced
            .max_by_key(streams)
            .unwrap_or_else(|| self.served())
    }

    /// The earlier configuration that most streams keep. Fails if there are several.
    pub(super) fn kept_by_most(&self) -> Result<Option<&Entry>, Problem> {
        let streams = |entry: &Entry| self.streams_with(entry.json.id);
        let model = self.newest_model();
        let older = self
            .entries
            .iter()
            .filter(|entry| entry.json.id != model && !entry.json.denied);
        let most = older.clone().map(streams).max().unwrap_or_default();
        let mut candidates = older.filter(|entry| most > 0 && streams(entry) == most);
        match (candidates.next(), candidates.next()) {
            (Some(first), Some(second)) => Err(Problem::conflict(format!(
                "equally many nodes of group {:?} have {} and {}; name the configuration, for a rollback with --to",
                self.name, first.json.id, second.json.id
            ))),
            (only, _) => Ok(only),
        }
    }
}
