//! The content of the files, and their atomic replacement.

use std::collections::BTreeSet;
use std::fs::{self, OpenOptions};
use std::io::{self, ErrorKind, Write as _};
#[cfg(unix)]
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};

use portolan_core::TypeUrl;
use portolan_types::Any;
use portolan_types::envoy::service::discovery::v3::DiscoveryResponse;
use prost::Message as _;
use prost_reflect::DynamicMessage;

use super::layout::{Layout, hash};
use super::{FileFormat, SubscriptionError};
use crate::readable::Readable;
use crate::redact::has_secret;
use crate::schema::Schema;

/// Marks a directory whose files may be replaced and deleted.
const MARKER: &str = ".portolan";

/// The file that writers lock. It is never deleted, because a waiting writer would then lock another file than a later one.
const LOCK: &str = ".portolan.lock";

/// The exclusive right to change a directory. It ends with the value, or with its process.
#[derive(Debug)]
pub struct WriterLock {
    _file: fs::File,
}

/// A file with its new content.
pub(super) struct File {
    pub(super) path: PathBuf,
    content: Vec<u8>,
    #[cfg_attr(not(unix), expect(dead_code, reason = "only Unix has file modes"))]
    has_secret: bool,
}

/// All paths are relative to the directory.
pub(super) struct Storage<'a> {
    directory: &'a Path,
    format: FileFormat,
}

impl<'a> Storage<'a> {
    pub(super) fn new(directory: &'a Path, format: FileFormat) -> Self {
        Self { directory, format }
    }

    /// Fails if a wrong path would overwrite or delete the files of a user.
    pub(super) fn check_owner(&self, layout: &Layout) -> Result<(), SubscriptionError> {
        match layout.names().find(|name| self.has(name)) {
            Some(name) if !self.has(Path::new(MARKER)) => {
                let reason = "exists, and Portolan did not write it; use another directory";
                let error = io::Error::new(ErrorKind::AlreadyExists, reason);
                Err(at(&self.directory.join(name))(error))
            }
            _ => Ok(()),
        }
    }

    /// Creates the directory, and waits for its lock.
    pub(super) fn lock(&self) -> Result<WriterLock, SubscriptionError> {
        fs::create_dir_all(self.directory).map_err(at(self.directory))?;
        let path = self.directory.join(LOCK);
        let file = match OpenOptions::new().append(true).create(true).open(&path) {
            // Another user has created the file. Only network file systems need write access for a lock.
            Err(error) if error.kind() == ErrorKind::PermissionDenied && path.exists() => {
                fs::File::open(&path)
            }
            file => file,
        };
        let file = file.map_err(at(&path))?;
        file.lock().map_err(at(&path))?;
        Ok(WriterLock { _file: file })
    }

    pub(super) fn claim(&self) -> Result<(), SubscriptionError> {
        if self.has(Path::new(MARKER)) {
            return Ok(());
        }
        self.replace(&File {
            path: MARKER.into(),
            content: b"Portolan replaces and deletes the xDS files in this directory.\n".into(),
            has_secret: false,
        })
    }

    pub(super) fn encode(
        &self,
        path: PathBuf,
        url: &TypeUrl,
        resources: impl IntoIterator<Item = Any>,
    ) -> Result<File, SubscriptionError> {
        let mut response = DiscoveryResponse {
            resources: resources.into_iter().collect(),
            type_url: url.to_string(),
            ..DiscoveryResponse::default()
        };
        response.version_info = hash(&response.encode_to_vec());
        let content = match self.format {
            FileFormat::Binary => response.encode_to_vec(),
            FileFormat::Json => json(&response).map_err(|error| {
                let path = path.display();
                let reason = format!("{path}: {error}; the binary format can hold any message");
                SubscriptionError::Unsupported(reason)
            })?,
        };
        let mut resources = response.resources.iter();
        Ok(File {
            has_secret: resources.any(|any| has_secret(&any.type_url, &any.value)),
            path,
            content,
        })
    }

    /// The resources in a file. Empty if it does not exist.
    pub(super) fn read(&self, path: &Path) -> Result<Vec<Any>, SubscriptionError> {
        let path = self.directory.join(path);
        let content = match fs::read(&path) {
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(Vec::new()),
            content => content.map_err(at(&path))?,
        };
        let response = match self.format {
            FileFormat::Binary => DiscoveryResponse::decode(&*content).ok(),
            FileFormat::Json => {
                let message = Schema::known("envoy.service.discovery.v3.DiscoveryResponse");
                let mut json = serde_json::Deserializer::from_slice(&content);
                let message = DynamicMessage::deserialize(message, &mut json).ok();
                message.and_then(|message| message.transcode_to().ok())
            }
        };
        let reason = "is damaged; delete it to write the snapshot without a transition";
        let damaged = || at(&path)(io::Error::new(ErrorKind::InvalidData, reason));
        Ok(response.ok_or_else(damaged)?.resources)
    }

    /// The files of this format in a folder.
    pub(super) fn list(&self, folder: &str) -> Result<BTreeSet<PathBuf>, SubscriptionError> {
        let path = self.directory.join(folder);
        let entries = match fs::read_dir(&path) {
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(BTreeSet::new()),
            entries => entries.map_err(at(&path))?,
        };
        let mut files = BTreeSet::new();
        for entry in entries {
            let file = Path::new(folder).join(entry.map_err(at(&path))?.file_name());
            if file.extension() == Some(self.format.extension().as_ref()) {
                files.insert(file);
            }
        }
        Ok(files)
    }

    pub(super) fn has(&self, path: &Path) -> bool {
        self.directory.join(path).exists()
    }

    pub(super) fn is_current(&self, file: &File) -> bool {
        fs::read(self.directory.join(&file.path)).is_ok_and(|content| content == file.content)
    }

    /// Moves a complete file into place. Envoy notices only moves. The moves reach the disk in their order, so that the
    /// files also fit together after a power failure.
    pub(super) fn replace(&self, file: &File) -> Result<(), SubscriptionError> {
        let path = self.directory.join(&file.path);
        let folder = path.with_file_name("");
        let new = path.with_file_name(".new");
        let mut options = OpenOptions::new();
        options.write(true).create_new(true);
        #[cfg(unix)]
        options.mode(if file.has_secret { 0o640 } else { 0o644 });
        let replace = || {
            fs::create_dir_all(&folder)?;
            // The rest of an interrupted call can have another mode.
            fs::remove_file(&new).ok();
            let mut open = options.open(&new)?;
            open.write_all(&file.content)?;
            open.sync_all()?;
            fs::rename(&new, &path)?;
            if cfg!(unix) {
                fs::File::open(&folder)?.sync_all()?;
            }
            Ok(())
        };
        replace().map_err(at(&path))
    }

    pub(super) fn remove(&self, path: &Path) -> Result<(), SubscriptionError> {
        let path = self.directory.join(path);
        fs::remove_file(&path).map_err(at(&path))
    }
}

/// Equal messages have equal text, so that an unchanged file is not replaced.
fn json(response: &DiscoveryResponse) -> Result<Vec<u8>, Box<dyn std::error::Error>> {
    let mut json = serde_json::to_value(Readable::new(response)?)?;
    json.sort_all_objects();
    Ok(format!("{json:#}\n").into())
}

/// The name of a cluster, a listener or a runtime layer. Like the value of a `StringValue`, it is the first field.
pub(super) fn name_in(resource: &Any) -> String {
    String::decode(&*resource.value).unwrap_or_default()
}

pub(super) fn at(path: &Path) -> impl Fn(io::Error) -> SubscriptionError {
    move |source| SubscriptionError::Io {
        path: path.to_owned(),
        source,
    }
}
