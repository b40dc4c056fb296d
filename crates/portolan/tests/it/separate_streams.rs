//! Without ADS, a listener can overtake its cluster. Envoy then NACKs it, and needs it again.

#![expect(clippy::unwrap_used, reason = "a test that cannot go on has failed")]

use std::net::SocketAddr;
use std::time::Duration;

use portolan::core::well_known::{CLUSTER, LISTENER};
use portolan::prelude::*;
use portolan_harness::{Delta, Sotw};
use tokio::time::{sleep, timeout};

const CDS: &str = "/envoy.service.cluster.v3.ClusterDiscoveryService/DeltaClusters";
const LDS: &str = "/envoy.service.listener.v3.ListenerDiscoveryService/StreamListeners";
const QUIET: Duration = Duration::from_secs(20);

fn translate(cluster: &&str, _: &String, out: &mut SnapshotBuilder) -> Result<(), BoxError> {
    let address = SocketAddr::from(([127, 0, 0, 1], 1));
    out.add(&build::static_cluster(*cluster, [address]))?
        .add(&build::tcp_listener("l", address, *cluster))?;
    Ok(())
}

async fn connect(plane: &ControlPlane<&'static str, String>, id: &str) -> (Delta, Sotw) {
    let node = build::node(id, "edge");
    let clusters = Delta::open_at(plane.xds().routes(), CDS, node.clone(), &[CLUSTER]).await;
    let mut clusters = clusters.unwrap().reading_ahead();
    clusters.accept().await.unwrap();
    let listeners = Sotw::open_at(plane.xds().routes(), LDS, node, &[LISTENER]).await;
    let mut listeners = listeners.unwrap().reading_ahead();
    listeners.accept().await.unwrap();
    (clusters, listeners)
}

#[tokio::test(start_paused = true)]
async fn a_listener_that_overtook_its_cluster_is_re_sent_once_in_either_order_of_the_answers() {
    for nacks_first in [true, false] {
        let plane = ControlPlane::builder(NodeCluster::default(), translate).start();
        plane.publish("old").await.unwrap();
        let (mut clusters, mut listeners) = connect(&plane, "proxy").await;
        let (mut other_clusters, _other_listeners) = connect(&plane, "other").await;
        sleep(QUIET).await;
        plane.publish("new").await.unwrap();

        let nacked = listeners.next().await.unwrap();
        if nacks_first {
            listeners.nack(&nacked, "unknown cluster");
        }
        other_clusters.accept().await.unwrap();
        assert!(timeout(QUIET, listeners.next()).await.is_err());
        clusters.accept().await.unwrap();
        if !nacks_first {
            sleep(QUIET).await;
            listeners.nack(&nacked, "unknown cluster");
        }

        let resent = listeners.next().await.unwrap();
        assert_eq!(resent.resources, nacked.resources);
        listeners.nack(&resent, "another error");
        assert!(timeout(QUIET, listeners.next()).await.is_err());
    }
}
