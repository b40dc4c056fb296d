//! The part of a group's state that survives a restart.

mod codec;
mod secrets;
mod state;

pub(crate) use self::codec::{Encoder, decode};
pub(crate) use self::secrets::Secrets;
pub(crate) use self::state::Archive;
