//! Finds the pieces that belong to one tenant. A mistake in such a piece holds no shared one.
//! If the access rules in front of a stale piece change, `closing` closes a tenant's piece. Any other stale piece holds that change.

use std::collections::BTreeSet;

use portolan_analysis::pieces::{Piece, PieceChange, Pieces};
use portolan_core::well_known::{LISTENER, ROUTE};

use crate::tracked::assembly::group_parts::GroupParts;
use crate::tracked::assembly::inclusions::Inclusion;
use crate::tracked::graph::run::Run;
use crate::tracked::{Key, key_of};

/// The named virtual hosts and filter chains, and the route configurations that have only the hosts of one part. The result covers
/// the changed resources, and the listeners and route configurations with a `held` piece.
pub(crate) fn pieces_of_tenants<'p>(
    parts: &GroupParts,
    change: &Pieces<'_>,
    held: impl Iterator<Item = &'p Piece>,
) -> BTreeSet<Piece> {
    let mut pieces = BTreeSet::new();
    if !parts.log.has_names() {
        return pieces;
    }
    let mut resources = BTreeSet::<Key>::from_iter(held.map(Piece::key));
    resources.retain(|(url, _)| *url == ROUTE || *url == LISTENER);
    for url in [ROUTE, LISTENER] {
        for (piece, how) in change.changed(&url) {
            resources.insert(piece.key());
            // No part names a removed member any more. If a tenant's mistake keeps it, closing it is closer to the model anyway.
            if how == PieceChange::Removed && piece.member.is_some() {
                pieces.insert(piece);
            }
        }
    }

    for ((url, name), adder) in parts.adders(&resources) {
        let resource = Piece::whole(&url, name);
        let owners = parts.owners(adder, &url);
        let distinct = BTreeSet::from_iter(owners.values().flatten().map(|owner| owner.id()));
        if url == ROUTE && distinct.len() <= 1 && is_tenant(parts, adder, &adder.run) {
            pieces.insert(resource.clone());
        }
        pieces.extend(owners.into_keys().map(|name| resource.with_member(name)));
    }

    // A failed part adds nothing, so its published run has the names.
    for (_, failed) in parts.inclusions.failed() {
        if let Some(run) = parts.unpublished.published_run(failed.id())
            && is_tenant(parts, failed, run)
        {
            for (url, name) in run.resources.iter().map(key_of) {
                let routes = Piece::whole(&url, name);
                let has_own_host = |host| change.contents(&routes.with_member(host))[0].is_some();
                if url == ROUTE && run.names_in(&ROUTE).any(has_own_host) {
                    pieces.insert(routes);
                }
            }
        }
    }
    pieces
}

/// The function of a group can name its default host, and still adds the resources of all tenants.
fn is_tenant(parts: &GroupParts, inclusion: &Inclusion, run: &Run) -> bool {
    inclusion.id() != parts.root.id() && !run.names.is_empty()
}
