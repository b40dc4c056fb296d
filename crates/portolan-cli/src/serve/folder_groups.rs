//! Follows each folder as a group, also without nodes, and forgets the groups of vanished folders that no node uses.
//!
//! A standby replica has no nodes. It still needs the history of each folder, or it could not take a rollback before a failover.

use std::collections::BTreeSet;

use portolan::ControlPlane;
use portolan::steering::Steering;
use portolan::translator::Publisher;

use super::directory::Resources;
use super::protection::Protected;
use crate::folders::Folders;

pub(super) struct FolderGroups {
    publisher: Publisher<Resources, String>,
    /// Without steering, a group has no history, so only its nodes are a reason to translate it.
    steering: Option<Steering>,
    /// The folders that exist, and the vanished ones that are still in use.
    known: BTreeSet<String>,
    registered: BTreeSet<String>,
}

impl FolderGroups {
    pub(super) fn new(plane: &ControlPlane<Resources, String>) -> Self {
        Self {
            publisher: plane.publisher().clone(),
            steering: plane.steering().cloned(),
            known: BTreeSet::new(),
            registered: BTreeSet::new(),
        }
    }

    /// Whether a folder exists, or has vanished while a node has used it within the retention of the history.
    pub(super) fn is_known(&self, folder: &str) -> bool {
        self.known.contains(folder)
    }

    /// Returns whether it has forgotten a folder. Call it before the publication without these folders, or else the deletion guard
    /// denies this publication for groups that no node uses.
    pub(super) fn forget_unused(&mut self, folders: &Folders, protected: &Protected) -> bool {
        let existing: BTreeSet<&str> = folders.groups().filter_map(|(name, _)| name).collect();
        // After a restart, only the store knows a vanished folder.
        let stored = protected.folders().map(String::as_str);
        for name in existing.iter().copied().chain(stored) {
            if !self.known.contains(name) {
                self.known.insert(name.to_owned());
            }
        }
        let mut unused = Vec::new();
        for name in &self.known {
            if existing.contains(name.as_str()) {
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
        !unused.is_empty()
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

    fn is_in_use(&self, group: &String) -> bool {
        match &self.steering {
            Some(steering) => steering.was_used_recently(group),
            // The publish loop has a group for as long as it has nodes, or a snapshot that the guard protects.
            None => self.publisher.last_report(group).is_some(),
        }
    }
}
