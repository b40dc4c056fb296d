//! The parts of a group's past that only the fleet page reads.

use portolan_core::Snapshot;

use super::Steering;
use crate::archive::PastUpdate;
use crate::configuration::ConfigId;

impl Steering {
    /// The names of the groups with a snapshot, also of those that remain without nodes.
    #[doc(hidden)]
    #[must_use]
    pub fn group_names(&self) -> Vec<String> {
        let drivers = self.groups.all().into_iter();
        let drivers = drivers.filter(|driver| driver.group().archive.model().is_some());
        drivers.map(|driver| driver.name.clone()).collect()
    }

    /// The changes of the types that are no part of a configuration, oldest first.
    #[doc(hidden)]
    #[must_use]
    pub fn updates(&self, group: &str) -> Vec<PastUpdate> {
        let driver = self.groups.get(group);
        driver.map_or_else(Vec::new, |driver| driver.group().archive.updates.0.clone())
    }

    /// A configuration as the nodes would get it now, if a quarantine withholds parts of it from all of them.
    #[doc(hidden)]
    #[must_use]
    pub fn without_quarantined(&self, group: &str, id: ConfigId) -> Option<Snapshot> {
        self.groups.get(group)?.group().without_quarantined(id)
    }
}
