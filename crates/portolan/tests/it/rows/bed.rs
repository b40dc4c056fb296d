//! A gateway with a route and a cluster for each host, its nodes, and a reader of statuses. All run in virtual time.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use portolan::ControlPlaneBuilder;
use portolan::prelude::well_known::{CLUSTER, ENDPOINT, ROUTE};
use portolan::prelude::*;
use portolan::tracked::{Part, PartState, Reader, RowWatch, Table, Tables, Tracked};
use portolan::translator::{Gate, GateError, Proposal};
use portolan::types::envoy::config::route::v3::{RouteConfiguration, VirtualHost};
use portolan::types::prost::Message;
use portolan_harness::Delta;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

pub(super) type Plane = ControlPlane<Tables, String>;

#[derive(Clone, Debug, PartialEq)]
pub(super) struct Host {
    pub(super) generation: usize,
    pub(super) prefix: &'static str,
}

pub(super) const FAILS: &str = "no slash";
pub(super) const NACKED: &str = "/nacked";

pub(super) const HOSTS: Table<Host> = Table::new("hosts");
/// The port of a host's endpoint.
pub(super) const PORTS: Table<u16> = Table::new("ports");
pub(super) const HOST: Part<VirtualHost> = Part::new("host", host);
pub(super) const BACKEND: Part = Part::new("backend", backend);

fn group(_: &String, model: &Reader, out: &mut SnapshotBuilder) -> Result<(), BoxError> {
    let keys = model.keys(HOSTS, "").filter(|key| *key != "spare");
    let hosts = keys.filter_map(|key| model.include_last_good(HOST, key).ok());
    out.add(&build::route_configuration("routes", hosts))?;
    Ok(())
}

fn host(key: &str, model: &Reader, _: &mut SnapshotBuilder) -> Result<VirtualHost, BoxError> {
    model.name_virtual_host(key);
    let host = model.get(HOSTS, key).ok_or("there is no such host")?;
    if host.prefix == FAILS {
        return Err("the prefix must start with /".into());
    }
    model.include(BACKEND, key);
    let mut route = build::prefix_route(host.prefix, key);
    route.name = host.prefix.to_owned();
    Ok(build::virtual_host(key, [key], [route]))
}

fn backend(key: &str, model: &Reader, out: &mut SnapshotBuilder) -> Result<(), BoxError> {
    let port = model.get(PORTS, key).copied().unwrap_or(9000);
    let endpoint = std::net::SocketAddr::from(([127, 0, 0, 1], port));
    out.add(&build::eds_cluster(key))?
        .add(&build::assignment(key, [endpoint]))?;
    Ok(())
}

pub(super) fn builder() -> ControlPlaneBuilder<Tables, NodeCluster> {
    ControlPlane::builder(NodeCluster::default(), Tracked::new(group))
}

/// Serves the group `edge`, with the hosts `a` to `l` in generation 0.
pub(super) async fn start(builder: ControlPlaneBuilder<Tables, NodeCluster>) -> Plane {
    let plane = builder.start();
    plane.publisher().serve_group(&"edge".to_owned());
    for key in 'a'..='l' {
        set(&plane, &key.to_string(), 0, "/");
    }
    plane.publisher().flush().await.unwrap();
    plane
}

pub(super) fn queue(plane: &Plane, edit: impl FnOnce(&mut Tables)) {
    let change = Change::config();
    plane.publisher().queue_edit(change, edit).unwrap();
}

pub(super) fn set(plane: &Plane, key: &str, generation: usize, prefix: &'static str) {
    queue(plane, |model| {
        model.insert(HOSTS, key, Host { generation, prefix })
    });
}

pub(super) fn delete(plane: &Plane, key: &str) {
    queue(plane, |model| model.remove(HOSTS, key));
}

/// Longer than the debounce and the delay of a route.
pub(super) const QUIET: Duration = Duration::from_secs(30);

/// The last generation and state of a key, after the watch has become quiet. `None` if the key did not come.
pub(super) async fn last_of(
    watch: &mut RowWatch<String, Host>,
    key: &str,
) -> Option<(Option<usize>, PartState)> {
    let mut last = None;
    while let Ok(Some((found, row, status))) = timeout(QUIET, watch.next()).await {
        if *found == *key {
            last = Some((row.map(|row| row.generation), status.state()));
        }
    }
    last
}

/// A delta client that NACKs the prefix [`NACKED`].
pub(super) struct Proxy {
    /// The prefix of each host that it has ACKed.
    prefixes: Arc<Mutex<BTreeMap<String, String>>>,
    pub(super) answers: watch::Sender<bool>,
    _task: JoinSet<()>,
}

impl Proxy {
    pub(super) async fn connect(plane: &Plane, id: &str) -> Self {
        Self::open(plane, id, false, true).await
    }

    /// A proxy that does not answer yet. If it `resumes`, it reports routes from an earlier stream.
    pub(super) async fn silent(plane: &Plane, id: &str, resumes: bool) -> Self {
        Self::open(plane, id, resumes, false).await
    }

    async fn open(plane: &Plane, id: &str, resumes: bool, answers: bool) -> Self {
        let node = portolan::types::envoy::config::core::v3::Node {
            id: id.to_owned(),
            cluster: "edge".to_owned(),
            ..Default::default()
        };
        let types = [CLUSTER];
        let client = Delta::open_as(plane.xds().ads(), node, &types).await;
        let mut client = client.unwrap().reading_ahead();
        let earlier = resumes.then(|| ("routes".to_owned(), "earlier".to_owned()));
        let routes = portolan::types::envoy::service::discovery::v3::DeltaDiscoveryRequest {
            type_url: ROUTE.to_string(),
            resource_names_subscribe: vec!["routes".to_owned()],
            initial_resource_versions: earlier.into_iter().collect(),
            ..Default::default()
        };
        client.requests.send(routes).unwrap();
        let (answers, mut may_answer) = watch::channel(answers);
        let prefixes = Arc::<Mutex<_>>::default();
        let acked = Arc::clone(&prefixes);
        let mut task = JoinSet::new();
        task.spawn(async move {
            while let Ok(Some(response)) = client.responses.message().await {
                may_answer.wait_for(|may| *may).await.unwrap();
                let mut error = None;
                for resource in &response.resources {
                    if response.type_url == CLUSTER.as_str() {
                        client.subscribe(&ENDPOINT, &[&resource.name]);
                    } else if response.type_url == ROUTE.as_str() {
                        let new = prefixes_in(&resource.resource.as_ref().unwrap().value);
                        if new.values().any(|prefix| prefix == NACKED) {
                            error = Some("invalid prefix");
                        } else {
                            *acked.lock().unwrap() = new;
                        }
                    }
                }
                client.answer(&response, error);
            }
        });
        sleep(QUIET).await;
        Self {
            prefixes,
            answers,
            _task: task,
        }
    }

    pub(super) fn prefix(&self, host: &str) -> Option<String> {
        self.prefixes.lock().unwrap().get(host).cloned()
    }
}

fn prefixes_in(routes: &[u8]) -> BTreeMap<String, String> {
    let hosts = RouteConfiguration::decode(routes).unwrap().virtual_hosts;
    let prefix = |host: VirtualHost| (host.name, host.routes[0].name.clone());
    hosts.into_iter().map(prefix).collect()
}

#[derive(Clone, Copy, Debug, Default)]
pub(super) enum Verdict {
    #[default]
    Allow,
    Deny,
    Panic,
}

#[derive(Clone, Debug, Default)]
pub(super) struct Switch(Arc<Mutex<Verdict>>);

impl Switch {
    /// Starts a control plane with this gate.
    pub(super) async fn start(&self) -> Plane {
        let gate = self.clone();
        start(
            builder().with_publish_loop(|publish| {
                publish.with_gate(gate).with_mass_deletion_guard(None)
            }),
        )
        .await
    }

    pub(super) fn set(&self, verdict: Verdict) {
        *self.0.lock().unwrap() = verdict;
    }
}

impl Gate<String> for Switch {
    fn check(&self, _: &Proposal<'_, String>) -> Result<(), GateError> {
        let verdict = *self.0.lock().unwrap();
        match verdict {
            Verdict::Allow => Ok(()),
            Verdict::Deny => Err(GateError::new("frozen")),
            Verdict::Panic => panic!("a faulty gate"),
        }
    }
}
