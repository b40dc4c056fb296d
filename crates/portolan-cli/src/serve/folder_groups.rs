//! Follows each folder as a group, also without nodes, and forgets the groups of vanished folders that no node uses.
//!
//! A standby replica has no nodes. It still needs the history of each folder, or it could not take a rollback before a failover.
//! It also cannot tell whether the nodes of another replica use a vanished folder. Such a folder therefore stays *in reserve* for a
//! while: its group keeps its resources and its history, and nothing is denied. With its first node, it is a vanished folder in use.
//!
//! With etcd, a group without a folder can have all its nodes on other replicas. This replica finds the group by its record, and
//! follows it too, so that a command has the present files here.

use std::collections::{BTreeSet, VecDeque};
use std::time::{Duration, Instant};

use portolan::ControlPlane;
use portolan::core::Snapshot;
use portolan::steering::Steering;
use portolan::translator::Publisher;

use super::protection::Protected;
use super::resources::Resources;
use crate::folders::Folders;

/// The number of folders in reserve. Those that vanished first leave first.
const MAX_RESERVE: usize = 64;
/// Equals `RETENTION` in `portolan-steering`, the time for which a group keeps its history after its last node.
const RESERVE_TIME: Duration = Duration::from_hours(24);

pub(super) struct FolderGroups {
    publisher: Publisher<Resources, String>,
    /// Without steering, a group has no history, so only its nodes are a reason to translate it.
    steering: Option<Steering>,
    /// The folders that exist, and the vanished ones that are still in use or in reserve.
    known: BTreeSet<String>,
    /// The folders passed to `serve_group`, which the publish loop translates even without nodes. Only these can enter the reserve.
    registered: BTreeSet<String>,
    /// The groups without a folder that are registered because of their records.
    recorded: BTreeSet<String>,
    /// The folders in reserve and when they vanished, oldest first. They stay registered.
    reserve: VecDeque<(String, Instant)>,
    /// Without the deletion guard, a node must not get the resources of a vanished folder.
    is_guarded: bool,
}

impl FolderGroups {
    pub(super) fn new(plane: &ControlPlane<Resources, String>, is_guarded: bool) -> Self {
        Self {
            publisher: plane.publisher().clone(),
            steering: plane.steering().cloned(),
            known: BTreeSet::new(),
            registered: BTreeSet::new(),
            recorded: BTreeSet::new(),
            reserve: VecDeque::new(),
            is_guarded,
        }
    }

    /// Whether a folder exists, is in reserve, or has vanished while a node has used it within the retention of the history.
    pub(super) fn is_known(&self, folder: &str) -> bool {
        self.known.contains(folder)
    }

    pub(super) fn in_reserve(&self) -> impl Iterator<Item = &String> {
        self.reserve.iter().map(|(name, _)| name)
    }

    pub(super) fn is_in_reserve(&self, folder: &str) -> bool {
        self.in_reserve().any(|name| name == folder)
    }

    /// Returns whether a folder was forgotten or has left the reserve. Call it before the publication without these folders, or else
    /// the deletion guard denies this publication for groups that no node uses.
    pub(super) fn forget_unused(&mut self, folders: &Folders, protected: &Protected) -> bool {
        let existing: BTreeSet<&str> = folders.groups().filter_map(|(name, _)| name).collect();
        // After a restart, only the store knows a vanished folder.
        let stored = protected.folders().map(String::as_str);
        for name in existing.iter().copied().chain(stored) {
            if !self.known.contains(name) {
                self.known.insert(name.to_owned());
            }
        }
        let has_left_reserve = self.update_reserve(&existing);
        let mut unused = Vec::new();
        for name in &self.known {
            if existing.contains(name.as_str()) || self.is_in_reserve(name) {
                continue;
            }
            if self.registered.remove(name) {
                self.publisher.release_group(name);
            }
            if !self.is_in_use(name) {
                unused.push(name.clone());
            }
        }
        for name in &unused {
            self.known.remove(name);
            self.publisher.forget_group(name);
        }
        has_left_reserve || !unused.is_empty()
    }

    /// Returns whether a folder has left the reserve.
    fn update_reserve(&mut self, existing: &BTreeSet<&str>) -> bool {
        if !self.is_guarded {
            return false;
        }
        let mut reserve = self.reserve.clone();
        for name in &self.registered {
            if !existing.contains(name.as_str()) && !self.is_in_reserve(name) {
                reserve.push_back((name.clone(), Instant::now()));
            }
        }
        reserve.retain(|(name, since)| {
            !existing.contains(name.as_str())
                && !self.is_in_use(name)
                && since.elapsed() < RESERVE_TIME
        });
        reserve.drain(..reserve.len().saturating_sub(MAX_RESERVE));
        let has_left = self.reserve.iter().any(|entry| !reserve.contains(entry));
        self.reserve = reserve;
        has_left
    }

    /// Registers the folders that have resources. Call it after their publication, or else their history starts without them.
    pub(super) fn register<'a>(&mut self, with_resources: impl Iterator<Item = &'a String>) {
        if self.steering.is_none() {
            return;
        }
        let next: BTreeSet<String> = with_resources.cloned().collect();
        for name in self.registered.difference(&next) {
            self.publisher.release_group(name);
        }
        for name in next.difference(&self.registered) {
            self.publisher.serve_group(name);
        }
        self.registered = next;
    }

    /// Registers the groups that have a record and no folder. Such a group gets the `shared` files.
    pub(super) fn follow_records(&mut self, shared: &Snapshot) {
        let Some(steering) = &self.steering else {
            return;
        };
        let Some(groups) = steering.recorded_groups(steering.config_id(shared)) else {
            return;
        };
        let mut next = BTreeSet::new();
        for group in groups {
            // The group may have a folder that this replica has not got yet. The shared files alone would then be a new model for it.
            let gets_shared_files = group.has_had_model
                || self.recorded.contains(&group.name)
                || steering.was_used_recently(&group.name);
            if gets_shared_files && !self.is_known(&group.name) {
                next.insert(group.name);
            }
        }
        for name in self.recorded.difference(&next) {
            if !self.registered.contains(name) {
                self.publisher.release_group(name);
            }
        }
        for name in next.difference(&self.recorded) {
            self.publisher.serve_group(name);
        }
        self.recorded = next;
    }

    fn is_in_use(&self, group: &String) -> bool {
        match &self.steering {
            Some(steering) => steering.was_used_recently(group),
            // The publish loop has a group for as long as it has nodes, or a snapshot that the guard protects.
            None => self.publisher.last_report(group).is_some(),
        }
    }
}
