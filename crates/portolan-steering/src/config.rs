use std::fmt;
use std::str::FromStr;
use std::time::SystemTime;

use portolan_core::well_known::{
    CLUSTER, EXTENSION_CONFIG, LISTENER, ROUTE, SCOPED_ROUTE, VIRTUAL_HOST,
};
use portolan_core::{ResourceSet, Snapshot, TypeUrl};
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};

/// The types of a configuration.
pub(crate) static STEERED: [TypeUrl; 6] = [
    CLUSTER,
    EXTENSION_CONFIG,
    LISTENER,
    SCOPED_ROUTE,
    ROUTE,
    VIRTUAL_HOST,
];

/// Identifies a [configuration](crate) by its content, so it is equal on all replicas and after a restart. Its text has 16
/// hexadecimal digits.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(into = "String", try_from = "String")]
pub struct ConfigId(pub(crate) u64);

impl ConfigId {
    /// The id of the configuration in a snapshot.
    #[must_use]
    pub fn of(snapshot: &Snapshot) -> Self {
        let version = |url| snapshot.set(url).map_or("", |set| set.version().as_str());
        Self(digest(STEERED.iter().map(version)))
    }
}

impl fmt::Display for ConfigId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:016x}", self.0)
    }
}

impl fmt::Debug for ConfigId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

impl FromStr for ConfigId {
    type Err = InvalidConfigId;

    fn from_str(text: &str) -> Result<Self, InvalidConfigId> {
        let number = u64::from_str_radix(text, 16)
            .ok()
            .filter(|_| text.len() == 16);
        number
            .map(Self)
            .ok_or_else(|| InvalidConfigId(text.to_owned()))
    }
}

impl TryFrom<String> for ConfigId {
    type Error = InvalidConfigId;

    fn try_from(text: String) -> Result<Self, InvalidConfigId> {
        text.parse()
    }
}

impl From<ConfigId> for String {
    fn from(id: ConfigId) -> Self {
        id.to_string()
    }
}

/// A text is not a [`ConfigId`]. The fault is the caller's.
#[derive(Clone, Debug, thiserror::Error)]
#[error("{0:?} is not the id of a configuration; an id has 16 hexadecimal digits")]
pub struct InvalidConfigId(String);

/// A configuration in the last snapshot that had it.
#[derive(Clone, Debug)]
pub(crate) struct Config {
    /// Differs from the id of `snapshot` if a store left out resources with secrets. Their names are pending.
    pub(crate) id: ConfigId,
    pub(crate) snapshot: Snapshot,
    pub(crate) since: SystemTime,
}

impl Config {
    pub(crate) fn new(snapshot: Snapshot, since: SystemTime) -> Self {
        Self {
            id: ConfigId::of(&snapshot),
            snapshot,
            since,
        }
    }
}

/// A configuration that all nodes should get.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) struct Target {
    pub(crate) id: ConfigId,
    /// The replica's model before.
    pub(crate) previous: Option<ConfigId>,
    pub(crate) in_steps: bool,
}

/// The resources of a type; none if the snapshot does not cover it.
pub(crate) fn set_of(snapshot: &Snapshot, url: &TypeUrl) -> ResourceSet {
    snapshot.set(url).cloned().unwrap_or_default()
}

/// A hash that is equal in all processes.
pub(crate) fn digest(fields: impl IntoIterator<Item = impl AsRef<[u8]>>) -> u64 {
    let mut hash = Sha256::new();
    for field in fields {
        hash.update((field.as_ref().len() as u64).to_le_bytes());
        hash.update(field);
    }
    let head = hash.finalize().into_iter().take(8);
    head.fold(0, |number, byte| number << 8 | u64::from(byte))
}
