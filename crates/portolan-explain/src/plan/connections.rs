//! The connections that can meet different filter chains.
//!
//! Each pair in this file has the old side first. A connection is a destination, an address, a server name and an application protocol.
//! `reached` collects the chains that some connection meets, so that a changed chain that none meets becomes a gap.

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use portolan_core::well_known::EXTENSION_CONFIG;

use super::ImpactSearch;
use super::clients::{Clients, NOT_HTTP, OTHER_NAME, can_use};
use super::edits::EditedMessage;
use super::unmodelled::{ChainId, ReachedChain, obstacle};
use crate::budget::Budget;
use crate::evaluate::{Arrival, ListenerChoice};
use crate::model::chain::{ChainContent, ChainEnd};
use crate::model::listener::ListenerModel;
use crate::model::unmodelled::UnmodelledFields;
use crate::model::{FieldPlace, digest};
use crate::request::default_port;
use crate::{Evaluator, HttpRequest, RequestChange};

/// A destination port that stands for those that no filter chain names.
const OTHER_PORT: u16 = 1;

/// The steps for the lookup of a listener and its chains on both sides.
const STEPS_OF_A_LOOKUP: usize = 500;

/// The destination of a connection.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Destination {
    port: u16,
    /// The port of the listener to which the connection is redirected, if the request has to name it.
    redirected_to: Option<u16>,
}

impl<'a> ImpactSearch<'a> {
    pub(super) fn compare_connections(&mut self) {
        let mut reached = [HashSet::new(), HashSet::new()];
        // The ports that one listener's chains match share their clients.
        let mut known_clients = HashMap::new();
        for (destination, listeners) in destinations(self.sides) {
            let identities = Vec::from_iter(listeners.iter().copied().map(std::ptr::from_ref));
            let clients = known_clients.entry(identities).or_insert_with(|| {
                let chains: usize = listeners.iter().map(|listener| listener.chains.len()).sum();
                let clients = Clients::new(&listeners);
                self.budget
                    .spend(chains * 10 + clients.hosts.len() * STEPS_OF_A_LOOKUP);
                clients
            });
            let addresses = self.addresses(destination.port, &listeners);
            self.compare_destination(destination, clients, &addresses, &mut reached);
            if self.budget.is_spent() {
                return;
            }
        }
        for (side, reached) in reached.iter().enumerate() {
            self.note_unreached(side, reached);
        }
    }

    /// Compares each pair of chains with the first connection that meets it.
    fn compare_destination(
        &mut self,
        destination: Destination,
        clients: &Clients<'_>,
        addresses: &[Option<IpAddr>],
        reached: &mut [HashSet<ChainId>; 2],
    ) {
        let combinations = self.combinations(destination, clients, addresses);
        let mut seen = HashSet::new();
        for &protocol in &clients.protocols {
            for &(host, address) in &combinations {
                if !self.budget.spend(STEPS_OF_A_LOOKUP) {
                    return;
                }
                let host = clients.hosts[host].as_deref();
                if !can_use(host, protocol) {
                    continue;
                }
                let request = HttpRequest {
                    assumed_protocol: protocol.map(str::to_owned),
                    ..connection(destination, host, addresses[address])
                };
                let ids = self
                    .sides
                    .map(|side| chain_for(side, &request, self.budget));
                let chains = [0, 1].map(|at| Some(ReachedChain::new(self.sides[at], ids[at]?)));
                if is_pointless(&request, chains) || !seen.insert((ids, request.is_tls)) {
                    continue;
                }
                for (at, chain) in chains.iter().enumerate() {
                    if chain.is_some_and(|chain| chain.content.takes(request.is_tls)) {
                        reached[at].extend(ids[at]);
                    }
                }
                self.compare_chains(&request, chains);
            }
        }
    }

    /// The positions of a host and of an address. Each combination that is left out meets the same chains as an earlier one.
    fn combinations(
        &self,
        destination: Destination,
        clients: &Clients<'_>,
        addresses: &[Option<IpAddr>],
    ) -> BTreeSet<(usize, usize)> {
        let mut combinations = BTreeSet::new();
        let mut seen = HashSet::new();
        for (at, &address) in addresses.iter().enumerate() {
            let request = connection(destination, None, address);
            let arrivals = self.sides.map(|side| searched_arrival(side, &request));
            let chains = [0, 1].map(|side| {
                let arrival = arrivals[side]?;
                self.sides[side].listeners[arrival.listener]
                    .chains_at(arrival.address, arrival.port)
            });
            let sockets = arrivals.map(|side| side.map(|arrival| (arrival.listener, arrival.port)));
            let identities = chains.map(|side| side.map(std::ptr::from_ref));
            let hosts = if seen.insert((sockets, identities)) {
                clients.hosts_for(chains)
            } else {
                clients.without_server_name.clone()
            };
            if !self.budget.spend((1 + hosts.len()) * STEPS_OF_A_LOOKUP) {
                break;
            }
            combinations.extend(hosts.into_iter().map(|host| (host, at)));
        }
        combinations
    }

    fn compare_chains(&mut self, request: &HttpRequest, chains: [Option<ReachedChain<'a>>; 2]) {
        for chain in chains.into_iter().flatten() {
            let of_listener = chain.listener.discovered.iter();
            for name in of_listener.chain(&chain.content.discovered) {
                self.note_use(EXTENSION_CONFIG, name);
            }
        }
        let other_settings = self.note_unmodelled(chains);
        let differing_before = self.differing_probes;
        self.compare_ends(request, chains);
        let has_same_ways = self.differing_probes == differing_before;
        // If a probe has found a change, that one already shows the move to another listener.
        if !other_settings.is_empty() && has_same_ways {
            let both = self.follow(request);
            self.report(RequestChange::of_other_listener(
                request.clone(),
                both,
                &other_settings,
            ));
        }
        let [Some(old), Some(new)] = chains else {
            return;
        };
        // A connection that moves to another chain meets other statistics and logs, although the change has not edited them.
        let has_moved = old.chain.matcher != new.chain.matcher
            || self.is_other_listener(old.listener, new.listener);
        let is_move_listed = has_moved && !(has_same_ways && other_settings.is_empty());
        let is_taken = old.content.takes(request.is_tls) && new.content.takes(request.is_tls);
        if is_taken && !is_move_listed {
            let listeners = [old.listener, new.listener];
            self.compare_tuning(
                request,
                listeners.map(|own| &own.tuning),
                listeners.map(|own| &own.place),
            );
            self.compare_tuning(
                request,
                [&old.content.tuning, &new.content.tuning],
                [&old.chain.place, &new.chain.place],
            );
        }
    }

    fn compare_tuning(
        &mut self,
        request: &HttpRequest,
        tuning: [&UnmodelledFields; 2],
        places: [&FieldPlace; 2],
    ) {
        let fields = tuning[0].differences(tuning[1]);
        let messages = EditedMessage::of_settings(tuning, &fields);
        if fields.is_empty() || !self.reported.insert(digest(&(&places[1].name, &messages))) {
            return;
        }
        let change = RequestChange::of_tuning(request.clone(), self.follow(request), &fields);
        self.edits.add_tuning(&change, messages, places);
        self.list(change);
    }

    fn compare_ends(&mut self, request: &HttpRequest, chains: [Option<ReachedChain<'a>>; 2]) {
        let usable = chains.map(|chain| chain.filter(|own| own.content.is_tls == request.is_tls));
        let manager = |content: &'a ChainContent| match &content.end {
            ChainEnd::Http(manager) => Some(&**manager),
            _ => None,
        };
        let managers = usable.map(|chain| manager(chain?.content));
        // Neither side has routes for this connection, so one request shows all that differs.
        if managers.iter().all(Option::is_none) {
            let [old, new] = chains.map(|found| found.map(|own| &own.chain.config));
            self.probe([request.clone()], old != new);
            return;
        }
        // Filters can read these names. Only their difference counts, so that chains with the same routes share one comparison.
        let names =
            usable.map(|own| own.map(|own| (&own.listener.place.name, &own.chain.config.name)));
        let surroundings = [0, 1].map(|at| {
            let ReachedChain {
                listener, content, ..
            } = usable[at]?;
            let manager = manager(content)?;
            let of_manager = (
                &manager.intake,
                &manager.filters,
                &manager.upgrade_filters,
                manager.maps_replies,
                manager.doubt,
            );
            Some(digest(&(
                &listener.filters,
                &content.filters,
                &content.unknown_filters,
                content.readers(),
                of_manager,
                names[at] == names[0],
            )))
        });
        self.compare_managers(request, managers, surroundings);
    }

    /// `None` if the address does not matter.
    fn addresses(&self, port: u16, listeners: &[&ListenerModel]) -> Vec<Option<IpAddr>> {
        let mut all = BTreeSet::new();
        let mut edges = BTreeSet::new();
        let mut needs_address = false;
        for listener in listeners {
            let takes_any_port = listener.matches_proxy_header();
            let sockets = listener.addresses.iter();
            for (address, _) in sockets.filter(|own| own.1 == port || takes_any_port) {
                all.insert(*address);
                // A sidecar has other destinations on this port too.
                needs_address |= !listener.is_bound && !address.is_unspecified();
            }
            if listener.restores_destination {
                all.insert(Ipv4Addr::UNSPECIFIED.into());
            }
            for (start, len) in &listener.index().ranges {
                if let Ok(start) = start.parse::<IpAddr>() {
                    all.insert(start);
                    edges.extend(edges_of(start, *len).into_iter().flatten());
                }
            }
        }
        self.budget.spend(all.len());
        if all.len() == 1 && !needs_address {
            return vec![None];
        }
        // The ranges for documentation stand for any address.
        let example = |address: IpAddr| match address {
            IpAddr::V4(Ipv4Addr::UNSPECIFIED) => Ipv4Addr::new(192, 0, 2, 1).into(),
            IpAddr::V6(Ipv6Addr::UNSPECIFIED) => {
                Ipv6Addr::new(0x2001, 0xdb8, 0, 0, 0, 0, 0, 1).into()
            }
            address => address,
        };
        // The edges are last, because the written addresses make better examples.
        let edges = edges.difference(&all);
        all.iter()
            .chain(edges)
            .copied()
            .map(example)
            .map(Some)
            .collect()
    }
}

/// The ports of the listeners, and the ports that chains match after a redirection or a PROXY header. Each has
/// the listeners that it can meet.
fn destinations(sides: [&Evaluator; 2]) -> BTreeMap<Destination, Vec<&ListenerModel>> {
    let mut all = BTreeMap::<_, Vec<_>>::new();
    for listener in sides.into_iter().flat_map(|side| side.listeners.iter()) {
        let mut own = BTreeSet::new();
        let matched_ports = listener
            .chains
            .iter()
            .filter_map(|chain| chain.matcher.destination_port);
        let matched_ports: Vec<_> = matched_ports
            .filter_map(|port| u16::try_from(port).ok())
            .collect();
        for &(_, listening_port) in &listener.addresses {
            own.insert(Destination {
                port: listening_port,
                redirected_to: None,
            });
            let sees_other_ports = listener.restores_destination || listener.matches_proxy_header();
            if !sees_other_ports || matched_ports.is_empty() {
                continue;
            }
            for &port in matched_ports.iter().chain(&[OTHER_PORT]) {
                // A listener with `use_original_dst` takes the ports that no other listener has.
                let is_implied = listener.hands_over || port == listening_port;
                let redirected_to = (!is_implied).then_some(listening_port);
                own.insert(Destination {
                    port,
                    redirected_to,
                });
            }
        }
        for destination in own {
            all.entry(destination).or_default().push(listener);
        }
    }
    all
}

/// The first address of a range, and the first one behind it. The choice of a chain can change only at these.
fn edges_of(start: IpAddr, len: u32) -> Option<[IpAddr; 2]> {
    if len == 0 {
        return None;
    }
    match start {
        IpAddr::V4(address) => {
            let rest = u32::MAX.checked_shr(len).unwrap_or_default();
            let bits = address.to_bits();
            let edges = [bits & !rest, (bits | rest).wrapping_add(1)];
            Some(edges.map(|bits| Ipv4Addr::from_bits(bits).into()))
        }
        IpAddr::V6(address) => {
            let rest = u128::MAX.checked_shr(len).unwrap_or_default();
            let bits = address.to_bits();
            let edges = [bits & !rest, (bits | rest).wrapping_add(1)];
            Some(edges.map(|bits| Ipv6Addr::from_bits(bits).into()))
        }
    }
}

/// A connection manager serves no client that does not use HTTP, so its routes say nothing about one.
fn is_pointless(request: &HttpRequest, chains: [Option<ReachedChain<'_>>; 2]) -> bool {
    let mut ends = chains.iter().flatten().map(|chain| &chain.content.end);
    request.assumed_protocol.as_deref() == Some(NOT_HTTP)
        && ends.any(|end| matches!(end, ChainEnd::Http(_)))
}

fn connection(
    destination: Destination,
    server_name: Option<&str>,
    to_address: Option<IpAddr>,
) -> HttpRequest {
    let is_tls = server_name.is_some();
    HttpRequest {
        method: "GET".to_owned(),
        is_tls,
        host: server_name.unwrap_or(OTHER_NAME).to_owned(),
        url_port: Some(destination.port).filter(|port| *port != default_port(is_tls)),
        target: "/".to_owned(),
        headers: Vec::new(),
        to_address,
        to_port: destination.redirected_to,
        assumed_protocol: None,
    }
}

/// `None` unless the connection meets one listener, and the search can choose among that listener's chains.
fn searched_arrival(side: &Evaluator, request: &HttpRequest) -> Option<Arrival> {
    let ListenerChoice::One(arrival) = side.listener_for(request) else {
        return None;
    };
    if obstacle(side, &side.listeners[arrival.listener]).is_some() {
        return None;
    }
    Some(arrival)
}

fn chain_for(side: &Evaluator, request: &HttpRequest, budget: &Budget) -> Option<ChainId> {
    let arrival = searched_arrival(side, request)?;
    let listener = &side.listeners[arrival.listener];
    let choice = listener.choose(request, arrival.address, arrival.port, budget);
    Some((arrival.listener, choice.chain?))
}
