//! A listener: its addresses, and the choice of a filter chain.

use std::mem::take;
use std::net::{IpAddr, Ipv4Addr};
use std::sync::OnceLock;

use portolan_core::{Resource, Snapshot};
use portolan_types::envoy::config::core::v3::socket_address::PortSpecifier;
use portolan_types::envoy::config::core::v3::{Address, SocketAddress, address};
use portolan_types::envoy::config::listener::v3::listener_filter::ConfigType;
use portolan_types::envoy::config::listener::v3::listener_filter_chain_match_predicate::Rule;
use portolan_types::envoy::config::listener::v3::{
    FilterChainMatch, Listener, ListenerFilter, ListenerFilterChainMatchPredicate,
};
use prost::Message as _;

use super::chain::ListenerChain;
use super::chain_index::{ChainIndex, ChainsByName};
use super::filter_use::FilterUse;
use super::filters::discovered;
use super::sight::Sight;
use super::unmodelled::UnmodelledFields;
use super::{FieldPlace, digest, extension_type, tuning};
use crate::HttpRequest;
use crate::budget::Budget;

/// The packages of the listener filters that the evaluator knows, besides the inspectors.
const KEEP_THE_CHAIN: [&str; 4] = [
    "local_ratelimit",
    "original_dst",
    "original_src",
    "proxy_protocol",
];

/// The criterion for which a request needs `--connect-to`.
pub(crate) const DESTINATION: &str = "the address that the client connects to";

#[derive(Debug)]
pub(crate) struct ListenerModel {
    pub(crate) place: FieldPlace,
    /// Only those for TCP.
    pub(crate) addresses: Vec<(IpAddr, u16)>,
    /// The IPv4 addresses that its IPv6 sockets take because of `ipv4_compat`.
    pub(crate) compat_addresses: Vec<(IpAddr, u16)>,
    pub(crate) is_bound: bool,
    /// With `use_original_dst`, a redirected connection goes to the listener for its destination, if there is one.
    pub(crate) hands_over: bool,
    /// Whether the chains see the destination that a redirected connection had.
    pub(crate) restores_destination: bool,
    /// Whether the chains see the destination in a PROXY header.
    reads_proxy_header: bool,
    /// An API listener, as proxyless gRPC clients have.
    pub(crate) is_api: bool,
    /// The default chain is the last one.
    pub(crate) chains: Vec<ListenerChain>,
    /// The listener filters other than the inspectors.
    pub(crate) filters: Vec<FilterUse>,
    /// The names of those that can change the choice of a chain, as far as the evaluator knows.
    pub(crate) unknown_filters: Vec<String>,
    /// The names of those whose configuration comes from ECDS.
    pub(crate) discovered: Vec<String>,
    /// The reason why the choice of a chain is unknown for all connections.
    pub(crate) unmodelled: Option<&'static str>,
    pub(crate) other_fields: UnmodelledFields,
    pub(crate) tuning: UnmodelledFields,
    has_default: bool,
    index: OnceLock<ChainIndex>,
    tls_inspectors: Vec<Inspector>,
    http_inspectors: Vec<Inspector>,
}

#[derive(Debug)]
struct Inspector {
    /// The destination ports for which it does not run.
    disabled_for: Option<ListenerFilterChainMatchPredicate>,
}

/// The chain for a connection. With a doubt, it is the one for a client that meets none of the undecided criteria.
#[derive(Debug)]
pub(crate) struct ChainChoice {
    pub(crate) chain: Option<usize>,
    pub(crate) doubt: Option<&'static str>,
}

/// The chains that are still possible. Envoy keeps the most specific ones for each criterion, and never goes back.
struct Narrowing<'l> {
    left: Vec<(usize, &'l FilterChainMatch)>,
    doubt: Option<&'static str>,
}

impl ListenerModel {
    #[expect(deprecated, reason = "Envoy still reads this field")]
    pub(crate) fn new(resource: &Resource, snapshot: &Snapshot) -> Self {
        let place = FieldPlace::of(resource);
        let mut listener = Listener::decode(resource.body()).unwrap_or_default();
        let further = listener
            .additional_addresses
            .iter()
            .map(|additional| &additional.address);
        let addresses = [&listener.address].into_iter().chain(further).flatten();
        let addresses = addresses.filter(|_| listener.api_listener.is_none());
        let sockets = addresses.filter_map(socket_of);
        let compat_addresses = sockets.clone().filter_map(compat_address).collect();
        let addresses = sockets.filter_map(tcp_socket).collect();
        let has_default = listener.default_filter_chain.is_some();
        let chains = take(&mut listener.filter_chains).into_iter().enumerate();
        let chains = chains.map(|(at, chain)| (format!("filter_chains[{at}]"), chain));
        let default = listener.default_filter_chain.take();
        let chains = chains.chain(default.map(|chain| ("default_filter_chain".to_owned(), chain)));
        let old_bind = listener
            .deprecated_v1
            .and_then(|deprecated| deprecated.bind_to_port);
        let mut model = Self {
            addresses,
            compat_addresses,
            is_bound: listener.bind_to_port.or(old_bind).unwrap_or(true),
            hands_over: listener.use_original_dst == Some(true),
            restores_destination: listener.use_original_dst == Some(true),
            reads_proxy_header: false,
            is_api: listener.api_listener.is_some(),
            chains: chains
                .map(|(field, chain)| ListenerChain::new(chain, place.field(field)))
                .collect(),
            filters: Vec::new(),
            unknown_filters: Vec::new(),
            discovered: Vec::new(),
            unmodelled: (listener.filter_chain_matcher.is_some() || listener.fcds_config.is_some())
                .then_some("the listener has filter_chain_matcher or fcds_config"),
            other_fields: UnmodelledFields::default(),
            tuning: UnmodelledFields::default(),
            place,
            has_default,
            index: OnceLock::new(),
            tls_inspectors: Vec::new(),
            http_inspectors: Vec::new(),
        };
        // The inspectors stay in `listener`, so that `other_fields` has their settings. The other filters are compared one by one.
        for filter in take(&mut listener.listener_filters) {
            if model.add_inspector(&filter) {
                listener.listener_filters.push(filter);
            } else {
                model.add_filter(&filter, snapshot);
            }
        }
        tuning::take_from_listener(&mut model.tuning, &mut listener);
        model.other_fields.add_listener(listener);
        model
    }

    /// Returns whether the filter is an inspector.
    fn add_inspector(&mut self, filter: &ListenerFilter) -> bool {
        let inspectors = match package_of(filter) {
            "tls_inspector" => &mut self.tls_inspectors,
            "http_inspector" => &mut self.http_inspectors,
            _ => return false,
        };
        let disabled_for = filter.filter_disabled.clone();
        inspectors.push(Inspector { disabled_for });
        true
    }

    fn add_filter(&mut self, filter: &ListenerFilter, snapshot: &Snapshot) {
        let package = package_of(filter);
        if filter.filter_disabled.is_some() || !KEEP_THE_CHAIN.contains(&package) {
            self.unknown_filters.push(filter.name.clone());
        } else if package == "original_dst" {
            self.add_original_dst();
        } else if package == "proxy_protocol" {
            self.reads_proxy_header = true;
        }
        let mut from_ecds = None;
        if let Some(ConfigType::ConfigDiscovery(source)) = &filter.config_type {
            self.discovered.push(filter.name.clone());
            from_ecds = discovered(&filter.name, source, snapshot);
        }
        // Without the name, so that `plan` recognizes a renamed filter.
        let nameless = ListenerFilter {
            name: String::new(),
            ..filter.clone()
        };
        // An inspector before `proxy_protocol` sees other bytes than one behind it.
        let earlier_inspectors = (self.tls_inspectors.len(), self.http_inspectors.len());
        let config = (
            package,
            nameless.encode_to_vec(),
            from_ecds,
            earlier_inspectors,
        );
        let mut used = FilterUse::of_connection(&filter.name, digest(&config));
        if !KEEP_THE_CHAIN.contains(&package) {
            used.sight = Sight::Names;
        }
        self.filters.push(used);
    }

    fn add_original_dst(&mut self) {
        let mut earlier = self.tls_inspectors.iter().chain(&self.http_inspectors);
        if !self.restores_destination && earlier.any(|inspector| inspector.disabled_for.is_some()) {
            self.unmodelled =
                Some("an inspector has filter_disabled, and runs before original_dst");
        }
        self.restores_destination = true;
    }

    pub(crate) fn index(&self) -> &ChainIndex {
        self.index.get_or_init(|| {
            let has_ipv6 = self.addresses.iter().any(|(address, _)| address.is_ipv6());
            ChainIndex::new(self.matched_chains(), has_ipv6)
        })
    }

    /// All but the default chain.
    fn matched_chains(&self) -> &[ListenerChain] {
        &self.chains[..self.chains.len() - usize::from(self.has_default)]
    }

    /// The chains that are left for a destination, whose address can be unknown.
    pub(crate) fn chains_at(&self, address: Option<IpAddr>, port: u16) -> Option<&ChainsByName> {
        Some(self.index().group(address, port)?.by_name(&self.chains))
    }

    /// `address` and `port` are the destination. The address can be unknown.
    pub(crate) fn choose(
        &self,
        request: &HttpRequest,
        address: Option<IpAddr>,
        port: u16,
        budget: &Budget,
    ) -> ChainChoice {
        let runs =
            |inspectors: &[Inspector]| inspectors.iter().any(|inspector| inspector.runs_for(port));
        let is_inspected = request.is_tls && runs(&self.tls_inspectors);
        let is_detected_as_http = !request.is_tls && runs(&self.http_inspectors);
        let name = if is_inspected {
            request.server_name()
        } else {
            String::new()
        };
        let candidates = self
            .chains_at(address, port)
            .map_or(&[][..], |chains| chains.find(&name));
        budget.spend(candidates.len() * 10);
        let lacks_address = address.is_none() && self.index().depends_on_address(port);
        let mut chains = Narrowing {
            left: candidates
                .iter()
                .map(|&at| (at, &self.chains[at].matcher))
                .collect(),
            doubt: lacks_address.then_some(DESTINATION),
        };
        let transport = if is_inspected { "tls" } else { "raw_buffer" };
        chains.keep(|matcher| match matcher.transport_protocol.as_str() {
            "" => Some(0),
            own => (own == transport).then_some(1),
        });
        // Only an inspector finds a protocol. `None`: a TLS client offers protocols that the request does not name.
        let protocol = match &request.assumed_protocol {
            _ if !is_inspected && !is_detected_as_http => Some(""),
            Some(assumed) => Some(assumed.as_str()),
            None if is_detected_as_http => Some("http/1.1"),
            None => None,
        };
        match protocol {
            Some(own) => chains.keep(|matcher| protocol_rank(&matcher.application_protocols, own)),
            None => chains.undecided("the client's application protocols", |matcher| {
                !matcher.application_protocols.is_empty()
            }),
        }
        chains.undecided("the client's address", |matcher| {
            matcher.source_type != 0
                || !matcher.direct_source_prefix_ranges.is_empty()
                || !matcher.source_prefix_ranges.is_empty()
                || !matcher.source_ports.is_empty()
        });
        let default = self.has_default.then_some(self.matched_chains().len());
        ChainChoice {
            chain: chains.left.first().map(|(at, _)| *at).or(default),
            doubt: chains.doubt,
        }
    }

    /// Whether the destination in a PROXY header can decide about the chain.
    pub(crate) fn matches_proxy_header(&self) -> bool {
        self.reads_proxy_header && self.index().has_destinations()
    }
}

impl Inspector {
    fn runs_for(&self, port: u16) -> bool {
        let disabled_for = self.disabled_for.as_ref();
        !disabled_for.is_some_and(|predicate| matches_port(predicate, port))
    }
}

impl Narrowing<'_> {
    /// Keeps the chains of the highest rank. A chain without a rank does not match.
    fn keep(&mut self, rank: impl Fn(&FilterChainMatch) -> Option<usize>) {
        let best = self
            .left
            .iter()
            .filter_map(|(_, matcher)| rank(matcher))
            .max();
        self.left
            .retain(|(_, matcher)| best.is_some() && rank(matcher) == best);
    }

    /// For a criterion that the request does not decide: drops the chains that have it, and records a doubt if there was one.
    fn undecided(&mut self, criterion: &'static str, has_it: impl Fn(&FilterChainMatch) -> bool) {
        let before = self.left.len();
        self.left.retain(|(_, matcher)| !has_it(matcher));
        if self.left.len() < before {
            self.doubt.get_or_insert(criterion);
        }
    }
}

/// The decoder limits the depth of the recursion.
fn matches_port(predicate: &ListenerFilterChainMatchPredicate, port: u16) -> bool {
    let matches = |inner| matches_port(inner, port);
    match &predicate.rule {
        Some(Rule::OrMatch(set)) => set.rules.iter().any(matches),
        Some(Rule::AndMatch(set)) => set.rules.iter().all(matches),
        Some(Rule::NotMatch(inner)) => !matches_port(inner, port),
        Some(Rule::DestinationPortRange(range)) => {
            (range.start..range.end).contains(&i32::from(port))
        }
        Some(Rule::AnyMatch(_)) => true,
        None => false,
    }
}

/// Empty for a filter from ECDS, and for one that is not Envoy's own.
fn package_of(filter: &ListenerFilter) -> &str {
    let kind = match &filter.config_type {
        Some(ConfigType::TypedConfig(config)) => extension_type(config),
        Some(ConfigType::ConfigDiscovery(_)) => "",
        None => filter.name.strip_prefix("envoy.").unwrap_or_default(),
    };
    let name = kind.strip_prefix("filters.listener.").unwrap_or_default();
    name.split('.').next().unwrap_or_default()
}

/// `protocol` is the one that an inspector has found, or empty.
fn protocol_rank(protocols: &[String], protocol: &str) -> Option<usize> {
    if protocols.is_empty() {
        Some(0)
    } else if protocols.iter().any(|own| own == protocol) {
        Some(1)
    } else {
        None
    }
}

fn socket_of(address: &Address) -> Option<&SocketAddress> {
    match &address.address {
        Some(address::Address::SocketAddress(socket)) => Some(socket),
        _ => None,
    }
}

fn compat_address(socket: &SocketAddress) -> Option<(IpAddr, u16)> {
    match tcp_socket(socket).filter(|_| socket.ipv4_compat)? {
        (IpAddr::V6(own), port) if own.is_unspecified() => {
            Some((Ipv4Addr::UNSPECIFIED.into(), port))
        }
        (IpAddr::V6(own), port) => Some((own.to_ipv4_mapped()?.into(), port)),
        (IpAddr::V4(_), _) => None,
    }
}

pub(super) fn tcp_socket(socket: &SocketAddress) -> Option<(IpAddr, u16)> {
    let Some(PortSpecifier::PortValue(port @ 1..)) = socket.port_specifier else {
        return None;
    };
    (socket.protocol == 0).then_some((socket.address.parse().ok()?, port.try_into().ok()?))
}
