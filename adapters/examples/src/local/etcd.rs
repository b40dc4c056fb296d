use std::sync::Mutex;
use std::time::Duration;

use etcd_client::Client;
use portolan::translator::BoxError;
use tempfile::TempDir;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::process::{Child, Command};
use tokio::time::timeout;

use super::{free_ports, retry, spawn};
use crate::services::{PREFIX, Service};

const TIMEOUT: Duration = Duration::from_secs(2);

/// Processes of `etcd`.
pub struct EtcdCluster {
    /// The client port of each member.
    pub ports: Vec<u16>,
    clients: Vec<Client>,
    processes: Vec<Mutex<Option<Child>>>,
    options: String,
    directory: TempDir,
}

impl EtcdCluster {
    /// Starts the members, and waits for a leader.
    pub async fn start(members: usize) -> Result<Self, BoxError> {
        Self::start_with(members, "").await
    }

    /// Like [`start`](Self::start), with further options for each member. In them, `{client}` is its client URL.
    pub async fn start_with(members: usize, options: &str) -> Result<Self, BoxError> {
        let mut cluster = Self {
            ports: (0..members).map(|_| free_ports()).collect(),
            clients: Vec::new(),
            processes: (0..members).map(|_| Mutex::default()).collect(),
            options: options.to_owned(),
            directory: TempDir::with_prefix("portolan-etcd-")?,
        };
        for (member, url) in cluster.urls().into_iter().enumerate() {
            cluster.start_member(member)?;
            cluster.clients.push(Client::connect([url], None).await?);
        }
        cluster.leader().await?;
        Ok(cluster)
    }

    /// Starts a member with its previous data.
    pub fn start_member(&self, member: usize) -> Result<(), BoxError> {
        let all = self
            .ports
            .iter()
            .map(|port| format!("{port}={}", url(port + 1)));
        let all = all.collect::<Vec<_>>().join(",");
        let port = self.ports[member];
        let (client, peer) = (url(port), url(port + 1));
        let options = self.options.replace("{client}", &client);
        let arguments = format!(
            "--name {port} --initial-cluster {all} --unsafe-no-fsync --pre-vote \
             --listen-client-urls {client} --advertise-client-urls {client} \
             --listen-peer-urls {peer} --initial-advertise-peer-urls {peer} {options}"
        );
        self.replace(
            member,
            Some(spawn("etcd", &arguments, self.directory.path())?),
        );
        Ok(())
    }

    /// Starts `etcd grpc-proxy` for the first member. Returns the process and its URL.
    pub fn start_proxy(&self) -> Result<(Child, String), BoxError> {
        let (member, port) = (self.ports[0], free_ports());
        let arguments = format!(
            "grpc-proxy start --endpoints 127.0.0.1:{member} \
             --listen-addr 127.0.0.1:{port} --advertise-client-url 127.0.0.1:{port}"
        );
        Ok((spawn("etcd", &arguments, self.directory.path())?, url(port)))
    }

    /// Ends a member with `SIGKILL`.
    pub async fn kill(&self, member: usize) -> Result<(), BoxError> {
        let mut process = self
            .replace(member, None)
            .ok_or("the member does not run")?;
        Ok(process.kill().await?)
    }

    /// Stops a member with `SIGSTOP`. Its connections stay open.
    pub async fn freeze(&self, member: usize) -> Result<(), BoxError> {
        let process = self.replace(member, None);
        let id = process.as_ref().and_then(Child::id);
        self.replace(member, process);
        let command = format!("kill -STOP {}", id.ok_or("the member does not run")?);
        let status = Command::new("sh").args(["-c", &command]).status().await?;
        if !status.success() {
            return Err(format!("{command}: {status}").into());
        }
        Ok(())
    }

    /// How many calls of a gRPC method the first member has received since its start.
    pub async fn calls(&self, method: &str) -> Result<u64, BoxError> {
        let mut stream = TcpStream::connect(("127.0.0.1", self.ports[0])).await?;
        stream.write_all(b"GET /metrics HTTP/1.0\r\n\r\n").await?;
        let mut metrics = String::new();
        stream.read_to_string(&mut metrics).await?;
        let name = format!("grpc_server_started_total{{grpc_method=\"{method}\"");
        let line = metrics.lines().find(|line| line.starts_with(&name));
        let (_, count) = line
            .and_then(|line| line.rsplit_once(' '))
            .ok_or("etcd has no such method")?;
        Ok(count.parse()?)
    }

    fn replace(&self, member: usize, process: Option<Child>) -> Option<Child> {
        let mut slot = self.processes[member]
            .lock()
            .expect("no code panics with the lock");
        std::mem::replace(&mut slot, process)
    }

    /// The client URLs.
    pub fn urls(&self) -> Vec<String> {
        self.ports.iter().copied().map(url).collect()
    }

    /// A client of a random member.
    pub fn client(&self) -> Client {
        self.clients[fastrand::usize(..self.clients.len())].clone()
    }

    /// Waits for a leader, and returns its index.
    pub async fn leader(&self) -> Result<usize, BoxError> {
        retry(|| async {
            let member = fastrand::usize(..self.clients.len());
            let status =
                timeout(TIMEOUT, self.clients[member].maintenance_client().status()).await??;
            let is_leader = status
                .header()
                .is_some_and(|own| own.member_id() == status.leader());
            Ok(is_leader.then_some(member).ok_or("etcd has no leader")?)
        })
        .await
    }

    /// Writes the services of a node group. Waits while etcd is unavailable.
    pub async fn put(&self, group: &str, services: &[Service]) -> Result<(), BoxError> {
        retry(|| async {
            let mut client = self.client().kv_client();
            let put = client.put(
                format!("{PREFIX}{group}"),
                serde_json::to_vec(services)?,
                None,
            );
            timeout(TIMEOUT, put).await??;
            Ok(())
        })
        .await
    }

    /// Deletes the history, so that no watch can resume.
    pub async fn compact(&self) -> Result<(), BoxError> {
        let mut client = self.client().kv_client();
        client.put("/compaction", "", None).await?;
        let deleted = client.delete("/compaction", None).await?;
        let revision = deleted.header().ok_or("no header")?.revision();
        client.compact(revision, None).await?;
        Ok(())
    }
}

impl std::fmt::Debug for EtcdCluster {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.urls().fmt(f)
    }
}

fn url(port: u16) -> String {
    format!("http://127.0.0.1:{port}")
}
