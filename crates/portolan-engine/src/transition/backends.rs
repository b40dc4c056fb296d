//! Finds the backends that change under a delayed unit. Clusters and endpoints are never delayed, so old routes reach their new
//! versions.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;

use portolan_core::{Resource, ResourceSet, Snapshot};
use portolan_references::loses_subset;
use portolan_references::pieces::{Piece, Pieces, decides};

use super::changes::TypeChange;
use super::context::Context;
use super::delayed_removals::cannot_stay;
use super::plan::Key;
use super::units::{Obstacle, Unit};
use crate::StepAsideReason::{self, BackendLeft, ClusterReplaced};

/// The clusters and load assignments that get another meaning for the client, whichever units wait.
#[derive(Debug, Default)]
pub(super) struct ReplacedBackends {
    all: Vec<(Piece, StepAsideReason)>,
    /// The first one that had a backend before. Only such a one counts for a previous version with unknown references.
    reused: Option<Obstacle>,
}

/// Which old users of a replaced backend must not wait.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Affected {
    /// Those whose new version treats the requests for the backend differently.
    Differing,
    /// All, because the server cannot compare the two versions.
    All,
}

impl ReplacedBackends {
    /// The clusters that are added, changed or removed at once for a client that `had` these, and the load assignments that keep
    /// none of their endpoints, or none of a subset.
    pub(super) fn of(
        cx: &Context<'_>,
        clusters: &TypeChange<'_>,
        had: &ResourceSet,
        endpoints: Option<&TypeChange<'_>>,
    ) -> Self {
        let mut replaced = Self::default();
        for name in clusters.to.diff_from(had).names() {
            let can_stay = || clusters.from.held(name).is_some() && !cannot_stay(cx, name);
            let is_replaced = match (clusters.to.get(name), clusters.client) {
                // A cluster that was unknown to the server can return in the client's version.
                (Some(cluster), Some(client)) if clusters.from.is_pending(name) => {
                    !client.delivered().holds(cluster, client.subscription())
                }
                (Some(_), _) => true,
                // A cluster whose removal is delayed continues to serve the old routes.
                (None, _) => !can_stay(),
            };
            if is_replaced {
                let cluster = Piece::whole(clusters.url(), name.clone());
                replaced.add(cluster, ClusterReplaced, had.held(name).is_some());
            }
        }
        let Some(endpoints) = endpoints else {
            return replaced;
        };
        for new in endpoints.diff.upserts() {
            if let Some(old) = endpoints.from.get(new.name())
                && let Some(reason) = replacement(cx, old, new)
            {
                replaced.add(Piece::of(new), reason, !cx.facts(old).is_empty());
            }
        }
        replaced
    }

    fn add(&mut self, backend: Piece, reason: StepAsideReason, is_reused: bool) {
        if is_reused && self.reused.is_none() {
            self.reused = Some(Obstacle::by(reason, &backend.name));
        }
        self.all.push((backend, reason));
    }

    /// Marks the units whose old version would combine with a new backend into something that was never published.
    pub(super) fn mark(
        &self,
        cx: &Context<'_>,
        pieces: &Pieces<'_>,
        old: &Snapshot,
        affected: Affected,
        units: &mut [Unit],
    ) {
        let mut positions = BTreeMap::new();
        for (position, unit) in units.iter().enumerate() {
            positions.extend(unit.resources.iter().map(|key| (key.clone(), position)));
        }
        let units_of = |found: BTreeSet<Piece>| -> BTreeSet<usize> {
            let found = found.iter().filter_map(|piece| positions.get(&piece.key()));
            found.copied().collect()
        };
        let mut choosing = BTreeSet::new();
        if !self.all.is_empty() {
            // No cluster has this name, so these units change a route that can choose any cluster at run time.
            let any = Piece::whole(cx.cluster_type.url(), "");
            choosing = units_of(pieces.differences_for(&any));
        }
        for (backend, reason) in &self.all {
            let mut users = units_of(pieces.old_users([backend.clone()]));
            users.extend(&choosing);
            let mut differing = None;
            for position in users {
                let unit = &mut units[position];
                if unit.obstacle.is_some() {
                    continue;
                }
                // `Pieces` only compares known versions of the types that decide about a request.
                let is_comparable = affected == Affected::Differing
                    && !unit.is_guessed
                    && unit.keys().all(|(url, _)| decides(url));
                let matters = !is_comparable
                    || leads_into(cx, backend, unit)
                    || differing
                        .get_or_insert_with(|| units_of(pieces.differences_for(backend)))
                        .contains(&position);
                if matters {
                    unit.obstacle = Some(Obstacle::by(*reason, &backend.name));
                }
            }
        }
        // A version with unknown references may use any backend that existed before.
        let is_unknown = |(url, name): &Key| old.set(url).is_some_and(|set| set.is_pending(name));
        for unit in units.iter_mut().filter(|unit| unit.obstacle.is_none()) {
            if self.reused.is_some() && unit.keys().any(is_unknown) {
                unit.obstacle.clone_from(&self.reused);
            }
        }
    }
}

/// How a load assignment loses its meaning. Scaling and rolling updates do not count, because an endpoint stays.
fn replacement(cx: &Context<'_>, old: &Resource, new: &Resource) -> Option<StepAsideReason> {
    let (mut before, after) = cx.addresses(old).zip(cx.addresses(new))?;
    if after.is_empty() {
        return if before.is_empty() {
            None
        } else {
            Some(BackendLeft)
        };
    }
    before.sort_unstable();
    if after
        .iter()
        .all(|address| before.binary_search(address).is_err())
    {
        return Some(ClusterReplaced);
    }
    let mut clusters = cx.referrers_of(new.type_url(), new.name());
    let loses =
        clusters.any(|cluster| loses_subset(&cluster.resource().body(), &old.body(), &new.body()));
    if loses { Some(BackendLeft) } else { None }
}

/// Whether the new version of a backend passes requests to an internal listener that would wait with the unit.
fn leads_into(cx: &Context<'_>, backend: &Piece, unit: &Unit) -> bool {
    let published = cx.target.set(&backend.type_url);
    let published = published.and_then(|set| set.get(&backend.name));
    let mut references = published
        .iter()
        .flat_map(|resource| cx.facts(resource).references());
    references
        .any(|reference| unit.has_member(&(reference.target().clone(), reference.name().clone())))
}
