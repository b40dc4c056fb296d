//! A directory that stands for your database. Each tenant has one file, and all replicas share the directory.

use std::collections::BTreeMap;
use std::fs::{self, File, TryLockError};
use std::io;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::time::Duration;

use portolan::prelude::*;
use portolan::tracked::Tables;
use portolan::translator::{Follower, Polled};
use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::task::{block_in_place, spawn_blocking};
use tokio::time::sleep;

use crate::GROUP;
use crate::model::{Host, Tenant};

/// A replica finds the writes of another one after this time, unless a verdict asks for them earlier.
const POLL_INTERVAL: Duration = Duration::from_millis(500);
const LOCK_PAUSE: Duration = Duration::from_millis(10);

/// A deleted tenant is `None`, so that each replica can tell its deletion from a lost file.
type Documents = BTreeMap<String, Option<Tenant>>;

/// The rows that an undo restores, by the name of their host. `None` if the host did not exist.
type Fallbacks = BTreeMap<String, Option<Host>>;

#[derive(Clone)]
pub(crate) struct Database {
    directory: PathBuf,
}

/// The right to change one tenant, among all replicas.
pub(crate) struct LockedTenant {
    /// The path of its files, without an extension.
    stem: PathBuf,
    _lock: File,
}

impl Database {
    pub(crate) fn open(directory: PathBuf) -> io::Result<Self> {
        fs::create_dir_all(&directory)?;
        Ok(Self { directory })
    }

    /// Publishes the tenants until the result is dropped.
    pub(crate) fn follow(&self, publisher: &Publisher<Tables, String>) -> Follower {
        let database = self.clone();
        let source = Polled::every(POLL_INTERVAL, move || {
            let database = database.clone();
            async move { spawn_blocking(move || database.read_all()).await? }
        });
        let writer = publisher.clone();
        let mut known = Documents::new();
        let follower = Follower::spawn("tenants", source, move |documents: Documents| {
            let mut change = Change::config();
            if may_delete_most(&known, &documents) && !has_denied_deletion(&writer) {
                change = change.allow_mass_deletion();
            }
            // Fails only if the control plane has stopped.
            let _ = writer.queue_edit(change, |model| write_changes(&known, &documents, model));
            known = documents;
        });
        publisher.show_source(&follower);
        follower
    }

    fn read_all(&self) -> Result<Documents, BoxError> {
        let mut documents = Documents::new();
        for entry in fs::read_dir(&self.directory)? {
            let path = entry?.path();
            let file = path.file_name().and_then(|name| name.to_str());
            if let Some(name) = file.and_then(|name| name.strip_suffix(".json")) {
                let tenant = serde_json::from_slice(&fs::read(&path)?);
                let tenant = tenant.map_err(|error| format!("{}: {error}", path.display()))?;
                documents.insert(name.to_owned(), tenant);
            }
        }
        Ok(documents)
    }

    pub(crate) async fn lock(&self, tenant: &str) -> io::Result<LockedTenant> {
        let stem = self.directory.join(tenant);
        let lock = lock_file(&stem.with_extension("lock")).await?;
        Ok(LockedTenant { stem, _lock: lock })
    }

    /// Replaces the document of the tenant `name`, unless it adds an endpoint that another tenant lists. Requests to that endpoint would
    /// pass none of its owner's rules. Returns the endpoint in that case.
    ///
    /// In your database, this is a table of endpoints and their tenants, with a unique index.
    pub(crate) async fn replace_unless_taken(
        &self,
        name: &str,
        tenant: &Tenant,
    ) -> Result<Option<SocketAddr>, BoxError> {
        let locked = self.lock(name).await?;
        let former: Option<Tenant> = locked.read("json")?;
        let added = &tenant.endpoints() - &former.unwrap_or_default().endpoints();
        if added.is_empty() {
            locked.replace(Some(tenant))?;
            return Ok(None);
        }
        // Two tenants must not add one endpoint at the same time. No tenant's name has an underscore.
        let _endpoints = lock_file(&self.directory.join("_endpoints.lock")).await?;
        for other in block_in_place(|| self.read_all())?.values().flatten() {
            if let Some(taken) = other.endpoints().intersection(&added).next() {
                return Ok(Some(*taken));
            }
        }
        locked.replace(Some(tenant))?;
        Ok(None)
    }
}

/// The lock lasts until the file is dropped.
async fn lock_file(path: &Path) -> io::Result<File> {
    let file = block_in_place(|| File::create(path))?;
    loop {
        match file.try_lock() {
            Ok(()) => return Ok(file),
            Err(TryLockError::WouldBlock) => sleep(LOCK_PAUSE).await,
            Err(TryLockError::Error(error)) => return Err(error),
        }
    }
}

impl LockedTenant {
    pub(crate) fn exists(&self) -> io::Result<bool> {
        Ok(self.read::<Option<Tenant>>("json")?.is_some())
    }

    /// Replaces the whole document. `None` deletes the tenant.
    pub(crate) fn replace(&self, tenant: Option<&Tenant>) -> io::Result<()> {
        self.write("undo", &Fallbacks::new())?;
        self.write("json", &tenant)
    }

    /// Writes or deletes a host, and keeps its former row as the fallback. A repeated request keeps the fallback of the first one.
    pub(crate) fn write_host(&self, name: &str, host: Option<Host>) -> io::Result<()> {
        let mut tenant: Tenant = self.read("json")?;
        let former = tenant.replace_host(name, host.clone());
        if former == host {
            return Ok(());
        }
        let mut fallbacks: Fallbacks = self.read("undo")?;
        fallbacks.insert(name.to_owned(), former);
        self.write("undo", &fallbacks)?;
        self.write("json", &tenant)
    }

    /// Forgets the fallback of a host.
    pub(crate) fn confirm_host(&self, name: &str) -> io::Result<()> {
        let mut fallbacks: Fallbacks = self.read("undo")?;
        fallbacks.remove(name);
        self.write("undo", &fallbacks)
    }

    /// Restores the fallback of a host, if it has one.
    pub(crate) fn restore_host(&self, name: &str) -> io::Result<()> {
        let Some(fallback) = self.read::<Fallbacks>("undo")?.remove(name) else {
            return Ok(());
        };
        let mut tenant: Tenant = self.read("json")?;
        tenant.replace_host(name, fallback);
        self.write("json", &tenant)?;
        self.confirm_host(name)
    }

    /// A missing file has the default value.
    fn read<T: DeserializeOwned + Default>(&self, extension: &str) -> io::Result<T> {
        match block_in_place(|| fs::read(self.stem.with_extension(extension))) {
            Ok(bytes) => Ok(serde_json::from_slice(&bytes)?),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(T::default()),
            Err(error) => Err(error),
        }
    }

    /// A reader sees the old file or the new one, but never a part.
    fn write(&self, extension: &str, value: &impl Serialize) -> io::Result<()> {
        let next = self.stem.with_extension("next");
        block_in_place(|| {
            fs::write(&next, serde_json::to_vec(value)?)?;
            fs::rename(&next, self.stem.with_extension(extension))
        })
    }
}

/// Whether a tenant was deleted, or has edited one host. If that removes most of the clusters, the guard would take the model for
/// incomplete, and deny it for all tenants.
fn may_delete_most(old: &Documents, new: &Documents) -> bool {
    let has_lost_file = old.keys().any(|name| !new.contains_key(name));
    let is_deliberate = |(name, old): (&String, &Option<Tenant>)| match (old, new.get(name)) {
        (Some(_), Some(None)) => true,
        (Some(old), Some(Some(new))) => new.differs_in_one_host(old),
        _ => false,
    };
    !has_lost_file && old.iter().any(is_deliberate)
}

/// A permission covers the whole model, so it would also confirm a denied deletion of another tenant.
fn has_denied_deletion(publisher: &Publisher<Tables, String>) -> bool {
    let report = publisher.last_report(&GROUP.to_owned());
    report.is_some_and(|report| report.deletion.is_some())
}

fn write_changes(old: &Documents, new: &Documents, model: &mut Tables) {
    for name in old.keys().filter(|name| !new.contains_key(*name)) {
        Tenant::default().write(name, model);
    }
    for (name, tenant) in new {
        if old.get(name) != Some(tenant) {
            tenant.clone().unwrap_or_default().write(name, model);
        }
    }
}
