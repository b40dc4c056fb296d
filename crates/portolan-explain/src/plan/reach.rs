//! Whether a change can reach a listener that the search leaves out. If it cannot, that listener is no gap.
//!
//! The evaluator does not know the fields of such a listener's filters. But a reference is always a string with the name of its
//! target, so the encoded listener contains that name behind its length. An equal string in another field only costs a gap.

use std::collections::HashSet;

use portolan_core::well_known::{
    EXTENSION_CONFIG, FILTER_CHAIN, ROUTE, SCOPED_ROUTE, VIRTUAL_HOST,
};
use portolan_core::{Name, ResourceSet, Snapshot, TypeUrl};
use prost::encoding::decode_varint;

/// The names of the changed resources, and of those that refer to one.
#[derive(Debug, Default)]
pub(super) struct ChangedNames {
    names: HashSet<Vec<u8>>,
    lengths: HashSet<u64>,
    /// A listener can use a changed resource without its name: through a scope, a collection, or another spelling of a URL.
    reaches_all: bool,
}

impl ChangedNames {
    /// `clusters` are those that only one side has.
    pub(super) fn new(old: &Snapshot, new: &Snapshot, clusters: &HashSet<String>) -> Self {
        let mut all = Self::default();
        for cluster in clusters {
            all.insert(cluster);
        }
        // Each type can refer to those before it.
        for url in [
            VIRTUAL_HOST,
            ROUTE,
            SCOPED_ROUTE,
            EXTENSION_CONFIG,
            FILTER_CHAIN,
        ] {
            let mut affected = changed_names(old, new, &url);
            for resource in new.set(&url).into_iter().flat_map(|set| set.iter()) {
                if all.occur_in(&resource.body()) {
                    affected.push(resource.name().clone());
                }
            }
            if !affected.is_empty() && (url == SCOPED_ROUTE || url == FILTER_CHAIN) {
                all.reaches_all = true;
            }
            for name in &affected {
                match name.rsplit_once('/') {
                    // A virtual host is named after its route configuration.
                    Some((table, _)) if url == VIRTUAL_HOST => all.insert(table),
                    _ => all.insert(name),
                }
            }
        }
        all
    }

    fn insert(&mut self, name: &str) {
        self.reaches_all |= Name::verbatim(name).is_url();
        self.lengths.insert(name.len() as u64);
        self.names.insert(name.as_bytes().to_vec());
    }

    /// Whether an encoded message can refer to one of the names.
    pub(super) fn occur_in(&self, message: &[u8]) -> bool {
        if self.reaches_all {
            return true;
        }
        if self.names.is_empty() {
            return false;
        }
        for at in 0..message.len() {
            let mut rest = &message[at..];
            if let Ok(length) = decode_varint(&mut rest)
                && self.lengths.contains(&length)
                && let Some(text) = rest.get(..length as usize)
                && self.names.contains(text)
            {
                return true;
            }
        }
        false
    }
}

/// The resources of a type that were added, changed or removed.
pub(super) fn changed_names(old: &Snapshot, new: &Snapshot, url: &TypeUrl) -> Vec<Name> {
    let nothing = ResourceSet::empty();
    let before = old.set(url).unwrap_or(&nothing);
    let after = new.set(url).unwrap_or(&nothing);
    after.diff_from(before).names().cloned().collect()
}
