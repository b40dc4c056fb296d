//! The changes of the status of parts, as a stream.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;

use portolan_core::internal::lock;
use portolan_core::{GroupKey, SnapshotWriter};
use tokio::sync::watch;
use tokio::task::coop::consume_budget;
use tokio::time::{Instant, sleep_until};

use super::assembly::Assembly;
use super::members::Member;
use super::part::FunctionId;
use super::status::{Cover, StatusSources};
use super::{Groups, Part, PartStatus, Tables};
use crate::{DeliveryTracker, Publisher};

/// The shortest pause between two rounds. The nodes of a fleet answer one by one, and a reader does not need each count.
const MIN_PAUSE: Duration = Duration::from_millis(100);

/// A pause is at least this many times as long as the work of the round before it.
const PAUSE_FACTOR: u32 = 4;

/// No event marks the time at which a disconnected node stops counting, so a watch examines such parts this often.
const RECOUNT_INTERVAL: Duration = Duration::from_secs(10);

/// Yields the [status](PartStatus) of the parts of one function when it changes, so that a controller can write it to its objects.
/// Create it with [`Publisher::watch_parts`].
///
/// It has no queue: a slow reader gets the newest status of each part. After an edit it examines the affected parts until their nodes have
/// answered, and it examines all parts when a node connects, leaves or NACKs. It pauses for at least 100 ms between such rounds.
pub struct PartWatch<G: GroupKey> {
    function: FunctionId,
    interest: Arc<Interest>,
    /// `None` after the end of the loop.
    sources: Option<Sources<G>>,
    /// The last status that the reader got.
    known: BTreeMap<Arc<str>, PartStatus>,
    /// The parts that a further ACK can change.
    open: BTreeSet<Arc<str>>,
    /// The parts that the current round has not examined yet.
    due: BTreeSet<Arc<str>>,
    /// The counters of both signals at the start of the last round.
    epochs: Option<[u64; 2]>,
    busy: Duration,
    resumes_at: Option<Instant>,
    /// Set while a known status counts disconnected nodes.
    recounts_at: Option<Instant>,
}

struct Sources<G: GroupKey> {
    groups: Weak<Groups<G>>,
    cache: Arc<dyn SnapshotWriter<G>>,
    tracker: Option<Arc<DeliveryTracker<G>>>,
    /// Those of the groups and of the tracker. Each event notifies, and one that can affect any part also counts.
    signals: [watch::Receiver<u64>; 2],
}

/// The parts of a watch that translations have touched since its last round.
pub(super) struct Interest {
    function: FunctionId,
    state: Mutex<(Cover, BTreeSet<Arc<str>>)>,
}

/// An unread watch examines all parts afterwards, instead of collecting more keys.
const MAX_TOUCHED: usize = 100_000;

impl<G: GroupKey, D> Publisher<Tables, G, D> {
    /// Follows the [status](Self::part_status) of all parts with this function. The watch does not keep the loop running.
    #[must_use]
    pub fn watch_parts<T>(&self, part: Part<T>) -> PartWatch<G>
    where
        T: PartialEq + Send + Sync + 'static,
    {
        let interest = Arc::new(Interest {
            function: part.id(),
            state: Mutex::new((Cover::Part, BTreeSet::new())),
        });
        let sources = self.board.tracked().zip(self.stages());
        let sources = sources.map(|(groups, stages)| {
            let mut interests = lock(&groups.interests);
            interests.retain(|known| known.strong_count() > 0);
            interests.push(Arc::downgrade(&interest));
            let own = || groups.changes.subscribe();
            let answers = self.tracker.as_ref().map_or_else(own, |it| it.subscribe());
            Sources {
                groups: Arc::downgrade(&groups),
                cache: Arc::clone(&stages.writer),
                tracker: self.tracker.clone(),
                signals: [own(), answers],
            }
        });
        PartWatch {
            function: part.id(),
            interest,
            sources,
            known: BTreeMap::new(),
            open: BTreeSet::new(),
            due: BTreeSet::new(),
            epochs: None,
            busy: Duration::ZERO,
            resumes_at: None,
            recounts_at: None,
        }
    }
}

impl<G: GroupKey> PartWatch<G> {
    /// Yields the status of each part [with the parts that it includes](Publisher::part_status_with_includes).
    #[must_use]
    pub fn with_includes(mut self) -> Self {
        lock(&self.interest.state).0 = Cover::Includes;
        self.epochs = None;
        self
    }

    /// The key and the new status of the next part. It yields each part once at first, and then only if its status has changed. A part
    /// that no group uses any more comes a last time, with `groups == 0`. Returns `None` when the loop has ended.
    ///
    /// The call is cancel safe.
    pub async fn next(&mut self) -> Option<(Arc<str>, PartStatus)> {
        loop {
            consume_budget().await;
            let next = match self.due.pop_first() {
                Some(key) => self.examine(key),
                None => self.next_round().await.map(|()| None),
            };
            match next {
                Some(None) => {}
                Some(change) => return change,
                None => {
                    self.sources = None;
                    return None;
                }
            }
        }
    }

    /// Returns the status if it has changed, and `None` if the loop has ended.
    fn examine(&mut self, key: Arc<str>) -> Option<Option<(Arc<str>, PartStatus)>> {
        let sources = self.sources.as_ref()?;
        let began = Instant::now();
        let groups = sources.groups.upgrade()?;
        let sources = StatusSources {
            groups: &groups,
            cache: &*sources.cache,
            tracker: sources.tracker.as_deref(),
        };
        let cover = lock(&self.interest.state).0;
        let status = sources.status(self.function, &key, cover);
        self.busy += began.elapsed();
        if status.acked < status.nodes {
            self.open.insert(Arc::clone(&key));
        } else {
            self.open.remove(&key);
        }
        if status.disconnected > 0 {
            self.recounts_at.get_or_insert(began + RECOUNT_INTERVAL);
        }
        let before = match status.groups {
            0 => self.known.remove(&key),
            _ => self.known.insert(Arc::clone(&key), status.clone()),
        };
        if before.unwrap_or_default() == status {
            return Some(None);
        }
        Some(Some((key, status)))
    }

    /// Waits for an event, and selects the parts that it can have changed. Returns `None` if the loop has ended.
    async fn next_round(&mut self) -> Option<()> {
        let sources = self.sources.as_mut()?;
        let [groups, answers] = &mut sources.signals;
        if self.epochs.is_some() {
            let pause = MIN_PAUSE.max(std::mem::take(&mut self.busy) * PAUSE_FACTOR);
            sleep_until(
                *self
                    .resumes_at
                    .get_or_insert_with(|| Instant::now() + pause),
            )
            .await;
            let recounts_at = self.recounts_at.unwrap_or_else(Instant::now);
            let changed = tokio::select! {
                changed = groups.changed() => changed,
                changed = answers.changed() => changed,
                () = sleep_until(recounts_at), if self.recounts_at.is_some() => Ok(()),
            };
            changed.ok()?;
        }
        self.resumes_at = None;
        let epochs = Some([*groups.borrow_and_update(), *answers.borrow_and_update()]);
        self.due = std::mem::take(&mut lock(&self.interest.state).1);
        if std::mem::replace(&mut self.epochs, epochs) != epochs || self.due.len() >= MAX_TOUCHED {
            let function = sources.groups.upgrade()?.graph.find(self.function);
            self.due.extend(function.iter().flat_map(|it| it.keys()));
            self.due.extend(self.known.keys().cloned());
        }
        self.due.extend(self.open.iter().cloned());
        if self
            .recounts_at
            .take_if(|at| *at <= Instant::now())
            .is_some()
        {
            for (key, status) in &self.known {
                if status.disconnected > 0 {
                    self.due.insert(Arc::clone(key));
                }
            }
        }
        Some(())
    }
}

impl<G: GroupKey> fmt::Debug for PartWatch<G> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let name = self.function.0;
        f.debug_tuple("PartWatch").field(&name).finish()
    }
}

impl<G: GroupKey> Groups<G> {
    /// Passes the parts that a job has touched to the watches.
    pub(super) fn notify_watches(&self, assembly: &mut Assembly) {
        let touched = std::mem::take(&mut assembly.touched);
        let interests = Vec::from_iter(lock(&self.interests).iter().filter_map(Weak::upgrade));
        for interest in interests {
            let Some(function) = self.graph.find(interest.function) else {
                continue;
            };
            let mut parts = Vec::from_iter(&touched);
            if lock(&interest.state).0 == Cover::Includes {
                let above =
                    (assembly.members).closure(touched.iter().map(|it| it.id()), Member::users);
                parts.extend(above.into_iter().map(|member| &member.run.part));
            }
            parts.retain(|part| Arc::ptr_eq(&part.function, &function));
            let keys = &mut lock(&interest.state).1;
            let room = MAX_TOUCHED.saturating_sub(keys.len());
            let new = BTreeSet::from_iter(parts.into_iter().map(|part| Arc::clone(&part.key)));
            let new = Vec::from_iter(new.into_iter().filter(|key| !keys.contains(key)));
            keys.extend(new.into_iter().take(room));
        }
        self.changes.send_modify(|_| {});
    }
}
