//! The connections that can meet different filter chains.

use std::collections::{BTreeMap, BTreeSet, HashSet};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use portolan_core::well_known::LISTENER;
use prost::Message as _;

use super::ImpactSearch;
use super::reach::ChangedNames;
use crate::evaluate::ListenerChoice;
use crate::model::chain::{ChainContent, ChainEnd, ListenerChain};
use crate::model::listener::ListenerModel;
use crate::request::{default_port, is_host};
use crate::{Evaluator, HttpRequest};

/// A name that no configuration has.
pub(super) const OTHER_NAME: &str = "other.invalid";

/// A destination port that stands for those that no filter chain names.
const OTHER_PORT: u16 = 1;

/// The destination of a connection.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Destination {
    port: u16,
    /// The port of the listener to which the connection is redirected, if the request has to name it.
    redirected_to: Option<u16>,
}

/// The positions of a listener and of its chain.
type ChainId = (usize, usize);

type ReachedChain<'a> = (&'a ListenerModel, &'a ListenerChain, &'a ChainContent);

impl<'a> ImpactSearch<'a> {
    pub(super) fn compare_connections(&mut self) {
        let mut reached = [HashSet::new(), HashSet::new()];
        for (destination, listeners) in destinations(self.sides) {
            let mut seen = HashSet::new();
            let names = server_names(&listeners);
            let addresses = self.addresses(destination.port, &listeners).into_iter();
            let connections = addresses.flat_map(|address| {
                names
                    .iter()
                    .map(move |name| connection(address, destination, name.as_deref()))
            });
            let chains: usize = listeners.iter().map(|listener| listener.chains.len()).sum();
            for request in connections {
                if !self.budget.spend(
                    self.sides[0].listeners.len() + self.sides[1].listeners.len() + chains * 10,
                ) {
                    return;
                }
                let ids = self.sides.map(|side| chain_for(side, &request));
                if seen.insert((ids, request.is_tls)) {
                    reached
                        .iter_mut()
                        .zip(ids)
                        .for_each(|(reached, id)| reached.extend(id));
                    self.compare_chains(&request, ids);
                }
            }
        }
        for (side, reached) in self.sides.into_iter().zip(reached) {
            self.note_unreached(side, &reached);
        }
    }

    fn compare_chains(&mut self, request: &HttpRequest, ids: [Option<ChainId>; 2]) {
        let chain = |at: usize| {
            let side = self.sides[at];
            let (listener, chain) = ids[at]?;
            let listener = &side.listeners[listener];
            Some((
                listener,
                &listener.chains[chain],
                listener.chains[chain].content(&side.snapshot),
            ))
        };
        let chains = [chain(0), chain(1)];
        self.note_unmodelled(chains);
        let usable =
            chains.map(|chain| chain.filter(|(_, _, content)| content.is_tls == request.is_tls));
        let manager = |content: &'a ChainContent| match &content.end {
            ChainEnd::Http(manager) => Some(&**manager),
            _ => None,
        };
        let managers = usable.map(|chain| manager(chain?.2));
        if managers.iter().all(Option::is_none) {
            let [old, new] = chains.map(|found| found.map(|(_, chain, _)| &chain.config));
            return self.probe([request.clone()], old != new);
        }
        let surroundings = usable.map(|chain| {
            let (listener, _, content) = chain?;
            let manager = manager(content)?;
            let of_manager = (
                &manager.intake,
                &manager.filters,
                manager.maps_replies,
                manager.doubt,
            );
            Some(crate::model::digest(&(
                &listener.filters,
                &content.filters,
                &content.doubt,
                of_manager,
            )))
        });
        self.compare_managers(request, managers, surroundings);
    }

    fn note_unmodelled(&mut self, chains: [Option<ReachedChain<'_>>; 2]) {
        let title = |(listener, chain, _): ReachedChain<'_>| {
            format!(
                "filter chain {} of listener {}",
                chain.title(),
                listener.place.name
            )
        };
        for chain in chains.into_iter().flatten() {
            if let ChainEnd::Unmodelled(reason) = &chain.2.end
                && self.is_affected(chain.0, Some(chain.1))
            {
                self.gap(format!(
                    "{} is not searched, because {reason}",
                    title(chain)
                ));
            }
        }
        let [Some(old), Some(new)] = chains else {
            return;
        };
        let of_listener = old.0.other_fields.changed(&new.0.other_fields);
        let of_chain = old.2.other_fields.changed(&new.2.other_fields);
        let listener = format!("listener {}", new.0.place.name);
        for (place, fields) in [(listener, of_listener), (title(new), of_chain)] {
            if !fields.is_empty() {
                let fields = fields.join(", ");
                self.gap(format!(
                    "{place} has a change whose effect is not compared: {fields}"
                ));
            }
        }
    }

    /// `None` if the address does not matter.
    fn addresses(&self, port: u16, listeners: &[&ListenerModel]) -> Vec<Option<IpAddr>> {
        let mut all = BTreeSet::new();
        let mut needs_address = false;
        for listener in listeners {
            for (address, _) in listener.addresses.iter().filter(|own| own.1 == port) {
                all.insert(*address);
                // A sidecar has other destinations on this port too.
                needs_address |= !listener.is_bound && !address.is_unspecified();
            }
            if listener.restores_destination {
                all.insert(Ipv4Addr::UNSPECIFIED.into());
            }
            let ranges = listener
                .chains
                .iter()
                .flat_map(|chain| &chain.matcher.prefix_ranges);
            all.extend(ranges.filter_map(|range| range.address_prefix.parse::<IpAddr>().ok()));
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
        all.into_iter().map(example).map(Some).collect()
    }

    fn note_unreached(&mut self, side: &Evaluator, reached: &HashSet<ChainId>) {
        for (at, listener) in side.listeners.iter().enumerate() {
            let name = &listener.place.name;
            if listener.addresses.is_empty() || listener.unmodelled.is_some() {
                if !self.is_affected(listener, None) {
                    continue;
                }
                self.gap(match listener.unmodelled {
                    Some(reason) if !listener.addresses.is_empty() => {
                        format!("listener {name} is not searched, because {reason}")
                    }
                    _ => format!("listener {name} has no TCP port, and is not searched"),
                });
                continue;
            }
            let mut unreached = Vec::new();
            for (position, chain) in listener.chains.iter().enumerate() {
                // A default chain can be unreachable by design.
                let is_default = chain.place.path == "default_filter_chain";
                if !is_default
                    && !reached.contains(&(at, position))
                    && self.is_affected(listener, Some(chain))
                {
                    unreached.push(chain.title());
                }
            }
            let chains = match unreached[..] {
                [] => continue,
                [only] => only.to_owned(),
                [first, ..] => format!("{first} and {} more", unreached.len() - 1),
            };
            self.gap(format!(
                "the search has found no connection for filter chain {chains} of listener {name}"
            ));
        }
    }

    /// Whether the listener has changed, or a resource that it can use. With a chain, only the references of that chain count.
    fn is_affected(&self, listener: &ListenerModel, chain: Option<&ListenerChain>) -> bool {
        let [old, new] = self.sides.map(|side| &side.snapshot);
        let versions =
            [old, new].map(|side| side.lookup(&LISTENER, &listener.place.name).present());
        let [Some(before), Some(after)] = versions else {
            return true;
        };
        if before.version() != after.version() {
            return true;
        }
        let changed = self
            .changed_names
            .get_or_init(|| ChangedNames::new(old, new, &self.changed_clusters));
        match chain {
            Some(chain) => changed.occur_in(&chain.config.encode_to_vec()),
            None => changed.occur_in(&after.body()),
        }
    }
}

/// The ports of the listeners, and the ports that chains match after a redirection. Each has the listeners that it can meet.
fn destinations(sides: [&Evaluator; 2]) -> BTreeMap<Destination, Vec<&ListenerModel>> {
    let mut all = BTreeMap::<_, Vec<_>>::new();
    for listener in sides.into_iter().flat_map(|side| &side.listeners) {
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
            if !listener.restores_destination || matched_ports.is_empty() {
                continue;
            }
            for &port in matched_ports.iter().chain(&[OTHER_PORT]) {
                // A listener with `use_original_dst` takes the ports that no other listener has.
                let is_implied = listener.hands_over || port == listening_port;
                let redirected_to = if is_implied {
                    None
                } else {
                    Some(listening_port)
                };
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

/// `None` is a connection without TLS.
fn server_names(listeners: &[&ListenerModel]) -> Vec<Option<String>> {
    let names = listeners
        .iter()
        .flat_map(|listener| &listener.chains)
        .flat_map(|chain| &chain.matcher.server_names);
    let names: BTreeSet<_> = names
        .map(|name| name.replace('*', "other"))
        .filter(|name| is_host(name))
        .collect();
    let names = names.into_iter().chain([OTHER_NAME.to_owned()]);
    [None].into_iter().chain(names.map(Some)).collect()
}

fn connection(
    address: Option<IpAddr>,
    destination: Destination,
    server_name: Option<&str>,
) -> HttpRequest {
    let is_tls = server_name.is_some();
    HttpRequest {
        method: "GET".to_owned(),
        is_tls,
        host: server_name.unwrap_or(OTHER_NAME).to_owned(),
        url_port: Some(destination.port).filter(|port| *port != default_port(is_tls)),
        target: "/".to_owned(),
        headers: Vec::new(),
        to_address: address,
        to_port: destination.redirected_to,
    }
}

fn chain_for(side: &Evaluator, request: &HttpRequest) -> Option<ChainId> {
    let ListenerChoice::One(arrival) = side.listener_for(request) else {
        return None;
    };
    let listener = &side.listeners[arrival.listener];
    if listener.unmodelled.is_some() {
        return None;
    }
    let choice = listener.choose(request, arrival.address, arrival.port);
    Some((arrival.listener, choice.chain?))
}
