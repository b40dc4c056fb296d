//! Shared rollouts in a mesh with a group for each node, on two replicas. Twenty nodes are Envoys under load, and the others are
//! streams that ACK everything. The endpoints of all nodes change all the time.

mod nodes;
mod replicas;

use std::path::Path;
use std::time::{Duration, Instant};

use portolan::steering::{HoldCause, Revision};
use portolan_tests::{Backend, TestError, eventually};
use tokio::sync::watch;
use tokio::time::sleep;

use self::nodes::{CANARIES, Nodes};
use self::replicas::{Fault, Replicas};

const TIMEOUT: Duration = Duration::from_mins(3);
/// The time between the arrival of endpoints on the last node and their next change.
const PAUSE: Duration = Duration::from_secs(3);

pub(crate) async fn run(envoy: &Path, groups: usize) -> Result<(), TestError> {
    let upstreams = [Backend::start("one").await?, Backend::start("two").await?];
    let replicas = Replicas::start(upstreams[0].address()).await?;
    let nodes = Nodes::start(envoy, &replicas, groups).await?;
    println!(
        "{groups} groups have the first model; {} writes",
        replicas.writes().await?
    );
    let (stop, stopped) = watch::channel(false);
    let changes = async {
        changes(&replicas, &nodes).await?;
        stop.send_replace(true);
        Ok(())
    };
    let moves = move_endpoints(&replicas, &nodes, &upstreams, stopped);
    if let Err(error) = tokio::try_join!(changes, moves) {
        replicas.print_rollouts()?;
        return Err(error);
    }
    nodes.expect_no_loss().await
}

async fn changes(replicas: &Replicas, nodes: &Nodes) -> Result<(), TestError> {
    for (release, fault, verdict) in [
        (2, Fault::Invalid, "nodes NACKed"),
        (3, Fault::DeadCluster, "requests of the canaries failed"),
        (4, Fault::DirectResponse, "upstream requests"),
    ] {
        let (began, writes) = (Instant::now(), replicas.writes().await?);
        replicas.publish(release, fault).await?;
        let failed =
            || async { replicas.all_report(|it| it.cause == HoldCause::Rollback, release) };
        let reason = eventually("the verdict in all groups", TIMEOUT, failed).await?;
        if !reason.contains("failed in step 1") || !reason.contains(verdict) {
            return Err(format!("{fault:?} has the wrong verdict: {reason}").into());
        }
        nodes.have_release(1).await?;
        nodes.expect_only_canaries_saw(release).await?;
        let writes = replicas.writes().await? - writes;
        println!(
            "{fault:?}: reached only {CANARIES} Envoys; {:.1?}, {writes} writes; {reason}",
            began.elapsed()
        );
    }

    let (began, writes) = (Instant::now(), replicas.writes().await?);
    replicas.publish(5, Fault::None).await?;
    nodes.have_release(5).await?;
    eventually("the end of the rollout", TIMEOUT, || async {
        replicas.are_idle()
    })
    .await?;
    let writes = replicas.writes().await? - writes;
    println!(
        "a valid change: reached all nodes; {:.1?}, {writes} writes",
        began.elapsed()
    );

    let (began, writes) = (Instant::now(), replicas.writes().await?);
    let to = Revision::Label("release-1".to_owned());
    replicas.steering(0)?.rollback_fleet(to).await?;
    nodes.have_release(1).await?;
    let writes = replicas.writes().await? - writes;
    println!(
        "a rollback of the fleet: reached all nodes; {:.1?}, {writes} writes",
        began.elapsed()
    );
    Ok(())
}

async fn move_endpoints(
    replicas: &Replicas,
    nodes: &Nodes,
    upstreams: &[Backend; 2],
    stopped: watch::Receiver<bool>,
) -> Result<(), TestError> {
    let mut delays = Vec::new();
    while !*stopped.borrow() {
        let (upstream, began) = (&upstreams[(delays.len() + 1) % 2], Instant::now());
        replicas.move_endpoints(upstream.address()).await?;
        nodes.have_endpoint(upstream.address()).await?;
        delays.push(began.elapsed());
        sleep(PAUSE).await;
    }
    delays.sort();
    println!(
        "{} changes of endpoints reached all nodes; median {:.1?}, slowest {:.1?}",
        delays.len(),
        delays[delays.len() / 2],
        delays[delays.len() - 1]
    );
    Ok(())
}
