//! The model of `portolan serve`, and its translator. The [poller](super::directory) builds a new model after each read.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::{Arc, Mutex};

use portolan::consistency::{Checker, Checks};
use portolan::core::internal::lock;
use portolan::core::internal::text::cut_chars;
use portolan::core::{Snapshot, SnapshotBuilder};
use portolan::translator::BoxError;
use portolan::translator::internal::{DeniedResources, SourceDenial, UnknownGroup, Withheld};

use super::protection::{Protected, Translated};
use super::withheld::reason_of_denial;
use crate::findings::some_of;
use crate::folders::{GroupVerdict, Scope, invalid_resources};
use crate::print::complain;

/// The maximum number of groups without a folder that get a warning. Clients choose these names.
const MAX_UNMATCHED: usize = 1_000;

/// The resources of each group. The poller skips a model that `is_like` the published one, so compare a new field there if nodes
/// must receive its changes.
#[derive(Clone, Debug)]
pub(super) struct Resources {
    pub(super) directory: PathBuf,
    /// The resources of nodes without a folder.
    pub(super) common: Offer,
    pub(super) groups: BTreeMap<String, Offer>,
    /// The invalid scopes that have never been served. The cache may still have snapshots of their groups, such as stored ones.
    pub(super) denied: BTreeMap<Scope, DeniedResources>,
    pub(super) checks: Arc<Checks>,
    /// The vanished folders that are [in reserve](super::folder_groups).
    pub(super) reserve: BTreeMap<String, Offer>,
    /// The folders that nodes have used and that were then deleted, while there are no shared files.
    pub(super) deleted: BTreeSet<String>,
    pub(super) protected: Arc<Protected>,
    /// The folders, and the directory itself, whose resources have secrets.
    pub(super) with_secrets: BTreeSet<Scope>,
    /// The groups that were reported to have no folder.
    pub(super) unmatched: Arc<Mutex<BTreeSet<String>>>,
}

/// The last valid resources of a group, or the reason why it has none.
pub(super) type Offer = Result<Snapshot, GroupVerdict>;

impl Resources {
    /// Copies the resources of a group. After an error, its nodes keep the resources that they have.
    pub(super) fn translate(
        &self,
        group: &String,
        out: &mut SnapshotBuilder,
        translated: &Translated,
    ) -> Result<(), BoxError> {
        translated.select(&self.protected, group);
        let offer = match self.offer_of_folder(group) {
            Some(offer) => offer,
            // The empty snapshot is a deletion, which the guard judges.
            None if self.deleted.contains(group) => return Ok(()),
            None => {
                self.warn_of_unmatched(group);
                &self.common
            }
        };
        let directory = self.directory.display();
        let resources = offer.as_ref().map_err(|verdict| -> BoxError {
            let reason = verdict.obstacle().unwrap_or_default();
            // Beside other folders, a missing one is a removed group, whose stored snapshot must not be served.
            let is_removed = !self.groups.is_empty() && !self.groups.contains_key(group);
            if *verdict == GroupVerdict::Invalid {
                self.withhold(group)
            } else if is_removed {
                UnknownGroup(format!(
                    "{directory} has no folder for this group, and {reason}"
                ))
                .into()
            } else {
                let error =
                    format!("{directory} has no resources for this group, because {reason}");
                Withheld(error).into()
            }
        })?;
        for (type_url, set) in resources.sets() {
            out.put_set(type_url, set.clone())?;
        }
        Ok(())
    }

    /// The error for a group with invalid files. Their endpoints and secrets can still pass into its present snapshot.
    fn withhold(&self, group: &String) -> BoxError {
        let scope = self.groups.contains_key(group).then(|| group.clone());
        let denied = self.denied.get(&scope);
        let reason = reason_of_denial(&self.directory, denied);
        let Some(denied) = denied else {
            return Withheld(reason).into();
        };
        let checks = Arc::clone(&self.checks);
        let find_invalid = move |mixed: &Snapshot| {
            invalid_resources(&mut Checker::new(Arc::clone(&checks)), mixed)
        };
        SourceDenial::new(reason, denied.clone(), find_invalid).into()
    }

    pub(super) fn with_secrets(&self) -> &BTreeSet<Scope> {
        &self.with_secrets
    }

    pub(super) fn offer_of_folder(&self, folder: &str) -> Option<&Offer> {
        self.groups.get(folder).or_else(|| self.reserve.get(folder))
    }

    fn warn_of_unmatched(&self, group: &str) {
        let name = cut_chars(group, 100).to_owned();
        let mut reported = lock(&self.unmatched);
        if self.groups.is_empty()
            || self.protected.has_vanished(group)
            || reported.len() >= MAX_UNMATCHED
            || !reported.insert(name.clone())
        {
            return;
        }
        drop(reported);
        let effect = match self.common {
            Ok(_) => "only the shared resources",
            Err(_) => "nothing",
        };
        let directory = self.directory.display();
        let folders = some_of(self.groups.keys(), self.groups.len());
        complain(format_args!(
            "{directory}: warning[no-folder]: the group {name:?} has no folder, so its nodes receive {effect}\n  hint: the folders are {folders}; --group-by chooses the field of a node that names its folder"
        ));
    }

    /// Whether the model needs no publication after `other`. Denied resources are not compared, so they always count as changed.
    pub(super) fn is_like(&self, other: &Self) -> bool {
        let is_same = |one: &Offer, other: &Offer| match (one, other) {
            (Ok(one), Ok(other)) => one.id() == other.id(),
            (one, other) => one.as_ref().err() == other.as_ref().err(),
        };
        let mut offers = self.groups.values().zip(other.groups.values());
        is_same(&self.common, &other.common)
            && self.denied.is_empty()
            && other.denied.is_empty()
            && self.groups.keys().eq(other.groups.keys())
            && self.reserve.keys().eq(other.reserve.keys())
            && self.with_secrets == other.with_secrets
            && self.protected.is_like(&other.protected)
            && offers.all(|(one, other)| is_same(one, other))
    }
}
