//! The same changes behind another control plane, for comparison.

use std::path::Path;
use std::time::Duration;

use portolan::core::Snapshot;
use portolan_tests::{Backend, Peer, TestError};

use crate::client::Program;
use crate::relay::Relay;
use crate::scenario::{AWAY, Change, fill, finish, start};

/// Returns the number of calls. It is an error if one failed.
pub(crate) async fn run(
    peer: &Path,
    program: &Program,
    latency: Duration,
    change: Change,
) -> Result<usize, TestError> {
    let (one, two) = (Backend::start("one").await?, Backend::start("two").await?);
    let (before, after) = (snapshot("a", &one)?, snapshot("b", &two)?);
    let mut peer = Peer::start(peer, program.name).await?;
    let relay = Relay::start(peer.address(), latency).await?;
    peer.publish(&before).await?;
    let client = start(program, &relay).await?;
    match change {
        Change::Move => peer.publish(&after).await?,
        Change::Restart => {
            peer.stop().await?;
            tokio::time::sleep(AWAY).await;
            peer.resume(&after).await?;
        }
    }
    finish(client, &relay, change).await
}

fn snapshot(cluster: &str, backend: &Backend) -> Result<Snapshot, TestError> {
    let mut builder = Snapshot::builder();
    fill(&mut builder, cluster, backend)?;
    Ok(builder.build())
}
