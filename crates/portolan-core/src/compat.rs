//! Former names, for programs from before the first release.

use crate::{SnapshotBuilder, StreamError, StreamErrorKind, TypeUrl};

#[doc(hidden)]
#[deprecated(note = "use `StreamError`")]
pub type Refusal = StreamError;

#[doc(hidden)]
#[deprecated(note = "use `StreamErrorKind`")]
pub type RefusalKind = StreamErrorKind;

impl SnapshotBuilder {
    #[doc(hidden)]
    #[deprecated(note = "use `cover_only`")]
    pub fn only(&mut self, types: impl IntoIterator<Item = TypeUrl>) -> &mut Self {
        self.cover_only(types)
    }
}
