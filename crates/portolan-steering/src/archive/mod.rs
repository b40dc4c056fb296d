//! The part of a group's state that survives a restart.

mod clock_steps;
mod codec;
mod secrets;
mod state;
mod timeline;
mod updates;

pub(crate) use self::codec::{Encoder, decode};
#[cfg(feature = "disk")]
pub(crate) use self::codec::{RestoredResources, decode_among};
pub(crate) use self::secrets::Secrets;
pub(crate) use self::state::{Archive, Circumstances};
pub(crate) use self::timeline::Period;

/// Whether a resource contains a secret itself, and not only a reference to one.
pub(crate) fn has_inline_secret(resource: &portolan_core::Resource) -> bool {
    secrets::has_inline_secret(resource)
}
pub use self::updates::PastUpdate;
