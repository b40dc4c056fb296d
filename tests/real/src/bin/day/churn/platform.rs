//! The processes of a day with churn, and its results.

use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use hyper::Response;
use portolan_tests::load::Server;
use portolan_tests::{Authority, Backend, Forwarder, TestError, note, trusting};
use serde_json::json;
use tokio::sync::RwLock;
use tokio::time::sleep;

use super::host::{Host, OWNER};
use crate::Args;
use crate::findings::{Findings, Kind};
use crate::gateway::{Gateway, Setting};
use crate::proxies::{NODES, Proxy};
use crate::tenant::VERSION;

pub(super) const TENANTS: [&str; 5] = ["t0", "t1", "t2", "t3", "t4"];

const ROUND_TRIP: Duration = Duration::from_millis(40);
/// The shortest time between two changes.
const PACE: Duration = Duration::from_millis(200);
/// Times the slack. It exceeds the time limit of the gauge, so a gauge that counts delayed removals is late.
const DRAIN_SECONDS: u32 = 3;

pub(super) struct Platform {
    pub(super) slack: u32,
    pub(super) authority: Authority,
    pub(super) gateway: Gateway,
    pub(super) proxies: Vec<Proxy>,
    /// The host that each tenant keeps all day.
    pub(super) owners: Vec<Host>,
    /// Each change holds this lock until its verdict, and one that Envoy will reject holds it exclusively. A NACK applies to
    /// a whole response, so the manual states a limit for valid resources that share one.
    pub(super) in_flight: RwLock<()>,
    /// A host whose routes Envoy will reject holds this lock exclusively, and each other deletion shares it. The manual states that
    /// a deleted host is `Withheld` while a node NACKs any route configuration.
    pub(super) rejected_routes: RwLock<()>,
    /// The settings of the clients.
    client: Server,
    /// The endpoint of all clusters. It returns the version that the route adds to the request.
    pod: Backend,
    last_change: tokio::sync::Mutex<Instant>,
    findings: Mutex<Findings>,
    counts: Mutex<Counts>,
    _relay: Forwarder,
}

/// The numbers of changes by their outcome.
#[derive(Default)]
pub(super) struct Counts {
    pub(super) valid: usize,
    /// The verdict was `Live`, and each node served the change.
    pub(super) live: usize,
    pub(super) for_envoy: usize,
    /// Each node NACKed the change, and no verdict was `Live`.
    pub(super) rejected: usize,
    pub(super) for_checks: usize,
    pub(super) denied: usize,
    pub(super) deletions: usize,
    /// Of a valid change or a deletion.
    pub(super) slowest_verdict: Duration,
}

impl Platform {
    pub(super) async fn start(args: &Args) -> Result<Self, TestError> {
        let pod = Backend::answering(|request| {
            let version = request.headers().get(VERSION);
            let version = version.and_then(|value| value.to_str().ok());
            Response::new(version.unwrap_or_default().to_owned())
        });
        let pod = pod.await?;
        let authority = Authority::default();
        let mut owners = Vec::new();
        let mut documents = Vec::new();
        for tenant in TENANTS {
            let owner = Host::new(tenant, OWNER, None, &authority)?;
            let mut document = json!({});
            owner.write(pod.address(), &mut document);
            documents.push((tenant.to_owned(), document));
            owners.push(owner);
        }
        let setting = Setting::Churn(DRAIN_SECONDS * args.slack);
        let gateway = Gateway::start(&args.gateway, setting, documents).await?;
        let relay = Forwarder::with_round_trip(gateway.xds, ROUND_TRIP).await?;
        let start = |node| Box::pin(Proxy::start(&args.envoy, node, relay.address()));
        let proxies: [_; NODES] = tokio::try_join!(start(0), start(1), start(2), start(3))?.into();
        let client = Server {
            tls: Some(trusting(&[&authority.pem()])?),
            ..gateway.xds.into()
        };
        Ok(Self {
            slack: args.slack,
            authority,
            gateway,
            proxies: proxies.into(),
            owners,
            in_flight: RwLock::default(),
            rejected_routes: RwLock::default(),
            client,
            pod,
            last_change: Instant::now().into(),
            findings: Findings::new(setting, args.seed, args.verbose).into(),
            counts: Mutex::default(),
            _relay: relay,
        })
    }

    /// Writes the document of a tenant with its owner and this host. Returns the time of the request.
    pub(super) async fn write(
        &self,
        tenant: &str,
        host: Option<&Host>,
    ) -> Result<Instant, TestError> {
        let mut document = json!({});
        for host in self.owner(tenant).into_iter().chain(host) {
            host.write(self.pod.address(), &mut document);
        }
        let mut last_change = self.last_change.lock().await;
        sleep(PACE.saturating_sub(last_change.elapsed())).await;
        let event = match host {
            Some(host) => format!("writes {}, mistake {:?}", host.body(), host.mistake),
            None => "deletes its host".to_owned(),
        };
        self.event(tenant, &event);
        *last_change = Instant::now();
        self.gateway.write(tenant, Some(document)).await?;
        Ok(*last_change)
    }

    pub(super) fn owner(&self, tenant: &str) -> Option<&Host> {
        self.owners.iter().find(|owner| owner.tenant == tenant)
    }

    pub(super) fn server(&self, node: usize, host: &Host) -> Server {
        Server {
            address: self.proxies[node].https,
            host: host.domain(),
            ..self.client.clone()
        }
    }

    pub(super) fn event(&self, tenant: &str, text: &str) {
        self.findings().event(tenant, text);
    }

    pub(super) fn found(&self, kind: Kind, host: &Host, text: &str) {
        let text = format!("{}: {text}", host.name);
        self.findings().add(kind, &host.tenant, &text);
    }

    pub(super) fn findings(&self) -> MutexGuard<'_, Findings> {
        self.findings.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn counts(&self) -> MutexGuard<'_, Counts> {
        self.counts.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Prints the summary. After a failure, the directory of the control plane remains, with all logs.
    pub(super) fn conclude(mut self, played: Result<(), TestError>) -> Result<(), TestError> {
        note(self.counts().summary());
        let (_, mut failures) = self.findings().report(true);
        if let Err(error) = played {
            failures += &format!("\nthe day ended early: {error}\n");
        }
        for line in self.gateway.false_warnings()? {
            failures += &format!("\nfalse warning: {line}");
        }
        if failures.is_empty() {
            return Ok(());
        }
        self.gateway.directory.disable_cleanup(true);
        let directory = self.gateway.directory.path();
        for (node, proxy) in self.proxies.iter().enumerate() {
            let log = directory.join(format!("node-{node}.log"));
            std::fs::write(log, proxy.envoy.log())?;
        }
        Err(format!("{failures}\nthe logs are in {}", directory.display()).into())
    }
}

impl Counts {
    fn summary(&self) -> String {
        format!(
            "churn and distance: {} of {} valid edits became Live, {} of {} edits that Envoy rejects were NACKed and never Live, \
             {} of {} other mistakes failed, {} deletions, slowest verdict {:.2?}",
            self.live,
            self.valid,
            self.rejected,
            self.for_envoy,
            self.denied,
            self.for_checks,
            self.deletions,
            self.slowest_verdict,
        )
    }
}
