//! Decides from the two versions of a virtual host whether its change is harmless to delay.
//!
//! Two kinds of change are: pure moves, and added routes that only forward. Any other change may block a request. A host with both
//! kinds does not qualify either, because a ready move must not wait long for the cluster of a new service.

use portolan_core::internal::protobuf;

use crate::changes::moves::{Moves, Shift};
use crate::references::schema::routing::{
    DIRECT_RESPONSE, HOST_MATCHER, INTERNAL_REDIRECTS, ROUTE_MATCH,
};
use crate::references::schema::{ROUTE_ACTION_FIELD, ROUTES};
use crate::wire;

/// The change of a host that may keep its old version for a while.
pub(super) struct HostChange<'a> {
    /// Whether the change adds routes. Otherwise it moves existing ones.
    pub(super) adds_routes: bool,
    pub(super) routes: Vec<RouteChange<'a>>,
    /// The old routes that serve the requests of the changed or added routes meanwhile.
    pub(super) substitutes: Vec<&'a [u8]>,
    /// The host without its routes, which both versions share.
    pub(super) settings: Vec<u8>,
}

/// A moved or added route.
pub(super) struct RouteChange<'a> {
    pub(super) old: Option<&'a [u8]>,
    pub(super) shifts: Vec<Shift>,
}

impl<'a> HostChange<'a> {
    /// Returns `None` for any other change.
    pub(super) fn between(old: &'a [u8], new: &'a [u8]) -> Option<Self> {
        let (settings, old_routes) = wire::take(old, &[ROUTES.1])?;
        let (new_settings, new_routes) = wire::take(new, &[ROUTES.1])?;
        if settings != new_settings {
            return None;
        }
        let mut change = Self {
            adds_routes: old_routes.len() < new_routes.len(),
            routes: Vec::new(),
            substitutes: Vec::new(),
            settings,
        };
        if change.adds_routes {
            change.find_added_routes(&old_routes, &new_routes)?;
        } else {
            change.find_moves(&old_routes, &new_routes)?;
        }
        Some(change)
    }

    fn find_moves(&mut self, old_routes: &[&'a [u8]], new_routes: &[&'a [u8]]) -> Option<()> {
        if old_routes.len() != new_routes.len() {
            return None;
        }
        for (&old, &new) in old_routes.iter().zip(new_routes) {
            if old != new {
                let shifts = Moves::of_pure_route(old, new)?.shifts;
                self.routes.push(RouteChange {
                    old: Some(old),
                    shifts,
                });
                self.substitutes.push(old);
            }
        }
        Some(())
    }

    fn find_added_routes(
        &mut self,
        old_routes: &[&'a [u8]],
        new_routes: &[&'a [u8]],
    ) -> Option<()> {
        let mut unpaired = old_routes.iter().peekable();
        for route in new_routes {
            if unpaired.next_if_eq(&route).is_none() {
                let shifts = Moves::of_forwarding_route(route)?.shifts;
                self.routes.push(RouteChange { old: None, shifts });
                continue;
            }
            let is_behind_added_route = !self.routes.is_empty();
            if !is_behind_added_route {
                continue;
            }
            // A filter override could admit a request that the added route refuses, and a redirect could form a loop.
            let answers_directly = matches!(wire::get_bytes(route, DIRECT_RESPONSE.1), Ok(Some(_)));
            if !answers_directly && Moves::of_forwarding_route(route).is_none() {
                return None;
            }
            self.substitutes.push(route);
        }
        let keeps_all_routes = unpaired.next().is_none();
        keeps_all_routes.then_some(())
    }
}

/// Whether a host may pass a request to another host inside the proxy. The routes of a match tree are not examined, and so count.
pub(super) fn may_redirect_internally(host: &[u8]) -> bool {
    let has_field = |message, number| {
        let mut fields = protobuf::fields(message).map_while(Result::ok);
        fields.any(|(own, _)| own == number)
    };
    if has_field(host, HOST_MATCHER.1) {
        return true;
    }
    let actions = wire::at(host, &[ROUTES.1, ROUTE_ACTION_FIELD.1]).unwrap_or_default();
    let redirects = |action| {
        INTERNAL_REDIRECTS
            .iter()
            .any(|field| has_field(action, field.1))
    };
    actions.into_iter().any(redirects)
}

/// The encoded match of a route.
pub(super) fn match_of(route: &[u8]) -> &[u8] {
    wire::get_bytes(route, ROUTE_MATCH.1)
        .ok()
        .flatten()
        .unwrap_or_default()
}
