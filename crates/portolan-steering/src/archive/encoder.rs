//! Writes the [messages](super::messages) of an archive.

use std::collections::{BTreeMap, HashMap};

use portolan_core::well_known::SECRET;
use portolan_core::{Resource, ResourceSet, ResourceTypes, TypeUrl, ValueId};
use prost::Message;

use super::contents::KnownContents;
use super::messages::{
    Header, INLINE_FORMAT, SHARING_FORMAT, StoredArchive, StoredConfig, StoredSet, StoredUpdate,
    nanos_since_epoch,
};
use super::secrets::{Secrets, has_inline_secret};
use super::state::Archive;
use super::stored_resource::StoredResource;
use crate::configuration::types::ConfigTypes;
use crate::configuration::{Config, Omitted};

/// Continues a log.
#[derive(Debug)]
pub(crate) struct Encoder {
    secrets: Secrets,
    /// The positions of the sets in the log.
    positions: HashMap<(TypeUrl, ValueId), u32>,
    /// The number of sets in the log. A restored log can have a set at several positions.
    set_count: u32,
    last: BTreeMap<TypeUrl, ResourceSet>,
}

#[derive(Debug)]
pub(crate) struct Encoded {
    /// The continuation of the log. It is empty if the log has all sets.
    pub(crate) entry: Vec<u8>,
    pub(crate) index: Vec<u8>,
    /// The resources of which the entry has only the ids.
    #[cfg_attr(
        not(feature = "disk"),
        expect(dead_code, reason = "only the disk shares contents")
    )]
    pub(crate) shared: Vec<Resource>,
}

/// The entry that is being encoded.
struct Entry<'a> {
    sets: Vec<StoredSet>,
    shared: Vec<Resource>,
    contents: Option<&'a mut KnownContents>,
}

impl Encoder {
    pub(crate) fn new(secrets: Secrets) -> Self {
        Self {
            secrets,
            positions: HashMap::new(),
            set_count: 0,
            last: BTreeMap::new(),
        }
    }

    /// Notes the next set of a log that an earlier process wrote.
    pub(super) fn add_restored(&mut self, url: &TypeUrl, set: &ResourceSet) {
        self.positions
            .insert((url.clone(), set.id()), self.set_count);
        self.set_count += 1;
        self.last.insert(url.clone(), set.clone());
    }

    #[cfg(feature = "disk")]
    pub(crate) fn set_secrets(&mut self, secrets: Secrets) {
        self.secrets = secrets;
    }

    /// Encodes a whole archive with its resources, as the decision stores have it.
    pub(crate) fn encode_alone(mut self, archive: &Archive) -> Vec<u8> {
        let Encoded { entry, index, .. } = self.encode(archive, None);
        [entry, index].concat()
    }

    /// Encodes the changes since the last call. With `contents`, the entry refers to the resources instead of containing them.
    pub(crate) fn encode(
        &mut self,
        archive: &Archive,
        contents: Option<&mut KnownContents>,
    ) -> Encoded {
        let format = if contents.is_some() {
            SHARING_FORMAT
        } else {
            INLINE_FORMAT
        };
        let mut entry = Entry {
            sets: Vec::new(),
            shared: Vec::new(),
            contents,
        };
        let mut index = StoredArchive {
            key: archive.key,
            ledger: serde_json::to_vec(&archive.ledger)
                .expect("the keys of all maps are texts or numbers"),
            ..StoredArchive::default()
        };
        for (url, set) in &archive.sent {
            index.sent.push(self.set(url, set, None, &mut entry));
        }
        for config in &archive.copies {
            index
                .copies
                .push(self.config(config, &archive.types, &mut entry));
        }
        for config in &archive.history {
            index
                .history
                .push(self.config(config, &archive.types, &mut entry));
        }
        // These fields have higher numbers, but the ledger stays at the end, so that no part of an index is valid.
        let timeline = StoredArchive {
            timeline: serde_json::to_vec(&archive.timeline).expect("a period has no map"),
            answers: serde_json::to_vec(&archive.answers).expect("answers have no map"),
            updates: archive.updates.0.iter().map(StoredUpdate::of).collect(),
            last_used_nanos: archive.last_used.map(nanos_since_epoch),
            clock_setting: archive
                .clock_setting
                .as_ref()
                .and_then(|setting| serde_json::to_vec(setting).ok()),
            ..StoredArchive::default()
        };
        let log = StoredArchive {
            sets: entry.sets,
            ..StoredArchive::default()
        };
        Encoded {
            entry: log.encode_to_vec(),
            index: [
                Header { format }.encode_to_vec(),
                timeline.encode_to_vec(),
                index.encode_to_vec(),
            ]
            .concat(),
            shared: entry.shared,
        }
    }

    fn config(
        &mut self,
        config: &Config,
        steered: &ConfigTypes,
        entry: &mut Entry<'_>,
    ) -> StoredConfig {
        let snapshot = &config.snapshot;
        let secrets = self.secrets;
        let is_stored = |url: &TypeUrl| secrets == Secrets::Store || *url != SECRET;
        let mut sets = BTreeMap::new();
        for (url, set) in snapshot.sets().filter(|(url, _)| is_stored(url)) {
            let position = self.set(url, set, config.omitted.get(url), entry);
            let label = snapshot.label(url).map(ToString::to_string);
            sets.insert(position, label.unwrap_or_default());
        }
        let types = ResourceTypes::well_known();
        let urls = types
            .iter()
            .map(|known| known.url())
            .chain(steered.declared());
        let empty = urls
            .filter(|url| is_stored(url) && snapshot.set(url).is_some_and(ResourceSet::is_empty));
        StoredConfig {
            id: config.id.0,
            label: config.label.clone(),
            since_nanos: nanos_since_epoch(config.since),
            sets,
            empty: empty.map(ToString::to_string).collect(),
        }
    }

    /// Returns the position of a set in the log, and adds it if it is new.
    fn set(
        &mut self,
        url: &TypeUrl,
        set: &ResourceSet,
        omitted_before: Option<&Omitted>,
        entry: &mut Entry<'_>,
    ) -> u32 {
        let next = self.set_count;
        let position = *self
            .positions
            .entry((url.clone(), set.id()))
            .or_insert(next);
        if position != next {
            return position;
        }
        self.set_count += 1;
        let previous = self.last.insert(url.clone(), set.clone());
        let diff = set.diff_from(&previous.unwrap_or_default());
        let mut stored = StoredSet {
            type_url: url.to_string(),
            removals: diff.removals().iter().map(ToString::to_string).collect(),
            ..StoredSet::default()
        };
        let mut shared_ids = Vec::new();
        for resource in diff.upserts().iter().chain(diff.retimed()) {
            // A secret is never shared, so it leaves the file together with its group, and not at some later sweep.
            if let Some(contents) = &mut entry.contents
                && let Some(id) = contents.add_unless(resource, is_secret)
            {
                shared_ids.extend(id.0);
                entry.shared.push(resource.clone());
            } else if self.secrets == Secrets::Omit && has_inline_secret(resource) {
                let name = resource.name().to_string();
                stored
                    .omitted
                    .insert(name.clone(), resource.version().to_string());
                stored.pending.push(name);
            } else {
                stored.upserts.push(StoredResource::of(resource));
            }
        }
        stored.shared = shared_ids.into();
        stored
            .pending
            .extend(set.pending().map(ToString::to_string));
        if let Some(omitted) = omitted_before {
            for (name, version) in omitted.iter() {
                stored.omitted.insert(name.to_string(), version.to_string());
            }
        }
        entry.sets.push(stored);
        position
    }
}

fn is_secret(resource: &Resource) -> bool {
    *resource.type_url() == SECRET || has_inline_secret(resource)
}
