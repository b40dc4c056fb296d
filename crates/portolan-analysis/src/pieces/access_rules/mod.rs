//! Finds the changes that can alter who is admitted to a virtual host or a filter chain that keeps an old version.
//!
//! Say a change moves a rule from the listener into each host, while the host `blog` is invalid. The old `blog` has no rule, and
//! neither has the new listener, so the listener is among the [changed rules](AccessChange::changed_rules) of `blog`. A new access log
//! is not.
//!
//! | file | job |
//! |---|---|
//! | this one | follows a request to the piece, and compares each resource on its way |
//! | `settings.rs` | compares two messages without their harmless fields, which `references/schema/access.rs` lists |
//! | `jwt.rs` | does so for the JWT filter, whose entries count only for the hosts that use them |
//! | `connections.rs` | finds the connections that select another filter chain than before |

mod connections;
mod jwt;
mod settings;

use std::cell::{OnceCell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::rc::Rc;

use portolan_core::Snapshot;
use portolan_core::well_known::{
    EXTENSION_CONFIG, FILTER_CHAIN, LISTENER, ROUTE, SCOPED_ROUTE, VIRTUAL_HOST,
};

use self::connections::Connections;
use self::settings::{AccessRules, ChainRules, Requirements, compare_listeners};
use super::paths::{Depth, Stop};
use super::{NEW, OLD, Piece, Pieces, ReadMode};
use crate::references::schema::access::{EXTENSION, ROUTES};

/// The change from the published snapshot to the one that would follow it, as far as it concerns access rules.
pub struct AccessChange<'a> {
    change: Pieces<'a>,
    /// The changes in front of each route configuration so far. Thousands of stale hosts can share one.
    before_routes: RefCell<BTreeMap<Piece, Rc<Changes>>>,
    connections: RefCell<BTreeMap<Piece, Option<Connections>>>,
    has_internal_listeners: OnceCell<bool>,
}

/// The changed rules on one way of a request.
#[derive(Clone, Default)]
struct Changes {
    /// The resources whose change is harmful for all hosts.
    harmful: BTreeSet<Piece>,
    /// The changed JWT requirements, each with its resource.
    requirements: BTreeSet<(Vec<u8>, Piece)>,
}

impl<'a> AccessChange<'a> {
    /// Both snapshots have the old version of the pieces that the caller asks about.
    #[must_use]
    pub fn new(published: &'a Snapshot, next: &'a Snapshot, mode: ReadMode<'a>) -> Self {
        Self {
            change: Pieces::in_mode(published, next, mode),
            before_routes: RefCell::default(),
            connections: RefCell::default(),
            has_internal_listeners: OnceCell::new(),
        }
    }

    /// The pieces of the same change.
    #[must_use]
    pub fn pieces(&self) -> &Pieces<'a> {
        &self.change
    }

    /// The whole resources whose change can admit other clients to a virtual host, a filter chain, or all hosts of a resource.
    #[must_use]
    pub fn changed_rules(&self, stale: &Piece) -> BTreeSet<Piece> {
        let resource = stale.resource();
        let mut rules = BTreeSet::new();
        if stale.type_url == LISTENER {
            if !self.changes_filters() && !self.has_internal_listeners() {
                return rules;
            }
            let mut stops = Vec::from_iter(self.stops_above(stale));
            stops.push(Stop::Piece(stale.clone()));
            let changes = self.changes_at(stops);
            // The chain must not reach its routes with an old rule that all other chains have replaced.
            let mut below = self
                .change
                .below(NEW, &Stop::Piece(stale.clone()), Depth::Listener);
            below.retain(|piece| piece.type_url == ROUTE);
            for routes in &below {
                self.add_used(&changes, routes, &mut rules);
                self.add_used(&self.changes_before(routes), routes, &mut rules);
            }
            if below.is_empty() {
                self.add_used(&changes, stale, &mut rules);
            }
        } else {
            self.add_used(&self.changes_before(&resource), stale, &mut rules);
        }
        rules.extend(self.changes_behind(stale));
        rules
    }

    /// Whether a cluster leads to a listener, so that the routes of other hosts can be on the way of a request.
    #[must_use]
    pub fn has_internal_listeners(&self) -> bool {
        *self.has_internal_listeners.get_or_init(|| {
            let mut listeners = self.change.selected(NEW, &LISTENER, "*").into_iter();
            listeners.any(|listener| !self.change.users(&Piece::of(listener)).is_empty())
        })
    }

    /// Whether any resource with filters has changed. In most publications none has, which spares the search through the listeners.
    fn changes_filters(&self) -> bool {
        let types = [LISTENER, FILTER_CHAIN, SCOPED_ROUTE, EXTENSION_CONFIG];
        types
            .iter()
            .any(|url| self.change.diff(url).names().next().is_some())
    }

    fn stops_above(&self, piece: &Piece) -> impl Iterator<Item = Stop> + use<> {
        self.change.above(piece).into_iter().map(|(stop, _)| stop)
    }

    /// The changes in front of all hosts of a route configuration, or in front of a discovered host.
    fn changes_before(&self, resource: &Piece) -> Rc<Changes> {
        if let Some(known) = self.before_routes.borrow().get(resource) {
            return Rc::clone(known);
        }
        let mut changes = Changes::default();
        let is_discovered = resource.type_url == VIRTUAL_HOST;
        if is_discovered || self.changes_filters() || self.has_internal_listeners() {
            let mut stops = Vec::from_iter(self.stops_above(resource));
            if !is_discovered {
                stops.push(Stop::Rest(resource.clone()));
            }
            changes = self.changes_at(stops);
        } else {
            changes.note(resource, self.compare_rest(resource));
        }
        let changes = Rc::new(changes);
        let mut known = self.before_routes.borrow_mut();
        known.insert(resource.clone(), Rc::clone(&changes));
        changes
    }

    fn changes_at(&self, stops: Vec<Stop>) -> Changes {
        let mut changes = Changes::default();
        let mut chains = BTreeMap::<Piece, BTreeSet<Piece>>::new();
        let changes_extensions = self.change.diff(&EXTENSION_CONFIG).names().next().is_some();
        for stop in stops {
            if changes_extensions {
                for filter in self.change.filters_of(&stop) {
                    changes.note(&filter, self.compare_whole(&filter));
                }
            }
            match stop {
                Stop::Rest(resource) => changes.note(&resource, self.compare_rest(&resource)),
                Stop::Piece(chain) if chain.type_url == LISTENER => {
                    chains.entry(chain.resource()).or_default().insert(chain);
                }
                Stop::Piece(piece) => changes.note(&piece, self.compare_whole(&piece)),
            }
        }
        for (listener, chains) in chains {
            changes.note(&listener, self.compare_chains(&listener, &chains));
            // The connections of a listener that leaves or moves can reach this one.
            for partner in self.change.partners(&listener) {
                if self.change.is_in_old(&partner) && self.change.is_changed(&partner) {
                    changes.harmful.insert(partner);
                }
            }
        }
        changes
    }

    /// The changed filters that the piece itself refers to, and the changed resources behind its internal listeners.
    fn changes_behind(&self, stale: &Piece) -> Vec<Piece> {
        let changes_extensions = self.change.diff(&EXTENSION_CONFIG).names().next().is_some();
        if !changes_extensions && !self.has_internal_listeners() {
            return Vec::new();
        }
        let own_stop = Stop::Piece(stale.clone());
        let in_same_listener = self.change.below(NEW, &own_stop, Depth::Listener);
        let mut changed = Vec::from_iter(self.change.deciding_below(NEW, stale));
        changed.retain(|piece| {
            // The routes of a chain, and the discovered hosts of a route configuration, are not behind a cluster.
            let is_own_routes =
                piece.type_url != EXTENSION_CONFIG && in_same_listener.contains(piece);
            !is_own_routes && self.compare_whole(piece).is_none()
        });
        changed
    }

    /// Adds the resources whose change affects the hosts in `user`.
    fn add_used(&self, changes: &Changes, user: &Piece, rules: &mut BTreeSet<Piece>) {
        rules.extend(changes.harmful.iter().cloned());
        if changes.requirements.is_empty() {
            return;
        }
        let mut messages = Vec::new();
        if user.member.is_some() {
            // A route configuration can have an override for all its hosts.
            for piece in [user, &user.resource()] {
                let [_, new] = self.change.contents(piece);
                messages.extend(new.into_iter().flatten());
            }
        } else if let Some(resource) = self.change.resource(NEW, user) {
            messages.push(resource.body());
        }
        for (name, resource) in &changes.requirements {
            if messages.iter().any(|message| jwt::may_use(message, name)) {
                rules.insert(resource.clone());
            }
        }
    }

    fn compare_chains(&self, listener: &Piece, chains: &BTreeSet<Piece>) -> Option<Requirements> {
        if !self.change.is_changed(listener) {
            return Some(Requirements::new());
        }
        let mut known = self.connections.borrow_mut();
        let entry = known.entry(listener.clone());
        let connections = entry.or_insert_with(|| Connections::of(&self.change, listener));
        connections.as_ref()?.compare(&self.change, chains)
    }

    /// Compares a listener or a route configuration without its members.
    fn compare_rest(&self, resource: &Piece) -> Option<Requirements> {
        if !self.change.is_changed(resource) {
            return Some(Requirements::new());
        }
        let versions = self.change.divided(resource);
        let old = versions[OLD].rest.as_ref()?;
        let new = versions[NEW].rest.as_ref()?;
        if resource.type_url == LISTENER {
            return compare_listeners(old, new);
        }
        AccessRules::of(&ROUTES, old)?.compare(&AccessRules::of(&ROUTES, new)?)
    }

    fn compare_whole(&self, piece: &Piece) -> Option<Requirements> {
        if !self.change.is_changed(piece) {
            return Some(Requirements::new());
        }
        let old = self.change.resource(OLD, piece)?.body();
        let new = self.change.resource(NEW, piece)?.body();
        if piece.type_url == EXTENSION_CONFIG {
            AccessRules::of(&EXTENSION, &old)?.compare(&AccessRules::of(&EXTENSION, &new)?)
        } else if piece.type_url == FILTER_CHAIN {
            ChainRules::of(&old)?.compare(&ChainRules::of(&new)?)
        } else {
            None
        }
    }
}

impl fmt::Debug for AccessChange<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("AccessChange").field(&self.change).finish()
    }
}

impl Changes {
    /// Adds the result of comparing a piece.
    fn note(&mut self, piece: &Piece, requirements: Option<Requirements>) {
        let Some(requirements) = requirements else {
            self.harmful.insert(piece.resource());
            return;
        };
        for name in requirements {
            self.requirements.insert((name, piece.resource()));
        }
    }
}

impl Pieces<'_> {
    /// Whether both snapshots have a filter chain open, and its filters differ in more than harmless fields.
    #[must_use]
    pub fn changes_filters_of(&self, chain: &Piece) -> bool {
        if self.is_closed(OLD, chain) || self.is_closed(NEW, chain) {
            return false;
        }
        let (Some(old), Some(new)) = (self.chain_rules(OLD, chain), self.chain_rules(NEW, chain))
        else {
            return false;
        };
        old.filters.compare(&new.filters).is_none()
    }

    /// `None` if the chain is missing or malformed, or if several have its name.
    fn chain_rules(&self, side: usize, chain: &Piece) -> Option<ChainRules> {
        let versions = self.divided(chain);
        let [only] = &versions[side].members.get(chain.member.as_ref()?)?[..] else {
            return None;
        };
        ChainRules::of(&only.body)
    }
}
