//! The processes of a day with two replicas, and its results.

use std::fs;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use fastrand::Rng;
use hyper::Response;
use portolan_tests::load::Server;
use portolan_tests::{Authority, Backend, Forwarder, TestError, free_address, note, trusting};
use serde_json::json;
use tempfile::TempDir;

use super::site::Site;
use crate::Args;
use crate::findings::Findings;
use crate::gateway::{Gateway, Setting};
use crate::proxies::{NODES, Proxy};
use crate::tenant::VERSION;

pub(super) const TENANTS: [&str; 5] = ["t0", "t1", "t2", "t3", "t4"];

const ROUND_TRIP: Duration = Duration::from_millis(40);
const SETTING: Setting = Setting::Churn(3);

pub(super) struct Pair {
    pub(super) slack: u32,
    pub(super) authority: Authority,
    pub(super) replicas: [Gateway; 2],
    /// The site that each tenant keeps all day.
    pub(super) owners: Vec<Site>,
    /// The endpoint of all clusters. It returns the version that the route adds to the request.
    pub(super) pod: Backend,
    proxies: Vec<Proxy>,
    /// One for each node.
    relays: Vec<Forwarder>,
    /// The settings of the clients with TLS.
    client: Server,
    findings: Mutex<Findings>,
    counts: Mutex<Counts>,
    _database: TempDir,
}

/// The numbers of responses that were true, by their code.
#[derive(Default)]
pub(super) struct Counts {
    pub(super) accepted: usize,
    pub(super) rejected: usize,
    pub(super) conflicts: usize,
    pub(super) timeouts: usize,
    moves: usize,
}

impl Pair {
    pub(super) async fn start(args: &Args) -> Result<Self, TestError> {
        let pod = Backend::answering(|request| {
            let version = request.headers().get(VERSION);
            let version = version.and_then(|value| value.to_str().ok());
            Response::new(version.unwrap_or_default().to_owned())
        });
        let pod = pod.await?;
        let authority = Authority::default();
        let database = TempDir::with_prefix("portolan-day-")?;
        let mut owners = Vec::new();
        for (index, tenant) in TENANTS.into_iter().enumerate() {
            let has_tls = index % 2 == 0;
            let owner = Site::new(tenant, "owner", has_tls, &authority)?;
            let mut document = json!({});
            owner.write(pod.address(), &mut document);
            let file = database.path().join(format!("{tenant}.json"));
            fs::write(file, document.to_string())?;
            owners.push(owner);
        }

        let questions = [free_address().await?, free_address().await?];
        let start = async |own: usize| {
            let arguments = [
                format!("--tenants={}", database.path().display()),
                format!("--questions={}", questions[own].port()),
                format!("--replica={}", questions[1 - own]),
                format!("--min-nodes={NODES}"),
            ];
            Gateway::start_with(&args.gateway, SETTING, Vec::new(), &arguments).await
        };
        let replicas = [start(0).await?, start(1).await?];
        let mut relays = Vec::new();
        for node in 0..NODES {
            relays.push(Forwarder::with_round_trip(replicas[node % 2].xds, ROUND_TRIP).await?);
        }
        let start = |node: usize| Box::pin(Proxy::start(&args.envoy, node, relays[node].address()));
        let proxies: [_; NODES] = tokio::try_join!(start(0), start(1), start(2), start(3))?.into();
        let client = Server {
            tls: Some(trusting(&[&authority.pem()])?),
            ..replicas[0].xds.into()
        };
        Ok(Self {
            slack: args.slack,
            authority,
            replicas,
            owners,
            pod,
            proxies: proxies.into(),
            relays,
            client,
            findings: Findings::new(SETTING, args.seed, args.verbose).into(),
            counts: Mutex::default(),
            _database: database,
        })
    }

    /// Makes one of these nodes reconnect, to either replica. Its old stream stays open.
    pub(super) fn move_one_of(&self, nodes: [usize; 2], random: &mut Rng) {
        let (node, replica) = (
            nodes[random.usize(..nodes.len())],
            random.usize(..self.replicas.len()),
        );
        self.relays[node].move_silently(self.replicas[replica].xds);
        self.counts().moves += 1;
        let event = format!("node {node} moves to replica {replica}");
        self.findings().event("", &event);
    }

    pub(super) fn server(&self, node: usize, site: &Site) -> Server {
        let proxy = &self.proxies[node];
        let listener = match site.certificate() {
            Some(_) => Server {
                address: proxy.https,
                ..self.client.clone()
            },
            None => proxy.http.into(),
        };
        Server {
            host: site.domain(),
            ..listener
        }
    }

    pub(super) fn findings(&self) -> MutexGuard<'_, Findings> {
        self.findings.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn counts(&self) -> MutexGuard<'_, Counts> {
        self.counts.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Prints the summary. After a failure, the directories of the replicas remain, with all logs.
    pub(super) fn conclude(mut self, played: Result<(), TestError>) -> Result<(), TestError> {
        note(self.counts().summary());
        let (_, mut failures) = self.findings().report(true);
        if let Err(error) = played {
            failures += &format!("\nthe day ended early: {error}\n");
        }
        if failures.is_empty() {
            return Ok(());
        }
        for replica in &mut self.replicas {
            replica.directory.disable_cleanup(true);
            failures += &format!("\nlogs are in {}", replica.directory.path().display());
        }
        for (node, proxy) in self.proxies.iter().enumerate() {
            let directory = self.replicas[0].directory.path();
            fs::write(
                directory.join(format!("node-{node}.log")),
                proxy.envoy.log(),
            )?;
        }
        Err(failures.into())
    }
}

impl Counts {
    fn summary(&self) -> String {
        format!(
            "two replicas: {} responses with 200, {} with 422, {} with 409 and {} with 504, beside {} moves of nodes",
            self.accepted, self.rejected, self.conflicts, self.timeouts, self.moves,
        )
    }
}
