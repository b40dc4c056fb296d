use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Mutex, MutexGuard, OnceLock, PoisonError};

use bytes::Bytes;

use super::pages::Pages;
use super::readers::Sharing;
use super::scratch::Scratch;
use crate::name::tag_of;
use crate::{EntryForm, Name, References, Resource, TypeUrl};

/// Maximum number of resources in a chunk. With resources of a few hundred bytes, a chunk has 16 to 64 KiB. This is
/// large enough for efficient HTTP/2 frames, and small enough to be encoded again after a change.
pub(super) const MAX_CHUNK: usize = 128;

static ENCODED: AtomicU64 = AtomicU64::new(0);

/// The number of chunks encoded since the process started. The streams of a group share the result, except for the
/// very first one. The increase during a push therefore shows how much changed.
#[must_use]
pub fn encoded_chunks() -> u64 {
    ENCODED.load(Ordering::Relaxed)
}

/// A run of resources sorted by name. Never empty. Different versions of a set share unchanged chunks, and all streams
/// share their encoded bytes.
pub(super) struct Chunk {
    resources: Pages,
    /// The tags of the names. A binary search would wait for the memory twice in each step.
    tags: [u8; MAX_CHUNK],
    on_demand: usize,
    has_pending: bool,
    lens: EncodedLen,
    /// By form.
    stored: Mutex<[Option<Bytes>; 2]>,
    referenced: OnceLock<Box<[(TypeUrl, Name)]>>,
    has_references_or_empty: OnceLock<bool>,
}

impl Chunk {
    pub(super) fn new(resources: Vec<Resource>) -> Self {
        debug_assert!(!resources.is_empty() && resources.len() <= MAX_CHUNK);
        let (mut on_demand, mut has_pending) = (0, false);
        let mut tags = [0; MAX_CHUNK];
        // One pass, since each resource is a cache miss. Pending entries are on demand.
        let covered = resources.iter().zip(&mut tags).filter_map(|(r, tag)| {
            *tag = r.tag();
            if r.on_demand() {
                on_demand += 1;
                has_pending |= r.is_pending();
            }
            (!r.on_demand()).then_some(r)
        });
        Self {
            lens: EncodedLen::of(covered),
            resources: Pages::new(resources),
            tags,
            on_demand,
            has_pending,
            stored: Mutex::default(),
            referenced: OnceLock::new(),
            has_references_or_empty: OnceLock::new(),
        }
    }

    /// The chunk after `changes`, if each one replaces a resource that is part of a wildcard with another such resource. It does
    /// not read the other resources.
    pub(super) fn replaced(&self, changes: &[(Name, Option<Resource>)]) -> Option<Self> {
        let (mut resources, mut lens) = (self.resources.clone(), self.lens);
        for (name, new) in changes {
            let (new, at) = (new.as_ref()?, self.position(name)?);
            let old = resources.replace(at, new.clone());
            if old.on_demand() || new.on_demand() {
                return None;
            }
            lens.replace(&old, new);
        }
        Some(Self {
            resources,
            lens,
            stored: Mutex::default(),
            referenced: OnceLock::new(),
            has_references_or_empty: OnceLock::new(),
            ..*self
        })
    }

    pub(super) fn resources(&self) -> &Pages {
        &self.resources
    }

    pub(super) fn first(&self) -> &Name {
        self.resources[0].name()
    }

    pub(super) fn get(&self, name: &str) -> Option<&Resource> {
        self.position(name).map(|at| &self.resources[at])
    }

    pub(super) fn position(&self, name: &str) -> Option<usize> {
        let mut candidates = memchr::memchr_iter(tag_of(name), &self.tags[..self.resources.len()]);
        candidates.find(|&at| self.resources[at].name().as_str() == name)
    }

    /// Number of resources that are not part of a wildcard.
    pub(super) fn on_demand(&self) -> usize {
        self.on_demand
    }

    /// Whether the chunk has pending entries.
    pub(super) fn has_pending(&self) -> bool {
        self.has_pending
    }

    /// Length of [`encoded`](Self::encoded).
    pub(super) fn lens(&self) -> EncodedLen {
        self.lens
    }

    /// The encoded entries of all resources that are part of a wildcard.
    #[inline]
    pub(super) fn encoded(&self, form: EntryForm, sharing: Sharing) -> Bytes {
        let stored = &mut self.stored()[form as usize];
        match (&stored, sharing) {
            (Some(bytes), _) => bytes.clone(),
            (None, Sharing::Shared) => stored.insert(self.encode(form)).clone(),
            (None, Sharing::Single) => self.encode_once(form),
        }
    }

    fn encode(&self, form: EntryForm) -> Bytes {
        ENCODED.fetch_add(1, Ordering::Relaxed);
        let mut bytes = Vec::with_capacity(self.lens.get(form));
        self.entries(form)
            .for_each(|entry| bytes.extend_from_slice(entry));
        bytes.into()
    }

    /// Encodes the chunk for a single stream, whose resources are rarely in the processor's cache.
    #[inline(never)]
    fn encode_once(&self, form: EntryForm) -> Bytes {
        ENCODED.fetch_add(1, Ordering::Relaxed);
        let mut entries = [&[][..]; MAX_CHUNK];
        let entries = &mut entries[..self.resources.len() - self.on_demand];
        self.entries(form)
            .enumerate()
            .for_each(|(at, entry)| entries[at] = entry);
        prefetch(entries);
        let mut bytes = Scratch::new(self.lens.get(form));
        entries
            .iter()
            .for_each(|entry| bytes.0.extend_from_slice(entry));
        Bytes::from_owner(bytes)
    }

    fn entries(&self, form: EntryForm) -> impl Iterator<Item = &[u8]> {
        let covered = self.resources.iter().filter(|r| !r.on_demand());
        covered.map(move |resource| resource.entry_slice(form))
    }

    /// Frees the stored encodings.
    pub(super) fn release(&self) {
        *self.stored() = Default::default();
    }

    pub(super) fn stored(&self) -> MutexGuard<'_, [Option<Bytes>; 2]> {
        self.stored.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Whether a resource in this chunk has a reference, or is [empty](crate::Facts::is_empty).
    pub(super) fn has_references_or_empty(&self, references: &dyn References) -> bool {
        *self.has_references_or_empty.get_or_init(|| {
            let mut facts = self.resources.iter().map(|r| r.facts(references));
            facts.any(|facts| facts.is_empty() || !facts.references().is_empty())
        })
    }

    /// Whether a resource in this chunk refers to `name` of type `target`.
    pub(super) fn refers_to(
        &self,
        references: &dyn References,
        target: &TypeUrl,
        name: &str,
    ) -> bool {
        let referenced = self.referenced.get_or_init(|| {
            let facts = self
                .resources
                .iter()
                .flat_map(|r| r.facts(references).references());
            let mut edges: Vec<_> = facts
                .map(|r| (r.target().clone(), r.name().clone()))
                .collect();
            edges.sort_unstable();
            edges.dedup();
            edges.into_boxed_slice()
        });
        referenced
            .binary_search_by(|(t, n)| (t.as_str(), n.as_str()).cmp(&(target.as_str(), name)))
            .is_ok()
    }
}

/// Loads the first cache lines and the last one of each entry. These loads overlap, whereas each copy would wait for the memory.
fn prefetch(entries: &[&[u8]]) {
    let mut sum = 0;
    for entry in entries {
        for byte in [0, 64, 128, 192, 256]
            .into_iter()
            .map_while(|at| entry.get(at))
        {
            sum ^= byte;
        }
        sum ^= entry.last().unwrap_or(&0);
    }
    std::hint::black_box(sum);
}

/// The encoded length in both forms.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct EncodedLen {
    sotw: usize,
    delta: usize,
}

impl EncodedLen {
    pub(super) fn of<'a>(resources: impl Iterator<Item = &'a Resource>) -> Self {
        let mut lens = Self::default();
        for resource in resources {
            lens.sotw += resource.entry_len(EntryForm::Sotw);
            lens.delta += resource.entry_len(EntryForm::Delta);
        }
        lens
    }

    fn replace(&mut self, old: &Resource, new: &Resource) {
        let after = |len, form| len - old.entry_len(form) + new.entry_len(form);
        self.sotw = after(self.sotw, EntryForm::Sotw);
        self.delta = after(self.delta, EntryForm::Delta);
    }

    pub(super) fn get(self, form: EntryForm) -> usize {
        match form {
            EntryForm::Sotw => self.sotw,
            EntryForm::Delta => self.delta,
        }
    }
}
