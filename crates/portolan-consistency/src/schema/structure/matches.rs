//! Filter chains that match the same connections.

use std::collections::BTreeMap;
use std::net::IpAddr;

use super::body::{Body, Field};
use super::reporter::Reporter;

pub(super) const FILTER_CHAIN_MATCH: Field = Field("filter_chain_match", 1);
pub(super) const DESTINATION_PORT: Field = Field("destination_port", 8);
pub(super) const SOURCE_TYPE: Field = Field("source_type", 12);
pub(super) const TRANSPORT_PROTOCOL: Field = Field("transport_protocol", 9);
pub(super) const SERVER_NAMES: Field = Field("server_names", 11);
pub(super) const APPLICATION_PROTOCOLS: Field = Field("application_protocols", 10);
pub(super) const SOURCE_PORTS: Field = Field("source_ports", 7);
pub(super) const ADDRESS_SUFFIX: Field = Field("address_suffix", 4);
pub(super) const SUFFIX_LEN: Field = Field("suffix_len", 5);
pub(super) const RANGES: [Field; 3] = [
    Field("prefix_ranges", 3),
    Field("direct_source_prefix_ranges", 13),
    Field("source_prefix_ranges", 6),
];
pub(super) const ADDRESS_PREFIX: Field = Field("address_prefix", 1);
pub(super) const PREFIX_LEN: Field = Field("prefix_len", 2);

/// The maximum number of combinations to compare in one listener, beyond one for each value that it has.
const MAX_COMBINATIONS: usize = 10_000;

/// One value of each criterion, in lines. Two chains with an equal combination are in conflict.
type Combination = String;

/// Finds filter chains that match the same connections as an earlier one.
pub(super) fn overlaps<'a>(chains: impl Iterator<Item = Body<'a>>, reporter: &mut Reporter<'_>) {
    let mut chains = chains.enumerate().peekable();
    let first = chains.next();
    if let (Some((_, only)), None) = (first, chains.peek())
        && !only.has(FILTER_CHAIN_MATCH)
    {
        return;
    }
    let mut known: BTreeMap<Combination, usize> = BTreeMap::new();
    let mut budget = MAX_COMBINATIONS;
    for (at, chain) in first.into_iter().chain(chains) {
        let matched = chain.message(FILTER_CHAIN_MATCH).unwrap_or(Body::EMPTY);
        unusable(matched, at, reporter);
        let Some(combinations) = combinations(matched, &mut budget) else {
            continue;
        };
        let before = known.len();
        let added = combinations.len();
        let mut other = None;
        for combination in combinations {
            other = known.insert(combination, at).or(other);
        }
        let says = match other {
            Some(other) if other != at => {
                format!("matches the same connections as filter_chains[{other}]")
            }
            _ if known.len() < before + added => "repeats a value".to_owned(),
            _ => continue,
        };
        let path = format!("filter_chains[{at}].filter_chain_match");
        reporter.duplicate_claim(
            path,
            says,
            "make the criteria of the filter chains different",
        );
    }
}

/// Finds criteria that Envoy cannot match by.
fn unusable(matched: Body<'_>, chain: usize, reporter: &mut Reporter<'_>) {
    let path = |field: &str| format!("filter_chains[{chain}].filter_chain_match.{field}");
    let has_suffix = !matched.text(ADDRESS_SUFFIX).is_empty();
    for (field, is_set) in [
        (ADDRESS_SUFFIX, has_suffix),
        (SUFFIX_LEN, matched.has(SUFFIX_LEN)),
    ] {
        if is_set {
            reporter.envoy(path(field.0), "is not implemented in Envoy", "remove it");
        }
    }
    for field in RANGES {
        for (at, range) in matched.all(field).enumerate() {
            // The schema requires an address.
            let text = range.text(ADDRESS_PREFIX);
            if !text.is_empty() && !is_ip(text) {
                reporter.envoy(
                    path(&format!("{}[{at}].address_prefix", field.0)),
                    format!("must be an IP address, and is {text:?}"),
                    "write the length in prefix_len",
                );
            }
        }
    }
    for (at, name) in matched.all(SERVER_NAMES).map(Body::as_text).enumerate() {
        if name.contains('*') && !name.starts_with("*.") {
            let path = path(&format!("server_names[{at}]"));
            let says = format!("{name:?} has a wildcard that is not a whole first label");
            reporter.envoy(path, says, "use a form such as *.example.com");
        }
    }
}

/// The combinations of the values of all criteria. `None` if there are more than the budget permits.
fn combinations(matched: Body<'_>, budget: &mut usize) -> Option<Vec<Combination>> {
    // Envoy stores `*.example.com` as `.example.com`.
    let server_name = |name: Body<'_>| {
        let name = name.as_text();
        let suffix = name.strip_prefix('*').filter(|rest| rest.starts_with('.'));
        suffix.unwrap_or(name).to_ascii_lowercase()
    };
    let mut criteria: Vec<Vec<String>> = vec![
        vec![
            matched
                .wrapped(DESTINATION_PORT)
                .map_or(String::new(), |port| port.to_string()),
        ],
        vec![matched.number(SOURCE_TYPE).to_string()],
        vec![matched.text(TRANSPORT_PROTOCOL).to_owned()],
        matched.all(SERVER_NAMES).map(server_name).collect(),
        matched
            .all(APPLICATION_PROTOCOLS)
            .map(|text| text.as_text().to_owned())
            .collect(),
        matched
            .numbers(SOURCE_PORTS)
            .map(|port| port.to_string())
            .collect(),
    ];
    criteria.extend(RANGES.map(|field| matched.all(field).map(network).collect()));
    *budget += criteria.iter().map(Vec::len).sum::<usize>();
    let mut lengths = criteria.iter().map(|values| values.len().max(1));
    *budget = budget.checked_sub(lengths.try_fold(1, usize::checked_mul)?)?;
    let mut combinations = vec![Combination::new()];
    for values in criteria {
        let values = if values.is_empty() {
            vec![String::new()]
        } else {
            values
        };
        let longer = |start: &Combination| {
            let start = start.clone();
            values.iter().map(move |value| format!("{start}{value}\n"))
        };
        combinations = combinations.iter().flat_map(longer).collect();
    }
    Some(combinations)
}

/// The network of a range: its address without the bits of hosts, and its length.
fn network(range: Body<'_>) -> String {
    let len = u32::try_from(range.wrapped(PREFIX_LEN).unwrap_or_default()).unwrap_or(u32::MAX);
    let text = range.text(ADDRESS_PREFIX);
    match text.parse() {
        Ok(IpAddr::V4(address)) => {
            let len = len.min(32);
            let mask = u32::MAX.checked_shl(32 - len).unwrap_or(0);
            format!("4:{}/{len}", address.to_bits() & mask)
        }
        Ok(IpAddr::V6(address)) => {
            let len = len.min(128);
            let mask = u128::MAX.checked_shl(128 - len).unwrap_or(0);
            format!("6:{}/{len}", address.to_bits() & mask)
        }
        Err(_) => text.to_owned(),
    }
}

/// Whether Envoy parses this text as an IP address. An IPv6 address can have a zone.
pub(super) fn is_ip(text: &str) -> bool {
    let address = text.split_once('%').map_or(text, |(address, _)| address);
    address.parse::<IpAddr>().is_ok()
}
