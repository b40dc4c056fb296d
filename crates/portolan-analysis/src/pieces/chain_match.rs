//! Normalizes the match of a filter chain as Envoy does.
//!
//! `FilterChainManagerImpl::addFilterChainForDestinationPorts` stores a chain under each combination of its values, and
//! `addFilterChainForSourcePorts` rejects the listener if a combination is taken. For example, the server names `A.example` and
//! `*.example` with the protocols `h2` and `http/1.1` make four combinations. One of them collides with a chain for `.example` and `h2`.
//!
//! The checks of `portolan-consistency` and the blame compare the same combinations, so a finding about a collision leads to the chain
//! that caused it. Mixtures compare whole lists instead, with one [`MatchKey`] for each server name.

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use portolan_core::internal::protobuf::{self, Value, Wire};

use super::match_keys::MatchKey;
use crate::references::schema::chain_match::{
    ADDRESS_PREFIX, APPLICATION_PROTOCOLS, DESTINATION_PORT, DESTINATION_RANGES, PREFIX_LEN,
    RANGES, SERVER_NAMES, SOURCE_PORTS, SOURCE_TYPE, TRANSPORT_PROTOCOL, UNIMPLEMENTED,
};
use crate::references::schema::{CHAIN_MATCH, WRAPPED};
use crate::wire;

/// The normalized `filter_chain_match` of a filter chain.
#[derive(Debug, Default)]
pub struct ChainMatch {
    /// Never empty. Each name has the form of [`MatchKey::name`].
    server_names: Vec<Vec<u8>>,
    /// The values of the other criteria by their field numbers. Each value is an encoded field, so that a placeholder can have it
    /// too. Values that Envoy treats alike have the same bytes, and a value that matches all connections has none.
    criteria: BTreeMap<u32, Vec<Vec<u8>>>,
}

impl ChainMatch {
    /// Reads an encoded `FilterChain` up to its first malformed field.
    #[must_use]
    pub fn of_chain(chain: &[u8]) -> Self {
        let mut matched = Self::default();
        // A decoder merges all occurrences of a message.
        for message in protobuf::repeated(chain, CHAIN_MATCH.1) {
            matched.add_fields(message);
        }
        if matched.server_names.is_empty() {
            matched.server_names.push(server_name(b""));
        }
        matched
    }

    /// The match that a match key stands for.
    pub(super) fn of_match_key(match_key: &MatchKey) -> Self {
        let mut matched = Self::default();
        matched.server_names.push(match_key.name.clone());
        matched.add_fields(&match_key.destination.port);
        matched.add_fields(&match_key.destination.ranges);
        matched.add_fields(&match_key.detail);
        matched
    }

    /// The number of values in all criteria.
    #[must_use]
    pub fn value_count(&self) -> usize {
        self.server_names.len() + self.criteria.values().map(Vec::len).sum::<usize>()
    }

    /// The number of combinations, including repeated ones. It saturates.
    #[must_use]
    pub fn combination_count(&self) -> usize {
        let lengths = self.criteria.values().map(Vec::len);
        lengths.fold(self.server_names.len(), usize::saturating_mul)
    }

    /// One match key for each combination. A list that would raise their number above `max` counts as a single value, except for the
    /// server names.
    #[must_use]
    pub fn match_keys(self, max: usize) -> Vec<MatchKey> {
        let mut match_keys = Vec::new();
        for name in self.server_names {
            match_keys.push(MatchKey {
                name,
                ..MatchKey::default()
            });
        }
        for (number, mut values) in self.criteria {
            // The order of a list has no meaning.
            values.sort_unstable();
            if match_keys.len().saturating_mul(values.len()) > max {
                values = joined(values);
            }
            for shorter in std::mem::take(&mut match_keys) {
                for value in &values {
                    match_keys.push(with_value(shorter.clone(), number, value));
                }
            }
        }
        match_keys
    }

    fn add_fields(&mut self, message: &[u8]) {
        let fields = protobuf::fields(message).encoded();
        for (number, value, encoded) in fields.map_while(Result::ok) {
            self.add_field(number, value, encoded);
        }
    }

    fn add_field(&mut self, number: u32, value: Value<'_>, encoded: &[u8]) {
        match value {
            Value::Bytes(name) if number == SERVER_NAMES.1 => {
                self.server_names.push(server_name(name));
            }
            Value::Bytes(port) if number == DESTINATION_PORT.1 => {
                self.set(number, destination_port(port));
            }
            Value::Bytes(name) if number == TRANSPORT_PROTOCOL.1 => {
                self.set(number, text_field(number, name));
            }
            Value::Bytes(name) if number == APPLICATION_PROTOCOLS.1 => {
                self.push(number, text_field(number, name));
            }
            Value::Varint(kind) if number == SOURCE_TYPE.1 => {
                self.set(number, number_field(number, kind));
            }
            Value::Varint(port) if number == SOURCE_PORTS.1 => {
                self.push(number, number_field(number, port));
            }
            Value::Bytes(ports) if number == SOURCE_PORTS.1 => {
                let ports = protobuf::packed(ports, Wire::Varint);
                for port in ports.map_while(|port| port.ok()?.varint()) {
                    self.push(number, number_field(number, port));
                }
            }
            Value::Bytes(range) if RANGES.iter().any(|field| field.1 == number) => {
                let mut field = Vec::new();
                let network = network(range);
                wire::put_bytes(number, network.as_deref().unwrap_or(range), &mut field);
                self.push(number, field);
            }
            // `verifyNoDuplicateMatchers` rejects a chain with one of these, so its placeholder must not have them.
            _ if UNIMPLEMENTED.iter().any(|field| field.1 == number) => {}
            // A criterion of a newer Envoy may be a list or not, so all its occurrences are one value.
            _ => {
                let values = self.criteria.entry(number).or_default();
                match values.last_mut() {
                    Some(known) => known.extend_from_slice(encoded),
                    None => values.push(encoded.to_vec()),
                }
            }
        }
    }

    /// Sets a criterion that is not a list. Its last occurrence counts.
    fn set(&mut self, number: u32, field: Vec<u8>) {
        self.criteria.insert(number, vec![field]);
    }

    fn push(&mut self, number: u32, field: Vec<u8>) {
        self.criteria.entry(number).or_default().push(field);
    }
}

/// Sorted values as one. A value that matches all connections stays separate, because it has no bytes.
fn joined(mut values: Vec<Vec<u8>>) -> Vec<Vec<u8>> {
    values.dedup();
    let list = values.concat();
    values.retain(Vec::is_empty);
    if !list.is_empty() {
        values.push(list);
    }
    values
}

fn with_value(mut match_key: MatchKey, number: u32, field: &[u8]) -> MatchKey {
    if number == DESTINATION_PORT.1 {
        match_key.destination.port.extend_from_slice(field);
    } else if number == DESTINATION_RANGES.1 {
        match_key.destination.ranges.extend_from_slice(field);
    } else {
        match_key.detail.extend_from_slice(field);
    }
    match_key
}

/// `addFilterChainForServerNames` stores a chain without names under the empty name, and `*.example` under `.example`. A match key has
/// the forms with a star.
fn server_name(name: &[u8]) -> Vec<u8> {
    let mut normalized = name.to_ascii_lowercase();
    let is_wildcard = name.is_empty() || name.starts_with(b".");
    // A literal `*` is invalid, and must not pass for the absence of names.
    if is_wildcard || name == b"*" {
        normalized.insert(0, b'*');
    }
    normalized
}

/// `setupFilterChainMatcher` stores a chain without a port under the port 0.
fn destination_port(wrapper: &[u8]) -> Vec<u8> {
    let port = wire::get_varint(wrapper, WRAPPED.1).unwrap_or_default();
    let wrapper = number_field(WRAPPED.1, port.unwrap_or(0));
    text_field(DESTINATION_PORT.1, &wrapper)
}

/// `addFilterChainForApplicationProtocols` stores a chain without a protocol under the empty string, so an empty value has no field.
fn text_field(number: u32, value: &[u8]) -> Vec<u8> {
    let mut field = Vec::new();
    if !value.is_empty() {
        wire::put_bytes(number, value, &mut field);
    }
    field
}

/// `addFilterChainForSourceIPs` stores a chain without source ports under 0, which is also the default source type, so 0 has no field.
fn number_field(number: u32, value: u64) -> Vec<u8> {
    let mut field = Vec::new();
    if value != 0 {
        wire::put_varint(number, value, &mut field);
    }
    field
}

/// The `CidrRange` without the host bits, as after `CidrRange::truncateIpAddressAndLength`. `None` if it has no plain IP address.
fn network(range: &[u8]) -> Option<Vec<u8>> {
    let wrapper = wire::get_bytes(range, PREFIX_LEN.1).ok()?;
    let len = wire::get_varint(wrapper.unwrap_or_default(), WRAPPED.1).ok()?;
    let len = u32::try_from(len.unwrap_or(0)).unwrap_or(u32::MAX);
    let (address, len) = match wire::get_text(range, ADDRESS_PREFIX.1).ok()?.parse().ok()? {
        IpAddr::V4(address) => {
            let len = len.min(Ipv4Addr::BITS);
            let mask = u32::MAX.checked_shl(Ipv4Addr::BITS - len).unwrap_or(0);
            (IpAddr::V4(address & Ipv4Addr::from_bits(mask)), len)
        }
        IpAddr::V6(address) => {
            let len = len.min(Ipv6Addr::BITS);
            let mask = u128::MAX.checked_shl(Ipv6Addr::BITS - len).unwrap_or(0);
            (IpAddr::V6(address & Ipv6Addr::from_bits(mask)), len)
        }
    };
    let mut network = text_field(ADDRESS_PREFIX.1, address.to_string().as_bytes());
    let wrapper = number_field(WRAPPED.1, len.into());
    wire::put_bytes(PREFIX_LEN.1, &wrapper, &mut network);
    Some(network)
}
