//! The JSON of the routes, which `docs/reference/http-api.md` describes. The routes write these types, and other replicas and the
//! command `portolan` read them. A field that an earlier release lacks has a default.

#![expect(
    clippy::exhaustive_structs,
    clippy::exhaustive_enums,
    reason = "only crates of the same version use these types"
)]

mod changes;
mod difference;
mod fleet;

pub use self::changes::*;
pub use self::difference::*;
pub use self::fleet::*;
