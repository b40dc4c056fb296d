//! Removes the configurations that version 0.1.4 has stored without some of their resources.
//!
//! The only listener of `v1` has an inline key, so the store keeps just the name and the version of the listener. Version 0.1.4
//! restored such a type as an empty one, and then wrote `v1` again without any listener. A rollback to this `v1` would close the port.
//! The id of `v1` still covers the listener, so the id shows the damage:
//!
//! | a restored configuration | counts as |
//! |---|---|
//! | fits its id | intact |
//! | lacks omitted resources, which no other configuration has | intact for now, because the id cannot be computed. A later model can have them |
//! | has an empty type, and does not fit its id | *lost* |
//!
//! A lost configuration leaves the archive. The group then acts as with any configuration that the replica lacks: a rollback to it is
//! refused, and running nodes keep what they have.

use std::collections::BTreeSet;

use super::state::Archive;
use crate::configuration::stored_ids::fits_id;
use crate::configuration::{Config, ConfigId, has_no_names};

impl Archive {
    /// Removes the lost configurations from an archive that was just read from the disk, and returns their ids.
    pub(crate) fn remove_lost_at_start(&mut self, max_history: usize) -> BTreeSet<ConfigId> {
        let mut lost = self.remove_lost();
        if !self.model().is_some_and(|model| self.is_lost(model)) {
            return lost;
        }
        lost.extend(self.history.pop().map(|model| model.id));
        // An older configuration must not take the place of the model. So the history only returns after the next model.
        self.earlier = Some((Box::new(self.clone()), max_history));
        self.clear_history();
        lost
    }

    /// Removes the lost configurations except for the model, and returns their ids.
    pub(crate) fn remove_lost(&mut self) -> BTreeSet<ConfigId> {
        let mut lost = BTreeSet::new();
        let earlier_models = self.history.len().saturating_sub(1);
        for position in (0..earlier_models).rev() {
            if self.is_lost(&self.history[position]) {
                lost.insert(self.history.remove(position).id);
            }
        }
        for position in (0..self.copies.len()).rev() {
            if self.is_lost(&self.copies[position]) {
                lost.insert(self.copies.remove(position).id);
            }
        }
        lost
    }

    /// Whether a store has left out resources of some configuration. Only such a configuration can prove to be lost later.
    pub(super) fn has_pending_names(&self) -> bool {
        self.decoded_snapshots()
            .any(|snapshot| self.types.has_pending(snapshot))
    }

    fn is_lost(&self, config: &Config) -> bool {
        if config.snapshot.if_decoded().is_none() {
            // The release that wrote it has done this check.
            return false;
        }
        let snapshot = self.fill(config);
        if fits_id(&snapshot, config.id) || self.types.has_pending(&snapshot) {
            return false;
        }
        let mut sets = self.types.iter().filter_map(|url| snapshot.set(url));
        sets.any(has_no_names)
    }
}
