//! Filter chains that match the same connections.

use std::collections::BTreeMap;
use std::net::IpAddr;

use portolan_analysis::pieces::{ChainMatch, MatchKey};
use portolan_core::internal::text::abbreviate;

use super::body::{Body, NamedField};
use super::reporter::Reporter;

pub(super) const CHAIN_NAME: NamedField = NamedField("name", 7);
pub(super) const FILTER_CHAIN_MATCH: NamedField = NamedField("filter_chain_match", 1);
pub(super) const SERVER_NAMES: NamedField = NamedField("server_names", 11);
pub(super) const ADDRESS_SUFFIX: NamedField = NamedField("address_suffix", 4);
pub(super) const SUFFIX_LEN: NamedField = NamedField("suffix_len", 5);
pub(super) const RANGES: [NamedField; 3] = [
    NamedField("prefix_ranges", 3),
    NamedField("direct_source_prefix_ranges", 13),
    NamedField("source_prefix_ranges", 6),
];
pub(super) const ADDRESS_PREFIX: NamedField = NamedField("address_prefix", 1);

/// The maximum number of combinations to compare in one listener, beyond one for each value that it has.
const MAX_COMBINATIONS: usize = 10_000;

/// The port, the source type and the transport protocol count as values even if a chain does not set them.
const SCALAR_CRITERIA: usize = 3;

/// Longer names are abbreviated.
const MAX_NAME: usize = 100;

/// Finds filter chains that match the same connections as an earlier one.
pub(super) fn overlaps<'a>(chains: impl Iterator<Item = Body<'a>>, reporter: &mut Reporter<'_>) {
    let chains = Vec::from_iter(chains);
    if let [only] = chains[..]
        && !only.has(FILTER_CHAIN_MATCH)
    {
        return;
    }
    let mut owners: BTreeMap<MatchKey, usize> = BTreeMap::new();
    let mut budget = MAX_COMBINATIONS;
    for (at, chain) in chains.iter().enumerate() {
        unusable(criteria_of(*chain), at, reporter);
        let matched = ChainMatch::of_chain(chain.as_bytes());
        budget += matched.value_count() + SCALAR_CRITERIA;
        let Some(remaining) = budget.checked_sub(matched.combination_count()) else {
            continue;
        };
        budget = remaining;

        let mut rival = None;
        let mut has_repetition = false;
        for claim in matched.match_keys(usize::MAX) {
            match owners.insert(claim, at) {
                Some(owner) if owner == at => has_repetition = true,
                Some(owner) => rival = Some(owner),
                None => {}
            }
        }
        let path = || format!("filter_chains[{at}].filter_chain_match");
        let remedy = "make the criteria of the filter chains different";
        if let Some(rival) = rival {
            let label = label_of(chains[rival]);
            let says = format!("matches the same connections as filter_chains[{rival}]{label}");
            reporter.duplicate_claim(path(), says, remedy);
        } else if has_repetition {
            reporter.envoy(path(), "repeats a value", remedy);
        }
    }
}

fn criteria_of(chain: Body<'_>) -> Body<'_> {
    chain.message(FILTER_CHAIN_MATCH).unwrap_or(Body::EMPTY)
}

/// The name of a chain, or else its first server name. The earlier chain of a collision can be the new one, and an operator cannot
/// look up its index in a listener that was never served.
fn label_of(chain: Body<'_>) -> String {
    let name = chain.text(CHAIN_NAME);
    if !name.is_empty() {
        return format!(" (filter chain {:?})", abbreviate(name, MAX_NAME));
    }
    match criteria_of(chain).message(SERVER_NAMES) {
        Some(first) => format!(" (server name {:?})", abbreviate(first.as_text(), MAX_NAME)),
        None => String::new(),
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

/// Whether Envoy parses this text as an IP address. An IPv6 address can have a zone.
pub(super) fn is_ip(text: &str) -> bool {
    let address = text.split_once('%').map_or(text, |(address, _)| address);
    address.parse::<IpAddr>().is_ok()
}
