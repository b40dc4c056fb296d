//! A configuration: its id, the types that belong to it, and its combination with the other types of a snapshot.

pub(crate) mod compose;
pub(crate) mod on_demand;
pub(crate) mod stored_ids;
pub(crate) mod trust;
pub(crate) mod types;

use std::collections::BTreeMap;
use std::fmt;
use std::str::FromStr;
use std::sync::Arc;
use std::time::SystemTime;

use portolan_core::well_known::FILTER_CHAIN;
use portolan_core::{Name, ResourceSet, Snapshot, TypeUrl, Version};
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};

use self::on_demand::OnDemand;

/// The built-in types of a configuration. The quarantine only divides these.
pub(crate) use portolan_cache::internal::CONFIGURATION as STEERED;

/// Identifies a [configuration](crate) by its content, so it is equal on all replicas and after a restart. Its text has 16
/// hexadecimal digits.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(into = "String", try_from = "String")]
pub struct ConfigId(pub(crate) u64);

impl ConfigId {
    /// The earlier configuration of a group on a replica that never had it. Earlier releases treat it as a lost one.
    pub(crate) const UNKNOWN: Self = Self(0);

    /// The id of the configuration in a snapshot, without [declared](crate::SteeringBuilder::with_configuration_type) types.
    /// [`Steering::config_id`](crate::Steering::config_id) includes them.
    #[must_use]
    pub fn of(snapshot: &Snapshot) -> Self {
        let chains = snapshot.set(&FILTER_CHAIN);
        match chains.is_some_and(|set| set.entries_len() > 0) {
            true => Self::of_types(snapshot, STEERED.iter()),
            false => Self::without_chains(snapshot),
        }
    }

    /// The id in the first release, which did not steer filter chains. Stores still have such ids.
    fn without_chains(snapshot: &Snapshot) -> Self {
        Self::of_types(snapshot, STEERED.iter().filter(|url| **url != FILTER_CHAIN))
    }

    /// The id after the resources of a declared type were added.
    fn with_declared(self, url: &TypeUrl, set: &ResourceSet) -> Self {
        Self(digest([
            &*self.to_string(),
            url.as_str(),
            set.version().as_str(),
        ]))
    }

    fn of_types<'a>(snapshot: &Snapshot, types: impl Iterator<Item = &'a TypeUrl>) -> Self {
        let version = |url| snapshot.set(url).map_or("", |set| set.version().as_str());
        Self(digest(types.map(version)))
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
    pub(crate) snapshot: OnDemand<Snapshot>,
    pub(crate) since: SystemTime,
    /// The label with which the model changed to this configuration. `snapshot` has that of the last change of endpoints.
    pub(crate) label: Option<String>,
    /// The versions of the resources that a store left out, by type. Earlier releases stored none.
    pub(crate) omitted: BTreeMap<TypeUrl, Omitted>,
    /// A copy of its last [validation contexts](trust). `None` until it has been a model, and if an earlier release stored it.
    pub(crate) trust: Option<ResourceSet>,
}

pub(crate) type Omitted = Arc<BTreeMap<Name, Version>>;

impl Config {
    pub(crate) fn new(snapshot: Snapshot, since: SystemTime) -> Self {
        Self {
            id: ConfigId::of(&snapshot),
            label: label_of(&snapshot),
            snapshot: snapshot.into(),
            since,
            omitted: BTreeMap::new(),
            trust: None,
        }
    }
}

/// A configuration that all nodes should get.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) struct Target {
    pub(crate) id: ConfigId,
    /// The replica's model before. The history of a record uses it to distinguish a revert from the late model of a lagging replica.
    pub(crate) previous: Option<ConfigId>,
    pub(crate) in_steps: bool,
    /// Whether a first model is recorded, so that a process without a disk can start a rollout from it.
    #[serde(default)]
    pub(crate) is_recorded: bool,
}

/// The label of the first type that has one.
pub(crate) fn label_of(snapshot: &Snapshot) -> Option<String> {
    let label = snapshot.sets().find_map(|(url, _)| snapshot.label(url));
    label.map(ToString::to_string)
}

/// The resources of a type; none if the snapshot does not cover it.
pub(crate) fn set_of(snapshot: &Snapshot, url: &TypeUrl) -> ResourceSet {
    snapshot.set(url).cloned().unwrap_or_default()
}

/// Whether a set has no resource, no error and no pending name.
///
/// A set that has only pending names is not empty in this sense. A store leaves out each resource with an inline secret, and keeps its
/// name as a pending one. If such a set counted as empty, the nodes would delete these resources.
pub(crate) fn has_no_names(set: &ResourceSet) -> bool {
    set.entries_len() == 0 && !set.has_pending()
}

/// The type and the name of a resource, for messages.
pub(crate) fn describe(type_url: &str, name: &str) -> String {
    let message = type_url.rsplit('.').next().unwrap_or_default();
    format!("{message} {name:?}")
}

/// A hash that is equal in all processes. Stores contain such hashes, for example as ids, so the computation must never change.
pub(crate) fn digest(fields: impl IntoIterator<Item = impl AsRef<[u8]>>) -> u64 {
    let mut hash = Sha256::new();
    for field in fields {
        hash.update((field.as_ref().len() as u64).to_le_bytes());
        hash.update(field);
    }
    let head = hash.finalize().into_iter().take(8);
    head.fold(0, |number, byte| number << 8 | u64::from(byte))
}
