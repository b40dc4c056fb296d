//! Closes the stale hosts of tenants when the access rules in front of them change.
//!
//! For example, the host `blog` keeps its published version after an invalid edit. The operator then moves a rule from the listener into
//! each host. Holding the listener would let one tenant stop all revocations, and the old `blog` behind the new listener would have no
//! rule. So the listener is published, and `blog` answers 404 until it is corrected. A tenant's filter chain is treated alike.
//!
//! In doubt, close: a needless closing stops one tenant who has a mistake, but a missed one admits clients whom the model refuses.
//!
//! A stale piece is either *kept*, with its published version, or is built from the *last good* result of a failed part.

use std::cell::LazyCell;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use portolan_analysis::pieces::{AccessChange, Piece, Pieces};
use portolan_core::Snapshot;
use portolan_core::internal::lock;
use portolan_core::well_known::{LISTENER, ROUTE};

use super::hold_search::HoldSearch;
use super::holds::Holds;
use super::last_good::{LastGood, LastGoodPieces};
use crate::tracked::assembly::contents::entry;
use crate::tracked::{Key, key_of};

/// The number of other groups with which a new one compares its rules.
const MAX_PEERS: usize = 8;

/// The stale pieces of one search, after its holds are known.
pub(super) struct Closing<'a> {
    pub(super) search: &'a HoldSearch<'a>,
    /// From the published snapshot to the result of the parts.
    pub(super) wanted: &'a Pieces<'a>,
    /// The held pieces of tenants that have a published version.
    pub(super) kept: &'a BTreeSet<Piece>,
    pub(super) tenants: &'a BTreeSet<Piece>,
    pub(super) last_good: &'a LastGoodPieces<'a>,
}

impl Closing<'_> {
    /// Adds the closed versions to `holds.reverted`, and records the closed pieces and their parts.
    pub(super) fn run(&self, holds: &mut Holds) {
        let HoldSearch {
            parts,
            previous,
            references,
            ..
        } = *self.search;
        let empty = Snapshot::empty();
        let published = previous.unwrap_or(&empty);
        let mixture = holds.apply(&parts.contents, previous);
        let access = AccessChange::new(published, &mixture, references);
        let change = access.pieces();

        let mut stale = self.kept_members(&mixture);
        let mut closed = BTreeSet::new();
        let changes_shared_filters = LazyCell::new(|| changes_any_filters(change));
        for piece in &stale {
            // A stale chain has its own old filters, so it can miss a new rule although nothing in front of it changes.
            let lacks_new_filters = piece.type_url == LISTENER
                && self.wanted.changes_filters_of(piece)
                && (*changes_shared_filters || self.needs_new_filters(piece, change));
            if lacks_new_filters || !access.changed_rules(piece).is_empty() {
                closed.insert(piece.clone());
            }
        }
        self.close_last_good(&access, &mixture, &mut closed, holds);
        stale.extend(self.last_good.named.keys().cloned());

        for resource in change.with_closed(&stale, &closed) {
            holds.reverted.insert(key_of(&resource), Some(resource));
        }
        let newly_closed = closed.iter().filter(|piece| !change.was_closed(piece));
        holds
            .withdrawn
            .extend(newly_closed.filter_map(|piece| piece.member.clone()));
        holds.has_stale_hosts |= !stale.is_empty();
        if access.has_internal_listeners() {
            // The routes of any other host can be in front of a stale one, or behind it.
            holds.involved = None;
        } else if let Some(involved) = &mut holds.involved {
            involved.extend(stale.iter().map(Piece::key));
        }
    }

    /// The kept hosts and chains, and the hosts of the kept route configurations.
    fn kept_members(&self, mixture: &Snapshot) -> BTreeSet<Piece> {
        let mut members = BTreeSet::new();
        for piece in self.kept {
            if piece.member.is_some() {
                members.insert(piece.clone());
            } else if let Some(routes) = entry(mixture, &piece.key()) {
                members.extend(Piece::members(routes));
            }
        }
        members
    }

    /// Whether a kept chain, whose new version has other filters, must not go on with its old ones.
    ///
    /// The difference can be the tenant's own, and even be its mistake. That alone closes nothing.
    fn needs_new_filters(&self, chain: &Piece, change: &Pieces<'_>) -> bool {
        let search = self.search;
        // Other tenants' new routes may rely on the new filters.
        let mut routes = change.with_backends(chain).into_iter();
        let is_shared_routes =
            |piece: &Piece| piece.type_url == ROUTE && !self.tenants.contains(piece);
        if routes.any(|piece| is_shared_routes(&piece) && change.is_changed(&piece)) {
            return true;
        }
        // A valid chain that already waited for its host has got other filters since.
        let Some(last) = search.last_held else {
            return false;
        };
        let since_last = || last.change_to(search.parts.built(), search.references);
        !search.denials.contains(chain)
            && last.contains(chain)
            && since_last().changes_filters_of(chain)
    }

    /// Adds to `closed` the pieces with a last good result that may be older than the rules in front of them.
    fn close_last_good(
        &self,
        access: &AccessChange<'_>,
        mixture: &Snapshot,
        closed: &mut BTreeSet<Piece>,
        holds: &mut Holds,
    ) {
        let change = access.pieces();
        let references = self.search.references;
        let peers = LazyCell::new(|| self.lagging_peers());
        let peers = LazyCell::new(|| {
            let compare = |peer| AccessChange::new(peer, mixture, references);
            Vec::from_iter(peers.iter().map(compare))
        });
        let published_names = LazyCell::new(|| names_of_members(self.search.previous));
        for (piece, last_good) in &self.last_good.named {
            let [published, next] = change.contents(piece);
            let Some(name) = piece.member.as_ref().filter(|_| next.is_some()) else {
                continue;
            };
            let has_new_rules = || !access.changed_rules(piece).is_empty();
            let must_close = if published.is_some() {
                // The result is as old as when it was closed, so only a correction opens the piece again.
                change.was_closed(piece) || has_new_rules()
            } else {
                // The piece is new here. The group has earlier rules for it only if it had the resource, or the piece in another
                // resource. A new group has neither, and follows the other groups.
                let [published_resource, _] = change.contents(&piece.resource());
                let has_moved =
                    || published_names.contains(&(piece.type_url.clone(), name.clone()));
                ((published_resource.is_some() || has_moved()) && has_new_rules())
                    || is_closed_elsewhere(piece, *last_good, &peers)
            };
            if must_close {
                closed.insert(piece.clone());
                holds.hold(piece.clone(), last_good.cause);
                holds.outdated_runs.push(Arc::clone(last_good.run));
            }
        }
    }

    /// The published snapshots of some groups that have one of the failed parts, and that have not published the newest edit.
    fn lagging_peers(&self) -> Vec<Snapshot> {
        let Some(first) = self.last_good.named.values().next() else {
            return Vec::new();
        };
        let has_failed_part = |assembly: &u64| {
            let mut failed = self.last_good.named.values();
            failed.any(|last_good| lock(&last_good.part.assemblies).contains(assembly))
        };
        let peers = first.run.graph.lagging.assemblies().into_iter();
        let snapshots = peers.filter(has_failed_part).filter_map(self.search.peers);
        snapshots.take(MAX_PEERS).collect()
    }
}

/// Whether a host that this group has never published is closed in another group, or is about to be.
fn is_closed_elsewhere(piece: &Piece, last_good: LastGood<'_>, peers: &[AccessChange<'_>]) -> bool {
    // A group sets the flag before it stops lagging, and the peers were listed first. So one of the two shows its change.
    if last_good.run.has_outdated_rules.load(Ordering::SeqCst) {
        return true;
    }
    let mut is_doubtful = false;
    for peer in peers {
        let [published, _] = peer.pieces().contents(piece);
        if published.is_none() {
            continue;
        }
        // One group that serves the host under the same rules shows that the host may run behind them.
        if !peer.pieces().was_closed(piece) && peer.changed_rules(piece).is_empty() {
            return false;
        }
        is_doubtful = true;
    }
    is_doubtful
}

/// Whether a chain that is published gets other filters. The same rule may then be in the chains of all tenants.
fn changes_any_filters(change: &Pieces<'_>) -> bool {
    let changed = change.changed(&LISTENER);
    changed
        .iter()
        .any(|(chain, _)| change.changes_filters_of(chain))
}

fn names_of_members(snapshot: Option<&Snapshot>) -> BTreeSet<Key> {
    let mut names = BTreeSet::new();
    for url in [ROUTE, LISTENER] {
        let set = snapshot.and_then(|snapshot| snapshot.set(&url));
        for resource in set.into_iter().flat_map(|set| set.iter()) {
            let members = Piece::members(resource).into_iter();
            names.extend(members.filter_map(|piece| Some((url.clone(), piece.member?))));
        }
    }
    names
}

/// Records the closed pieces of the snapshot, also those that an earlier job has closed, and the parts that name them.
pub(super) fn mark_closed_parts(search: &HoldSearch<'_>, holds: &mut Holds) {
    let mut names = BTreeSet::<Key>::new();
    for resource in holds.reverted.values().flatten() {
        if *resource.type_url() != ROUTE && *resource.type_url() != LISTENER {
            continue;
        }
        for piece in Piece::closed_members(resource) {
            if let Some(name) = &piece.member {
                names.insert((piece.type_url.clone(), name.clone()));
            }
            let cause = holds.pieces.get(&piece);
            if let Some(cause) = cause.or_else(|| holds.pieces.get(&piece.resource())) {
                holds.closed_by_cause.entry(cause.clone()).or_insert(piece);
            }
        }
    }
    if names.is_empty() {
        return;
    }
    for inclusion in search.parts.inclusions.iter() {
        // A failed run may have ended before it named its pieces.
        let published = search.parts.unpublished.published_run(inclusion.id());
        let last_good = inclusion.run.last_good.as_ref();
        let mut runs = [&inclusion.run]
            .into_iter()
            .chain(last_good)
            .chain(published);
        if runs.any(|run| run.names.iter().any(|name| names.contains(name))) {
            holds.closed_parts.insert(inclusion.id());
        }
    }
}
