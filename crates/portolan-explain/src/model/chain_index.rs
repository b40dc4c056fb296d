//! The filter chains of a listener by destination port, destination address and server name.
//!
//! Envoy applies these criteria in this order, keeps the most specific chains for each, and never goes back. Each list of positions
//! here has the order of the listener, and lacks the default chain.

use std::collections::{BTreeSet, HashMap};
use std::net::IpAddr;
use std::sync::OnceLock;

use portolan_types::envoy::config::core::v3::CidrRange;

use super::chain::ListenerChain;

#[derive(Debug, Default)]
pub(crate) struct ChainIndex {
    by_port: HashMap<u32, ChainsOfPort>,
    for_other_ports: ChainsOfPort,
    /// The start and the length of each destination range, as written.
    pub(crate) ranges: BTreeSet<(String, u32)>,
}

#[derive(Debug, Default)]
struct ChainsOfPort {
    by_network: HashMap<Network, ChainGroup>,
    /// The prefix lengths in `by_network`.
    lengths: BTreeSet<u32>,
    /// The chains that match each address of the listener.
    for_unknown_address: ChainGroup,
    /// Whether the port has further chains than these.
    depends_on_address: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
struct Network {
    is_ipv4: bool,
    len: u32,
    /// The first `len` bits of its addresses.
    prefix: u128,
}

/// The chains that are left for one destination.
#[derive(Debug, Default)]
pub(crate) struct ChainGroup {
    positions: Vec<usize>,
    /// Built at its first use, because a chain with many ranges has all its names in many groups.
    names: OnceLock<ChainsByName>,
}

/// The keys are in lower case.
#[derive(Debug, Default)]
pub(crate) struct ChainsByName {
    pub(crate) exact: HashMap<String, Vec<usize>>,
    /// The wildcards without their `*`. The empty suffix also has the chains without names.
    pub(crate) suffixes: HashMap<String, Vec<usize>>,
    nameless: Vec<usize>,
}

impl ChainIndex {
    /// `has_ipv6` is true if the listener has an IPv6 socket.
    pub(super) fn new(chains: &[ListenerChain], has_ipv6: bool) -> Self {
        let mut index = Self::default();
        for (at, chain) in chains.iter().enumerate() {
            let of_port = match chain.matcher.destination_port {
                Some(port) => index.by_port.entry(port).or_default(),
                None => &mut index.for_other_ports,
            };
            of_port.add(at, &chain.matcher.prefix_ranges, has_ipv6);
            for range in &chain.matcher.prefix_ranges {
                let len = range.prefix_len.unwrap_or_default();
                index.ranges.insert((range.address_prefix.clone(), len));
            }
        }
        index
    }

    /// The chains for a destination. Without an address, they are those that match each address.
    pub(crate) fn group(&self, address: Option<IpAddr>, port: u16) -> Option<&ChainGroup> {
        let of_port = self.of_port(port);
        let Some(address) = address else {
            return Some(&of_port.for_unknown_address);
        };
        let mut longest_first = of_port.lengths.iter().rev();
        longest_first.find_map(|len| of_port.by_network.get(&Network::new(address, *len)?))
    }

    pub(super) fn depends_on_address(&self, port: u16) -> bool {
        self.of_port(port).depends_on_address
    }

    /// Whether any chain names a destination port or address.
    pub(super) fn has_destinations(&self) -> bool {
        !self.by_port.is_empty() || !self.ranges.is_empty()
    }

    fn of_port(&self, port: u16) -> &ChainsOfPort {
        self.by_port
            .get(&u32::from(port))
            .unwrap_or(&self.for_other_ports)
    }
}

impl ChainsOfPort {
    fn add(&mut self, at: usize, ranges: &[CidrRange], has_ipv6: bool) {
        let mut networks: Vec<_> = ranges.iter().filter_map(Network::of_range).collect();
        if ranges.is_empty() {
            networks = vec![Network::ALL_IPV4, Network::ALL_IPV6];
        }
        // Istio's passthrough chains name these ranges. An IPv6 socket can also take IPv4 connections.
        let matches_each_address = networks.contains(&Network::ALL_IPV4)
            && (!has_ipv6 || networks.contains(&Network::ALL_IPV6));
        if matches_each_address {
            self.for_unknown_address.positions.push(at);
        } else {
            self.depends_on_address = true;
        }
        for network in networks {
            self.lengths.insert(network.len);
            let positions = &mut self.by_network.entry(network).or_default().positions;
            if positions.last() != Some(&at) {
                positions.push(at);
            }
        }
    }
}

impl Network {
    const ALL_IPV4: Self = Self {
        is_ipv4: true,
        len: 0,
        prefix: 0,
    };
    const ALL_IPV6: Self = Self {
        is_ipv4: false,
        len: 0,
        prefix: 0,
    };

    /// `None` if the address has fewer bits than `len`.
    fn new(address: IpAddr, len: u32) -> Option<Self> {
        let (bits, width) = match address {
            IpAddr::V4(address) => (u128::from(address.to_bits()), u32::BITS),
            IpAddr::V6(address) => (address.to_bits(), u128::BITS),
        };
        Some(Self {
            is_ipv4: address.is_ipv4(),
            len,
            prefix: bits
                .checked_shr(width.checked_sub(len)?)
                .unwrap_or_default(),
        })
    }

    fn of_range(range: &CidrRange) -> Option<Self> {
        Self::new(
            range.address_prefix.parse().ok()?,
            range.prefix_len.unwrap_or_default(),
        )
    }
}

impl ChainGroup {
    /// `chains` are those of the group's listener.
    pub(crate) fn by_name(&self, chains: &[ListenerChain]) -> &ChainsByName {
        self.names.get_or_init(|| {
            let mut index = ChainsByName::default();
            for &at in &self.positions {
                index.add(at, &chains[at].matcher.server_names);
            }
            index
        })
    }
}

impl ChainsByName {
    fn add(&mut self, at: usize, names: &[String]) {
        if names.is_empty() {
            self.nameless.push(at);
            self.suffixes.entry(String::new()).or_default().push(at);
        }
        for name in names {
            let entry = match name.strip_prefix('*') {
                Some(suffix) => self.suffixes.entry(suffix.to_ascii_lowercase()),
                None => self.exact.entry(name.to_ascii_lowercase()),
            };
            entry.or_default().push(at);
        }
    }

    /// The name is in lower case, and empty without SNI. A wildcard stands for at least one character, and the longest one wins.
    pub(super) fn find(&self, name: &str) -> &[usize] {
        let by_wildcard = || (1..=name.len()).find_map(|at| self.suffixes.get(name.get(at..)?));
        self.exact
            .get(name)
            .or_else(by_wildcard)
            .unwrap_or(&self.nameless)
    }
}
