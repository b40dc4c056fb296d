//! Changes the model. Each generation has a new backend with its number as the name.
//! It moves `/web` to a new cluster, removes the old cluster, and replaces one of the two endpoints of `/api`.
//! A transition would not delay the route if both were replaced.

use std::sync::Arc;
use std::time::Duration;

use portolan_adapter_examples::local::EtcdCluster;
use portolan_adapter_examples::services::Service;
use portolan_harness::{Backend, TestError};
use portolan_replicas::rank;
use tokio::sync::watch;
use tokio::time::{MissedTickBehavior, interval, sleep};

use crate::servers::Servers;

/// How long a replaced backend serves: the default grace period of a pod.
const GRACE: Duration = Duration::from_secs(30);

pub(crate) struct Changes {
    /// The replicas own these in turns.
    pub(crate) groups: Vec<String>,
    etcd: Arc<EtcdCluster>,
    /// The endpoint of `/api` that stays. It answers with generation 0.
    constant: Backend,
    /// The generation of each group in etcd.
    written: watch::Sender<Vec<usize>>,
}

impl Changes {
    pub(crate) async fn start(servers: &Servers, count: usize) -> Result<Self, TestError> {
        let replicas = servers.addresses();
        let mut names = (0..).map(|number| format!("group-{number}"));
        let owners = replicas.iter().cycle().take(count);
        let groups =
            owners.filter_map(|owner| names.find(|name| rank(&replicas, name)[0] == owner));
        let changes = Self {
            constant: Backend::start("0").await?,
            groups: groups.collect(),
            etcd: Arc::clone(&servers.etcd),
            written: watch::Sender::new(vec![0; count]),
        };
        changes.write(0, &Vec::from_iter(0..count)).await?;
        Ok(changes)
    }

    /// Returns only after an error.
    pub(crate) async fn run(&self) -> Result<(), TestError> {
        let mut seconds = interval(Duration::from_secs(1));
        seconds.set_missed_tick_behavior(MissedTickBehavior::Delay);
        for (generation, other) in (1..).zip((2..self.groups.len()).cycle()) {
            seconds.tick().await;
            self.write(generation, &[0, 1, other]).await?;
        }
        Ok(())
    }

    /// Waits for the next change, and returns the generation of each group.
    pub(crate) async fn next(&self) -> Result<Vec<usize>, TestError> {
        self.written.subscribe().changed().await?;
        Ok(self.written.borrow().clone())
    }

    async fn write(&self, generation: usize, groups: &[usize]) -> Result<(), TestError> {
        let backend = Backend::start(&generation.to_string()).await?;
        let port = backend.address().port();
        let mut written = self.written.subscribe();
        tokio::spawn(async move {
            drop(written.wait_for(|written| written[0] > generation).await);
            sleep(GRACE).await;
            drop(backend);
        });
        let mut api = Service::local("api", "/api", port);
        api.endpoints.push(self.constant.address());
        let services = [
            Service::local(format!("web-{generation}"), "/web", port),
            api,
            Service::local("unchanged", "/unchanged", 1),
        ];
        let mut generations = self.written.borrow().clone();
        for &group in groups {
            self.etcd.put(&self.groups[group], &services).await?;
            generations[group] = generation;
        }
        self.written.send_replace(generations);
        Ok(())
    }
}
