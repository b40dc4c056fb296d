//! The lag at which a replica without its source stops accepting clients.

use std::convert::Infallible;
use std::future::pending;
use std::time::Duration;

use portolan::prelude::*;
use portolan::translator::{Feed, ModelSource};
use portolan_adapter_examples::local::EtcdCluster;
use portolan_etcd::{Etcd, Membership};
use portolan_harness::Delta;
use portolan_replicas::{Balancer, Replica};
use tokio::net::TcpListener;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

use crate::{PATIENCE, TestResult};

const POLL: Duration = Duration::from_millis(100);

struct Source {
    is_reachable: watch::Receiver<bool>,
}

impl ModelSource for Source {
    type Model = ();

    async fn watch(&mut self, feed: &mut Feed<()>) -> Result<Infallible, BoxError> {
        while *self.is_reachable.borrow() {
            feed.update(|| Ok::<_, Infallible>(())).await;
            sleep(POLL).await;
        }
        Err("the source is unreachable".into())
    }
}

struct Member {
    xds: XdsServer,
    has_source: watch::Sender<bool>,
}

impl Member {
    /// Returns once the replica accepts clients.
    async fn start(etcd: &Etcd, max_lag: Option<Duration>) -> TestResult<Self> {
        let translate = |(): &(), _: &String, _: &mut SnapshotBuilder| Ok::<_, Infallible>(());
        let plane = ControlPlane::builder(NodeId::default(), translate).start();
        let (has_source, is_reachable) = watch::channel(true);
        let source = plane.publisher().follow("model", Source { is_reachable });

        let incoming = Incoming::bind("127.0.0.1:0")?;
        let own = Replica::new("127.0.0.1", incoming.local_addr()?.port());
        let reports = TcpListener::bind("127.0.0.1:0").await?;
        let mut membership = Membership::new(etcd, "/replicas/", &own, reports)?;
        if let Some(max_lag) = max_lag {
            membership = membership.with_max_lag(max_lag);
        }

        let xds = plane.xds().clone();
        xds.set_ready(false);
        tokio::spawn(async move {
            let balancer = Balancer::new(plane.xds(), incoming.connections());
            membership
                .run(
                    plane.xds(),
                    plane.publisher(),
                    &source,
                    balancer,
                    pending::<()>(),
                )
                .await;
        });
        let member = Self { xds, has_source };
        while !member.accepts_clients().await {
            sleep(POLL).await;
        }
        Ok(member)
    }

    async fn accepts_clients(&self) -> bool {
        Delta::open(self.xds.ads(), "n", &[]).await.is_ok()
    }

    async fn hands_over(&self) {
        while self.accepts_clients().await {
            sleep(POLL).await;
        }
    }
}

#[tokio::test]
async fn a_replica_with_a_high_max_lag_stays_ready_when_one_with_the_default_hands_over()
-> TestResult {
    let cluster = EtcdCluster::start(1).await?;
    let etcd = Etcd::new(cluster.urls());
    let start = async {
        tokio::try_join!(
            Member::start(&etcd, None),
            Member::start(&etcd, None),
            Member::start(&etcd, Some(Duration::from_secs(3600))),
        )
    };
    let (_current, with_default, patient) = timeout(PATIENCE, start).await??;

    // Replicas decide once per second. With equal settings, the replica that loses its source first would hand over first.
    patient.has_source.send(false)?;
    sleep(Duration::from_secs(2)).await;
    with_default.has_source.send(false)?;

    timeout(PATIENCE, with_default.hands_over()).await?;
    assert!(patient.accepts_clients().await);
    Ok(())
}
