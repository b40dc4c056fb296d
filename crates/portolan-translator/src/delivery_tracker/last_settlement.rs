//! The newest publication that a stream has settled on.
//!
//! Say a stream settles on publication 4, and 5 and 6 change only clusters to which it does not subscribe. The cache does not wake
//! the stream for these, so no further settlement arrives. The tracker reads from the cache that 4 is as good as 6 for this stream.

use std::sync::Arc;

use portolan_core::internal::IdleProgress;
use portolan_core::{Generation, Settlement};

use super::wait::outcome::Rejection;

#[derive(Debug, Default)]
pub(crate) struct LastSettlement {
    /// The last settlement that the stream has reported.
    last: Option<Settlement>,
    /// The NACKs because of which it is rejecting, as far as they are known. Later turns omit a NACK whose correction is in flight.
    pub(crate) rejections: Box<[Rejection]>,
    /// The cache's entry of the stream. `None` if the cache wakes the stream for each publication.
    pub(crate) cache_entry: Option<Arc<dyn IdleProgress>>,
}

impl LastSettlement {
    pub(crate) fn set(&mut self, settlement: Settlement, rejections: Vec<Rejection>) {
        self.last = Some(settlement);
        self.rejections = rejections.into();
    }

    /// Whether the client rejected a resource at its last settlement.
    pub(crate) fn is_rejecting(&self) -> bool {
        self.last.is_some_and(Settlement::is_rejecting)
    }

    /// The settlement on `target` or a newer publication. An older one counts if nothing has affected the stream since.
    pub(crate) fn on(&self, target: Generation) -> Option<Settlement> {
        let last = self.last?;
        if last.generation() >= target {
            return Some(last);
        }
        if self.unaffected_through()? < target {
            return None;
        }
        Some(Settlement::new(target, last.is_rejecting()))
    }

    /// The newest publication up to which nothing has affected the stream since its settlement.
    fn unaffected_through(&self) -> Option<Generation> {
        let (settled_in_cache, extended) = self.cache_entry.as_ref()?.settled()?;
        if settled_in_cache != self.last?.generation() {
            // The tracker gets no settlement while steering withholds the model from the stream. The publications after such a
            // settlement do not count either.
            return None;
        }
        Some(extended.generation())
    }

    /// Extends the last settlement by the publications that did not affect the closed stream, and frees the reference to the cache.
    pub(crate) fn close(&mut self) {
        if let Some(last) = self.last
            && let Some(unaffected_through) = self.unaffected_through()
        {
            let generation = unaffected_through.max(last.generation());
            self.last = Some(Settlement::new(generation, last.is_rejecting()));
        }
        self.cache_entry = None;
    }
}
