//! The connections that can meet different filter chains.

use std::collections::{BTreeMap, BTreeSet, HashSet};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use super::ImpactSearch;
use crate::evaluate::ListenerChoice;
use crate::model::chain::{ChainContent, ChainEnd, ListenerChain};
use crate::model::listener::ListenerModel;
use crate::request::{default_port, is_host};
use crate::{Evaluator, HttpRequest};

/// A name that no configuration has.
pub(super) const OTHER_NAME: &str = "other.invalid";

/// The positions of a listener and of its chain.
type ChainId = (usize, usize);

type ReachedChain<'a> = (&'a ListenerModel, &'a ListenerChain, &'a ChainContent);

impl<'a> ImpactSearch<'a> {
    pub(super) fn compare_connections(&mut self) {
        let mut ports = BTreeMap::<u16, Vec<&'a ListenerModel>>::new();
        for listener in self.sides.iter().flat_map(|side| &side.listeners) {
            for (_, port) in &listener.addresses {
                ports.entry(*port).or_default().push(listener);
            }
        }
        let mut reached = [HashSet::new(), HashSet::new()];
        for (port, listeners) in ports {
            let (mut seen, names) = (HashSet::new(), server_names(&listeners));
            let addresses = self.addresses(port, &listeners).into_iter();
            let connections = addresses.flat_map(|address| {
                names
                    .iter()
                    .map(move |name| connection(address, port, name.as_deref()))
            });
            let chains: usize = listeners.iter().map(|it| it.chains.len()).sum();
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
            let (side, (listener, chain)) = (self.sides[at], ids[at]?);
            let listener = &side.listeners[listener];
            Some((
                listener,
                &listener.chains[chain],
                listener.chains[chain].content(&side.snapshot),
            ))
        };
        let chains = [chain(0), chain(1)];
        self.note_unmodelled(chains);
        let usable = chains.map(|it| it.filter(|(_, _, content)| content.is_tls == request.is_tls));
        let manager = |content: &'a ChainContent| match &content.end {
            ChainEnd::Http(manager) => Some(&**manager),
            _ => None,
        };
        let managers = usable.map(|it| manager(it?.2));
        if managers.iter().all(Option::is_none) {
            let [old, new] = chains.map(|it| it.map(|(_, chain, _)| &chain.config));
            return self.probe([request.clone()], old != new);
        }
        let surroundings = usable.map(|it| {
            let (listener, _, content) = it?;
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
            if let ChainEnd::Unmodelled(reason) = &chain.2.end {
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
        let bound = listeners
            .iter()
            .flat_map(|it| &it.addresses)
            .filter(|it| it.1 == port);
        let mut all: BTreeSet<_> = bound.map(|it| it.0).collect();
        let ranges = listeners
            .iter()
            .flat_map(|it| &it.chains)
            .flat_map(|it| &it.matcher.prefix_ranges);
        all.extend(ranges.filter_map(|range| range.address_prefix.parse::<IpAddr>().ok()));
        self.budget.spend(all.len());
        if all.len() == 1 {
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
            let unreached =
                (0..listener.chains.len()).filter(|chain| !reached.contains(&(at, *chain)));
            // A default chain can be unreachable by design.
            let mut unreached = unreached
                .map(|at| &listener.chains[at])
                .filter(|it| it.place.path != "default_filter_chain");
            if listener.addresses.is_empty() {
                self.gap(format!(
                    "listener {name} has no TCP port, and is not searched"
                ));
            } else if let Some(reason) = listener.unmodelled {
                self.gap(format!("listener {name} is not searched, because {reason}"));
            } else if let Some(chain) = unreached.next() {
                let (chain, more) = (chain.title(), unreached.count());
                let more = if more > 0 {
                    format!(" and {more} more")
                } else {
                    String::new()
                };
                self.gap(format!("the search has found no connection for filter chain {chain}{more} of listener {name}"));
            }
        }
    }
}

/// `None` is a connection without TLS.
fn server_names(listeners: &[&ListenerModel]) -> Vec<Option<String>> {
    let names = listeners
        .iter()
        .flat_map(|it| &it.chains)
        .flat_map(|it| &it.matcher.server_names);
    let names: BTreeSet<_> = names
        .map(|name| name.replace('*', "other"))
        .filter(|name| is_host(name))
        .collect();
    let names = names.into_iter().chain([OTHER_NAME.to_owned()]);
    [None].into_iter().chain(names.map(Some)).collect()
}

fn connection(address: Option<IpAddr>, port: u16, server_name: Option<&str>) -> HttpRequest {
    let is_tls = server_name.is_some();
    HttpRequest {
        method: "GET".to_owned(),
        is_tls,
        host: server_name.unwrap_or(OTHER_NAME).to_owned(),
        url_port: Some(port).filter(|port| *port != default_port(is_tls)),
        target: "/".to_owned(),
        headers: Vec::new(),
        to_address: address,
        to_port: None,
    }
}

fn chain_for(side: &Evaluator, request: &HttpRequest) -> Option<ChainId> {
    let ListenerChoice::One(at, address) = side.listener_for(request) else {
        return None;
    };
    let listener = Some(&side.listeners[at]).filter(|it| it.unmodelled.is_none())?;
    Some((at, listener.choose(request, address).chain?))
}
