use std::sync::atomic::{AtomicU8, Ordering};

/// The position of a message in the table of checks, found by name on first use.
#[derive(Debug)]
pub(in crate::schema) struct Slot(AtomicU8);

impl Slot {
    const UNKNOWN: u8 = u8::MAX;
    const NONE: u8 = u8::MAX - 1;

    pub(in crate::schema) const fn new() -> Self {
        Self(AtomicU8::new(Self::UNKNOWN))
    }

    #[inline]
    pub(super) fn get(&self, find: impl FnOnce() -> Option<usize>) -> Option<usize> {
        match self.0.load(Ordering::Relaxed) {
            Self::NONE => None,
            Self::UNKNOWN => self.fill(find),
            at => Some(usize::from(at)),
        }
    }

    #[cold]
    fn fill(&self, find: impl FnOnce() -> Option<usize>) -> Option<usize> {
        let at = find();
        let slot = at
            .and_then(|at| u8::try_from(at).ok())
            .unwrap_or(Self::NONE);
        self.0.store(slot, Ordering::Relaxed);
        at
    }
}
