//! The state behind [`arrivals`](super::arrivals).

use std::collections::{BTreeMap, BTreeSet};

use crate::config::ConfigId;

/// The reached nodes that a group remembers. Above this number, each node counts as reached.
const MAX_REACHED: usize = 65_536;

/// The configuration of a node that no rollout has reached, if the node need not have the served one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kept {
    Config(ConfigId),
    /// This replica cannot send the configuration, so the node only gets endpoints, secrets and runtime layers.
    Unsendable,
}

/// The rollouts since all nodes last had to get the same configuration. Only this process knows them.
#[derive(Debug, Default)]
pub(super) struct Arrivals {
    /// Whether a stream may have a [`Kept`] configuration.
    pub(super) is_in_use: bool,
    /// Whether a node keeps another configuration than the untried model.
    pub(super) needs_rollout: bool,
    /// The untried model whose rollout an arriving node has started.
    pub(super) for_new_nodes: Option<ConfigId>,
    /// The configurations that the rollouts have sent.
    pub(super) targets: BTreeSet<ConfigId>,
    /// The nodes that got them, each with the configuration that it had kept before.
    pub(super) reached: BTreeMap<String, Option<Kept>>,
}

impl Arrivals {
    pub(super) fn has_reached(&self, node: &str) -> bool {
        self.reached.len() >= MAX_REACHED || self.reached.contains_key(node)
    }

    pub(super) fn note_reached(&mut self, node: &str, before: Option<Kept>, target: ConfigId) {
        self.targets.insert(target);
        if !self.has_reached(node) {
            self.reached.insert(node.to_owned(), before);
        }
    }
}
