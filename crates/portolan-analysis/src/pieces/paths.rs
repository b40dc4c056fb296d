//! Follows the path of a request through the references, downwards from a piece and upwards.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::LazyLock;

use portolan_core::well_known::{
    CLUSTER, ENDPOINT, EXTENSION_CONFIG, LISTENER, LOCALITY_ENDPOINT, ROUTE, SCOPED_ROUTE,
    VIRTUAL_HOST,
};
use portolan_core::{Name, Reference, Resource, TypeUrl};

use super::{NEW, OLD, Piece, Pieces, decides};
use crate::references::schema::ENDPOINT_LIST;

/// A station on the path of a request: a piece, or a resource without its members.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Stop {
    Piece(Piece),
    Rest(Piece),
}

impl Stop {
    /// The piece, or the whole resource of the rest.
    pub(super) fn piece(&self) -> &Piece {
        let (Self::Piece(piece) | Self::Rest(piece)) = self;
        piece
    }
}

/// How far a walk goes down.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Depth {
    /// It ends before the clusters.
    Listener,
    /// It includes clusters and assignments, and goes on into internal listeners.
    Backends,
}

impl<'a> Pieces<'a> {
    /// The single resources from this server that the new version of a piece needs, and the old one did not.
    #[must_use]
    pub fn new_needs(&self, piece: &Piece) -> Vec<Piece> {
        let [old, new] = [OLD, NEW].map(|side| self.needs(side, piece));
        new.difference(&old).cloned().collect()
    }

    /// The virtual hosts or filter chains of a resource in the new snapshot that need `target`, without placeholders.
    #[must_use]
    pub fn members_needing(&self, resource: &Resource, target: &Piece) -> Vec<Piece> {
        let mut members = Vec::new();
        for stop in self.stops_to(resource, target) {
            let user = stop.piece();
            let is_member = (user.member.as_ref()).is_some_and(|name| !self.is_placeholder(name));
            if is_member && self.needs(NEW, user).contains(target) {
                members.push(user.clone());
            }
        }
        members
    }

    /// The resource with the clusters, assignments and internal listeners below it, in either version.
    #[must_use]
    pub fn with_backends(&self, resource: &Piece) -> BTreeSet<Piece> {
        let stop = Stop::Piece(resource.clone());
        let below = [OLD, NEW].map(|side| self.below(side, &stop, Depth::Backends));
        below
            .into_iter()
            .flatten()
            .chain([resource.clone()])
            .collect()
    }

    /// Whether either version of a resource refers to one of this type.
    #[must_use]
    pub fn refers_to(&self, resource: &Piece, url: &TypeUrl) -> bool {
        for side in [OLD, NEW] {
            if let Some(version) = self.resource(side, resource)
                && self.references(version).iter().any(|to| to.target() == url)
            {
                return true;
            }
        }
        false
    }

    pub(super) fn needs(&self, side: usize, piece: &Piece) -> BTreeSet<Piece> {
        let references = self.references_of(side, &Stop::Piece(piece.clone()));
        let is_single = |to: &Reference| !to.is_on_own_stream() && !names_many(to.name());
        let needed = references
            .iter()
            .filter(|to| to.is_needed() && is_single(to));
        needed.map(Piece::target_of).collect()
    }

    pub(super) fn references_of(&self, side: usize, stop: &Stop) -> Vec<Reference> {
        let piece = stop.piece();
        let read = |body: &_| {
            let facts = self.references.facts(&piece.type_url, body);
            facts.references().to_vec()
        };
        match (stop, &piece.member) {
            (Stop::Piece(_), Some(name)) => {
                let versions = self.divided(piece);
                let members = versions[side].members.get(name).into_iter().flatten();
                members.flat_map(|member| read(&member.alone())).collect()
            }
            (Stop::Rest(_), _) => self.divided(piece)[side]
                .rest
                .iter()
                .flat_map(read)
                .collect(),
            (Stop::Piece(_), None) => {
                let references = self
                    .resource(side, piece)
                    .map(|resource| self.references(resource));
                references.unwrap_or_default().into_owned()
            }
        }
    }

    /// The resources that a request can pass after a stop.
    pub(super) fn below(&self, side: usize, stop: &Stop, depth: Depth) -> BTreeSet<Piece> {
        let mut found = BTreeSet::new();
        self.descend(side, self.references_of(side, stop), depth, &mut found);
        found
    }

    /// The extension configurations of a stop in the new version. The walk skips the routes below it, which are large.
    ///
    /// A per-route composite filter can refer to an extension configuration too. The result has it only for a stop in those routes.
    pub(super) fn filters_of(&self, stop: &Stop) -> impl Iterator<Item = Piece> + use<> {
        let (mut references, mut found) = (self.references_of(NEW, stop), BTreeSet::new());
        references.retain(|to| ![ROUTE, SCOPED_ROUTE, VIRTUAL_HOST].contains(to.target()));
        self.descend(NEW, references, Depth::Listener, &mut found);
        found
            .into_iter()
            .filter(|piece| piece.type_url == EXTENSION_CONFIG)
    }

    /// Adds the resources that these references lead to. The walk ends at resources that `found` already has.
    ///
    /// The result includes names that only the other version has, and clusters from elsewhere.
    pub(super) fn descend(
        &self,
        side: usize,
        mut unvisited: Vec<Reference>,
        depth: Depth,
        found: &mut BTreeSet<Piece>,
    ) {
        let is_followed = |to: &Reference| {
            decides(to.target()) || (depth == Depth::Backends && is_backend(to.target()))
        };
        unvisited.retain(is_followed);
        while let Some(reference) = unvisited.pop() {
            let (url, name) = (reference.target(), reference.name());
            for resource in self.selected(side, url, name) {
                if found.insert(Piece::of(resource)) {
                    for next in self.references(resource).iter() {
                        if is_followed(next) && leads_on(url, next.target()) {
                            unvisited.push(next.clone());
                        }
                    }
                }
            }
            let target = Piece::target_of(&reference);
            // A backend can come from the bootstrap, and a pending entry is not among the selected resources.
            if is_backend(url) || self.entry(side, &target).is_some() {
                found.insert(target);
            }
            if self.rules.follows_references_in_both_versions {
                // The reference would lead to such a resource as soon as a mixture has it.
                for resource in self.selected(1 - side, url, name) {
                    let piece = Piece::of(resource);
                    if self.entry(side, &piece).is_none() {
                        found.insert(piece);
                    }
                }
            }
        }
    }

    /// The resources that the name in a reference selects.
    pub(super) fn selected(&self, side: usize, url: &TypeUrl, name: &str) -> Vec<&'a Resource> {
        let Some(set) = self.sides[side].set(url) else {
            return Vec::new();
        };
        match name {
            "*" => set.iter().collect(),
            _ if *url == VIRTUAL_HOST && name.ends_with('/') => set.starting_with(name).collect(),
            _ => {
                // A collection of endpoints can be large, and only members with an internal address lead to further resources.
                let counts = |resource: &&Resource| {
                    *url != LOCALITY_ENDPOINT || !self.references(resource).is_empty()
                };
                let names = set.identified_by(name).filter(counts).map(Resource::name);
                names.filter_map(|name| set.entry(name)).collect()
            }
        }
    }

    /// The stops of the new version that a request can pass before a piece, each with whether a cluster lies between them.
    pub(super) fn above(&self, piece: &Piece) -> BTreeSet<(Stop, bool)> {
        let mut found = BTreeSet::new();
        let mut unvisited = vec![(Stop::Piece(piece.clone()), false)];
        while let Some((stop, is_caller)) = unvisited.pop() {
            let used = stop.piece();
            let users = match used.member {
                Some(_) => vec![Stop::Rest(used.resource())],
                None => self.users(used),
            };
            for user in users {
                let url = &user.piece().type_url;
                // A backend above a piece sends its requests to an internal listener. The stops above this backend are callers.
                let enters_listener = is_backend(url)
                    && self.rules.follows_internal_listeners
                    && leads_on(url, &used.type_url);
                let is_followed = decides(url) || enters_listener;
                let next = (user, is_caller || enters_listener);
                if is_followed && found.insert(next.clone()) {
                    unvisited.push(next);
                }
            }
        }
        found.retain(|(stop, _)| decides(&stop.piece().type_url));
        found
    }

    /// The stops of the new version that refer to a resource.
    pub(super) fn users(&self, used: &Piece) -> Vec<Stop> {
        let mut users = Vec::new();
        self.for_each_referrer(used, |target, referrer, _| {
            users.extend(self.stops_to(referrer, target));
        });
        users
    }

    /// The names in references that select a resource: its own, its aliases, its glob, `*`, and each prefix that ends in `/`.
    pub(super) fn identifiers<'p>(
        &self,
        used: &'p Piece,
    ) -> impl Iterator<Item = Piece> + use<'p, 'a> {
        static WILDCARD: LazyLock<Name> = LazyLock::new(|| "*".into());
        let name = &used.name;
        let prefixes = name
            .match_indices('/')
            .map(|(at, _)| Name::from(&name[..=at]));
        let aliases = self
            .resource(NEW, used)
            .into_iter()
            .flat_map(Resource::aliases);
        let names = [name.clone(), WILDCARD.clone()]
            .into_iter()
            .chain(name.glob());
        let names = names.chain(aliases.cloned()).chain(prefixes);
        names.map(|name| Piece::whole(&used.type_url, name))
    }

    /// The stops in a resource of the new version that contain a reference.
    pub(super) fn stops_to(&self, resource: &Resource, target: &Piece) -> Vec<Stop> {
        let whole = Piece::of(resource);
        if !self.divides(&whole.type_url) {
            return vec![Stop::Piece(whole)];
        }
        let versions = self.divided(&whole);
        let stop = |member: &Option<Name>| match member {
            Some(name) => Stop::Piece(whole.with_member(name)),
            None => Stop::Rest(whole.clone()),
        };
        let users = versions[NEW].users.get_or_init(|| {
            let mut users = BTreeMap::<_, Vec<_>>::new();
            let names = versions[NEW].members.keys().cloned();
            // `None` is the rest.
            for member in names.map(Some).chain([None]) {
                for to in self.references_of(NEW, &stop(&member)) {
                    users
                        .entry(Piece::target_of(&to))
                        .or_default()
                        .push(member.clone());
                }
            }
            users
        });
        // A reader can find a reference only in the whole message.
        let users = users.get(target).map_or(&[None][..], Vec::as_slice);
        users.iter().map(stop).collect()
    }
}

/// Whether this is the type of clusters or one of their endpoints.
pub(super) fn is_backend(url: &TypeUrl) -> bool {
    *url == CLUSTER || *url == ENDPOINT || *url == LOCALITY_ENDPOINT || *url == ENDPOINT_LIST
}

/// Whether a request follows a reference between these types. The filters of a cluster change with no listener.
pub(super) fn leads_on(from: &TypeUrl, to: &TypeUrl) -> bool {
    !is_backend(from) || is_backend(to) || *to == LISTENER
}

/// Whether the name in a reference means a collection, or all resources with a prefix.
pub(super) fn names_many(name: &Name) -> bool {
    name.ends_with(['*', '/']) || name.is_glob()
}
