use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use portolan::resources::build;
use portolan::translator::BoxError;
use portolan::types::envoy::config::core::v3::Node;
use portolan_harness::{Delta, connect};
use portolan_replicas::{Replica, rank};
use tokio::task::JoinSet;
use tokio::time::sleep;

use super::{Holdings, until};

/// A delta client that subscribes and resumes like Envoy, on a connection of its own.
#[derive(Debug)]
pub struct SimulatedNode {
    holdings: Arc<Mutex<Holdings>>,
    _task: JoinSet<()>,
}

impl SimulatedNode {
    /// Connects to the first replica in the order of its group that accepts the stream, and again after each error.
    pub fn start(id: &str, group: &str, replicas: &[Replica]) -> Self {
        let node = build::node(id, group);
        let replicas: Vec<_> = rank(replicas, group).into_iter().cloned().collect();
        let holdings = Arc::default();
        let shared = Arc::clone(&holdings);
        let mut task = JoinSet::new();
        task.spawn(async move {
            loop {
                for replica in &replicas {
                    let _ = follow(&node, replica, &shared).await;
                    if lock(&shared).replica.take().is_some() {
                        break;
                    }
                }
                sleep(Duration::from_millis(fastrand::u64(..1000))).await;
            }
        });
        Self {
            holdings,
            _task: task,
        }
    }

    /// The current state.
    pub fn holdings(&self) -> MutexGuard<'_, Holdings> {
        lock(&self.holdings)
    }

    /// Waits until the first route refers to this cluster with an endpoint on this port. Returns how long this took.
    pub async fn routes_to(&self, cluster: &str, port: u16) -> Result<Duration, BoxError> {
        until(&format!("a route to {cluster} on port {port}"), || {
            let holdings = self.holdings();
            holdings
                .routed
                .first()
                .is_some_and(|first| first == cluster)
                && holdings.ports.get(cluster) == Some(&port)
        })
        .await
    }
}

async fn follow(
    node: &Node,
    replica: &Replica,
    holdings: &Mutex<Holdings>,
) -> Result<(), BoxError> {
    let channel = connect(replica.authority()).await?;
    let mut stream = Delta::open_as(channel, node.clone(), &[]).await?;
    let mut requests = lock(holdings).resume(replica.port());
    requests[0].node = Some(node.clone());
    loop {
        for request in requests {
            stream.requests.send(request)?;
        }
        let response = stream
            .responses
            .message()
            .await?
            .ok_or("the stream has ended")?;
        requests = lock(holdings).apply(response)?;
    }
}

fn lock(holdings: &Mutex<Holdings>) -> MutexGuard<'_, Holdings> {
    holdings.lock().unwrap_or_else(PoisonError::into_inner)
}
