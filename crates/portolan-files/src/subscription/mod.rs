//! Writes the files of Envoy's filesystem subscription.

mod layout;
mod rewrite;
mod storage;
mod watches;

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::time::Duration;
use std::{io, thread};

use portolan_core::well_known::{CLUSTER, EXTENSION_CONFIG, LISTENER, ROUTE, RUNTIME};
use portolan_core::{Name, Snapshot, TypeUrl};
use portolan_types::Any;
use portolan_types::envoy::config::bootstrap::v3::Bootstrap;
use portolan_types::envoy::config::bootstrap::v3::bootstrap::DynamicResources;
use portolan_types::envoy::config::core::v3::Node;
use prost::Message as _;

pub use self::layout::FileFormat;
use self::layout::{FOLDERS, Layout};
use self::rewrite::Rewriter;
pub use self::storage::WriterLock;
use self::storage::{File, Storage, name_in};

/// Writes snapshots as the files that Envoy follows with a `path_config_source`, so that it needs no control plane.
///
/// | path in the directory | content |
/// |---|---|
/// | `cds.json`, `lds.json` | all clusters, all listeners |
/// | `eds/NAME.json`, and likewise `rds`, `sds`, `ecds`, `rtds` | one resource each, because Envoy requires that |
///
/// Each `ConfigSource` with `ads` or `self` is replaced by the path of its file. A resource that is referred to and missing
/// gets a file without resources. Files with secrets have the mode 0640.
///
/// Envoy does not acknowledge files. [`write`](Self::write) therefore waits for fixed times where a server waits for ACKs,
/// and only Envoy's log and statistics show a rejected file. Check the snapshot before you write it.
///
/// ```
/// use portolan_core::Snapshot;
/// use portolan_files::{SubscriptionFiles, to_yaml};
/// use portolan_resources::{AddTyped, build};
///
/// let directory = tempfile::tempdir()?;
/// let files = SubscriptionFiles::new(directory.path())?;
/// let bootstrap = to_yaml(&files.bootstrap(build::node("edge-1", "edge")))?;
///
/// let mut snapshot = Snapshot::builder();
/// snapshot.add(&build::eds_cluster("web"))?;
/// files.write(&snapshot.build())?;
/// assert!(directory.path().join("eds/web.json").exists());
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Clone, Debug)]
pub struct SubscriptionFiles {
    directory: PathBuf,
    layout: Layout,
    warming_time: Duration,
    grace_period: Duration,
    allows_mass_deletion: bool,
}

/// The changes that [`SubscriptionFiles::write`] made. Paths are relative to the directory.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Written {
    replaced: Vec<PathBuf>,
    removed: Vec<PathBuf>,
}

/// The files of a snapshot in the order of their moves.
#[derive(Default)]
struct Steps {
    /// Files that lead no request to a cluster, and those that Envoy does not watch yet. The clusters are last.
    prepare: Vec<File>,
    commit: Vec<File>,
    /// The clusters without those that only the previous snapshot has.
    clean_up: Option<File>,
    stale: Vec<PathBuf>,
}

impl SubscriptionFiles {
    /// Files in this directory.
    ///
    /// # Errors
    /// The path is empty or not UTF-8, or it is relative and there is no working directory.
    pub fn new(directory: impl AsRef<Path>) -> Result<Self, SubscriptionError> {
        let directory = directory.as_ref();
        let absolute = std::path::absolute(directory).map_err(storage::at(directory))?;
        let not_text = || storage::at(directory)(io::Error::other("the path is not UTF-8"));
        Ok(Self {
            layout: Layout {
                root: absolute.to_str().ok_or_else(not_text)?.to_owned(),
                format: FileFormat::default(),
            },
            directory: absolute,
            warming_time: Duration::from_secs(2),
            grace_period: Duration::from_secs(5),
            allows_mass_deletion: false,
        })
    }

    /// Sets the path under which Envoy finds the directory, for instance in its container. Default: the absolute path here.
    #[must_use]
    pub fn with_path_for_envoy(mut self, path: impl Into<String>) -> Self {
        self.layout.root = path.into();
        self
    }

    /// Sets the format. Default: JSON.
    #[must_use]
    pub fn with_format(mut self, format: FileFormat) -> Self {
        self.layout.format = format;
        self
    }

    /// Sets the time between changed clusters and changed listeners or routes. Requests fail if a new cluster needs longer to
    /// warm, for instance for DNS or health checks. Default: 2 s.
    #[must_use]
    pub fn with_warming_time(mut self, time: Duration) -> Self {
        self.warming_time = time;
        self
    }

    /// Sets the time for which a removed cluster outlives the listeners and routes that used it. Default: 5 s.
    #[must_use]
    pub fn with_grace_period(mut self, time: Duration) -> Self {
        self.grace_period = time;
        self
    }

    /// Permits [mass deletions](SubscriptionError::MassDeletion). Default: they are errors, as in the publish loop.
    #[must_use]
    pub fn allow_mass_deletion(mut self) -> Self {
        self.allows_mass_deletion = true;
        self
    }

    /// A bootstrap with which Envoy follows the clusters and listeners. Write a snapshot before Envoy starts.
    #[must_use]
    pub fn bootstrap(&self, node: Node) -> Bootstrap {
        let source = |url| Some(self.layout.source(&self.layout.path(url, "")));
        Bootstrap {
            node: Some(node),
            dynamic_resources: Some(DynamicResources {
                cds_config: source(&CLUSTER),
                lds_config: source(&LISTENER),
                ..DynamicResources::default()
            }),
            layered_runtime: Some(portolan_resources::internal::default_runtime()),
            ..Bootstrap::default()
        }
    }

    /// Changes the directory to this snapshot. Each changed file is replaced by an atomic move, in three steps:
    ///
    /// 1. Runtime layers, secrets, endpoints, new files, and then the old and the new clusters together.
    /// 2. After the [warming time](Self::with_warming_time): extension configurations, listeners and routes.
    /// 3. After the [grace period](Self::with_grace_period): the removal of old clusters, and of files that are no longer needed.
    ///
    /// The call blocks, but waits only if both steps around a pause change something. The previous state is read from the
    /// directory, so another process can write the next snapshot. Overlapping calls take turns, also across processes: each
    /// holds a lock on the file `.portolan.lock` in the directory.
    ///
    /// # Errors
    /// The snapshot does not cover all types, or needs a kind of discovery that Envoy cannot do with files, such as VHDS,
    /// or is a mass deletion.
    /// The directory cannot be written, or has files with these names that another program wrote.
    pub fn write(&self, snapshot: &Snapshot) -> Result<Written, SubscriptionError> {
        let types = self.rewrite(snapshot)?;
        self.replace_files(types, &self.lock()?)
    }

    /// Waits until no other writer uses the directory. A caller that reads its source afterwards cannot replace the files of a
    /// newer source.
    ///
    /// # Errors
    /// The directory cannot be written, or has files that another program wrote.
    #[doc(hidden)]
    pub fn lock(&self) -> Result<WriterLock, SubscriptionError> {
        let storage = Storage::new(&self.directory, self.layout.format);
        storage.check_owner(&self.layout)?;
        storage.lock()
    }

    /// Like `write`, for a caller that holds the lock.
    ///
    /// # Errors
    /// The same as for `write`.
    #[doc(hidden)]
    pub fn write_locked(
        &self,
        snapshot: &Snapshot,
        lock: &WriterLock,
    ) -> Result<Written, SubscriptionError> {
        self.replace_files(self.rewrite(snapshot)?, lock)
    }

    fn replace_files(
        &self,
        types: BTreeMap<TypeUrl, Resources>,
        _lock: &WriterLock,
    ) -> Result<Written, SubscriptionError> {
        let storage = Storage::new(&self.directory, self.layout.format);
        let steps = self.plan(types, &storage)?;
        storage.claim()?;

        let mut written = Written::default();
        let mut replace = |file: &File| {
            storage.replace(file)?;
            written.replaced.push(file.path.clone());
            Ok::<_, SubscriptionError>(())
        };
        let clusters = self.layout.path(&CLUSTER, "");
        let has_new_clusters = steps.prepare.iter().any(|file| file.path == clusters);
        steps.prepare.iter().try_for_each(&mut replace)?;
        if has_new_clusters && steps.commit.iter().any(|file| storage.has(&file.path)) {
            thread::sleep(self.warming_time);
        }
        steps.commit.iter().try_for_each(&mut replace)?;
        if let Some(file) = &steps.clean_up {
            thread::sleep(self.grace_period);
            replace(file)?;
        }
        steps.stale.iter().try_for_each(|p| storage.remove(p))?;
        written.removed = steps.stale;
        Ok(written)
    }

    /// Encodes all files, so that an unsupported snapshot changes none. It must not write, and it takes the previous state only from
    /// the directory, so that the next call can continue an interrupted one.
    fn plan(
        &self,
        mut types: BTreeMap<TypeUrl, Resources>,
        storage: &Storage<'_>,
    ) -> Result<Steps, SubscriptionError> {
        let mut steps = Steps::default();
        let mut routes = Vec::new();
        for (url, folder) in &FOLDERS {
            let resources = types.remove(url).unwrap_or_default();
            let mut needed = BTreeSet::new();
            for (name, resource) in resources {
                let file = storage.encode(self.layout.path(url, &name), url, resource)?;
                needed.insert(file.path.clone());
                match storage.has(&file.path) {
                    true if *url == ROUTE => routes.push(file),
                    true if *url == EXTENSION_CONFIG => steps.commit.push(file),
                    _ => steps.prepare.push(file),
                }
            }
            for path in storage.list(folder)?.difference(&needed).cloned() {
                if *url != RUNTIME {
                    steps.stale.push(path);
                    continue;
                }
                // The bootstrap names this file, and Envoy keeps a layer until it reads an empty one.
                let layers = storage.read(&path)?.into_iter().map(without_content);
                steps.prepare.push(storage.encode(path, url, layers)?);
            }
        }
        let listeners = types.remove(&LISTENER).unwrap_or_default();
        let path = self.layout.path(&LISTENER, "");
        self.guard("listeners", &storage.read(&path)?, &listeners)?;
        let listeners = storage.encode(path, &LISTENER, listeners.into_values().flatten())?;
        steps.commit.push(listeners);
        steps.commit.append(&mut routes);

        let mut clusters = types.remove(&CLUSTER).unwrap_or_default();
        let path = self.layout.path(&CLUSTER, "");
        let encode = |clusters: &Resources| {
            storage.encode(path.clone(), &CLUSTER, clusters.values().flatten().cloned())
        };
        let only_new = encode(&clusters)?;
        let len = clusters.len();
        let previous = storage.read(&path)?;
        self.guard("clusters", &previous, &clusters)?;
        for old in previous {
            clusters.entry(name_in(&old).into()).or_insert(Some(old));
        }
        if clusters.len() == len {
            steps.prepare.push(only_new);
        } else {
            steps.prepare.push(encode(&clusters)?);
            steps.clean_up = Some(only_new);
        }
        steps.prepare.retain(|file| !storage.is_current(file));
        steps.commit.retain(|file| !storage.is_current(file));
        Ok(steps)
    }

    fn guard(&self, kind: &str, old: &[Any], new: &Resources) -> Result<(), SubscriptionError> {
        let is_deleted = |old: &&Any| !new.contains_key(&*name_in(old));
        let deleted = old.iter().filter(is_deleted).count();
        let len = old.len();
        let is_mass = deleted > 0 && (new.is_empty() || len >= 10 && 2 * deleted > len);
        if is_mass && !self.allows_mass_deletion {
            Err(SubscriptionError::MassDeletion(format!(
                "the change deletes {deleted} of {len} {kind}"
            )))
        } else {
            Ok(())
        }
    }

    /// The resources of each type, with paths in place of the control plane.
    fn rewrite(
        &self,
        snapshot: &Snapshot,
    ) -> Result<BTreeMap<TypeUrl, Resources>, SubscriptionError> {
        let singles = FOLDERS.into_iter().map(|(url, _)| url);
        let urls = singles.chain([CLUSTER, LISTENER]);
        let mut types: BTreeMap<_, _> = urls.map(|url| (url, Resources::new())).collect();
        if let Some(url) = types.keys().find(|url| snapshot.set(url).is_none()) {
            let reason = format!("the snapshot does not cover {}", url.message_name());
            return Err(SubscriptionError::Unsupported(reason));
        }
        let mut rewriter = Rewriter::new(&self.layout);
        for resource in snapshot.sets().flat_map(|(_, set)| set.iter()) {
            let (url, name) = (resource.type_url(), resource.name());
            let unsupported = |reason: &str| {
                let kind = url.message_name().rsplit('.').next().unwrap_or_default();
                SubscriptionError::Unsupported(format!("{kind} {name:?}: {reason}"))
            };
            let resources = types.get_mut(url);
            let resources = resources.ok_or_else(|| unsupported("this type has no files"))?;
            let any = rewriter.resource(resource).map_err(|e| unsupported(&e))?;
            resources.insert(name.clone(), Some(any));
        }
        // Envoy rejects a resource that names a path without a file.
        for (url, name) in rewriter.referred {
            types.entry(url).or_default().entry(name).or_default();
        }
        Ok(types)
    }
}

/// The resources of a type. `None`: a name that is referred to, and missing.
type Resources = BTreeMap<Name, Option<Any>>;

/// A runtime layer with only its name, which is its first field.
fn without_content(layer: Any) -> Any {
    Any {
        value: name_in(&layer).encode_to_vec().into(),
        type_url: layer.type_url,
    }
}

impl Written {
    /// The files that were created or replaced, in the order of the moves. The file of the clusters can occur twice.
    #[must_use]
    pub fn replaced(&self) -> &[PathBuf] {
        &self.replaced
    }

    /// The files that were deleted.
    #[must_use]
    pub fn removed(&self) -> &[PathBuf] {
        &self.removed
    }
}

/// The reason why a snapshot was not written.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum SubscriptionError {
    /// Files cannot express the snapshot, which is the fault of its data. No file has changed.
    #[error("{0}")]
    Unsupported(String),
    /// The snapshot deletes the last listener or cluster, or more than half of at least ten. Usually its model is incomplete.
    /// No file has changed.
    #[error("{0}")]
    MassDeletion(String),
    /// The directory cannot be used. The files that exist fit together, and another call continues the change.
    #[error("{}: {source}", path.display())]
    #[non_exhaustive]
    Io {
        /// The file or directory.
        path: PathBuf,
        /// The cause.
        source: io::Error,
    },
}
