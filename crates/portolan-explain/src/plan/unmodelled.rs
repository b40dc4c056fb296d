//! The changed listeners and filter chains whose effect the search cannot compute. Each is a gap.

use std::collections::{HashMap, HashSet};

use portolan_core::Resource;
use portolan_core::well_known::LISTENER;
use prost::Message as _;

use super::ImpactSearch;
use super::reach::ChangedNames;
use crate::Evaluator;
use crate::evaluate::remedy;
use crate::model::chain::{ChainContent, ChainEnd, ListenerChain};
use crate::model::listener::ListenerModel;

const DEFAULT_CHAIN: &str = "default_filter_chain";

/// The positions of a listener and of its chain.
pub(super) type ChainId = (usize, usize);

/// The chain that takes a connection.
#[derive(Clone, Copy)]
pub(super) struct ReachedChain<'a> {
    pub(super) listener: &'a ListenerModel,
    pub(super) chain: &'a ListenerChain,
    pub(super) content: &'a ChainContent,
}

impl<'a> ReachedChain<'a> {
    pub(super) fn new(side: &'a Evaluator, (listener, chain): ChainId) -> Self {
        let listener = &side.listeners[listener];
        let chain = &listener.chains[chain];
        Self {
            listener,
            chain,
            content: chain.content(&side.snapshot),
        }
    }

    fn title(&self) -> String {
        let listener = &self.listener.place.name;
        format!("filter chain {} of listener {listener}", self.chain.title())
    }
}

impl ImpactSearch<'_> {
    /// Compares the unmodelled fields on the two ways of one connection. Returns the names of those that differ without being a gap.
    pub(super) fn note_unmodelled(
        &mut self,
        chains: [Option<ReachedChain<'_>>; 2],
    ) -> Vec<&'static str> {
        for reached in chains.into_iter().flatten() {
            if let ChainEnd::Unmodelled(reason) = &reached.content.end
                && self.is_affected(reached.listener, Some(reached.chain))
            {
                self.gap(format!(
                    "{} is not searched, because {reason}",
                    reached.title()
                ));
            }
        }
        let [Some(old), Some(new)] = chains else {
            return Vec::new();
        };
        let mut of_listener = old
            .listener
            .other_fields
            .changed(&new.listener.other_fields);
        let mut of_chain = old.content.other_fields.changed(&new.content.other_fields);
        let mut expected = Vec::new();
        // In a mesh, the listener of a new service takes its connections from a general one. Nobody has edited the fields in
        // which these two differ. But other TLS or another connection manager can still admit more than before.
        if self.is_other_listener(old.listener, new.listener) {
            expected.append(&mut of_listener);
            let is_http = |side: ReachedChain<'_>| matches!(side.content.end, ChainEnd::Http(_));
            let both_end_tls = old.content.is_tls && new.content.is_tls;
            if !(both_end_tls || is_http(old) && is_http(new)) {
                expected.append(&mut of_chain);
            }
        }
        let listener = format!("listener {}", new.listener.place.name);
        for (place, fields) in [(listener, of_listener), (new.title(), of_chain)] {
            if !fields.is_empty() {
                let fields = fields.join(", ");
                self.gap(format!(
                    "{place} has a change whose effect is not compared: {fields}"
                ));
            }
        }
        expected
    }

    /// False for a renamed listener, which only one side has under each name.
    pub(super) fn is_other_listener(&self, old: &ListenerModel, new: &ListenerModel) -> bool {
        let exists = |side: usize, listener: &ListenerModel| {
            let found = self.sides[side]
                .snapshot
                .lookup(&LISTENER, &listener.place.name);
            found.present().is_some()
        };
        old.place.name != new.place.name && (exists(1, old) || exists(0, new))
    }

    /// `side` is 0 for the old configuration, and 1 for the new one.
    pub(super) fn note_unreached(&mut self, side: usize, reached: &HashSet<ChainId>) {
        let evaluator = self.sides[side];
        for (at, listener) in evaluator.listeners.iter().enumerate() {
            let name = &listener.place.name;
            let left_out = if listener.addresses.is_empty() {
                Some("has no TCP port, and is not searched".to_owned())
            } else {
                let reason = obstacle(evaluator, listener);
                reason.map(|reason| format!("is not searched, because {reason}"))
            };
            if let Some(text) = left_out {
                if self.is_affected(listener, None) {
                    self.gap(format!("listener {name} {text}"));
                }
                continue;
            }
            let mut unreached = Vec::new();
            for (position, chain) in listener.chains.iter().enumerate() {
                if reached.contains(&(at, position)) {
                    continue;
                }
                // A default chain can be unreachable by design, so only a change of its own counts.
                let counts = if chain.place.path == DEFAULT_CHAIN {
                    self.has_other_default(1 - side, listener, chain)
                } else {
                    self.is_affected(listener, Some(chain))
                };
                if counts {
                    unreached.push(chain.title());
                }
            }
            let chains = match unreached[..] {
                [] => continue,
                [only] => only.to_owned(),
                [first, ..] => format!("{first} and {} more", unreached.len() - 1),
            };
            self.gap(format!(
                "the search has found no connection for filter chain {chains} of listener {name}"
            ));
        }
    }

    fn has_other_default(
        &self,
        other_side: usize,
        listener: &ListenerModel,
        chain: &ListenerChain,
    ) -> bool {
        let other = self.sides[other_side];
        let Some(twin) = other.listener_index.named(&listener.place.name) else {
            return false;
        };
        let default = other.listeners[twin].chains.last();
        let default = default.filter(|last| last.place.path == DEFAULT_CHAIN);
        default.is_none_or(|other| other.config != chain.config)
            || self.names_changed_resource(&chain.config.encode_to_vec())
    }

    /// Whether the listener has changed, or a resource that it can use. With a chain, only the references of that chain count.
    fn is_affected(&self, listener: &ListenerModel, chain: Option<&ListenerChain>) -> bool {
        let name = &listener.place.name;
        let unchanged = self
            .unchanged_listeners
            .get_or_init(|| unchanged_listeners(self.sides));
        let Some(resource) = unchanged.get(name) else {
            return true;
        };
        match chain {
            Some(chain) => self.names_changed_resource(&chain.config.encode_to_vec()),
            None => self.names_changed_resource(&resource.body()),
        }
    }

    fn names_changed_resource(&self, message: &[u8]) -> bool {
        let [old, new] = self.sides.map(|side| &side.snapshot);
        let changed = self
            .changed_names
            .get_or_init(|| ChangedNames::new(old, new, &self.changed_clusters));
        changed.occur_in(message)
    }
}

fn unchanged_listeners([old, new]: [&Evaluator; 2]) -> HashMap<String, Resource> {
    let mut unchanged = HashMap::new();
    for before in old
        .snapshot
        .set(&LISTENER)
        .into_iter()
        .flat_map(|set| set.iter())
    {
        let after = new.snapshot.lookup(&LISTENER, before.name()).present();
        if after.is_some_and(|after| after.body() == before.body()) {
            unchanged.insert(before.name().to_string(), before.clone());
        }
    }
    unchanged
}

/// The reason why the search cannot choose among the chains of a listener.
pub(super) fn obstacle(side: &Evaluator, listener: &ListenerModel) -> Option<String> {
    if let Some(reason) = listener.unmodelled {
        return Some(reason.to_owned());
    }
    let mut unknown = listener.unknown_filters.clone();
    unknown.retain(|name| !side.is_harmless(name));
    let first = unknown.first()?;
    Some(format!(
        "the evaluator does not model the listener filter {first}; {}",
        remedy(&unknown)
    ))
}
