//! Encodes an archive as a log of sets and an index. Each set is the difference from the previous one of its type, so the cost
//! of a write depends on the change. Protobuf merges concatenated messages: all logs followed by the last index are one message.

use std::collections::hash_map::Entry;
use std::collections::{BTreeMap, HashMap};
use std::error::Error;
use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use portolan_core::well_known::SECRET;
use portolan_core::{
    Coverage, Resource, ResourceBuilder, ResourceError, ResourceFailure, ResourceSet,
    ResourceTypes, Snapshot, TypeUrl, ValueId,
};
use prost::Message;

use super::secrets::{Secrets, has_inline_secret};
use super::state::Archive;
use super::updates::{PastUpdate, Updates};
use crate::config::{Config, ConfigId, Omitted, label_of};
use crate::config_types::ConfigTypes;
use crate::store_error::StoreError;

/// A change that earlier releases may ignore keeps the format.
const FORMAT: u32 = 1;

/// The start of an index. Earlier releases wrote none, which reads as format 0 and means format 1.
#[derive(Message)]
struct Header {
    #[prost(uint32, tag = "15")]
    format: u32,
}

#[derive(Message)]
struct StoredArchive {
    #[prost(message, repeated, tag = "1")]
    sets: Vec<StoredSet>,
    #[prost(message, repeated, tag = "2")]
    history: Vec<StoredConfig>,
    #[prost(message, repeated, tag = "3")]
    copies: Vec<StoredConfig>,
    /// Positions in `sets`.
    #[prost(uint32, repeated, tag = "4")]
    sent: Vec<u32>,
    /// JSON.
    #[prost(bytes = "vec", tag = "5")]
    ledger: Vec<u8>,
    #[prost(fixed64, optional, tag = "6")]
    key: Option<u64>,
    /// JSON. Earlier releases stored none.
    #[prost(bytes = "vec", tag = "7")]
    timeline: Vec<u8>,
    /// JSON. Earlier releases stored none.
    #[prost(bytes = "vec", tag = "8")]
    answers: Vec<u8>,
    /// Earlier releases stored none.
    #[prost(message, repeated, tag = "9")]
    updates: Vec<StoredUpdate>,
    /// Earlier releases stored none.
    #[prost(fixed64, optional, tag = "10")]
    last_used_nanos: Option<u64>,
    /// JSON. Earlier releases stored none.
    #[prost(bytes = "vec", optional, tag = "20")]
    last_step_back: Option<Vec<u8>>,
}

#[derive(Message)]
struct StoredUpdate {
    #[prost(string, tag = "1")]
    type_url: String,
    #[prost(string, repeated, tag = "2")]
    names: Vec<String>,
    #[prost(uint32, tag = "3")]
    more: u32,
    #[prost(uint32, tag = "4")]
    count: u32,
    #[prost(uint64, tag = "5")]
    first_nanos: u64,
    #[prost(uint64, tag = "6")]
    last_nanos: u64,
}

#[derive(Message)]
struct StoredSet {
    #[prost(string, tag = "1")]
    type_url: String,
    #[prost(message, repeated, tag = "2")]
    upserts: Vec<StoredResource>,
    #[prost(string, repeated, tag = "3")]
    removals: Vec<String>,
    #[prost(string, repeated, tag = "4")]
    pending: Vec<String>,
    /// The versions of the pending names that stand for resources with secrets.
    #[prost(btree_map = "string, string", tag = "5")]
    omitted: BTreeMap<String, String>,
}

#[derive(Message)]
struct StoredResource {
    #[prost(string, tag = "1")]
    name: String,
    #[prost(string, tag = "2")]
    version: String,
    #[prost(bytes = "bytes", tag = "3")]
    body: bytes::Bytes,
    #[prost(string, repeated, tag = "4")]
    aliases: Vec<String>,
    #[prost(uint64, optional, tag = "5")]
    ttl_nanos: Option<u64>,
    #[prost(bool, tag = "6")]
    on_demand: bool,
    #[prost(int32, tag = "7")]
    failure_code: i32,
    #[prost(string, optional, tag = "8")]
    failure: Option<String>,
}

#[derive(Message)]
struct StoredConfig {
    #[prost(fixed64, tag = "1")]
    id: u64,
    #[prost(uint64, tag = "2")]
    since_nanos: u64,
    /// Positions in `sets` of the archive, with their labels.
    #[prost(btree_map = "uint32, string", tag = "3")]
    sets: BTreeMap<u32, String>,
    /// The well-known and the declared types without a set that are empty. Other types without a set are not published.
    #[prost(string, repeated, tag = "4")]
    empty: Vec<String>,
    #[prost(string, optional, tag = "5")]
    label: Option<String>,
}

/// Continues a log.
#[derive(Debug)]
pub(crate) struct Encoder {
    secrets: Secrets,
    /// The positions of the sets in the log.
    positions: HashMap<(TypeUrl, ValueId), u32>,
    last: BTreeMap<TypeUrl, ResourceSet>,
    log: StoredArchive,
}

impl Encoder {
    pub(crate) fn new(secrets: Secrets) -> Self {
        Self {
            secrets,
            positions: HashMap::new(),
            last: BTreeMap::new(),
            log: StoredArchive::default(),
        }
    }

    /// Returns the continuation of the log, and the index.
    pub(crate) fn encode(&mut self, archive: &Archive) -> [Vec<u8>; 2] {
        let index = StoredArchive {
            sets: Vec::new(),
            key: archive.key,
            timeline: Vec::new(),
            answers: Vec::new(),
            updates: Vec::new(),
            last_used_nanos: None,
            last_step_back: None,
            sent: archive
                .sent
                .iter()
                .map(|(url, set)| self.set(url, set, None))
                .collect(),
            copies: archive
                .copies
                .iter()
                .map(|config| self.config(config, &archive.types))
                .collect(),
            history: archive
                .history
                .iter()
                .map(|config| self.config(config, &archive.types))
                .collect(),
            ledger: serde_json::to_vec(&archive.ledger)
                .expect("the keys of all maps are texts or numbers"),
        };
        // The ledger stays at the end, so that no part of an index is valid.
        let timeline = StoredArchive {
            timeline: serde_json::to_vec(&archive.timeline).expect("a period has no map"),
            answers: serde_json::to_vec(&archive.answers).expect("answers have no map"),
            updates: archive.updates.0.iter().map(StoredUpdate::of).collect(),
            last_used_nanos: archive.last_used.map(nanos_since_epoch),
            last_step_back: archive
                .last_step_back
                .and_then(|step| serde_json::to_vec(&step).ok()),
            ..StoredArchive::default()
        };
        [
            std::mem::take(&mut self.log).encode_to_vec(),
            [
                Header { format: FORMAT }.encode_to_vec(),
                timeline.encode_to_vec(),
                index.encode_to_vec(),
            ]
            .concat(),
        ]
    }

    fn config(
        &mut self,
        Config {
            id,
            snapshot,
            since,
            label,
            omitted,
        }: &Config,
        steered: &ConfigTypes,
    ) -> StoredConfig {
        let secrets = self.secrets;
        let is_stored = |url: &TypeUrl| secrets == Secrets::Store || *url != SECRET;
        let sets = snapshot
            .sets()
            .filter(|(url, _)| is_stored(url))
            .map(|(url, set)| {
                let label = snapshot.label(url).map(ToString::to_string);
                (
                    self.set(url, set, omitted.get(url)),
                    label.unwrap_or_default(),
                )
            });
        let types = ResourceTypes::well_known();
        let urls = types
            .iter()
            .map(|known| known.url())
            .chain(steered.declared());
        let empty = urls
            .filter(|url| is_stored(url) && snapshot.set(url).is_some_and(ResourceSet::is_empty));
        StoredConfig {
            id: id.0,
            label: label.clone(),
            since_nanos: nanos_since_epoch(*since),
            sets: sets.collect(),
            empty: empty.map(ToString::to_string).collect(),
        }
    }

    fn set(&mut self, url: &TypeUrl, set: &ResourceSet, known: Option<&Omitted>) -> u32 {
        let next = self.positions.len() as u32;
        let position = *self
            .positions
            .entry((url.clone(), set.id()))
            .or_insert(next);
        if position != next {
            return position;
        }
        let diff = set.diff_from(
            &self
                .last
                .insert(url.clone(), set.clone())
                .unwrap_or_default(),
        );
        let changed = diff.upserts().iter().chain(diff.retimed());
        let (omitted, upserts): (Vec<_>, Vec<_>) = changed
            .partition(|resource| self.secrets == Secrets::Omit && has_inline_secret(resource));
        let versions = omitted
            .iter()
            .map(|resource| (resource.name(), resource.version()));
        let versions = versions.chain(known.into_iter().flat_map(|known| known.iter()));
        let versions = versions
            .map(|(name, version)| (name.to_string(), version.to_string()))
            .collect();
        let pending = omitted.into_iter().map(Resource::name).chain(set.pending());
        self.log.sets.push(StoredSet {
            type_url: url.to_string(),
            upserts: upserts.into_iter().map(StoredResource::of).collect(),
            removals: diff.removals().iter().map(ToString::to_string).collect(),
            omitted: versions,
            pending: pending.map(ToString::to_string).collect(),
        });
        position
    }
}

fn nanos_since_epoch(time: SystemTime) -> u64 {
    time.duration_since(UNIX_EPOCH).map_or(0, nanos)
}

fn nanos(duration: Duration) -> u64 {
    duration.as_nanos().try_into().unwrap_or(u64::MAX)
}

/// The first restored resource with each name and version. Archives that are decoded with the same value share their equal resources,
/// as the groups of a running process do.
#[derive(Debug, Default)]
pub(crate) struct RestoredResources(HashMap<(String, String), Resource>);

/// Reads a log that is followed by its index.
pub(crate) fn decode(bytes: &[u8]) -> Result<Archive, StoreError> {
    decode_among(bytes, &mut RestoredResources::default())
}

/// Like [`decode`], for one of several archives.
pub(crate) fn decode_among(
    bytes: &[u8],
    known: &mut RestoredResources,
) -> Result<Archive, StoreError> {
    let Header { format } = Header::decode(bytes).map_err(StoreError::new)?;
    if format > FORMAT {
        return Err(StoreError::new(format!(
            "format {format} is not supported; this release reads format {FORMAT}"
        )));
    }
    let stored = StoredArchive::decode(bytes).map_err(StoreError::new)?;
    stored.restore(known).map_err(StoreError::new)
}

impl StoredArchive {
    fn restore(
        self,
        known: &mut RestoredResources,
    ) -> Result<Archive, Box<dyn Error + Send + Sync>> {
        let sets = restore_sets(self.sets, known)?;
        let set = |position: u32| {
            sets.get(position as usize)
                .cloned()
                .ok_or("the index refers to a missing set")
        };
        let config = |stored: StoredConfig| -> Result<Config, Box<dyn Error + Send + Sync>> {
            let mut snapshot = Snapshot::builder();
            snapshot.set_coverage(Coverage::only(stored.empty.into_iter().map(TypeUrl::from)));
            let mut omitted = BTreeMap::new();
            for (position, label) in stored.sets {
                let (url, set, versions) = set(position)?;
                omitted.extend((!versions.is_empty()).then(|| (url.clone(), versions)));
                snapshot.put_set(&url, set)?;
                if !label.is_empty() {
                    snapshot.set_label(url, label);
                }
            }
            let since = UNIX_EPOCH + Duration::from_nanos(stored.since_nanos);
            let snapshot = snapshot.build();
            Ok(Config {
                id: ConfigId(stored.id),
                label: stored.label.or_else(|| label_of(&snapshot)),
                snapshot,
                since,
                omitted,
            })
        };
        let mut archive = Archive {
            history: self
                .history
                .into_iter()
                .map(config)
                .collect::<Result<_, _>>()?,
            copies: self
                .copies
                .into_iter()
                .map(config)
                .collect::<Result<_, _>>()?,
            sent: self
                .sent
                .into_iter()
                .map(|position| set(position).map(|(url, set, _)| (url, set)))
                .collect::<Result<_, _>>()?,
            key: self.key,
            last_used: self
                .last_used_nanos
                .map(|nanos| UNIX_EPOCH + Duration::from_nanos(nanos)),
            last_step_back: self
                .last_step_back
                .and_then(|json| serde_json::from_slice(&json).ok()),
            types: ConfigTypes::default(),
            timeline: Vec::new(),
            answers: serde_json::from_slice(&self.answers).unwrap_or_default(),
            updates: Updates(Vec::from_iter(
                self.updates.into_iter().map(StoredUpdate::restore),
            )),
            earlier: None,
            ledger: serde_json::from_slice(&self.ledger)?,
        };
        archive.ledger.restarted();
        match serde_json::from_slice(&self.timeline) {
            Ok(timeline) => archive.timeline = timeline,
            Err(_) => archive.estimate_timeline(),
        }
        Ok(archive)
    }
}

fn restore_sets(
    log: Vec<StoredSet>,
    known: &mut RestoredResources,
) -> Result<Vec<(TypeUrl, ResourceSet, Omitted)>, ResourceError> {
    let mut last = BTreeMap::<TypeUrl, (ResourceSet, Omitted)>::new();
    let mut sets = Vec::new();
    for mut stored in log {
        let url = TypeUrl::from(stored.type_url);
        let (set, omitted) = last.entry(url.clone()).or_default();
        let mut edit = set.edit();
        let upserts = stored.upserts.iter().map(|resource| &resource.name);
        for name in upserts.chain(&stored.removals).chain(&stored.pending) {
            if omitted.contains_key(name.as_str()) {
                Arc::make_mut(omitted).remove(name.as_str());
            }
        }
        for name in stored.removals {
            edit.remove(name);
        }
        for name in stored.pending {
            if let Some(version) = stored.omitted.remove(&name) {
                Arc::make_mut(omitted).insert(name.as_str().into(), version.into());
            }
            edit.upsert(Resource::pending(&url, name)?);
        }
        for resource in stored.upserts {
            edit.upsert(resource.restore(&url, known)?);
        }
        *set = edit.finish();
        sets.push((url, set.clone(), Arc::clone(omitted)));
    }
    Ok(sets)
}

impl StoredUpdate {
    fn of(update: &PastUpdate) -> Self {
        Self {
            type_url: update.type_url.to_string(),
            names: update.names.iter().map(ToString::to_string).collect(),
            more: update.more,
            count: update.count,
            first_nanos: nanos_since_epoch(update.first),
            last_nanos: nanos_since_epoch(update.last),
        }
    }

    fn restore(self) -> PastUpdate {
        PastUpdate {
            type_url: self.type_url.into(),
            names: self.names.into_iter().map(Into::into).collect(),
            more: self.more,
            count: self.count,
            first: UNIX_EPOCH + Duration::from_nanos(self.first_nanos),
            last: UNIX_EPOCH + Duration::from_nanos(self.last_nanos),
            publication: Some(0),
        }
    }
}

impl StoredResource {
    fn of(resource: &Resource) -> Self {
        let failure = resource.failure();
        Self {
            name: resource.name().to_string(),
            version: resource.version().to_string(),
            body: resource.body(),
            aliases: resource.aliases().iter().map(ToString::to_string).collect(),
            ttl_nanos: resource.ttl().map(nanos),
            on_demand: resource.on_demand(),
            failure_code: failure.map_or(0, |failure| failure.code().number().into()),
            failure: failure.map(|failure| failure.message().to_owned()),
        }
    }

    fn restore(
        self,
        url: &TypeUrl,
        known: &mut RestoredResources,
    ) -> Result<Resource, ResourceError> {
        if let Some(message) = self.failure {
            return Resource::failed(
                url,
                self.name,
                ResourceFailure::from_code(self.failure_code, message)?,
            );
        }
        let builder = Resource::builder(url, self.name.as_str(), self.body)
            .version(self.version.as_str())
            .on_demand(self.on_demand);
        let builder = self
            .aliases
            .into_iter()
            .fold(builder, ResourceBuilder::alias);
        let ttl = self.ttl_nanos.map(Duration::from_nanos);
        let builder = ttl.into_iter().fold(builder, ResourceBuilder::ttl);
        match known.0.entry((self.name, self.version)) {
            Entry::Occupied(entry) => builder.build_onto(Some(entry.get())),
            Entry::Vacant(entry) => Ok(entry.insert(builder.build()?).clone()),
        }
    }
}

#[cfg(test)]
mod tests {
    use portolan_core::well_known::{CLUSTER, ENDPOINT, LISTENER};
    use portolan_testkit::fixture;

    use super::*;

    fn archive(snapshot: &Snapshot) -> Archive {
        Archive {
            history: vec![Config::new(snapshot.clone(), UNIX_EPOCH)],
            ..Archive::default()
        }
    }

    #[test]
    fn attributes_errors_labels_and_coverage_are_restored() {
        let ttl = Duration::from_millis(1500);
        let mut snapshot = Snapshot::builder();
        snapshot.cover_only([ENDPOINT]).set_label(CLUSTER, "v7");
        snapshot
            .insert(
                fixture::cluster("a")
                    .alias("b")
                    .version("own")
                    .ttl(ttl)
                    .on_demand(true)
                    .into(),
            )
            .unwrap();
        snapshot
            .upsert_failure(CLUSTER, "c", ResourceFailure::unavailable("down"))
            .unwrap();
        let snapshot = snapshot.build();
        let bytes = Encoder::new(Secrets::Store)
            .encode(&archive(&snapshot))
            .concat();
        let restored = decode(&bytes).unwrap().history.remove(0).snapshot;
        assert!(restored.same_content(&snapshot));
        assert!(restored.set(&LISTENER).is_none());
        assert_eq!(restored.version_info(&CLUSTER), "v7");
        assert_eq!(
            restored.lookup(&CLUSTER, "a").present().unwrap().ttl(),
            Some(ttl)
        );
        assert!((0..bytes.len()).all(|len| decode(&bytes[..len]).is_err()));
    }

    #[test]
    fn archives_share_only_their_equal_resources() {
        let mut known = RestoredResources::default();
        let [first, equal, other] = [b"1", b"1", b"2"].map(|body| {
            let mut snapshot = Snapshot::builder();
            let cluster = Resource::builder(CLUSTER, "a", &body[..]).version("own");
            snapshot.insert(cluster).unwrap();
            let bytes = Encoder::new(Secrets::Store).encode(&archive(&snapshot.build()));
            let restored = decode_among(&bytes.concat(), &mut known).unwrap();
            let cluster = restored.history[0].snapshot.lookup(&CLUSTER, "a");
            cluster.present().unwrap().body()
        });
        assert_eq!(first.as_ptr(), equal.as_ptr());
        assert_eq!([&first[..], &other[..]], [b"1", b"2"]);
    }

    #[test]
    fn the_format_is_read_before_the_content() {
        let unreadable = [0x12, 0x01, 0xff];
        let newer = [&unreadable[..], &Header { format: 2 }.encode_to_vec()].concat();
        assert!(
            decode(&newer)
                .unwrap_err()
                .to_string()
                .starts_with("format 2 is not supported")
        );
    }

    #[test]
    fn the_bytes_written_for_a_change_do_not_grow_with_the_snapshot() {
        let written = [10, 5_000].map(|size| {
            let mut snapshot = Snapshot::builder();
            for number in 0..size {
                snapshot
                    .insert(fixture::endpoints(format!("c{number}"), "old").into())
                    .unwrap();
            }
            let (snapshot, mut encoder) = (snapshot.build(), Encoder::new(Secrets::Omit));
            encoder.encode(&archive(&snapshot));
            let mut next = snapshot.edit();
            next.upsert(fixture::endpoints("c1", "new").into()).unwrap();
            encoder.encode(&archive(&next.build())).concat().len()
        });
        assert_eq!(written[0], written[1]);
    }
}
