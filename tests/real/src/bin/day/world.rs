//! The processes of a day, the changes that tenants can make, and the traffic.

use std::collections::VecDeque;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use hyper::Response;
use portolan_tests::load::Server;
use portolan_tests::{Authority, Backend, TestError, note, trusting};
use serde_json::Value;
use tokio::sync::RwLock;
use tokio::time::sleep;

use crate::Args;
use crate::findings::{Findings, Kind};
use crate::gateway::{Gateway, Setting};
use crate::ledger::{Ledger, Probe};
use crate::planted::Lie;
use crate::proxies::{NODES, Proxy, look};
use crate::tenant::{Certificate, Facet, Mistake, Pod, Routes, Tenant, VERSION};

const TENANTS: usize = 50;
/// The pause between two probes of a node.
const PAUSE: Duration = Duration::from_millis(60);
/// A replaced pod keeps running, so that a slow machine loses no request. Its responses show that a node is late.
const MAX_REPLACED_PODS: usize = 400;

/// The change of one tenant.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Edit {
    Come,
    Leave,
    ReplacePod,
    Renew,
    /// To a new backend, whose cluster warms slowly.
    Move,
    /// Blocks the guarded path, or opens it.
    Toggle,
    Make(Mistake),
    Repair,
}

pub(crate) struct World {
    pub(crate) args: Args,
    pub(crate) setting: Setting,
    /// A restart takes the lock for writing, so calls wait for the next process.
    pub(crate) gateway: RwLock<Gateway>,
    /// A probe or a restart holds the lock of its node.
    pub(crate) proxies: Vec<tokio::sync::Mutex<Proxy>>,
    pub(crate) lie: Mutex<Option<Lie>>,
    ledger: Mutex<Ledger>,
    /// The lock keeps the documents in the order of their versions.
    supplies: tokio::sync::Mutex<Supplies>,
    /// The settings of the clients with TLS.
    client: Server,
}

/// The source of pods and certificates.
#[derive(Default)]
struct Supplies {
    authority: Authority,
    /// Each with its tenant, the oldest first.
    pods: VecDeque<(String, Backend)>,
}

impl World {
    pub(crate) async fn start(args: &Args, setting: Setting) -> Result<Arc<Self>, TestError> {
        let findings = Findings::new(setting, args.seed, args.verbose);
        let (mut ledger, mut supplies) = (
            Ledger::new(findings, setting, args.slack),
            Supplies::default(),
        );
        for id in 0..TENANTS {
            let mut tenant = newcomer(id, id % 3 == 0);
            let address = supplies.pod(&tenant.name, 0).await?;
            supplies.apply(&mut tenant, Edit::Come, Some(address));
            ledger.tenants.push(tenant);
        }
        let gateway = Gateway::start(&args.gateway, setting, documents(&ledger)).await?;
        let mut proxies = Vec::new();
        let start = |node| Box::pin(Proxy::start(&args.envoy, node, gateway.xds));
        let started: [_; NODES] = tokio::try_join!(start(0), start(1), start(2), start(3))?.into();
        proxies.extend(started.map(tokio::sync::Mutex::new));
        let client = Server {
            tls: Some(trusting(&[&supplies.authority.pem()])?),
            ..gateway.xds.into()
        };
        Ok(Arc::new(Self {
            args: args.clone(),
            setting,
            gateway: RwLock::new(gateway),
            proxies,
            lie: Mutex::default(),
            ledger: Mutex::new(ledger),
            supplies: supplies.into(),
            client,
        }))
    }

    pub(crate) fn ledger(&self) -> MutexGuard<'_, Ledger> {
        self.ledger.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn event(&self, text: &str) {
        self.ledger().findings.event("", text);
    }

    /// Reserves a tenant without a mistake whose changes all nodes have. `tls` selects the listener.
    pub(crate) fn reserve(&self, random: &mut fastrand::Rng, tls: bool) -> Option<usize> {
        let (mut ledger, now) = (self.ledger(), Instant::now());
        // The seed gives the same numbers, however many tenants are free.
        let (count, first) = (ledger.tenants.len(), random.u32(..) as usize);
        let id = (0..count)
            .map(|offset| (first + offset) % count)
            .find(|&id| {
                let tenant = &ledger.tenants[id];
                let is_free = tenant.tls == tls && !tenant.reserved && tenant.current().is_some();
                is_free && (0..NODES).all(|node| ledger.pending(node, id, now).is_none())
            })?;
        ledger.tenants[id].reserved = true;
        Some(id)
    }

    /// Adds a reserved tenant that has no objects yet.
    pub(crate) fn register(&self, tls: bool) -> usize {
        let mut ledger = self.ledger();
        let id = ledger.tenants.len();
        let routes = vec![(Instant::now(), None)];
        ledger.tenants.push(Tenant {
            routes,
            reserved: true,
            ..newcomer(id, tls)
        });
        id
    }

    pub(crate) async fn edit(&self, id: usize, edit: Edit) -> Result<(), TestError> {
        self.edit_with(id, edit, Some).await
    }

    /// A pod that answers for this tenant, but is not in its document. The gateway refuses a listed one to other tenants.
    pub(crate) async fn unlisted_pod(&self, id: usize) -> Result<std::net::SocketAddr, TestError> {
        let name = self.ledger().tenants[id].name.clone();
        self.supplies.lock().await.pod(&name, 0).await
    }

    /// Sends the result of `tamper` instead of the tenant's document, or nothing for `None`.
    pub(crate) async fn edit_with(
        &self,
        id: usize,
        edit: Edit,
        tamper: impl FnOnce(Option<Value>) -> Option<Option<Value>>,
    ) -> Result<(), TestError> {
        let (mut supplies, gateway) = (self.supplies.lock().await, self.gateway.read().await);
        let (name, pods, mistake) = {
            let tenant = &self.ledger().tenants[id];
            (tenant.name.clone(), tenant.pods.len(), tenant.mistake)
        };
        let address = match edit == Edit::Come || edit == Edit::ReplacePod || moves(edit, mistake) {
            true => Some(supplies.pod(&name, pods).await?),
            false => None,
        };
        let document = {
            let mut ledger = self.ledger();
            supplies.apply(&mut ledger.tenants[id], edit, address);
            let listener = if ledger.tenants[id].tls {
                "https"
            } else {
                "http"
            };
            ledger
                .findings
                .event(&name, &format!("{edit:?} ({listener})"));
            ledger.tenants[id].document()
        };
        match tamper(document) {
            Some(document) => gateway.write(&name, document).await,
            None => Ok(()),
        }
    }

    /// Sends one probe, and judges its result.
    pub(crate) async fn probe(&self, node: usize, id: usize, probe: Probe) {
        let proxy = self.proxies[node].lock().await;
        let (host, tls) = {
            let tenant = &self.ledger().tenants[id];
            (tenant.domain(), tenant.tls)
        };
        let server = match tls {
            true => Server {
                address: proxy.https,
                host,
                ..self.client.clone()
            },
            false if probe == Probe::Handshake => return,
            false => Server {
                host,
                ..proxy.http.into()
            },
        };
        let sent = Instant::now();
        let sight = look(&server, probe).await;
        self.ledger().judge(node, id, probe, sent, &sight);
    }

    /// Probes one node without end. Three of four probes go to the tenants whose changes are on their way.
    pub(crate) async fn traffic(&self, node: usize) {
        let mut random = fastrand::Rng::with_seed(self.args.seed ^ node as u64);
        for turn in 0..u64::MAX {
            let (id, probe) = {
                let (ledger, now) = (self.ledger(), Instant::now());
                let all = 0..ledger.tenants.len();
                let pending = all
                    .clone()
                    .filter_map(|id| Some((id, ledger.pending(node, id, now)?)));
                let pending: Vec<_> = pending.filter(|_| turn % 4 != 0).collect();
                match random.choice(pending) {
                    Some((id, Facet::Certificate)) => (id, Probe::Handshake),
                    Some((id, _)) => (id, Probe::Root),
                    None => (
                        random.usize(all),
                        [Probe::Root, Probe::Guarded][random.usize(..2)],
                    ),
                }
            };
            let facet = if probe == Probe::Handshake {
                Facet::Certificate
            } else {
                Facet::Routes
            };
            let is_first = self.ledger().seen(node, id, facet).is_none();
            self.probe(node, id, probe).await;
            // The day waits until a new node has shown all tenants.
            sleep(if is_first { PAUSE / 10 } else { PAUSE }).await;
        }
    }

    /// Waits until each node has shown all changes so far, or their time limit has expired.
    pub(crate) async fn settle(&self) {
        let started = Instant::now();
        let pending = || {
            let ledger = self.ledger();
            let pairs =
                (0..ledger.tenants.len()).flat_map(|id| (0..NODES).map(move |node| (node, id)));
            let pending =
                pairs.filter_map(|(node, id)| Some((node, id, ledger.pending(node, id, started)?)));
            pending.collect::<Vec<_>>()
        };
        let deadline = {
            let ledger = self.ledger();
            started.max(ledger.resumed) + ledger.limit(Facet::Routes)
        };
        while !pending().is_empty() && Instant::now() < deadline {
            sleep(2 * PAUSE).await;
        }
        // The traffic may not have reached these tenants since their change arrived.
        for (node, id, _) in pending() {
            self.probe(node, id, Probe::Root).await;
            self.probe(node, id, Probe::Handshake).await;
        }
        for (node, id, facet) in pending() {
            let ledger = &mut *self.ledger();
            let text = format!("node {node} lacks the newest {facet:?}");
            ledger
                .findings
                .add(Kind::Late, &ledger.tenants[id].name, &text);
        }
    }

    /// Prints the summary. After a failure, the directory of the control plane remains, with all logs.
    pub(crate) async fn conclude(&self, played: Result<(), TestError>) -> Result<(), TestError> {
        let (tolerated, mut failures) = self.ledger().findings.report(self.args.strict);
        {
            let Ledger {
                probes,
                excused,
                slowest,
                ..
            } = &*self.ledger();
            let setting = self.setting;
            note(format!(
                "{setting}: {probes} probes, {excused} lost in moves that took over 2 s, slowest change {slowest:.1?}{tolerated}"
            ));
        }
        if let Err(error) = played {
            failures += &format!(
                "\nthe day with seed {} ended early: {error}\n",
                self.args.seed
            );
        }
        let false_warnings = self.gateway.read().await.false_warnings()?;
        for line in false_warnings {
            failures += &format!("\nfalse warning: {line}");
        }
        if failures.is_empty() {
            return Ok(());
        }
        let directory = &mut self.gateway.write().await.directory;
        directory.disable_cleanup(true);
        for (node, proxy) in self.proxies.iter().enumerate() {
            std::fs::write(
                directory.path().join(format!("node-{node}.log")),
                proxy.lock().await.envoy.log(),
            )?;
        }
        Err(format!("{failures}\nthe logs are in {}", directory.path().display()).into())
    }
}

impl Supplies {
    async fn pod(
        &mut self,
        tenant: &str,
        version: usize,
    ) -> Result<std::net::SocketAddr, TestError> {
        let name = format!("{tenant} {version}");
        let pod = Backend::answering(move |request| {
            let routes = request
                .headers()
                .get(VERSION)
                .and_then(|it| it.to_str().ok());
            Response::new(format!("{name} {}", routes.unwrap_or_default()))
        });
        let pod = pod.await?;
        let address = pod.address();
        self.pods.push_back((tenant.to_owned(), pod));
        if self.pods.len() > TENANTS + MAX_REPLACED_PODS {
            // A pod can end if its tenant has two newer ones. A rollback can still need the one before the newest.
            let has_successors = |(of, _): &(String, _)| {
                self.pods.iter().filter(|(other, _)| other == of).count() > 2
            };
            let oldest = self.pods.iter().position(has_successors);
            oldest.and_then(|at| self.pods.remove(at));
        }
        Ok(address)
    }

    /// Adds the versions of an edit to the tenant.
    fn apply(&self, tenant: &mut Tenant, edit: Edit, pod: Option<std::net::SocketAddr>) {
        let (now, mut routes) = (Instant::now(), tenant.current().unwrap_or_default());
        if moves(edit, tenant.mistake) {
            routes = Routes {
                backend: routes.backend + 1,
                ..routes
            };
            tenant.moved = Some(now);
        }
        routes.blocked ^= edit == Edit::Toggle;
        tenant.pods.extend(pod.map(|address| {
            (
                now,
                Pod {
                    backend: routes.backend,
                    address,
                },
            )
        }));
        let has_wrong_key = edit == Edit::Make(Mistake::WrongKey);
        if tenant.tls && (has_wrong_key || matches!(edit, Edit::Come | Edit::Renew | Edit::Repair))
        {
            let issue = || self.authority.issue(&[&tenant.domain()]);
            let identity = issue();
            let key = if has_wrong_key {
                issue().key().to_owned()
            } else {
                identity.key().to_owned()
            };
            let (chain, der) = (identity.chain().to_owned(), identity.der().0.to_vec());
            tenant
                .certificates
                .push((now, Certificate { chain, key, der }));
        }
        match edit {
            Edit::Make(mistake) => tenant.mistake = Some(mistake),
            Edit::Repair => {
                (tenant.mistake, tenant.repair) = (None, Some((now, tenant.routes.len())))
            }
            Edit::Come | Edit::Leave if tenant.reserved => tenant.moved = Some(now),
            _ => {}
        }
        if !has_wrong_key && !matches!(edit, Edit::ReplacePod | Edit::Renew) {
            tenant
                .routes
                .push((now, (edit != Edit::Leave).then_some(routes)));
        }
    }
}

/// Whether the edit of a tenant with this mistake leads to a new backend.
fn moves(edit: Edit, mistake: Option<Mistake>) -> bool {
    const HANGS: Mistake = Mistake::HangingHealthCheck;
    matches!(
        (edit, mistake),
        (Edit::Move | Edit::Make(HANGS), _) | (Edit::Repair, Some(HANGS))
    )
}

fn newcomer(id: usize, tls: bool) -> Tenant {
    Tenant {
        name: format!("t{id:03}"),
        tls,
        ..Tenant::default()
    }
}

/// The present model.
pub(crate) fn documents(ledger: &Ledger) -> Vec<(String, Value)> {
    let document = |tenant: &Tenant| Some((tenant.name.clone(), tenant.document()?));
    ledger.tenants.iter().filter_map(document).collect()
}
