//! etcd and the replicas, and their faults.

use std::fs::File;
use std::sync::Arc;
use std::time::Duration;

use portolan_adapter_examples::local::{EtcdCluster, free_ports};
use portolan_adapter_examples::replica::Options;
use portolan_harness::{Forwarder, TestError};
use portolan_replicas::Replica;
use tempfile::TempDir;
use tokio::process::Child;
use tokio::time::sleep;

#[derive(Clone, Copy, Debug, clap::ValueEnum)]
pub(crate) enum Fault {
    /// `kill -9` of a replica.
    KillReplica,
    /// `kill -9` of the leader of etcd.
    KillLeader,
    /// `kill -9` of all members of etcd.
    KillEtcd,
    /// A silent cut between one replica and etcd.
    CutReplica,
    /// The same for both replicas. It must lose requests if it outlasts the backends.
    CutBoth,
}

pub(crate) struct Servers {
    pub(crate) etcd: Arc<EtcdCluster>,
    replicas: Vec<Process>,
    logs: TempDir,
}

struct Process {
    options: Options,
    network: Forwarder,
    log: File,
    child: Child,
}

impl Servers {
    pub(crate) async fn start() -> Result<Self, TestError> {
        let etcd = Arc::new(EtcdCluster::start(3).await?);
        let logs = TempDir::with_prefix("portolan-replicas-")?;
        let mut replicas = Vec::new();
        for port in [free_ports(), free_ports()] {
            let network = Forwarder::to_ports(&etcd.ports).await?;
            let options = Options {
                etcd: network.urls(),
                port,
            };
            let log = File::create(logs.path().join(format!("{port}.log")))?;
            let child = options.spawn(log.try_clone()?)?;
            replicas.push(Process {
                options,
                network,
                log,
                child,
            });
        }
        Ok(Self {
            etcd,
            replicas,
            logs,
        })
    }

    pub(crate) fn addresses(&self) -> Vec<Replica> {
        self.replicas
            .iter()
            .map(|one| one.options.replica())
            .collect()
    }

    /// Injects a fault, and heals it after `hold`.
    pub(crate) async fn inject(
        &mut self,
        fault: Fault,
        replica: usize,
        hold: Duration,
    ) -> Result<(), TestError> {
        match fault {
            Fault::KillReplica => {
                let replica = &mut self.replicas[replica];
                replica.child.kill().await?;
                sleep(hold).await;
                replica.child = replica.options.spawn(replica.log.try_clone()?)?;
            }
            Fault::KillLeader => self.kill(&[self.etcd.leader().await?], hold).await?,
            Fault::KillEtcd => self.kill(&[0, 1, 2], hold).await?,
            Fault::CutReplica => cut(&self.replicas[replica..=replica], hold).await,
            Fault::CutBoth => cut(&self.replicas, hold).await,
        }
        Ok(())
    }

    async fn kill(&self, members: &[usize], hold: Duration) -> Result<(), TestError> {
        for member in members {
            self.etcd.kill(*member).await?;
        }
        sleep(hold).await;
        members
            .iter()
            .try_for_each(|member| self.etcd.start_member(*member))
    }

    pub(crate) fn keep_logs(self) {
        eprintln!(
            "the logs of the replicas are in {}",
            self.logs.keep().display()
        );
    }
}

async fn cut(replicas: &[Process], hold: Duration) {
    replicas.iter().for_each(|replica| replica.network.cut());
    sleep(hold).await;
    replicas.iter().for_each(|replica| replica.network.heal());
}
