//! Compares a restored configuration with its stored id.
//!
//! The process that computed the id may have been another release, or may have had other settings:
//!
//! | the process | its id covers |
//! |---|---|
//! | version 0.1.0 | the built-in types except filter chains |
//! | a later version | the built-in types |
//! | a program that declared types | the built-in types, and the declared ones that have resources |
//!
//! No store has the declarations, so each combination of the other types is tried.

use portolan_core::Snapshot;
use portolan_core::well_known::{ENDPOINT, LOCALITY_ENDPOINT, SECRET};

use super::{ConfigId, STEERED};

/// The combinations double with each type.
const MAX_COMBINATIONS: usize = 1 << 12;

/// Whether some process can have computed this id for the snapshot. Also true if there are too many types to rule that out.
pub(crate) fn fits_id(snapshot: &Snapshot, id: ConfigId) -> bool {
    let of_built_in_types = ConfigId::of(snapshot);
    if id == of_built_in_types || id == ConfigId::without_chains(snapshot) {
        return true;
    }
    let mut possible = vec![of_built_in_types];
    // The sets are sorted by their type, like the declarations.
    for (url, set) in snapshot.sets() {
        let can_be_declared =
            !STEERED.contains(url) && ![ENDPOINT, LOCALITY_ENDPOINT, SECRET].contains(url);
        if !can_be_declared || set.entries_len() == 0 {
            continue;
        }
        let with_type = Vec::from_iter(possible.iter().map(|id| id.with_declared(url, set)));
        if with_type.contains(&id) || possible.len() >= MAX_COMBINATIONS {
            return true;
        }
        possible.extend(with_type);
    }
    false
}

#[cfg(test)]
mod tests {
    use portolan_core::well_known::FILTER_CHAIN;
    use portolan_core::{Resource, TypeUrl};

    use super::*;
    use crate::configuration::types::ConfigTypes;

    fn snapshot(types: &[TypeUrl], body: &'static [u8]) -> Snapshot {
        let mut snapshot = Snapshot::builder();
        for url in types {
            snapshot.insert(Resource::builder(url, "a", body)).unwrap();
        }
        snapshot.build()
    }

    #[test]
    fn a_configuration_with_filter_chains_fits_its_id_from_the_first_release() {
        let stored = snapshot(&[FILTER_CHAIN], b"a");
        assert!(fits_id(&stored, ConfigId::of(&snapshot(&[], b""))));
        assert!(fits_id(&stored, ConfigId::of(&stored)));
        let other = snapshot(&[FILTER_CHAIN], b"b");
        assert!(!fits_id(&stored, ConfigId::of(&other)));
    }

    #[test]
    fn a_configuration_fits_its_id_with_any_declarations() {
        let urls = ["example/C", "example/A", "example/B"].map(TypeUrl::from_static);
        let stored = snapshot(&urls, b"a");
        for combination in 1..8 {
            let mut types = ConfigTypes::default();
            for (bit, url) in urls.iter().enumerate() {
                if combination & (1 << bit) != 0 {
                    types.declare(url.clone());
                }
            }
            assert!(fits_id(&stored, types.id(&stored)));
            assert!(!fits_id(&stored, types.id(&snapshot(&urls, b"b"))));
        }
    }
}
