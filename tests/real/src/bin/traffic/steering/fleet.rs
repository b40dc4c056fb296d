use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::Duration;

use portolan::core::well_known::{CLUSTER, LISTENER};
use portolan_tests::load::{Answer, Load, Mix, Server};
use portolan_tests::{Backend, Envoy, Forwarder, Sotw, TestError, eventually, get, get_with};
use serde_json::Value;
use tempfile::TempDir;
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader, Lines};
use tokio::process::{Child, ChildStdout, Command};
use tokio::task::JoinSet;
use tokio::time::timeout;
use tonic::transport::Endpoint;

use super::replica::{BAD_HOST, RELEASE};
use crate::PROTOCOLS;
use crate::lab::{GROUP, INGRESS};

const TIMEOUT: Duration = Duration::from_mins(1);

/// The load on each of two virtual hosts of each Envoy.
const MIX: Mix = Mix {
    rate: 50,
    new_rate: 5,
    slow: false,
};

/// Two replicas with their own disks and one store for decisions. Envoys connect to them in turn.
pub(super) struct Fleet {
    pub(super) replicas: Vec<Replica>,
    pub(super) proxies: Vec<Proxy>,
    pub(super) upstream: Backend,
    links: Vec<Forwarder>,
    program: PathBuf,
    directory: TempDir,
}

impl Fleet {
    pub(super) async fn start(envoy: &Path) -> Result<Self, TestError> {
        let mut fleet = Self {
            replicas: Vec::new(),
            proxies: Vec::new(),
            upstream: Backend::start("one").await?,
            links: Vec::new(),
            program: envoy.to_owned(),
            directory: TempDir::new()?,
        };
        for disk in ["a", "b"] {
            let replica = Replica::start(
                fleet.directory.path(),
                fleet.replicas.len(),
                disk,
                "at-once",
            )
            .await?;
            fleet.links.push(Forwarder::to(replica.xds).await?);
            fleet.replicas.push(replica);
        }
        fleet.publish("valid v1").await?;
        for id in ["canary-1", "canary-2", "other-1", "other-2"] {
            fleet.add_envoy(id).await?;
        }
        Ok(fleet)
    }

    pub(super) async fn add_envoy(&mut self, id: &'static str) -> Result<(), TestError> {
        let number = self.proxies.len();
        let (_, bootstrap) = PROTOCOLS[number % PROTOCOLS.len()];
        let envoy = Envoy::start(
            &self.program,
            bootstrap,
            id,
            GROUP,
            self.links[number % 2].address(),
        )
        .await?;
        let listener = eventually("the listener", TIMEOUT, || envoy.listener(INGRESS)).await?;
        let proxy = Proxy {
            id,
            envoy,
            listener,
            loads: Vec::new(),
        };
        eventually("the first response", TIMEOUT, || release(listener, 0)).await?;
        self.proxies.push(proxy);
        Ok(())
    }

    /// Kills both replicas, and starts new ones with these disks and without a model.
    pub(super) async fn restart(&mut self, disks: [&str; 2], mode: &str) -> Result<(), TestError> {
        for mut replica in self.replicas.drain(..) {
            replica.process.kill().await?;
        }
        for (disk, link) in disks.into_iter().zip(&mut self.links) {
            let replica =
                Replica::start(self.directory.path(), self.replicas.len(), disk, mode).await?;
            link.redirect(replica.xds).await?;
            self.replicas.push(replica);
        }
        for (number, proxy) in self.proxies.iter().enumerate() {
            let path = format!("/api/v1/nodes/{}", proxy.id);
            self.replicas[number % 2].json_when(&path, |_| true).await?;
        }
        Ok(())
    }

    /// Waits until each Envoy has requested its four types, has ACKed their latest versions, and no longer counts as reconnecting.
    pub(super) async fn has_reconnected(&self) -> Result<(), TestError> {
        let has_acked = |node: &Value| {
            node["state"] == "latest" && node.pointer("/streams/0/types/3").is_some()
        };
        for (number, proxy) in self.proxies.iter().enumerate() {
            let path = format!("/api/v1/nodes/{}", proxy.id);
            let replica = &self.replicas[number % 2];
            replica.json_when(&path, has_acked).await?;
        }
        // A reconnect ends a second after the last first request. Until then, a move would not wait for its cluster.
        tokio::time::sleep(Duration::from_secs(2)).await;
        Ok(())
    }

    pub(super) async fn publish(&mut self, release: &str) -> Result<(), TestError> {
        self.command(&format!("{release} {}", self.upstream.address()))
            .await
    }

    /// Publishes a release, and holds its routes back until both replicas wait for both canaries.
    ///
    /// A replica counts its canaries only when it has the release. If the second one were slow, the first one would otherwise
    /// decide the step with one canary.
    pub(super) async fn publish_to_both_canaries(
        &mut self,
        release: &str,
    ) -> Result<(), TestError> {
        for link in &self.links {
            drop(link.hold(RELEASE));
        }
        self.publish(release).await?;
        self.reports("/rollout/waiting", "2").await?;
        self.links.iter().for_each(Forwarder::release);
        Ok(())
    }

    pub(super) async fn command(&mut self, line: &str) -> Result<(), TestError> {
        for replica in &mut self.replicas {
            replica.command(line).await?;
        }
        Ok(())
    }

    /// Lets the health checks end. They succeed if the first canary answers.
    pub(super) async fn end_health_checks(&mut self) -> Result<(), TestError> {
        let line = format!("probe {}", self.proxies[0].listener);
        self.command(&line).await
    }

    /// Waits until a value in the status of both replicas contains a text. Returns one status.
    pub(super) async fn reports(&self, pointer: &str, text: &str) -> Result<Value, TestError> {
        let path = format!("/api/v1/steering/{GROUP}");
        let has_text = |status: &Value| {
            status
                .pointer(pointer)
                .is_some_and(|value| value.to_string().contains(text))
        };
        self.replicas[0].json_when(&path, has_text).await?;
        self.replicas[1].json_when(&path, has_text).await
    }

    /// Waits until the Envoys have these releases of some virtual hosts.
    pub(super) async fn serves(
        &self,
        hosts: &[usize],
        releases: &[&'static str],
    ) -> Result<(), TestError> {
        for (proxy, &expected) in self.proxies.iter().zip(releases.iter().cycle()) {
            let (mut waits, listener) = (JoinSet::new(), proxy.listener);
            for &host in hosts {
                waits.spawn(eventually(proxy.id, TIMEOUT, move || async move {
                    match release(listener, host).await? {
                        release if release == expected => Ok(()),
                        release => Err(TestError::from(format!(
                            "s{host} has {release} instead of {expected}"
                        ))),
                    }
                }));
            }
            waits
                .join_all()
                .await
                .into_iter()
                .collect::<Result<(), _>>()?;
        }
        Ok(())
    }

    /// A counter of the route configuration in each Envoy.
    pub(super) async fn counters(&self, name: &str) -> Result<Vec<u64>, TestError> {
        let mut counters = Vec::new();
        for proxy in &self.proxies {
            counters.push(
                proxy
                    .envoy
                    .stat(&format!("http.*.rds.routes.{name}"))
                    .await?,
            );
        }
        Ok(counters)
    }
}

pub(super) struct Proxy {
    pub(super) id: &'static str,
    pub(super) listener: SocketAddr,
    envoy: Envoy,
    loads: Vec<Load>,
}

impl Proxy {
    pub(super) fn start_load(&mut self) {
        for host in [0, BAD_HOST] {
            let server = Server {
                host: format!("s{host}"),
                ..self.listener.into()
            };
            self.loads.push(Load::start(&server, &["/"], MIX));
        }
    }

    pub(super) async fn stop_load(&mut self) -> Vec<Answer> {
        let mut answers = Vec::new();
        for load in self.loads.drain(..) {
            answers.extend(
                load.stop()
                    .await
                    .records
                    .into_iter()
                    .map(|record| record.answer),
            );
        }
        answers
    }
}

async fn release(listener: SocketAddr, host: usize) -> Result<String, TestError> {
    let mut reply = get_with(listener, "/", &[("host", &format!("s{host}"))]).await?;
    let release = reply
        .headers
        .remove(RELEASE)
        .filter(|_| reply.status == 200);
    Ok(release.ok_or_else(|| format!("s{host}: status {}", reply.status))?)
}

/// The absolute path of the program for the first replica, if it is not this one.
pub(super) fn first_replica() -> Option<PathBuf> {
    std::env::var_os("PORTOLAN_FIRST_REPLICA").map(PathBuf::from)
}

pub(super) struct Replica {
    process: Child,
    output: Lines<BufReader<ChildStdout>>,
    xds: SocketAddr,
    admin: SocketAddr,
}

impl Replica {
    /// Also connects a client that NACKs every response.
    async fn start(
        directory: &Path,
        number: usize,
        disk: &str,
        mode: &str,
    ) -> Result<Self, TestError> {
        let earlier = first_replica().filter(|_| number == 0);
        let mut command = Command::new(earlier.map_or_else(std::env::current_exe, Ok)?);
        command
            .args(["--replica", disk, "decisions", mode])
            .current_dir(directory);
        let mut process = command
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .kill_on_drop(true)
            .spawn()?;
        let mut output = BufReader::new(process.stdout.take().ok_or("no output")?).lines();
        let xds = output
            .next_line()
            .await?
            .ok_or("the replica did not start")?
            .parse()?;
        let admin = output
            .next_line()
            .await?
            .ok_or("the replica did not start")?
            .parse()?;
        let channel = Endpoint::from_shared(format!("http://{xds}"))?
            .connect()
            .await?;
        let mut hostile = Sotw::open(channel, "hostile", &[CLUSTER, LISTENER]).await?;
        tokio::spawn(async move {
            loop {
                // The client panics if it waits a minute for one response.
                match timeout(Duration::from_secs(1), hostile.next()).await {
                    Ok(Ok(response)) => hostile.nack(&response, ""),
                    Ok(Err(_)) => return,
                    Err(_) => {}
                }
            }
        });
        Ok(Self {
            process,
            output,
            xds,
            admin,
        })
    }

    pub(super) async fn command(&mut self, line: &str) -> Result<(), TestError> {
        let input = self.process.stdin.as_mut().ok_or("no input")?;
        input.write_all(format!("{line}\n").as_bytes()).await?;
        self.output.next_line().await?.ok_or("the replica failed")?;
        Ok(())
    }

    async fn json_when(
        &self,
        path: &str,
        is_so: impl Fn(&Value) -> bool,
    ) -> Result<Value, TestError> {
        let read = || async {
            let reply = get(self.admin, path).await?;
            let value = serde_json::from_str(&reply.body)
                .ok()
                .filter(|value| reply.status == 200 && is_so(value));
            value.ok_or_else(|| TestError::from(reply.body))
        };
        Ok(eventually(path, TIMEOUT, read).await?)
    }
}
