//! The groups of a replica: their lifetime, and the watch on the decision store.

use std::collections::BTreeMap;
use std::ops::Deref;
use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;

use portolan_core::LogLimit;
use tokio::runtime::Handle;
use tokio::task::{JoinSet, spawn_blocking};
use tokio::time::sleep;

use crate::archive::Archive;
use crate::driver::{Driver, RETRY, Stores};
use crate::group::Group;
use crate::lock::lock;
use crate::settings::Settings;
use crate::store_error::StoreError;

/// The least time between two listings of the store.
const PAUSE: Duration = Duration::from_millis(50);
const HOUR: Duration = Duration::from_secs(3600);
/// Ages of a record, in hours. A replica renews the records of its groups, and deletes others.
const RENEWAL: u32 = 6;
const IDLE_EXPIRY: u32 = 24;
const EXPIRY: u32 = 30 * 24;

#[derive(Debug)]
pub(crate) struct Groups {
    pub(crate) settings: Arc<Settings>,
    pub(crate) runtime: Handle,
    stores: Arc<Stores>,
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    entries: BTreeMap<String, Entry>,
    /// The groups with decisions in the store; `None` until it has answered. Other groups need not wait for it.
    listed: Option<BTreeMap<String, u64>>,
    tasks: JoinSet<()>,
}

#[derive(Debug)]
struct Entry {
    driver: Arc<Driver>,
    leases: usize,
    _task: JoinSet<()>,
}

impl Groups {
    pub(crate) fn start(settings: Arc<Settings>, stores: Arc<Stores>) -> Arc<Self> {
        let groups = Arc::new(Self {
            settings,
            runtime: Handle::current(),
            stores,
            state: Mutex::default(),
        });
        #[cfg(feature = "disk")]
        groups.restore();
        let mut state = lock(&groups.state);
        state
            .tasks
            .spawn(watch(Arc::downgrade(&groups), Arc::clone(&groups.stores)));
        state.tasks.spawn(expire(Arc::downgrade(&groups)));
        drop(state);
        groups
    }

    /// Runs a task for as long as the groups exist.
    #[cfg(feature = "metrics")]
    pub(crate) fn spawn_task(&self, task: impl Future<Output = ()> + Send + 'static) {
        lock(&self.state).tasks.spawn(task);
    }

    pub(crate) fn get(&self, name: &str) -> Option<Arc<Driver>> {
        Some(Arc::clone(&lock(&self.state).entries.get(name)?.driver))
    }

    pub(crate) fn all(&self) -> Vec<Arc<Driver>> {
        lock(&self.state)
            .entries
            .values()
            .map(|entry| Arc::clone(&entry.driver))
            .collect()
    }

    pub(crate) fn lease(self: &Arc<Self>, name: String) -> Lease {
        let mut state = lock(&self.state);
        let is_undecided = state
            .listed
            .as_ref()
            .is_some_and(|listed| !listed.contains_key(&name));
        let entry = state.entries.entry(name).or_insert_with_key(|name| {
            self.spawn(name, Archive::default(), is_undecided.then_some(0))
        });
        entry.leases += 1;
        Lease {
            groups: Arc::clone(self),
            driver: Arc::clone(&entry.driver),
        }
    }

    fn spawn(&self, name: &str, archive: Archive, revision: Option<u64>) -> Entry {
        let group = Group::new(archive, revision, Arc::clone(&self.settings));
        let driver = Arc::new(Driver::new(
            name.to_owned(),
            group,
            Arc::clone(&self.settings),
            Arc::clone(&self.stores),
        ));
        let mut task = JoinSet::new();
        task.spawn_on(Arc::clone(&driver).run(), &self.runtime);
        Entry {
            driver,
            leases: 0,
            _task: task,
        }
    }

    #[cfg(feature = "disk")]
    fn restore(&self) {
        let Some((disk, _)) = &self.stores.disk else {
            return;
        };
        let names = disk.groups().inspect_err(|error| {
            tracing::error!(error = LogLimit::cut(error), "cannot restore any group")
        });
        for group in names.unwrap_or_default() {
            match disk.load(&group) {
                Ok(archive) => {
                    let entry = self.spawn(&group, archive, None);
                    lock(&self.state).entries.insert(group, entry);
                }
                Err(error) => {
                    let (group, error) = (LogLimit::cut(group), LogLimit::cut(error));
                    tracing::error!(
                        group,
                        error,
                        "cannot restore the group; it waits for the source"
                    )
                }
            }
        }
        let groups = self.all().len();
        tracing::info!(
            groups,
            "restored snapshots from the disk; new clients get them until the source provides a model"
        );
    }

    /// Deletes restored groups that no node uses, unless the source is still unreachable.
    fn expire_restored(self: &Arc<Self>) {
        let (live, restored): (Vec<_>, Vec<_>) = self
            .all()
            .into_iter()
            .partition(|driver| driver.group().is_live);
        for driver in restored.iter().filter(|_| !live.is_empty()) {
            self.lease(driver.name.clone())
                .clear_if(|group| !group.is_live && group.streams.is_empty());
        }
    }

    async fn expire_records(&self) -> Result<(), StoreError> {
        let records = &self.stores.records;
        for name in records.list().await?.1.keys() {
            let (revision @ 1.., Ok(mut record)) = records.read(name).await? else {
                continue;
            };
            let now = self.settings.clock.time();
            let age = now.duration_since(record.written).unwrap_or_default();
            let is_idle = record.decisions.is_idle() && record.decisions.denied.is_empty();
            if self.get(name).is_some() && age >= HOUR * RENEWAL {
                record.written = now;
                records.write(name, revision, &mut record, None).await?;
            } else if age >= HOUR * if is_idle { IDLE_EXPIRY } else { EXPIRY } {
                records.delete(name, revision).await?;
            }
        }
        Ok(())
    }
}

/// Notifies the groups whose records changed.
async fn watch(groups: Weak<Groups>, stores: Arc<Stores>) {
    loop {
        let listing = stores.records.list().await.ok();
        if let Some(groups) = groups.upgrade() {
            let listed = listing.as_ref().map(|(_, listed)| listed);
            if let Some(listed) = listed {
                lock(&groups.state).listed = Some(listed.clone());
            }
            for driver in groups.all() {
                // After an error, each group reads its record, and reports the error in its status.
                let revision = listed.map(|listed| listed.get(&driver.name).copied().unwrap_or(0));
                if driver.group().revision != revision {
                    driver.needs_sync.notify_one();
                }
            }
        }
        match listing {
            Some((revision, _)) if stores.records.changed(revision).await.is_ok() => {
                sleep(PAUSE).await
            }
            _ => sleep(RETRY).await,
        }
    }
}

async fn expire(groups: Weak<Groups>) {
    loop {
        sleep(HOUR).await;
        let Some(groups) = groups.upgrade() else {
            return;
        };
        if let Err(error) = groups.expire_records().await {
            tracing::warn!(
                error = LogLimit::cut(error),
                "cannot renew or delete old decisions"
            );
        }
        spawn_blocking(move || groups.expire_restored());
    }
}

/// Keeps a group in memory although it has no model.
#[derive(Debug)]
pub(crate) struct Lease {
    groups: Arc<Groups>,
    driver: Arc<Driver>,
}

impl Deref for Lease {
    type Target = Driver;

    fn deref(&self) -> &Driver {
        &self.driver
    }
}

impl Drop for Lease {
    fn drop(&mut self) {
        let mut state = lock(&self.groups.state);
        if let Some(entry) = state.entries.get_mut(&self.name) {
            entry.leases -= 1;
            if entry.leases == 0 && self.group().archive.model().is_none() {
                state.entries.remove(&self.name);
            }
        }
    }
}
