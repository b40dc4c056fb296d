//! The snapshots that a stream gets during a [search](super::searches), and what its answers to them prove.

use std::sync::Arc;

use portolan_core::well_known::{CLUSTER, LISTENER};
use portolan_core::{Resource, Snapshot, TypeUrl};

use crate::archive::Archive;
use crate::configuration::{STEERED, set_of};
use crate::group::state::variants::Variant;
use crate::group::stream::answer::Answer;
use crate::group::stream::subscriptions::Subscriptions;
use crate::quarantine::{Probe, SearchState, Withholding};
use crate::settings::Settings;

/// Turns the probes of a search into snapshots for its stream.
#[derive(Debug)]
pub(crate) struct Probing {
    pub(crate) probe: Probe,
    fallback: Fallback,
    /// The variant that the stream gets after the search.
    assigned: Variant,
    /// The current probe. Reset it after each change of `probe`, or the stream keeps the previous snapshot.
    variant: Option<Variant>,
}

/// The last whole configuration that a client ACKed before its search. Its votes propose the replacements from it.
#[derive(Debug)]
pub(crate) struct Fallback {
    pub(crate) snapshot: Snapshot,
    /// The resources of the snapshot that the client received.
    pub(crate) received: Arc<Subscriptions>,
}

impl Probing {
    pub(crate) fn new(probe: Probe, fallback: Fallback, assigned: Variant) -> Self {
        Self {
            probe,
            fallback,
            assigned,
            variant: None,
        }
    }

    pub(crate) fn fallback(&self) -> &Snapshot {
        &self.fallback.snapshot
    }

    /// The snapshot for the stream, or `None` if the search has failed, or if its next probe would fail requests.
    pub(crate) fn variant(
        &mut self,
        assigned: &Variant,
        archive: &Archive,
        settings: &Settings,
    ) -> Option<Variant> {
        let references = &*settings.references;
        let before = std::mem::replace(&mut self.assigned, assigned.clone());
        if before.content != assigned.content {
            self.probe
                .target_changed(&before.snapshot, &assigned.snapshot);
            self.variant = None;
        } else if before.snapshot.id() != assigned.snapshot.id()
            && let Some(variant) = &mut self.variant
        {
            // Only endpoints or secrets have changed, so the probe and its answer remain.
            variant.update(archive, settings);
        }
        if self.probe.state() == SearchState::Failed {
            return None;
        }
        if self.variant.is_none() {
            let config = self.probe.config(&assigned.snapshot, references);
            let withholding = Withholding {
                fallback: &self.fallback.snapshot,
                target: &assigned.snapshot,
                result: &config,
                nacked: &self.probe.url,
            };
            if withholding.reaches_empty_backend(&assigned.snapshot, references) {
                return None;
            }
            let config = self.hide_unreceived(&config);
            self.variant = Some(Variant::new(assigned.origin, config, archive, settings));
        }
        self.variant.clone()
    }

    pub(crate) fn answered(
        &mut self,
        answer: &Answer,
        error: Option<&str>,
        subscriptions: &Subscriptions,
    ) {
        let url = self.probe.url.clone();
        self.probe.acked = with_acks(&self.probe.acked, &url, answer, subscriptions);
        self.probe
            .answered(error, |piece| answer.rejects(&url, &piece.name));
        self.variant = None;
    }

    /// Whether the fallback has a version of this resource that the client never got.
    pub(crate) fn is_unreceived(&self, url: &TypeUrl, name: &str) -> bool {
        let old = self.fallback.snapshot.lookup(url, name).present();
        old.is_some_and(|old| !self.fallback.received.includes(old))
    }

    /// A client must not obtain a replaced version by subscribing to it and NACKing. It gets no response for such a name.
    ///
    /// A route configuration that the fallback lacks only has current virtual hosts. The client must get it, because a hidden probe
    /// looks like an ACKed one, and the search would blame the last virtual host.
    fn hide_unreceived(&self, config: &Snapshot) -> Snapshot {
        let mut sets = Vec::new();
        for url in STEERED.iter() {
            let Some(set) = config.set(url) else {
                continue;
            };
            let reverted = set.diff_from(&set_of(&self.assigned.snapshot, url));
            let mut edit = None;
            for old in reverted.upserts() {
                if self.is_unreceived(url, old.name()) {
                    let pending = Resource::pending(url, old.name().clone())
                        .expect("the name is that of a resource");
                    edit.get_or_insert_with(|| set.edit()).upsert(pending);
                }
            }
            if let Some(edit) = edit {
                sets.push((url.clone(), edit.finish()));
            }
        }
        config.with_sets(sets)
    }
}

/// Adds the resources that an answer ACKs to `acked`, so that no later probe takes them away.
///
/// Envoy applies the valid clusters and listeners of a NACKed response. A probe can revert these, and must then revert the
/// resources that rely on them. After such a NACK, only the ACKs of the `searched` type therefore count.
pub(crate) fn with_acks(
    acked: &Snapshot,
    searched: &TypeUrl,
    answer: &Answer,
    subscriptions: &Subscriptions,
) -> Snapshot {
    let is_half_applied = answer.nacked.contains(&CLUSTER) || answer.nacked.contains(&LISTENER);
    let mut sets = Vec::new();
    for url in STEERED.iter() {
        if is_half_applied && url != searched {
            continue;
        }
        let Some(sent) = answer.permitted.set(url) else {
            continue;
        };
        let old = set_of(acked, url);
        let diff = sent.diff_from(&old);
        let mut edit = old.edit();
        for new in diff.upserts() {
            if new.is_resource() && subscriptions.includes(new) && !answer.rejects(url, new.name())
            {
                edit.upsert(new.clone());
            }
        }
        // The old version of a NACKed resource may need the removed ones.
        for name in diff.removals() {
            if answer.nacked.is_empty() && !sent.is_pending(name) {
                edit.remove(name);
            }
        }
        sets.push((url.clone(), edit.finish()));
    }
    acked.with_sets(sets)
}
