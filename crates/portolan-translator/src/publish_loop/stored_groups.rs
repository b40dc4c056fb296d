//! Decides what a translator error means for a snapshot that the cache stored before a restart.
//!
//! The error may mean that the tenant was removed while the process was down, or only that the model is incomplete. A program that
//! registers a group states that the group exists.

use portolan_core::GroupKey;

use super::Running;

impl<M: Send + Sync + 'static, G: GroupKey> Running<M, G> {
    pub(super) fn translator_failed(&mut self, group: &G) {
        if self.parts.config.source_keeps_last_good {
            self.call_cache(|cache| cache.translation_failed(group));
        } else if self.parts.groups.is_registered(group) {
            self.failing_registered.insert(group.clone());
            self.call_cache(|cache| cache.keep_stored(group));
        } else {
            self.call_cache(|cache| cache.suspend_stored(group));
        }
    }

    /// Stops serving a stored snapshot that only the group's registration has protected from a translator error.
    pub(super) fn suspend_if_released(&mut self, group: &G) {
        if self.failing_registered.contains(group) && !self.parts.groups.is_registered(group) {
            self.failing_registered.remove(group);
            self.call_cache(|cache| cache.suspend_stored(group));
        }
    }
}
