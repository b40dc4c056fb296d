//! The last configuration that a client has ACKed. A search takes the replacements of invalid pieces from it.
//!
//! An Envoy has ACKed `v1`, and gets `v2` with a new listener. It ACKs the listener, so `v2` looks ACKed. It then subscribes to the
//! routes of this listener, and NACKs them. The ACK of `v2` is withdrawn, and the search starts from `v1`.

use std::sync::Arc;

use portolan_core::Snapshot;
use portolan_core::well_known::CLUSTER;

use super::answer::Answer;
use super::subscriptions::Subscriptions;
use crate::configuration::types::ConfigTypes;
use crate::configuration::{ConfigId, set_of};

#[derive(Debug, Default)]
pub(crate) struct Acks {
    last: Option<Acked>,
    /// Replaces `last` if that is withdrawn.
    before: Option<Acked>,
}

/// A configuration as a client ACKed it. The client only received the subscribed resources.
#[derive(Clone, Debug)]
pub(crate) struct Acked {
    pub(crate) content: ConfigId,
    pub(crate) snapshot: Snapshot,
    pub(crate) subscriptions: Arc<Subscriptions>,
}

impl Acks {
    pub(crate) fn last(&self) -> Option<&Acked> {
        self.last.as_ref()
    }

    pub(crate) fn add(&mut self, acked: Acked) {
        let content = acked.content;
        if let Some(previous) = self.last.replace(acked)
            && previous.content != content
        {
            self.before = Some(previous);
        }
    }

    /// The client has NACKed a configuration, which it may have ACKed with fewer subscriptions.
    pub(crate) fn withdraw(&mut self, content: ConfigId) {
        if self.last().is_some_and(|last| last.content == content) {
            self.last = self.before.take();
        }
    }

    /// Frees the snapshots.
    pub(crate) fn forget(&mut self) {
        *self = Self::default();
    }

    /// The client moves on from the configuration `loaded`, of which it NACKed some types. It uses the other types, so a later probe
    /// must not return to their older versions.
    pub(crate) fn add_acked_types(
        &mut self,
        loaded: &Snapshot,
        answer: &Answer,
        subscriptions: &Subscriptions,
        steered: &ConfigTypes,
    ) {
        let Some(acked) = &mut self.last else {
            return;
        };
        let mut sets = Vec::new();
        for url in steered.iter() {
            let is_acked = subscriptions.has_type(url)
                && !answer.nacked.contains(url)
                && !answer.delayed.contains(url);
            if !is_acked {
                continue;
            }
            let mut set = set_of(loaded, url);
            if *url == CLUSTER {
                // The old versions of the NACKed types still use the removed clusters.
                let old = set_of(&acked.snapshot, url);
                let mut with_removed = old.edit();
                for cluster in set.diff_from(&old).upserts() {
                    with_removed.upsert(cluster.clone());
                }
                set = with_removed.finish();
            }
            Arc::make_mut(&mut acked.subscriptions).copy_type(url, subscriptions);
            sets.push((url.clone(), set));
        }
        acked.snapshot = acked.snapshot.with_sets(sets);
        acked.content = steered.id(&acked.snapshot);
    }
}
