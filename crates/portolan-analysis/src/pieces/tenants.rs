//! The pieces that wait with a tenant's virtual host, filter chain or route configuration.
//!
//! Such a piece holds no shared one, or one tenant's mistake would keep a revocation from all others. Its old version then runs behind
//! new listeners, so the caller closes it if [its access rules change](super::AccessChange).

use std::collections::BTreeSet;

use portolan_core::Resource;
use portolan_core::internal::protobuf;
use portolan_core::well_known::{LISTENER, ROUTE};

use super::paths::Stop;
use super::{NEW, OLD, Piece, Pieces};
use crate::references::schema::ROUTES;
use crate::references::schema::routing::ROUTE_MATCH;
use crate::wire;

/// The path at which an ACME server looks for the answer to its challenge (RFC 8555, section 8.3).
const CHALLENGE_PATH: &[u8] = b"/.well-known/acme-challenge";

impl Pieces<'_> {
    /// Whether a virtual host answers an ACME challenge, and is new or has no other change.
    #[must_use]
    pub fn only_adds_challenge(&self, host: &Piece) -> bool {
        let [old, new] = self.contents(host);
        let Some([new]) = new.as_deref().filter(|_| host.type_url == ROUTE) else {
            return false;
        };
        if !protobuf::repeated(new, ROUTES.1).any(is_challenge) {
            return false;
        }
        match old.as_deref() {
            None => true,
            Some([old]) => without_challenges(old) == without_challenges(new),
            Some(_) => false,
        }
    }

    /// Whether a tenant's piece can wait without the shared pieces around it.
    pub(super) fn can_wait_alone(&self, piece: &Piece) -> bool {
        // The members of a pending entry are unknown, so none of them can be closed.
        if self.entry(OLD, piece).is_some_and(Resource::is_pending) {
            return false;
        }
        if piece.member.is_some() {
            return self.can_close(piece);
        }
        // A chain cannot start without its route configuration.
        self.is_in_old(piece)
    }

    /// The other pieces of the same tenant that must wait with this one.
    pub(super) fn dependents_within_tenant(
        &self,
        piece: &Piece,
        tenants: &BTreeSet<Piece>,
    ) -> Vec<Piece> {
        if piece.type_url == LISTENER {
            // The new routes may rely on a filter that only the new chain has.
            let below = self.deciding_below(OLD, piece);
            return below.filter(|routes| tenants.contains(routes)).collect();
        }
        let routes = piece.resource();
        if !tenants.contains(&routes) {
            return Vec::new();
        }
        // A chain with another server name would not find the old host's domain.
        let mut chains = Vec::new();
        for stop in self.users(&routes) {
            if let Stop::Piece(chain) = &stop
                && tenants.contains(chain)
                && (self.changes_match(chain) || self.moves_to(&stop, &routes))
            {
                chains.push(chain.clone());
            }
        }
        chains
    }

    fn changes_match(&self, chain: &Piece) -> bool {
        self.is_in_old(chain) && self.match_keys_of(OLD, chain) != self.match_keys_of(NEW, chain)
    }
}

/// The other fields of a virtual host, and its other routes.
fn without_challenges(host: &[u8]) -> Option<(Vec<u8>, Vec<&[u8]>)> {
    let (rest, mut routes) = wire::take(host, &[ROUTES.1])?;
    routes.retain(|route| !is_challenge(route));
    Some((rest, routes))
}

fn is_challenge(route: &[u8]) -> bool {
    protobuf::repeated(route, ROUTE_MATCH.1).any(|matcher| {
        let mut windows = matcher.windows(CHALLENGE_PATH.len());
        windows.any(|window| window == CHALLENGE_PATH)
    })
}
