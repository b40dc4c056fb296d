//! Finds the parts that must be withheld together, so that no request passes an old version of one and a new version of another.
//!
//! | a withheld change of | also withholds |
//! |---|---|
//! | a listener | the resources that its old version uses, and the listeners with which it exchanges connections |
//! | a resource between a listener and its routes | these listeners with all resources that they use |
//! | a route configuration | its virtual hosts, and its listeners with their extension configurations |
//! | a virtual host | the virtual hosts with which it exchanges requests; the route configuration, if its other fields changed |
//! | a new resource, which is left out | the parts that need it |
//!
//! A changed cluster is withheld alone.

use std::cell::{OnceCell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use bytes::Bytes;
use portolan_core::well_known::{CLUSTER, EXTENSION_CONFIG, LISTENER, ROUTE, VIRTUAL_HOST};
use portolan_core::{References, Resource, Snapshot, Strength, TypeUrl};

use super::addresses::Addresses;
use super::domains::{Hosts, conflicts};
use super::part::{Part, Split};
use crate::config::{STEERED, digest, set_of};

const OLD: usize = 0;
const NEW: usize = 1;

/// The change from a fallback to a target.
pub(crate) struct Units<'a> {
    sides: [&'a Snapshot; 2],
    references: &'a dyn References,
    tables: RefCell<BTreeMap<String, Rc<[Table; 2]>>>,
    /// For each route configuration of the target, its virtual hosts by the resources that they refer to.
    needs: RefCell<BTreeMap<Part, BTreeMap<Part, Vec<Part>>>>,
    addresses: OnceCell<Addresses>,
}

/// A route configuration with its virtual hosts, including those of VHDS.
struct Table {
    rest: Option<Bytes>,
    hosts: Hosts,
}

impl<'a> Units<'a> {
    pub(crate) fn new(
        target: &'a Snapshot,
        fallback: &'a Snapshot,
        references: &'a dyn References,
    ) -> Self {
        Self {
            sides: [fallback, target],
            references,
            tables: RefCell::default(),
            needs: RefCell::default(),
            addresses: OnceCell::new(),
        }
    }

    /// The parts that are withheld with these ones, including them, sorted.
    pub(crate) fn changed_members(&self, parts: Vec<Part>) -> Vec<Part> {
        let members = self.members(parts).into_iter();
        members.filter(|part| self.is_changed(part)).collect()
    }

    /// A hash of the members of a part's unit, their replacements, and the changes that can have caused the NACK.
    ///
    /// Voters must agree on it, and the quarantine ends when it changes. Otherwise a later change could add a part to the unit that
    /// the nodes have already got, and revert it. `None` if a store left out a replacement.
    pub(crate) fn fingerprint(&self, part: &Part) -> Option<u64> {
        let mut fields = Vec::new();
        for member in self.members(vec![part.clone()]) {
            if set_of(self.sides[OLD], &member.url()).is_pending(&member.name) {
                return None;
            }
            let changed = self
                .content(NEW, &member)
                .filter(|_| member.type_url == part.type_url);
            let contents = [self.content(OLD, &member), changed]
                .map(|content| content.unwrap_or(0).to_string());
            fields.extend(
                [
                    member.type_url,
                    member.name,
                    member.host.unwrap_or_default(),
                ]
                .into_iter()
                .chain(contents),
            );
        }
        Some(digest(fields))
    }

    /// An unchanged member withholds no others, but its later changes are withheld.
    fn members(&self, mut open: Vec<Part>) -> BTreeSet<Part> {
        let (mut members, mut divided) = (BTreeSet::new(), BTreeSet::new());
        while !open.is_empty() {
            while let Some(part) = open.pop() {
                if members.insert(part.clone()) && self.is_changed(&part) {
                    divided.extend(self.route_of(&part));
                    open.extend(self.dependents(&part));
                }
            }
            for name in &divided {
                let (whole, tables) = (Part::whole(&ROUTE, name), self.tables(name));
                if !members.contains(&whole) {
                    open.extend(
                        conflicts(&tables[OLD].hosts, &tables[NEW].hosts, &members)
                            .unwrap_or_else(|| vec![whole]),
                    );
                }
            }
        }
        members
    }

    fn dependents(&self, part: &Part) -> Vec<Part> {
        let (url, is_left_out) = (part.url(), self.content(OLD, part).is_none());
        if let Some(name) = self.route_of(part) {
            let tables = self.tables(&name);
            let joins_new_fields = !is_left_out && tables[OLD].rest != tables[NEW].rest;
            return Vec::from_iter(joins_new_fields.then(|| Part::whole(&ROUTE, &name)));
        }
        let mut dependents = if is_left_out {
            self.needing(part)
        } else {
            Vec::new()
        };
        if url == CLUSTER {
            return dependents;
        }
        dependents.extend(self.used_by(OLD, part));
        if url == LISTENER {
            let addresses = self
                .addresses
                .get_or_init(|| Addresses::new(self.sides[OLD], self.sides[NEW]));
            dependents.extend(
                addresses
                    .partners(&part.name)
                    .map(|name| Part::whole(&LISTENER, name)),
            );
        } else if url == ROUTE {
            dependents.extend(
                self.tables(&part.name)[NEW]
                    .hosts
                    .keys()
                    .filter(|host| host.host.is_none())
                    .cloned(),
            );
        }
        // In a first configuration, no request can pass an old part.
        if !set_of(self.sides[OLD], &LISTENER).is_empty() {
            for user in self.users_of(part) {
                let shares_requests = |used: &Part| url != ROUTE || used.url() == EXTENSION_CONFIG;
                dependents.extend(self.used_by(NEW, &user).into_iter().filter(shares_requests));
                dependents.push(user);
            }
        }
        dependents
    }

    /// The resources that a request passes after this one and before its cluster.
    fn used_by(&self, side: usize, part: &Part) -> BTreeSet<Part> {
        let (mut found, mut open) = (
            BTreeSet::new(),
            Vec::from_iter(part.resource(self.sides[side]).cloned()),
        );
        while let Some(resource) = open.pop() {
            let references = resource.facts(self.references).references().iter();
            for reference in references.filter(|reference| decides(reference.target())) {
                let (url, name) = (reference.target(), reference.name().as_str());
                let set = set_of(self.sides[side], url);
                let used: Vec<_> = match name {
                    "*" => set.iter().collect(),
                    _ if *url == VIRTUAL_HOST => set
                        .iter()
                        .filter(|host| host.name().starts_with(name))
                        .collect(),
                    _ => set.identified_by(name).collect(),
                };
                found.extend(set.is_pending(name).then(|| Part::whole(url, name)));
                open.extend(
                    used.into_iter()
                        .filter(|used| found.insert(Part::new(used, None)))
                        .cloned(),
                );
            }
        }
        found
    }

    /// The resources of the target that a request passes before this one.
    fn users_of(&self, part: &Part) -> BTreeSet<Part> {
        let target = self.sides[NEW];
        let (mut found, mut open) = (BTreeSet::new(), vec![part.clone()]);
        while let Some(used) = open.pop() {
            let others = used
                .resource(target)
                .into_iter()
                .flat_map(Resource::other_identifiers);
            for name in others
                .map(|name| name.as_str())
                .chain([used.name.as_str(), "*"])
            {
                let users = target.referrers(self.references, &used.url(), name);
                let users = users
                    .filter(|user| decides(user.type_url()))
                    .map(|user| Part::new(user.resource(), None));
                open.extend(users.filter(|user| found.insert(user.clone())));
            }
        }
        found
    }

    /// The parts of the target that fail without this resource.
    fn needing(&self, part: &Part) -> Vec<Part> {
        let mut parts = Vec::new();
        for referrer in self.sides[NEW].referrers(self.references, &part.url(), &part.name) {
            // In a first configuration, a referrer with one broken reference is more useful than none.
            let is_first = set_of(self.sides[OLD], referrer.type_url()).entries_len() == 0;
            if STEERED.contains(referrer.type_url())
                && referrer.reference().strength() == Strength::Hard
                && !is_first
            {
                let (whole, mut needs) = (
                    Part::new(referrer.resource(), None),
                    self.needs.borrow_mut(),
                );
                let hosts = needs
                    .entry(whole.clone())
                    .or_insert_with(|| hosts_by_reference(referrer.resource(), self.references));
                parts.extend(hosts.get(part).cloned().unwrap_or_else(|| vec![whole]));
            }
        }
        parts
    }

    /// The route configuration of a virtual host.
    fn route_of(&self, part: &Part) -> Option<String> {
        if part.host.is_some() {
            return Some(part.name.clone());
        }
        let names = part
            .name
            .rmatch_indices('/')
            .map(|(at, _)| &part.name[..at]);
        let mut names = names.filter(|_| part.url() == VIRTUAL_HOST);
        let exists = |name: &&str| {
            self.sides
                .iter()
                .any(|side| set_of(side, &ROUTE).contains(name))
        };
        names.find(exists).map(str::to_owned)
    }

    fn is_changed(&self, part: &Part) -> bool {
        self.content(OLD, part) != self.content(NEW, part)
    }

    fn content(&self, side: usize, part: &Part) -> Option<u64> {
        let set = set_of(self.sides[side], &part.url());
        if set.is_pending(&part.name) {
            return Some(0);
        }
        match part.host {
            Some(_) => self.tables(&part.name)[side].hosts.get(part).map(digest),
            None => Some(digest([set.entry(&part.name)?.version().as_str()])),
        }
    }

    fn tables(&self, name: &str) -> Rc<[Table; 2]> {
        let mut tables = self.tables.borrow_mut();
        let tables = tables.entry(name.to_owned());
        Rc::clone(tables.or_insert_with(|| Rc::new(self.sides.map(|side| Table::of(side, name)))))
    }
}

impl Table {
    fn of(snapshot: &Snapshot, name: &str) -> Self {
        let whole = Part::whole(&ROUTE, name);
        let Split { rest, hosts } = Split::of(whole.resource(snapshot));
        let inline = hosts.into_iter().map(|(host, bodies)| {
            (
                Part {
                    host: Some(host),
                    ..whole.clone()
                },
                bodies,
            )
        });
        let (discovered, prefix) = (set_of(snapshot, &VIRTUAL_HOST), format!("{name}/"));
        let discovered = discovered
            .iter()
            .filter(|host| host.name().starts_with(&prefix));
        let hosts = inline.chain(discovered.map(|host| (Part::new(host, None), vec![host.body()])));
        Self {
            rest,
            hosts: hosts.collect(),
        }
    }
}

/// Whether resources of this type decide about a request before it reaches a cluster.
fn decides(url: &TypeUrl) -> bool {
    *url != CLUSTER && STEERED.contains(url)
}

/// The virtual hosts of a resource, by the resources that they refer to.
fn hosts_by_reference(
    resource: &Resource,
    references: &dyn References,
) -> BTreeMap<Part, Vec<Part>> {
    let mut hosts = BTreeMap::<Part, Vec<Part>>::new();
    for (name, bodies) in &Split::of(Some(resource)).hosts {
        for facts in bodies
            .iter()
            .map(|body| references.facts(&VIRTUAL_HOST, body))
        {
            for reference in facts.references() {
                let target = Part::whole(reference.target(), reference.name());
                hosts
                    .entry(target)
                    .or_default()
                    .push(Part::new(resource, Some(name)));
            }
        }
    }
    hosts
}
