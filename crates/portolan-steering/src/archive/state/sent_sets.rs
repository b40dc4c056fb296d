//! The sets that streams have sent. A SotW client reconnects with the version of such a set, which no configuration need have.

use portolan_core::{ResourceSet, Snapshot, TypeUrl};

use super::Archive;

/// The number of sent sets of each type.
const MAX_SENT: usize = 16;

impl Archive {
    /// Notes the sets of the requested types. Returns whether one of them needs a write, because a restart could not find it otherwise.
    pub(crate) fn add_sent(
        &mut self,
        snapshot: &Snapshot,
        is_requested: impl Fn(&TypeUrl) -> bool,
    ) -> bool {
        let mut needs_write = false;
        for (url, set) in snapshot.sets() {
            if !self.types.contains(url) || !is_requested(url) || set.has_pending() {
                continue;
            }
            if self.sent(url).any(|sent| sent.same_content(set)) {
                continue;
            }
            if self.sent(url).count() >= MAX_SENT
                && let Some(oldest) = self.sent.iter().position(|(sent, _)| sent == url)
            {
                self.sent.remove(oldest);
            }
            self.sent.push((url.clone(), set.clone()));
            // The write that removes a configuration from the history has this entry.
            let mut in_history = self
                .history
                .iter()
                .rev()
                .filter_map(|config| config.snapshot.set(url));
            needs_write |= !in_history.any(|stored| stored.same_content(set));
        }
        needs_write
    }

    /// The sets of a type that a reconnecting client may have.
    pub(crate) fn sets(&self, url: &TypeUrl) -> Vec<ResourceSet> {
        let configs = self.configs().filter(|_| self.types.contains(url));
        let published = configs.filter_map(|config| config.snapshot.set(url));
        self.sent(url).chain(published).cloned().collect()
    }

    fn sent(&self, url: &TypeUrl) -> impl Iterator<Item = &ResourceSet> {
        self.sent
            .iter()
            .rev()
            .filter(move |(sent, _)| sent == url)
            .map(|(_, set)| set)
    }
}
