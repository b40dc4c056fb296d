//! The state that all groups share: the parts, and the readers of each key.
//!
//! No function of the user runs under a lock of this file, and no run is dropped under one.

pub(super) mod affected;
pub(super) mod evaluation;
mod lagging;
pub(super) mod previous_uses;
pub(super) mod reads;
pub(super) mod run;

use std::collections::{HashSet, VecDeque};
use std::fmt;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Condvar, Mutex, Weak};
use std::time::Duration;

use portolan_core::SnapshotBuilder;
use portolan_core::internal::{FastHasher, Pool, lock, unpoisoned};

use self::lagging::LaggingGroups;
use self::reads::{Expiry, Index, Reads};
use self::run::Run;
use super::part::FunctionId;
use super::status::removals::PartRemovals;
use super::tables::TableId;
use super::tables::rows::{Edit, Value};
use super::{Map, Part, PartError, Reader, Tables};
use crate::BoxError;

/// How long a job waits for another one that runs the same part, before it runs the part itself. The other one may hang, or
/// wait for a part of this job.
const MAX_WAIT: Duration = Duration::from_secs(1);

/// The number of outdated runs that the graph remembers. A group that has missed more compares all its parts.
const MAX_OUTDATED: usize = 4096;

#[derive(Default)]
pub(crate) struct Graph {
    newest: Mutex<Newest>,
    functions: Mutex<Map<(FunctionId, Role), Arc<Function>>>,
    pub(crate) pool: Arc<Pool>,
    pub(crate) lagging: LaggingGroups,
}

#[derive(Default)]
struct Newest {
    revision: u64,
    tables: Tables,
    index: Index,
    /// The parts of the runs that became outdated last, each with the newest revision at that time.
    /// An ID may belong to another part by now. A surplus entry is harmless, because each group also checks the expiry of its own run.
    outdated: VecDeque<(u64, InstanceId)>,
    /// The newest revision of which `outdated` has lost an entry.
    forgotten: u64,
}

#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub(crate) enum Role {
    /// The user's function.
    Own,
    /// The function between the user's function and the callers of `include_last_good`.
    Fallback,
}

impl Newest {
    fn note_outdated(&mut self, expiry: &Expiry) {
        if self.outdated.len() == MAX_OUTDATED
            && let Some((revision, _)) = self.outdated.pop_front()
        {
            self.forgotten = revision;
        }
        let part = expiry.part.as_ptr().addr();
        self.outdated.push_back((self.revision, part));
    }
}

impl Graph {
    /// The keys in which a newer model differs. Empty for the first model.
    pub(crate) fn edits_in(&self, tables: &Tables) -> Vec<(TableId, Arc<str>, Edit)> {
        let (old, is_first) = {
            let newest = lock(&self.newest);
            (newest.tables.clone(), newest.revision == 0)
        };
        // The comparison of values is code of the user, so it runs without the lock. Before the first model, no run has read a key.
        if is_first {
            Vec::new()
        } else {
            tables.edits_since(&old)
        }
    }

    /// Takes a newer model with its [edits](Self::edits_in), and returns the parts with a run that it outdates. Calls must not overlap.
    pub(crate) fn advance(
        &self,
        tables: &Tables,
        revision: u64,
        edits: &[(TableId, Arc<str>, Edit)],
    ) -> Vec<Arc<Instance>> {
        let mut newest = lock(&self.newest);
        newest.revision = revision;
        newest.tables = tables.clone();
        let mut outdated = newest.index.take(edits);
        // A run that has read several changed keys counts once.
        outdated.retain(|expiry| expiry.set(revision));
        for expiry in &outdated {
            newest.note_outdated(expiry);
        }
        drop(newest);
        let parts = outdated.iter().filter_map(|expiry| expiry.part.upgrade());
        parts.collect()
    }

    /// The parts with a finished run that has read one of these keys. A part can occur several times.
    pub(crate) fn readers_of(&self, edits: &[(TableId, Arc<str>, Edit)]) -> Vec<Arc<Instance>> {
        let runs = lock(&self.newest).index.readers_of(edits);
        let parts = runs.iter().filter_map(|expiry| expiry.part.upgrade());
        parts.collect()
    }

    /// Watches the reads of a run on the model `tables` of revision `made_at`. Returns the revision from which it does.
    pub(crate) fn watch(
        &self,
        reads: &Reads,
        expiry: &Arc<Expiry>,
        tables: &Tables,
        made_at: u64,
    ) -> u64 {
        let mut newest = lock(&self.newest);
        // A newer model has arrived during the call, when the index did not have these reads. If it changes one of them, the run is
        // valid only for its own model.
        if newest.revision != made_at && !reads.are_equal_in(tables, &newest.tables) {
            expiry.set(made_at + 1);
            newest.note_outdated(expiry);
            newest.index.add_outdated(reads, expiry);
            return made_at;
        }
        newest.index.add(reads, expiry);
        newest.revision
    }

    /// At least the parts with a run that was valid in `revision` and is outdated now. `None` if they are unknown, or more than `most`.
    pub(crate) fn outdated_since(&self, revision: u64, most: usize) -> Option<Vec<InstanceId>> {
        let newest = lock(&self.newest);
        let start = newest.outdated.partition_point(|(at, _)| *at <= revision);
        let parts = newest.outdated.range(start..).map(|(_, part)| *part);
        let is_complete = newest.forgotten <= revision;
        if !is_complete || parts.len() > most {
            return None;
        }
        Some(parts.collect())
    }

    pub(crate) fn unwatch(&self, reads: &Reads, expiry: &Arc<Expiry>) {
        lock(&self.newest).index.remove(reads, expiry);
    }

    /// The part with this function and key. It is created if necessary, without a run.
    pub(crate) fn instance<T: PartialEq + Send + Sync + 'static>(
        &self,
        part: Part<T>,
        key: &str,
    ) -> Arc<Instance> {
        let function = self.function(part.id(), Role::Own, move |key, reader, out| {
            Ok(Box::new((part.function)(key, reader, out)?))
        });
        function.instance(key)
    }

    /// The part that has the result of this one, or its last good result.
    pub(crate) fn fallback<T: Clone + PartialEq + Send + Sync + 'static>(
        &self,
        part: Part<T>,
        key: &str,
    ) -> Arc<Instance> {
        let function = self.function(part.id(), Role::Fallback, move |key, reader, out| {
            Ok(Box::new(reader.fall_back(part, key, out)?))
        });
        function.instance(key)
    }

    /// The function with this identity. `call` is used only if the function is new.
    fn function(
        &self,
        id: FunctionId,
        role: Role,
        call: impl Fn(&str, &Reader, &mut SnapshotBuilder) -> Result<Box<dyn Value>, BoxError>
        + Send
        + Sync
        + 'static,
    ) -> Arc<Function> {
        #[cfg(test)]
        super::repeated_calls_tests::count_lookup();
        let mut functions = lock(&self.functions);
        let known = functions.entry((id, role));
        Arc::clone(known.or_insert_with(|| Function::new(Some(id), role, call)))
    }

    /// `None` if no group has included a part with this function.
    pub(crate) fn find(&self, function: FunctionId) -> Option<Arc<Function>> {
        lock(&self.functions).get(&(function, Role::Own)).cloned()
    }

    /// All parts, without the functions of the groups.
    pub(crate) fn parts(&self) -> Vec<Arc<Instance>> {
        let functions = Vec::from_iter(lock(&self.functions).values().cloned());
        let mut parts = Vec::new();
        for function in functions {
            parts.extend(lock(&function.parts).values().filter_map(Weak::upgrade));
        }
        parts
    }

    #[cfg(test)]
    pub(crate) fn is_empty(&self) -> bool {
        let functions = lock(&self.functions);
        functions
            .values()
            .all(|function| lock(&function.parts).is_empty())
            && lock(&self.newest).index.is_empty()
    }
}

type Call =
    dyn Fn(&str, &Reader, &mut SnapshotBuilder) -> Result<Box<dyn Value>, BoxError> + Send + Sync;

/// A function of the user, with its parts.
pub(crate) struct Function {
    pub(crate) name: &'static str,
    /// `None` for the function of a group.
    id: Option<FunctionId>,
    role: Role,
    pub(crate) call: Box<Call>,
    pub(crate) removals: Mutex<PartRemovals>,
    parts: Mutex<Map<Arc<str>, Weak<Instance>>>,
    /// Whether one of its runs added endpoints, or such a function has read its value. It only selects the debounce, and is never cleared.
    affects_endpoints: AtomicBool,
}

impl Function {
    pub(crate) fn new(
        id: Option<FunctionId>,
        role: Role,
        call: impl Fn(&str, &Reader, &mut SnapshotBuilder) -> Result<Box<dyn Value>, BoxError>
        + Send
        + Sync
        + 'static,
    ) -> Arc<Self> {
        Arc::new(Self {
            name: id.map_or("group", |(name, ..)| name),
            id,
            role,
            call: Box::new(call),
            removals: Mutex::default(),
            parts: Mutex::default(),
            affects_endpoints: AtomicBool::new(false),
        })
    }

    pub(crate) fn is(&self, id: FunctionId, role: Role) -> bool {
        self.role == role && self.id == Some(id)
    }

    pub(crate) fn is_fallback(&self) -> bool {
        self.role == Role::Fallback
    }

    pub(crate) fn find(&self, key: &str) -> Option<Arc<Instance>> {
        lock(&self.parts).get(key)?.upgrade()
    }

    pub(crate) fn keys(&self) -> Vec<Arc<str>> {
        lock(&self.parts).keys().cloned().collect()
    }

    pub(crate) fn instance(self: &Arc<Self>, key: &str) -> Arc<Instance> {
        let mut parts = lock(&self.parts);
        if let Some(known) = parts.get(key).and_then(Weak::upgrade) {
            return known;
        }
        let part = Arc::new(Instance {
            function: Arc::clone(self),
            key: key.into(),
            latest: Mutex::default(),
            finished: Condvar::new(),
            assemblies: Mutex::default(),
        });
        parts.insert(Arc::clone(&part.key), Arc::downgrade(&part));
        part
    }
}

/// A part: a function with a key.
pub(crate) struct Instance {
    pub(crate) function: Arc<Function>,
    pub(crate) key: Arc<str>,
    latest: Mutex<Latest>,
    finished: Condvar,
    /// The numbers of the assemblies that have a state for the part. An edit queues these groups, and a status visits them.
    pub(crate) assemblies: Mutex<HashSet<u64, FastHasher>>,
}

#[derive(Default)]
struct Latest {
    run: Weak<Run>,
    made_at: u64,
    is_running: bool,
}

/// Identifies a part while it exists.
pub(crate) type InstanceId = usize;

impl Instance {
    pub(crate) fn id(&self) -> InstanceId {
        std::ptr::from_ref(self).addr()
    }

    pub(crate) fn error(&self, message: impl fmt::Display) -> PartError {
        PartError::new(self.function.name, &self.key, message)
    }

    /// Whether the error began in this part.
    pub(crate) fn has_caused(&self, error: &PartError) -> bool {
        (self.function.name, &*self.key) == (error.part(), error.key())
    }

    /// The run with the newest model.
    pub(crate) fn latest(&self) -> Weak<Run> {
        Weak::clone(&lock(&self.latest).run)
    }

    /// Waits for a running call. Returns `None` if there is a newer run than `seen` now, which may be sufficient.
    pub(crate) fn begin(&self, seen: &Weak<Run>) -> Option<RunningCall<'_>> {
        let latest = lock(&self.latest);
        let waited = self
            .finished
            .wait_timeout_while(latest, MAX_WAIT, |latest| latest.is_running);
        let (mut latest, _) = unpoisoned(waited);
        if !latest.run.ptr_eq(seen) {
            return None;
        }
        latest.is_running = true;
        Some(RunningCall(self))
    }

    pub(crate) fn affects_endpoints(&self) -> bool {
        self.function.affects_endpoints.load(Ordering::Relaxed)
    }

    /// Marks the function, and those whose values it reads.
    pub(crate) fn set_affects_endpoints(&self) {
        let was_set = self
            .function
            .affects_endpoints
            .swap(true, Ordering::Relaxed);
        if !was_set && let Some(run) = self.latest().upgrade() {
            for (part, _) in run.values() {
                part.set_affects_endpoints();
            }
        }
    }
}

impl Drop for Instance {
    fn drop(&mut self) {
        let mut parts = lock(&self.function.parts);
        // A new part with this key can have replaced the entry.
        if (parts.get(&self.key)).is_some_and(|part| part.strong_count() == 0) {
            parts.remove(&self.key);
        }
    }
}

/// A running call, for which other jobs wait.
pub(crate) struct RunningCall<'a>(&'a Instance);

impl RunningCall<'_> {
    pub(crate) fn finish(self, run: &Arc<Run>) {
        let mut latest = lock(&self.0.latest);
        // A slow job for an older model must not replace the run for a newer one.
        if latest.made_at <= run.made_at {
            latest.run = Arc::downgrade(run);
            latest.made_at = run.made_at;
        }
    }
}

impl Drop for RunningCall<'_> {
    fn drop(&mut self) {
        lock(&self.0.latest).is_running = false;
        self.0.finished.notify_all();
    }
}
