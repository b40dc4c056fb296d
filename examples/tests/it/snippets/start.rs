use std::net::SocketAddr;
use std::time::Duration;

use portolan::prelude::*;
use portolan::translator::{Follower, ModelSource};
use tokio::time::sleep;

/// Keep the `Follower` for as long as you serve.
async fn start<M: Send + Sync + 'static>(
    plane: &ControlPlane<M, String>,
    source: impl ModelSource<Model = M>,
    address: SocketAddr,
) -> std::io::Result<(Follower, Incoming)> {
    let group = "edge".to_owned();
    plane.publisher().serve_group(&group);
    let follower = plane.publisher().follow("services", source);
    while plane.snapshots().get(&group).is_none() {
        sleep(Duration::from_millis(100)).await;
    }
    Ok((follower, Incoming::bind(address)?))
}
