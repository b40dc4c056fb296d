//! Remembers the configuration that a client keeps if it NACKs a change, so that the repair can wait for its clusters.
//!
//! A plan starts from the last permitted snapshot. After a NACK, the client has an earlier version of a resource instead. If
//! it took other changes of the same unit, it combines two configurations, and the repair must not wait. If the resource was
//! the only change, the client still has a configuration that was published, and a wait invents nothing.

use alloc::boxed::Box;
use alloc::collections::BTreeSet;
use alloc::vec::Vec;

use portolan_core::{Name, Resource, ResourceSet, Snapshot};
use portolan_references::pieces::Pieces;

use super::ClientState;
use super::backends::{Affected, ReplacedBackends};
use super::changes::TypeChange;
use super::context::{Context, clusters_of, may_refer};
use super::plan::Key;
use super::units::{Knowledge, Obstacle, Unit, divide, is_subscribed, previous};
use crate::StepAsideReason;

/// How many resources can change repeatedly beside a NACK before the baseline is forgotten.
const MAX_OVERTAKEN: usize = 64;

/// The last snapshot of which the client took all referrers.
#[derive(Debug, Default)]
pub(super) enum Baseline {
    #[default]
    Unknown,
    /// The last permitted snapshot.
    Permitted,
    Earlier(Box<Earlier>),
}

#[derive(Debug)]
pub(super) struct Earlier {
    snapshot: Snapshot,
    /// The resources of which the client may have a version between this snapshot and the permitted one.
    overtaken: BTreeSet<Key>,
}

impl Baseline {
    /// Follows a plan that permits `after` in place of `before`.
    pub(super) fn note_plan(&mut self, cx: &Context<'_>, before: &Snapshot, after: &Snapshot) {
        let mut changed = cx.referrers().filter_map(|client| {
            let (from, to) = before.set(client.url()).zip(after.set(client.url()))?;
            if from.id() == to.id() {
                return None;
            }
            Some((client, from, to))
        });
        match self {
            Self::Permitted if changed.next().is_some() => {
                *self = Self::Earlier(Box::new(Earlier {
                    snapshot: before.clone(),
                    overtaken: BTreeSet::new(),
                }));
            }
            Self::Earlier(earlier) => {
                for (client, from, to) in changed {
                    earlier.note_change(client, from, to);
                }
                if earlier.overtaken.len() > MAX_OVERTAKEN {
                    *self = Self::Unknown;
                }
            }
            _ => {}
        }
    }

    /// Moves the baseline to the permitted snapshot if the client has ACKed its referrers. All of them must have been sent.
    pub(super) fn review(&mut self, client: &[impl ClientState]) {
        if matches!(self, Self::Permitted) {
            return;
        }
        let Some(clusters) = clusters_of(client).map(ClientState::resource_type) else {
            return;
        };
        let has_taken = |state: &dyn ClientState| {
            let is_used = |name: &Name| state.uses_previous(name);
            state.oldest_in_flight().is_none() && !state.unreplaced().names().iter().any(is_used)
        };
        let mut referrers = client
            .iter()
            .filter(|state| may_refer(state.resource_type(), clusters));
        if referrers.all(|state| has_taken(state)) {
            *self = Self::Permitted;
        }
    }

    /// Marks the units with a NACKed resource, unless the client has their baseline and that still works.
    pub(super) fn mark(&self, cx: &Context<'_>, sent: Option<&Snapshot>, units: &mut [Unit]) {
        if units.iter().all(|unit| unit.nacked.is_empty()) {
            return;
        }
        let intact = match (self, sent) {
            (Self::Earlier(earlier), Some(sent)) => earlier.intact(cx, sent).unwrap_or_default(),
            _ => BTreeSet::new(),
        };
        for unit in units {
            let cause = match unit.nacked.as_slice() {
                [key] if intact.contains(key) => None,
                // Of several resources in a NACKed response, the client may have taken some.
                nacked => nacked.first(),
            };
            if let Some((_, name)) = cause {
                unit.obstacle = Some(Obstacle::by(StepAsideReason::Nacked, name));
            }
        }
    }
}

impl Earlier {
    fn note_change(&mut self, client: &dyn ClientState, from: &ResourceSet, to: &ResourceSet) {
        let diff = to.diff_from(from);
        let baseline = self.snapshot.set(client.url());
        let again = diff.names().filter(|name| {
            let baseline_version = baseline
                .and_then(|set| set.entry(name))
                .map(Resource::version);
            let has_changed_before = baseline_version != from.entry(name).map(Resource::version);
            // A client that NACKed the earlier change still has the baseline.
            has_changed_before && !client.uses_previous(name)
        });
        let keys = again.map(|name| (client.url().clone(), name.clone()));
        self.overtaken.extend(keys.take(MAX_OVERTAKEN + 1));
    }

    /// The NACKed resources that are the only change of their unit which reached the client, and whose previous version has
    /// the same clusters in the newest publication.
    fn intact(&self, cx: &Context<'_>, sent: &Snapshot) -> Option<BTreeSet<Key>> {
        let had = |url| self.snapshot.set(url).cloned();
        let clusters = TypeChange::of(cx, cx.clusters()?, Some(sent))?;
        let endpoints =
            had(cx.endpoint_type).and_then(|had| TypeChange::new(cx, cx.endpoint_type, had));
        let replaced = ReplacedBackends::of(
            cx,
            &clusters,
            &had(cx.cluster_type.url())?,
            endpoints.as_ref(),
        );
        // The units of the NACKed change, not those of its repair.
        let cx = &Context {
            target: sent,
            types: cx.types.clone(),
            ..*cx
        };
        let since = |client: &dyn ClientState| {
            TypeChange::new(cx, client.url(), self.snapshot.set(client.url())?.clone())
        };
        let changes: Vec<_> = cx.referrers().filter_map(since).collect();
        let old = previous(cx, &changes);
        let pieces = Pieces::new(&old, sent, cx.config.references());
        let mut units = divide(cx, &pieces, &changes, Knowledge::Complete, false);
        // The repair is a third version, which this comparison does not see.
        replaced.mark(cx, &pieces, &old, Affected::All, &mut units);
        let mut intact = BTreeSet::new();
        for unit in &units {
            let [key] = unit.nacked.as_slice() else {
                continue;
            };
            let is_only_change = unit
                .keys()
                .all(|other| other == key || !is_subscribed(&changes, other));
            if is_only_change && unit.obstacle.is_none() && !self.overtaken.contains(key) {
                intact.insert(key.clone());
            }
        }
        Some(intact)
    }
}
