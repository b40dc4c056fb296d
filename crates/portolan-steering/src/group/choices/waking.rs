//! Decides when the cache may wake only the streams that a publication affects.
//!
//! Rollouts and the quarantine judge the answers of nodes to a whole configuration, and a publisher waits until nodes have its
//! model. So all streams load after a change of either. Between such changes, the cache alone wakes the streams that have its
//! snapshot.

use portolan_core::Snapshot;
use portolan_core::internal::ValueId;

use crate::configuration::ConfigId;

#[derive(Debug, Default)]
pub(crate) struct Waking {
    /// `None` if no decision depends on them: the group has no plan, quarantine or hold, and acts as a plain cache.
    configs: Option<Configs>,
    /// Counts the changes of `configs`. A stream that loaded in an earlier epoch is woken by the group's pass if its choice differs.
    epoch: u64,
    /// The last snapshot for the cache.
    cached: Option<ValueId>,
}

/// The configurations whose change wakes all streams.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) struct Configs {
    /// The newest model.
    pub(crate) model: Option<ConfigId>,
    pub(crate) served: Option<ConfigId>,
    /// The served configuration without its quarantined pieces.
    pub(crate) content: Option<ConfigId>,
}

impl Waking {
    /// Whether the cache wakes a stream if this choice affects it. The stream loaded the cache's snapshot in `epoch`.
    pub(crate) fn is_left_to_cache(&self, epoch: Option<u64>, choice: &Snapshot) -> bool {
        epoch == Some(self.epoch) && self.cached == Some(choice.id())
    }

    /// Notes the next snapshot of the cache. Returns whether a new epoch starts.
    pub(crate) fn note(&mut self, configs: Option<Configs>, cached: Option<&Snapshot>) -> bool {
        self.cached = cached.map(Snapshot::id);
        let has_changed = std::mem::replace(&mut self.configs, configs) != configs;
        self.epoch += u64::from(has_changed);
        has_changed
    }

    pub(crate) fn epoch(&self) -> u64 {
        self.epoch
    }
}
