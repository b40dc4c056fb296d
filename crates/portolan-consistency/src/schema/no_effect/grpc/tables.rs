//! A route configuration with the gRPC listeners that read it, and the virtual host that each client chooses.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use portolan_core::internal::text::cut_chars;
use portolan_core::internal::{FastHasher, RouteFields};
use portolan_core::well_known::{LISTENER, ROUTE};
use portolan_core::{Name, Resource};

use super::Update;
use super::faults::{Faults, MessagePath};
use super::hosts::{Host, Readers};
use super::reach::Reach;
use crate::Checks;
use crate::schema::no_effect::domains::without_port;
use crate::schema::no_effect::fault::{Fault, MAX_NAME};
use crate::schema::no_effect::fields::routes;
use crate::schema::no_effect::served;
use crate::schema::structure::Body;

/// A route configuration from RDS. `choices` has an element for each of the `hosts`, and counts each of the `clients` at its host.
#[derive(Debug, Default)]
pub(super) struct Table {
    exists: bool,
    hosts: Vec<Arc<Host>>,
    domains: Domains,
    choices: Vec<Choices>,
    /// By listener.
    clients: BTreeMap<Name, Client>,
    servers: usize,
}

/// The properties of an API listener on which the faults of its routes depend.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Client {
    /// In lower case.
    authority: Arc<str>,
    /// A name with a slash can come from a template in the client's bootstrap, such as `clients/%s`. The authority is then most likely
    /// this last segment.
    templated_authority: Option<Arc<str>>,
    has_deadline: bool,
}

/// The clients that have chosen a virtual host.
#[derive(Clone, Copy, Debug, Default)]
struct Choices {
    all: usize,
    without_deadline: usize,
}

/// The position of the first virtual host for each domain.
#[derive(Debug, Default)]
struct Domains {
    exact: HashMap<Arc<str>, usize, FastHasher>,
    /// The keys of these two lack their star. `*` is the empty prefix.
    suffixes: HashMap<Arc<str>, usize, FastHasher>,
    prefixes: HashMap<Arc<str>, usize, FastHasher>,
}

impl Table {
    pub(super) fn has_readers(&self) -> bool {
        self.servers > 0 || !self.clients.is_empty()
    }

    /// Reads the current version of the route configuration. The clients choose again only if a domain has changed or moved.
    pub(super) fn reload(&mut self, name: &Name, reach: &mut Reach, update: &mut Update<'_>) {
        let resource = served(update.snapshot, update.checks, &ROUTE, name);
        let hosts = resource.map_or_else(Vec::new, |own| hosts_of(own, update.checks));
        let old_hosts = std::mem::replace(&mut self.hosts, hosts);
        let old_choices = self.choices.clone();
        let existed = std::mem::replace(&mut self.exists, resource.is_some());
        let mut pairs = old_hosts.iter().zip(&self.hosts);
        let keeps_domains = existed == self.exists
            && old_hosts.len() == self.hosts.len()
            && pairs.all(|(old, new)| Arc::ptr_eq(old, new) || old.domains == new.domains);
        if !keeps_domains {
            self.choose_again(update);
        }

        // The additions come first, so that the count of a cluster that stays never reaches zero.
        for (at, host) in self.hosts.iter().enumerate() {
            let was_counted = is_chosen(host, at, &old_hosts, &old_choices);
            if self.choices[at].all > 0 && !was_counted {
                reach.add(&host.clusters, update);
            }
        }
        for (at, host) in old_hosts.iter().enumerate() {
            let stays_counted = is_chosen(host, at, &self.hosts, &self.choices);
            if old_choices[at].all > 0 && !stays_counted {
                reach.remove(&host.clusters, update);
            }
        }
    }

    /// Returns whether the faults of the route configuration can have changed. So do the next three functions.
    pub(super) fn add_client(
        &mut self,
        listener: &Name,
        client: &Client,
        reach: &mut Reach,
        update: &mut Update<'_>,
    ) -> bool {
        self.clients.insert(listener.clone(), client.clone());
        let Some(at) = self.domains.choose_for(client) else {
            return false;
        };
        let before = self.readers(at);
        self.choices[at].add(client);
        if !before.has_clients {
            reach.add(&self.hosts[at].clusters, update);
        }
        self.readers(at) != before && self.hosts[at].depends_on_readers()
    }

    pub(super) fn remove_client(
        &mut self,
        listener: &Name,
        reach: &mut Reach,
        update: &mut Update<'_>,
    ) -> bool {
        let Some(client) = self.clients.remove(listener) else {
            return false;
        };
        let Some(at) = self.domains.choose_for(&client) else {
            return false;
        };
        let before = self.readers(at);
        self.choices[at].remove(&client);
        if self.choices[at].all == 0 {
            reach.remove(&self.hosts[at].clusters, update);
        }
        self.readers(at) != before && self.hosts[at].depends_on_readers()
    }

    pub(super) fn add_server(&mut self) -> bool {
        self.servers += 1;
        self.servers == 1
    }

    pub(super) fn remove_server(&mut self) -> bool {
        self.servers -= 1;
        self.servers == 0
    }

    /// Adds the faults of the route configuration itself.
    pub(super) fn check(&self, faults: &mut Faults) {
        for (at, host) in self.hosts.iter().enumerate() {
            host.report(format_args!(""), at, self.readers(at), faults);
        }
        if self.exists && self.servers > 0 {
            check_answers(&self.hosts, format_args!(""), faults);
        }
    }

    /// Adds the fault of a listener for which this route configuration has no virtual host.
    pub(super) fn check_domains(&self, name: &Name, client: &Client, faults: &mut Faults) {
        if self.exists {
            let name = cut_chars(name, MAX_NAME);
            self.domains
                .check(client, format_args!("RouteConfiguration {name:?}"), faults);
        }
    }

    fn readers(&self, host_at: usize) -> Readers {
        Readers {
            has_clients: self.choices[host_at].all > 0,
            lacks_deadline: self.choices[host_at].without_deadline > 0,
            has_servers: self.servers > 0,
        }
    }

    fn choose_again(&mut self, update: &mut Update<'_>) {
        let old_domains = std::mem::replace(&mut self.domains, Domains::of(&self.hosts));
        self.choices = vec![Choices::default(); self.hosts.len()];
        for (listener, client) in &self.clients {
            let chosen = self.domains.choose_for(client);
            if let Some(at) = chosen {
                self.choices[at].add(client);
            }
            if chosen.is_none() || old_domains.choose_for(client).is_none() {
                update.outdated.insert((LISTENER, listener.clone()));
            }
        }
    }
}

/// Judges the routes inside an API listener. Returns the clusters that its clients request.
pub(super) fn check_inline_of_client(
    configuration: Body<'_>,
    client: &Client,
    place: MessagePath<'_>,
    faults: &mut Faults,
) -> Vec<Name> {
    let hosts = inline_hosts(configuration);
    let domains = Domains::of(&hosts);
    domains.check(client, format_args!("route_config"), faults);
    let chosen = domains.choose_for(client);
    for (at, host) in hosts.iter().enumerate() {
        let has_clients = chosen == Some(at);
        let readers = Readers {
            has_clients,
            lacks_deadline: has_clients && !client.has_deadline,
            has_servers: false,
        };
        host.report(place, at, readers, faults);
    }
    chosen.map_or_else(Vec::new, |at| hosts[at].clusters.clone())
}

/// Judges the routes inside the listener of a server.
pub(super) fn check_inline_of_server(
    configuration: Body<'_>,
    place: MessagePath<'_>,
    faults: &mut Faults,
) {
    let hosts = inline_hosts(configuration);
    let readers = Readers {
        has_clients: false,
        lacks_deadline: false,
        has_servers: true,
    };
    for (at, host) in hosts.iter().enumerate() {
        host.report(place, at, readers, faults);
    }
    check_answers(&hosts, place, faults);
}

impl Client {
    pub(super) fn new(listener: &str, has_deadline: bool) -> Self {
        let path = listener.split('?').next().unwrap_or_default();
        let last_segment = path.rsplit('/').next().unwrap_or_default();
        // gRPC escapes the slashes of a target, so the target in an `xdstp:` name is the last segment.
        let authority = if listener.starts_with("xdstp:") {
            last_segment.to_owned()
        } else {
            listener.replace('/', "%2F")
        };
        let has_slash = listener.contains('/');
        Self {
            authority: authority.to_ascii_lowercase().into(),
            templated_authority: has_slash.then(|| last_segment.to_ascii_lowercase().into()),
            has_deadline,
        }
    }
}

impl Choices {
    fn add(&mut self, client: &Client) {
        self.all += 1;
        self.without_deadline += usize::from(!client.has_deadline);
    }

    fn remove(&mut self, client: &Client) {
        self.all -= 1;
        self.without_deadline -= usize::from(!client.has_deadline);
    }
}

impl Domains {
    fn of(hosts: &[Arc<Host>]) -> Self {
        let mut domains = Self::default();
        domains.exact.reserve(hosts.len());
        for (at, host) in hosts.iter().enumerate() {
            for domain in &host.domains {
                let entry = if let Some(prefix) = domain.strip_suffix('*') {
                    domains.prefixes.entry(prefix.into())
                } else if let Some(suffix) = domain.strip_prefix('*') {
                    domains.suffixes.entry(suffix.into())
                } else {
                    domains.exact.entry(Arc::clone(domain))
                };
                entry.or_insert(at);
            }
        }
        domains
    }

    /// Only a domain can show whether the name of the listener is from a template. Its whole name is the better evidence.
    fn choose_for(&self, client: &Client) -> Option<usize> {
        if !self.exact.contains_key(&client.authority)
            && let Some(templated) = &client.templated_authority
            && let Some(at) = self.exact.get(templated)
        {
            return Some(*at);
        }
        self.choose(&client.authority)
    }

    /// An exact domain wins, then the longest suffix, then the longest prefix. A star stands for at least one character.
    fn choose(&self, authority: &str) -> Option<usize> {
        let cuts = authority.char_indices().map(|(at, _)| at);
        let mut suffixes = cuts.clone().skip(1).map(|at| &authority[at..]);
        let mut prefixes = cuts.rev().map(|at| &authority[..at]);
        self.exact
            .get(authority)
            .or_else(|| suffixes.find_map(|suffix| self.suffixes.get(suffix)))
            .or_else(|| prefixes.find_map(|prefix| self.prefixes.get(prefix)))
            .copied()
    }

    /// A client looks for the whole target, whatever `ignore_port_in_host_matching` says (gRFC A27).
    fn check(&self, client: &Client, owner: std::fmt::Arguments<'_>, faults: &mut Faults) {
        let is_authority_certain = client.templated_authority.is_none();
        if !is_authority_certain || self.choose_for(client).is_some() {
            return;
        }
        let mut says = format!("matches no domain of {owner}, so each gRPC call fails");
        if without_port(&client.authority).is_some_and(|host| self.choose(host).is_some()) {
            says += "; gRPC compares the port too";
        }
        let remedy =
            "add the listener's whole name to the domains of a virtual_host, or use the domain *";
        faults.add(format_args!(""), "name", Fault::new(says, remedy));
    }
}

/// Whether this very host is at this position, and a client has chosen it.
fn is_chosen(host: &Arc<Host>, at: usize, hosts: &[Arc<Host>], choices: &[Choices]) -> bool {
    hosts.get(at).is_some_and(|own| Arc::ptr_eq(own, host)) && choices[at].all > 0
}

/// A server fails a call whose route has another action (gRFC A36).
fn check_answers(hosts: &[Arc<Host>], place: MessagePath<'_>, faults: &mut Faults) {
    if hosts.iter().any(|host| host.answers) {
        return;
    }
    let fault = Fault::new(
        "no route that gRPC reads has non_forwarding_action, so the gRPC server fails each call",
        "give the routes of a server `non_forwarding_action: {}` instead of a cluster, as grpc_server_listener does",
    );
    faults.add(place, routes::HOSTS.0, fault);
}

fn inline_hosts(configuration: Body<'_>) -> Vec<Arc<Host>> {
    let hosts = configuration.all(routes::HOSTS);
    hosts.map(|host| Arc::new(Host::read(host))).collect()
}

fn hosts_of(resource: &Resource, checks: &Checks) -> Vec<Arc<Host>> {
    let cache = &checks.summaries.grpc_hosts;
    let read = |host: &[u8]| cache.get(host, || Some(Host::read(Body::new(host))));
    RouteFields::of(resource).hosts().filter_map(read).collect()
}
