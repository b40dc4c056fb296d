//! Keeps a first snapshot without listeners or clusters from a client that has some.
//!
//! After a restart, the deletion guard has no earlier snapshot. But a reconnecting client reports what it has: in delta each name, and
//! in SotW a version that ends with the size of its set. Its stream is then *held*, and waits as if nothing was published.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, HashMap};
use std::fmt;
use std::sync::{Arc, Mutex};
use std::task::Waker;
use std::time::Duration;

use portolan_core::internal::{FirstSnapshots, lock};
use portolan_core::well_known::{CLUSTER, LISTENER};
use portolan_core::{ReportedVersions, Snapshot, TypeUrl, View};
use tokio::time::{Instant, sleep_until};

use super::state::OpenStream;

/// The types that a client reports whole.
const TYPES: [TypeUrl; 2] = [CLUSTER, LISTENER];
const CLUSTERS: usize = 0;
const LISTENERS: usize = 1;

/// Envoy reports its clusters first. A snapshot without listeners waits this long for the report of listeners, because it may also
/// lack the clusters that those listeners use.
const LISTENER_WAIT: Duration = Duration::from_secs(1);

/// The number of hexadecimal digits before the size in `Version::of_set`. With another format, no SotW client would be held.
const HASH_DIGITS: usize = 32;

/// The groups that the publish loop protects, by name.
#[derive(Default)]
pub(crate) struct ProtectedGroups(Mutex<HashMap<String, ProtectedGroup>>);

struct ProtectedGroup {
    /// For each of [`TYPES`], the held streams by their IDs. `None` if the type is not protected. The publish loop reads them after
    /// `on_change`, which runs under the lock and so must not call `held` itself.
    held: [Option<BTreeMap<u64, HeldStream>>; 2],
    on_change: Box<dyn Fn() + Send + Sync>,
}

struct HeldStream {
    /// The number of resources that the client has reported.
    resources: usize,
    waker: Waker,
}

/// Decides whether one stream is held. Dropping it ends the hold.
#[derive(Debug)]
pub(super) struct FirstSnapshotHold {
    groups: Arc<ProtectedGroups>,
    stream_id: u64,
    waker: Waker,
    /// For each of [`TYPES`].
    reports: [Cell<Report>; 2],
    /// The group that lists this stream as held.
    held_in: RefCell<Option<Arc<str>>>,
    /// The end of the [`LISTENER_WAIT`]. `None` for a `Fetch` call, which has only one request.
    expects_listeners_until: Option<Instant>,
    has_timer: Cell<bool>,
}

/// What a client has of one type from before its stream.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Report {
    /// The client has not requested the type.
    Awaited,
    /// The client has this many resources, which is at least one.
    Has(usize),
    /// The client has none, or the stream has loaded a snapshot that replaces them.
    NothingToLose,
}

impl FirstSnapshotHold {
    pub(super) fn of_stream(stream: &OpenStream) -> Self {
        let mut hold = Self::of_fetch(stream);
        hold.expects_listeners_until = Some(Instant::now() + LISTENER_WAIT);
        hold
    }

    pub(super) fn of_fetch(stream: &OpenStream) -> Self {
        Self {
            groups: Arc::clone(&stream.server.protected_groups),
            stream_id: stream.info.id(),
            waker: Arc::clone(&stream.signal).into(),
            reports: [const { Cell::new(Report::Awaited) }; 2],
            held_in: RefCell::default(),
            expects_listeners_until: None,
            has_timer: Cell::new(false),
        }
    }

    /// Reads the versions in a request. Only the first request of a type has those from an earlier stream.
    pub(super) fn note_request(&self, type_url: &str, versions: ReportedVersions<'_>) {
        for (url, report) in TYPES.iter().zip(&self.reports) {
            if report.get() == Report::Awaited && url.as_str() == type_url {
                report.set(match count_resources(versions) {
                    0 => Report::NothingToLose,
                    resources => Report::Has(resources),
                });
            }
        }
    }

    /// Whether the client must not get this snapshot. It also updates the hold, so call it after `note_request` and for each load.
    pub(super) fn withholds(&self, view: &dyn View, snapshot: &Snapshot) -> bool {
        let [clusters, listeners] = self.reports.each_ref().map(Cell::get);
        if !matches!(clusters, Report::Has(_)) && !matches!(listeners, Report::Has(_)) {
            return false;
        }
        let is_withheld = view
            .group()
            .is_some_and(|group| self.withholds_in(group, snapshot));
        // The client gets this snapshot, so its earlier resources need no protection from later ones.
        if !is_withheld {
            for (url, report) in TYPES.iter().zip(&self.reports) {
                // A combination of sources lacks the types of a source that has not published yet.
                if report.get() != Report::Awaited && snapshot.set(url).is_some() {
                    report.set(Report::NothingToLose);
                }
            }
        }
        is_withheld
    }

    fn withholds_in(&self, name: Arc<str>, snapshot: &Snapshot) -> bool {
        let mut groups = lock(&self.groups.0);
        let Some(group) = groups.get_mut(&*name) else {
            return false;
        };
        let is_emptied = [CLUSTERS, LISTENERS].map(|at| {
            group.held[at].is_some() && snapshot.set(&TYPES[at]).is_some_and(|set| set.is_empty())
        });
        let mut is_held = false;
        for at in [CLUSTERS, LISTENERS] {
            match self.reports[at].get() {
                Report::Has(resources) if is_emptied[at] => {
                    is_held = true;
                    let waker = self.waker.clone();
                    group.hold(at, self.stream_id, HeldStream { resources, waker });
                }
                _ => group.end_hold(at, self.stream_id),
            }
        }
        drop(groups);
        self.held_in.replace(is_held.then_some(name));
        is_held || (is_emptied[LISTENERS] && self.waits_for_listeners())
    }

    /// Whether the client may still report listeners. The stream is then woken at the end of that time.
    fn waits_for_listeners(&self) -> bool {
        let Some(until) = self.expects_listeners_until else {
            return false;
        };
        if self.reports[LISTENERS].get() != Report::Awaited || Instant::now() >= until {
            return false;
        }
        if !self.has_timer.replace(true) {
            let waker = self.waker.clone();
            tokio::spawn(async move {
                sleep_until(until).await;
                waker.wake();
            });
        }
        true
    }
}

impl Drop for FirstSnapshotHold {
    fn drop(&mut self) {
        if let Some(name) = self.held_in.take()
            && let Some(group) = lock(&self.groups.0).get_mut(&*name)
        {
            group.end_hold(CLUSTERS, self.stream_id);
            group.end_hold(LISTENERS, self.stream_id);
        }
    }
}

fn count_resources(versions: ReportedVersions<'_>) -> usize {
    match versions {
        ReportedVersions::OfResources(versions) => versions.len(),
        // A label, or the version of another control plane, does not show whether its set is empty.
        ReportedVersions::OfSet(version) => match version.split_once('-') {
            Some((hash, size)) if hash.len() == HASH_DIGITS => size.parse().unwrap_or(0),
            _ => 0,
        },
    }
}

impl ProtectedGroup {
    fn hold(&mut self, at: usize, stream_id: u64, stream: HeldStream) {
        let Some(held) = &mut self.held[at] else {
            return;
        };
        let is_first = held.is_empty();
        held.insert(stream_id, stream);
        if is_first {
            (self.on_change)();
        }
    }

    fn end_hold(&mut self, at: usize, stream_id: u64) {
        if let Some(held) = &mut self.held[at]
            && held.remove(&stream_id).is_some()
            && held.is_empty()
        {
            (self.on_change)();
        }
    }
}

impl FirstSnapshots for ProtectedGroups {
    fn protect(&self, group: String, types: Vec<TypeUrl>, on_change: Box<dyn Fn() + Send + Sync>) {
        let held = TYPES.map(|url| types.contains(&url).then(BTreeMap::new));
        let mut groups = lock(&self.0);
        groups
            .entry(group)
            .or_insert(ProtectedGroup { held, on_change });
    }

    fn held(&self, group: &str) -> Vec<(TypeUrl, usize)> {
        let groups = lock(&self.0);
        let Some(group) = groups.get(group) else {
            return Vec::new();
        };
        let mut types = Vec::new();
        for (url, held) in TYPES.into_iter().zip(&group.held) {
            let streams = held.iter().flat_map(BTreeMap::values);
            if let Some(most) = streams.map(|stream| stream.resources).max() {
                types.push((url, most));
            }
        }
        types
    }

    fn release(&self, group: &str) {
        let Some(group) = lock(&self.0).remove(group) else {
            return;
        };
        for held in group.held.into_iter().flatten() {
            for stream in held.into_values() {
                stream.waker.wake();
            }
        }
    }
}

impl fmt::Debug for ProtectedGroups {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ProtectedGroups").finish_non_exhaustive()
    }
}
