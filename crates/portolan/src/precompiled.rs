//! Compiles the generic code of a control plane in this crate, so that the debug build of a program does not repeat that work.
//!
//! The cache, the publish loop and the tracker are generic over the key of a group, which is a `String` in most programs. Without
//! optimization, rustc reuses each instance of a generic function that a dependency already has. A program then compiles only the
//! code that depends on its own model. An optimized build reuses no instances, so it does not have this module.

use std::hint::black_box;

use portolan_core::SnapshotBuilder;
use portolan_core::node_hash::NodeCluster;
use portolan_translator::BoxError;

use crate::ControlPlane;
use crate::tracked::Tables;

/// rustc compiles each function that a static refers to. The linker then removes the code that the program does not use.
#[allow(dead_code, reason = "only compiled")]
static CONTROL_PLANE: fn() = use_a_control_plane;

/// Makes the calls of a usual program. This function never runs.
fn use_a_control_plane() {
    let translate = |_: &Tables, _: &String, _: &mut SnapshotBuilder| Ok::<(), BoxError>(());
    let plane = ControlPlane::builder(NodeCluster::default(), translate).start();
    #[cfg(feature = "admin")]
    drop(plane.admin());
    // The body of a future is only compiled if something can poll it, such as this trait object.
    let publication: &dyn Future<Output = _> = &plane.publish(Tables::default());
    black_box(publication);
}
