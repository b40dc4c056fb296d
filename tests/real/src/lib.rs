//! The parts of tests that need a whole control plane. The items of `portolan-harness` are available here too.

mod built;
mod control_plane;
mod peer;
mod recorder;
mod scope;

pub use built::Built;
pub use control_plane::TestControlPlane;
pub use peer::Peer;
pub use portolan_harness::*;
pub use recorder::{Recorded, Recorder};
pub use scope::{scope, scoped_routes};
