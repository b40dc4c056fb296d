//! The sets that streams have sent. A SotW client reconnects with the version of such a set, which no configuration need have.

use portolan_core::{ResourceSet, Snapshot, TypeUrl};

use super::Archive;
use crate::configuration::on_demand::OnDemand;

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
            // A second entry for a set that is not decoded yet only displaces the oldest one.
            let is_equal = |known: &ResourceSet| known.same_content(set);
            if self
                .sent(url)
                .filter_map(OnDemand::if_decoded)
                .any(is_equal)
            {
                continue;
            }
            if self.sent(url).count() >= MAX_SENT
                && let Some(oldest) = self.sent.iter().position(|(sent, _)| sent == url)
            {
                self.sent.remove(oldest);
            }
            self.sent.push((url.clone(), set.clone().into()));
            // The write that removes a configuration from the history has this entry.
            let mut in_history = self
                .history
                .iter()
                .rev()
                .filter_map(|config| config.snapshot.if_decoded()?.set(url));
            needs_write |= !in_history.any(is_equal);
        }
        needs_write
    }

    /// The sets of a type that a reconnecting client may have, the most likely one first. The iterator decodes them as it advances.
    pub(crate) fn sets(&self, url: &TypeUrl) -> impl Iterator<Item = &ResourceSet> {
        let configs = self.configs().filter(move |_| self.types.contains(url));
        let published = configs.filter_map(move |config| config.snapshot.set(url));
        self.sent(url).map(|set| &**set).chain(published)
    }

    fn sent(&self, url: &TypeUrl) -> impl Iterator<Item = &OnDemand<ResourceSet>> {
        self.sent
            .iter()
            .rev()
            .filter(move |(sent, _)| sent == url)
            .map(|(_, set)| set)
    }
}
