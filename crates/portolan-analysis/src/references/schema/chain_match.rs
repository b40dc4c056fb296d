//! The fields of a `FilterChainMatch`.

use super::At;

pub(crate) const DESTINATION_PORT: At = At("destination_port", 8);
pub(crate) const SERVER_NAMES: At = At("server_names", 11);
pub(crate) const TRANSPORT_PROTOCOL: At = At("transport_protocol", 9);
pub(crate) const APPLICATION_PROTOCOLS: At = At("application_protocols", 10);
pub(crate) const SOURCE_TYPE: At = At("source_type", 12);
pub(crate) const SOURCE_PORTS: At = At("source_ports", 7);

/// The lists of `CidrRange`s, and the fields of a range.
pub(crate) const RANGES: [At; 3] = [
    DESTINATION_RANGES,
    At("direct_source_prefix_ranges", 13),
    At("source_prefix_ranges", 6),
];
pub(crate) const DESTINATION_RANGES: At = At("prefix_ranges", 3);
pub(crate) const ADDRESS_PREFIX: At = At("address_prefix", 1);
pub(crate) const PREFIX_LEN: At = At("prefix_len", 2);

pub(crate) const UNIMPLEMENTED: [At; 2] = [At("address_suffix", 4), At("suffix_len", 5)];

#[cfg(test)]
mod tests {
    use prost_reflect::Kind;

    use super::*;
    use crate::references::schema::WRAPPED;
    use crate::references::schema::tests::{at_end, described, field_at};

    #[test]
    fn all_criteria_of_a_chain_are_known_and_match_the_schema() {
        let mut criteria = vec![
            DESTINATION_PORT,
            SERVER_NAMES,
            TRANSPORT_PROTOCOL,
            APPLICATION_PROTOCOLS,
            SOURCE_TYPE,
            SOURCE_PORTS,
        ];
        criteria.extend(RANGES);
        criteria.extend(UNIMPLEMENTED);
        let matched = described("envoy.config.listener.v3.FilterChainMatch");
        assert_eq!(matched.fields().count(), criteria.len());
        for At(name, number) in criteria {
            field_at(&matched, name, number);
        }
        let range = described("envoy.config.core.v3.CidrRange");
        assert_eq!(at_end(&range, &[ADDRESS_PREFIX]), Kind::String);
        assert_eq!(at_end(&range, &[PREFIX_LEN, WRAPPED]), Kind::Uint32);
    }
}
