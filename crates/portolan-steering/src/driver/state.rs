//! A group with its lock, its outlet to the cache, and the signals for its tasks.

use std::fmt;
use std::sync::{Arc, Mutex, MutexGuard, OnceLock};
use std::time::Duration;

use portolan_core::{Generation, LogLimit, Published, Snapshot};
use tokio::sync::Notify;
use tokio::task::{JoinSet, spawn_blocking, yield_now};
use tokio::time::sleep;

use crate::archive::Archive;
use crate::config::Config;
use crate::group::Group;
use crate::lock::lock;
use crate::settings::Settings;
use crate::store::Records;
use crate::store_error::StoreError;

/// The time between two passes over the streams: during a rollout or a search, and at least.
const TICK: Duration = Duration::from_millis(250);
const PAUSE: Duration = Duration::from_millis(10);
/// The time after an error of a store.
pub(crate) const RETRY: Duration = Duration::from_secs(1);
/// The number of streams that are woken before other tasks run.
const BATCH: usize = 64;

#[derive(Debug)]
pub(crate) struct Stores {
    pub(crate) records: Records,
    /// An error of a store affects all groups.
    pub(crate) log: Mutex<LogLimit>,
    /// One model can cause an event in each group. Lines of level INFO and WARN have separate limits.
    pub(crate) event_logs: [Mutex<LogLimit>; 2],
    #[cfg(feature = "disk")]
    pub(crate) disk: Option<(crate::store::DiskStore, crate::archive::Secrets)>,
}

impl Stores {
    /// Writes to the disk. Returns `None` if there is none.
    #[cfg_attr(
        not(feature = "disk"),
        expect(unused_variables, reason = "there is no disk")
    )]
    fn save(
        &self,
        group: &str,
        archive: impl FnOnce() -> Archive,
    ) -> Option<Result<(), StoreError>> {
        #[cfg(feature = "disk")]
        if let Some((disk, secrets)) = &self.disk {
            return Some(disk.save(group, &archive(), *secrets));
        }
        None
    }
}

/// Sets or clears the group's snapshot in the cache.
type Outlet = Box<dyn Fn(Option<Snapshot>) -> Published + Send + Sync>;

pub(crate) struct Driver {
    pub(crate) name: String,
    group: Mutex<Group>,
    pub(super) settings: Arc<Settings>,
    pub(super) stores: Arc<Stores>,
    /// The disk only has the name of a group. Its key is known after the first stream or publication.
    outlet: OnceLock<Outlet>,
    /// Orders the writes to the disk. Streams never wait for it.
    saving: Mutex<()>,
    pub(super) syncing: tokio::sync::Mutex<()>,
    needs_pass: Notify,
    needs_save: Notify,
    pub(crate) needs_sync: Notify,
}

impl Driver {
    pub(crate) fn new(
        name: String,
        group: Group,
        settings: Arc<Settings>,
        stores: Arc<Stores>,
    ) -> Self {
        Self {
            name,
            group: Mutex::new(group),
            settings,
            stores,
            outlet: OnceLock::new(),
            saving: Mutex::default(),
            syncing: tokio::sync::Mutex::default(),
            needs_pass: Notify::new(),
            needs_save: Notify::new(),
            needs_sync: Notify::new(),
        }
    }

    pub(crate) fn group(&self) -> MutexGuard<'_, Group> {
        lock(&self.group)
    }

    pub(crate) fn connect(&self, outlet: impl FnOnce() -> Outlet) {
        if self.outlet.get().is_none() && self.outlet.set(outlet()).is_ok() {
            self.change(|_| ());
        }
    }

    pub(crate) fn wake(&self) {
        self.needs_pass.notify_one();
    }

    /// Changes the group, and publishes the result.
    pub(crate) fn change<T>(&self, change: impl FnOnce(&mut Group) -> T) -> T {
        let mut group = self.group();
        let result = change(&mut group);
        let _ = self.publish(&mut group);
        self.wake();
        result
    }

    pub(crate) fn set_model(&self, snapshot: Snapshot) -> Published {
        let model = Config::new(snapshot, self.settings.clock.time());
        let _saving = lock(&self.saving);
        self.save(|group| {
            let mut archive = group.archive.clone();
            archive.add_model(model.clone(), !group.is_live, &self.settings);
            archive
        });
        let mut group = self.group();
        group.set_model(&model);
        let published = self.publish(&mut group);
        if !group.decisions().is_idle() || !group.archive.ledger.pending().is_empty() {
            self.wake();
        }
        match group.served() == Some(model.id) {
            true => published,
            false => Published::Changed(published.generation().next()),
        }
    }

    pub(crate) fn clear_if(&self, condition: impl FnOnce(&Group) -> bool) {
        let _saving = lock(&self.saving);
        if self
            .change(|group| condition(group).then(|| group.clear()))
            .is_some()
        {
            self.save(|_| Archive::default());
        }
    }

    pub(crate) async fn run(self: Arc<Self>) {
        tokio::join!(self.keep_steering(), self.keep_synced(), self.keep_saved());
    }

    fn publish(&self, group: &mut Group) -> Published {
        if group.store_error.is_none() && group.has_changes() {
            self.needs_sync.notify_one();
        }
        if group.is_unsaved || group.disk_error.is_some() {
            self.needs_save.notify_one();
        }
        match self.outlet.get() {
            Some(outlet) => outlet(group.snapshot()),
            None => Published::Unchanged(Generation::default()),
        }
    }

    async fn keep_steering(&self) {
        let mut check = JoinSet::new();
        loop {
            let now = self.settings.clock.elapsed();
            let (canary, outdated, is_active) = {
                let mut group = self.group();
                let canary = group.roll_out(&self.name, now);
                group.isolate(now);
                if group.archive.model().is_some() {
                    let _ = self.publish(&mut group);
                }
                (canary, group.outdated(), group.is_active())
            };
            // Clients can cause passes, and a pass locks the group for a time that grows with its streams.
            let pause = ((self.settings.clock.elapsed() - now) * 4).clamp(PAUSE, TICK);
            if canary.is_some() || !is_active {
                check = JoinSet::new();
            }
            let health_check = self
                .settings
                .plan
                .as_ref()
                .and_then(|plan| plan.health_check.clone());
            if let Some((canary, health_check)) = canary.zip(health_check) {
                check.spawn(async move { health_check(canary).await });
            }
            for batch in outdated.chunks(BATCH) {
                batch.iter().for_each(std::task::Waker::wake_by_ref);
                yield_now().await;
            }
            sleep(pause).await;
            tokio::select! {
                () = self.needs_pass.notified() => {}
                () = sleep(TICK), if is_active => {}
                Some(result) = check.join_next() => {
                    if let Some(judge) = &mut self.group().judge {
                        judge.checked(result.unwrap_or_else(|panic| Err(panic.to_string())));
                    }
                }
            }
        }
    }

    async fn keep_saved(self: &Arc<Self>) {
        loop {
            self.needs_save.notified().await;
            self.group().is_unsaved = false;
            let driver = Arc::clone(self);
            let saving = spawn_blocking(move || {
                let _saving = lock(&driver.saving);
                if driver.group().archive.model().is_some() {
                    driver.save(|group| group.archive.clone());
                }
            });
            if saving.await.is_err() || self.group().disk_error.is_some() {
                sleep(RETRY).await;
                self.needs_save.notify_one();
            }
        }
    }

    pub(super) fn log_error(&self, error: &str, text: &str) {
        let line = lock(&self.stores.log).next_line_for(error, self.settings.clock.elapsed());
        if let Some(suppressed) = line {
            let (group, error) = (LogLimit::cut(&self.name), LogLimit::cut(error));
            tracing::error!(group, error, suppressed, "{text}");
        }
    }

    /// The caller holds `saving`.
    fn save(&self, archive: impl FnOnce(&Group) -> Archive) {
        if let Some(result) = self.stores.save(&self.name, || archive(&self.group())) {
            let error = result.err().map(|error| error.to_string());
            let before = std::mem::replace(&mut self.group().disk_error, error.clone());
            if let (None, Some(error)) = (before, error) {
                self.log_error(
                    &error,
                    "cannot write to the disk; a restart would restore an older snapshot",
                );
            }
        }
    }
}

impl fmt::Debug for Driver {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Driver").field(&self.name).finish()
    }
}
