//! Removes the configurations that need a lost content from the rows of an archive, and keeps the others.
//!
//! Each set of a log is the difference from the previous one of its type. Suppose that the content of `web`, version 2, is lost:
//!
//! | position | upserts | gaps | a configuration with this set |
//! |--:|---|---|---|
//! | 0 | `api` 1, `web` 1 | | stays |
//! | 1 | `web` 2 | `web` | is removed |
//! | 2 | `api` 2 | `web` | is removed |
//! | 3 | `web` 3 | | stays |
//!
//! A gap in the endpoints is different. A rollback takes the endpoints of the model, so a configuration does not need its own
//! assignment if the model has one of that name. It then stays without the assignment.

use std::collections::{BTreeSet, HashMap};

use portolan_core::well_known::ENDPOINT;
use prost::Message;

use super::contents::{ContentId, ContentReader, Fault};
use super::messages::{
    Header, SHARING_FORMAT, StoredArchive, StoredConfig, StoredSet, name_hash, with_padding,
};

/// The rows of an archive that refer to no lost content.
pub(crate) struct Reduced {
    pub(crate) entries: Vec<Vec<u8>>,
    pub(crate) index: Vec<u8>,
}

/// The resources that a set lacks, by the hashes of their names.
#[derive(Clone, Default)]
struct Gaps {
    names: BTreeSet<u32>,
    /// An earlier release has written the upsert without its name, so no later one is known to replace it.
    has_unnamed: bool,
}

/// The last set of one type.
#[derive(Default)]
struct LastSet {
    gaps: Gaps,
    /// Only for endpoints: the names of the intact resources, by their hashes.
    names: HashMap<u32, String>,
}

/// A set of the log, after the removal of its lost upserts.
struct Position {
    is_endpoints: bool,
    gaps: Gaps,
}

/// `None` if no configuration of the history remains, or if the archive has the format of a later release.
pub(crate) fn without_lost_contents(
    entries: &[Vec<u8>],
    index: &[u8],
    reader: &ContentReader,
) -> Result<Option<Reduced>, Fault> {
    let header = Header::decode(index)?;
    if header.format > SHARING_FORMAT {
        return Ok(None);
    }
    let mut index = StoredArchive::decode(index)?;
    let mut sets_of_model = BTreeSet::new();
    if let Some(model) = index.history.last() {
        sets_of_model.extend(model.sets.keys().map(|position| *position as usize));
    }

    // Each set stays in the log, even if it is unusable, because the index refers to the sets by their positions.
    let mut last_sets = HashMap::<String, LastSet>::new();
    let mut positions = Vec::new();
    let mut endpoints_of_model = BTreeSet::new();
    let mut reduced_entries = Vec::new();
    for entry in entries {
        let mut log = StoredArchive::decode(&entry[..])?;
        for set in &mut log.sets {
            let is_endpoints = set.type_url == ENDPOINT.as_str();
            let last = last_sets.entry(set.type_url.clone()).or_default();
            last.apply(set, is_endpoints, reader);
            if is_endpoints && sets_of_model.contains(&positions.len()) {
                endpoints_of_model.extend(last.names.keys().chain(&last.gaps.names).copied());
            }
            let gaps = last.gaps.clone();
            positions.push(Position { is_endpoints, gaps });
        }
        let mut entry = log.encode_to_vec();
        if log.sets.iter().any(|set| !set.upserts.is_empty()) {
            entry = with_padding(&entry);
        }
        reduced_entries.push(entry);
    }

    let is_usable = |position: &u32| {
        let Some(Position { is_endpoints, gaps }) = positions.get(*position as usize) else {
            return false;
        };
        let is_replaceable = *is_endpoints && gaps.names.is_subset(&endpoints_of_model);
        !gaps.has_unnamed && (gaps.names.is_empty() || is_replaceable)
    };
    let has_its_sets = |config: &StoredConfig| config.sets.keys().all(is_usable);
    index.history.retain(has_its_sets);
    index.copies.retain(has_its_sets);
    index.sent.retain(is_usable);
    // A configuration without its validation contexts is still a target for a rollback.
    for config in index.history.iter_mut().chain(&mut index.copies) {
        config.trust = config.trust.filter(is_usable);
    }
    if index.history.is_empty() {
        return Ok(None);
    }
    Ok(Some(Reduced {
        entries: reduced_entries,
        index: [header.encode_to_vec(), index.encode_to_vec()].concat(),
    }))
}

impl LastSet {
    /// Applies the next difference, and removes the lost upserts from it.
    fn apply(&mut self, set: &mut StoredSet, is_endpoints: bool, reader: &ContentReader) {
        let inline = set.upserts.iter().map(|resource| &resource.name);
        for name in inline.chain(&set.removals).chain(&set.pending) {
            self.gaps.names.remove(&name_hash(name));
            self.names.remove(&name_hash(name));
        }
        let ids = std::mem::take(&mut set.shared);
        let hashes = std::mem::take(&mut set.shared_names);
        let mut intact_ids = Vec::new();
        for (number, id) in ContentId::list(&ids).enumerate() {
            if let Ok(content) = reader.content(id) {
                let hash = name_hash(content.name());
                intact_ids.extend(id.0);
                set.shared_names.push(hash);
                self.gaps.names.remove(&hash);
                if is_endpoints {
                    self.names.insert(hash, content.name().to_owned());
                }
            } else if let Some(hash) = hashes.get(number) {
                self.gaps.names.insert(*hash);
                // The previous endpoints must not take the place of the lost ones, because their addresses may have other owners.
                set.removals.extend(self.names.remove(hash));
            } else {
                self.gaps.has_unnamed = true;
            }
        }
        set.shared = intact_ids.into();
    }
}
