//! Joins the encoded chunks of a set that many streams send. Each piece of a response passes through the transport by itself, and
//! ends with an HTTP/2 frame that is not full.

use std::sync::{Mutex, MutexGuard, PoisonError};

use bytes::Bytes;

use crate::EntryForm;

/// The length of a piece. It is a multiple of the default size of a frame, and short enough to show a slow client's progress.
const PIECE: usize = 128 * 1024;

/// The longest response that is joined. The copy occupies a worker thread, and needs as much memory as the encoded chunks.
pub(super) const MAX_JOINED: usize = 16 * PIECE;

/// The encoded entries of a whole set in one buffer, for each form that was sent.
#[derive(Debug, Default)]
pub(super) struct Joined(Mutex<State>);

#[derive(Debug, Default)]
struct State {
    forms: Vec<(EntryForm, Vec<Bytes>)>,
    /// A stream that still sends a replaced set must not store a copy again.
    is_released: bool,
}

impl Joined {
    /// The stored pieces. The first call joins the result of `parts`. After [`release`](Self::release), this returns `parts()`.
    pub(super) fn pieces(&self, form: EntryForm, parts: impl FnOnce() -> Vec<Bytes>) -> Vec<Bytes> {
        let mut state = self.state();
        if let Some((_, pieces)) = state.forms.iter().find(|(of, _)| *of == form) {
            return pieces.clone();
        }
        if state.is_released {
            return parts();
        }
        let bytes = Bytes::from(parts().concat());
        let pieces = Vec::from_iter(bytes.chunks(PIECE).map(|piece| bytes.slice_ref(piece)));
        state.forms.push((form, pieces.clone()));
        pieces
    }

    pub(super) fn release(&self) {
        let mut state = self.state();
        state.forms.clear();
        state.is_released = true;
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
