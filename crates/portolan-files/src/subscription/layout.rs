//! The names of the files.

use std::fmt::Write as _;
use std::path::{Path, PathBuf};

use portolan_core::well_known::{
    CLUSTER, ENDPOINT, EXTENSION_CONFIG, LISTENER, ROUTE, RUNTIME, SECRET,
};
use portolan_core::{Resource, TypeUrl};
use portolan_types::envoy::config::core::v3::config_source::ConfigSourceSpecifier;
use portolan_types::envoy::config::core::v3::{ConfigSource, PathConfigSource};

/// The format of [`SubscriptionFiles`](super::SubscriptionFiles).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum FileFormat {
    /// JSON, with the extension `.json`. It can only hold messages of the xDS APIs.
    #[default]
    Json,
    /// Encoded messages of any type, with the extension `.pb`.
    Binary,
}

/// The types with one file for each resource, and their folders. Referenced types come first.
pub(super) const FOLDERS: [(TypeUrl, &str); 5] = [
    (RUNTIME, "rtds"),
    (SECRET, "sds"),
    (ENDPOINT, "eds"),
    (EXTENSION_CONFIG, "ecds"),
    (ROUTE, "rds"),
];

/// File systems permit 255 bytes. The rest is for a hash and the extensions.
const MAX_STEM: usize = 150;

#[derive(Clone, Debug)]
pub(super) struct Layout {
    /// The directory as Envoy finds it.
    pub(super) root: String,
    pub(super) format: FileFormat,
}

impl Layout {
    /// The file of a resource, relative to the directory. All clusters have one file, and so have all listeners.
    pub(super) fn path(&self, url: &TypeUrl, name: &str) -> PathBuf {
        let extension = self.format.extension();
        let folder = FOLDERS.into_iter().find(|(own, _)| own == url);
        PathBuf::from(match folder {
            Some((_, folder)) => format!("{folder}/{}.{extension}", stem(name)),
            None if *url == CLUSTER => format!("cds.{extension}"),
            None => format!("lds.{extension}"),
        })
    }

    /// The files and folders in the directory itself.
    pub(super) fn names(&self) -> impl Iterator<Item = PathBuf> {
        let files = [CLUSTER, LISTENER].map(|url| self.path(&url, ""));
        let folders = FOLDERS.map(|(_, folder)| folder.into());
        files.into_iter().chain(folders)
    }

    pub(super) fn source(&self, file: &Path) -> ConfigSource {
        let source = PathConfigSource {
            path: format!("{}/{}", self.root.trim_end_matches('/'), file.display()),
            ..PathConfigSource::default()
        };
        ConfigSource {
            config_source_specifier: Some(ConfigSourceSpecifier::PathConfigSource(source)),
            ..ConfigSource::default()
        }
    }
}

impl FileFormat {
    pub(super) fn extension(self) -> &'static str {
        match self {
            Self::Json => "json",
            Self::Binary => "pb",
        }
    }
}

/// A file name that differs for different resource names, and cannot lead out of its folder.
fn stem(name: &str) -> String {
    let mut stem = String::new();
    for (at, byte) in name.bytes().enumerate() {
        match byte {
            b'a'..=b'z' | b'A'..=b'Z' | b'0'..=b'9' | b'-' | b'_' => stem.push(byte.into()),
            b'.' if at > 0 => stem.push('.'),
            _ => write!(stem, "%{byte:02X}").expect("writing to a String cannot fail"),
        }
    }
    if stem.len() > MAX_STEM {
        stem = format!("{}~{}", &stem[..MAX_STEM], hash(name.as_bytes()));
    }
    stem
}

/// The hash that resources have as their version. It is equal in all releases.
pub(super) fn hash(bytes: &[u8]) -> String {
    let resource = Resource::builder(RUNTIME, "hash", bytes.to_vec()).build();
    let resource = resource.expect("the type and the name are valid");
    resource.version().to_string()
}
