//! Replicas that follow one database, and proxies that NACK the rows with `invalid` in them.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::future::ready;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use portolan::core::well_known::{CLUSTER, LISTENER, ROUTE};
use portolan::prelude::*;
use portolan::steering::{Steering, SteeringBuilder};
use portolan::tracked::{Part, PartStatus, Reader, Table, Tables, Tracked};
use portolan::translator::{Follower, Polled};
use portolan::types::envoy::config::route::v3::VirtualHost;
use portolan::types::envoy::service::discovery::v3::DeltaDiscoveryResponse;
use portolan_harness::Delta;
use tokio::sync::watch;
use tokio::time::sleep;

pub(super) const SECOND: Duration = Duration::from_secs(1);
pub(super) const DEADLINE: Duration = Duration::from_secs(10);

/// The path of a direct response, or else the name of a cluster. The part of an empty row fails.
const SITES: Table<&str> = Table::new("sites");
pub(super) const SITE: Part<VirtualHost> = Part::new("site", site);

fn address() -> SocketAddr {
    ([127, 0, 0, 1], 1).into()
}

fn site(host: &str, model: &Reader, out: &mut SnapshotBuilder) -> Result<VirtualHost, BoxError> {
    model.name_virtual_host(host);
    let row = *model.get(SITES, host).ok_or("there is no such site")?;
    if row.is_empty() {
        return Err("the row is empty".into());
    }
    let route = if row.starts_with('/') {
        build::direct_response(row, 200, "")
    } else {
        out.add(&build::static_cluster(row, [address()]))?;
        build::prefix_route("/", row)
    };
    Ok(build::virtual_host(host, [host], [route]))
}

fn group(_: &String, model: &Reader, out: &mut SnapshotBuilder) -> Result<(), BoxError> {
    let hosts = model.keys(SITES, "");
    let hosts = hosts.filter_map(|host| model.include_last_good(SITE, host).ok());
    out.add(&build::route_configuration("routes", hosts))?
        .add(&build::http_listener("http", address(), "routes"))?;
    Ok(())
}

#[derive(Clone)]
pub(super) struct Database(Arc<Mutex<BTreeMap<&'static str, &'static str>>>);

impl Database {
    /// Has the site `stays`.
    pub(super) fn new() -> Self {
        Self(Arc::new(Mutex::new([("stays", "/stays")].into())))
    }

    pub(super) fn put(&self, host: &'static str, row: &'static str) {
        self.0.lock().unwrap().insert(host, row);
    }

    pub(super) fn delete(&self, host: &str) {
        self.0.lock().unwrap().remove(host);
    }

    fn read(&self) -> Tables {
        let mut model = Tables::new();
        for (host, row) in self.0.lock().unwrap().iter() {
            model.insert(SITES, *host, *row);
        }
        model
    }
}

/// It reads the database only on request.
pub(super) struct Replica {
    pub(super) plane: ControlPlane<Tables, String>,
    _follower: Follower,
}

impl Replica {
    pub(super) async fn start(database: &Database) -> Self {
        Self::with_steering(database, Steering::builder()).await
    }

    pub(super) async fn with_steering(database: &Database, steering: SteeringBuilder) -> Self {
        let plane = ControlPlane::builder(NodeCluster::default(), Tracked::new(group))
            .with_publish_loop(|publish| publish.with_mass_deletion_guard(None))
            .with_steering(steering)
            .start();
        let database = database.clone();
        let read = move || ready(Ok::<_, Infallible>(database.read()));
        let follower = plane
            .publisher()
            .follow("database", Polled::every(3600 * SECOND, read));
        follower.loaded().await;
        Self {
            plane,
            _follower: follower,
        }
    }

    /// Reads the database, and lets the proxies answer.
    pub(super) async fn read(&self) {
        self.plane.publisher().read_sources().await.unwrap();
        sleep(SECOND).await;
    }

    pub(super) fn status(&self, host: &str) -> PartStatus {
        self.plane.publisher().part_status_with_includes(SITE, host)
    }

    pub(super) async fn envoy(&self, id: &str) -> Proxy {
        self.connect(id, "envoy", true).await
    }

    pub(super) async fn connect(&self, id: &str, user_agent: &str, answers: bool) -> Proxy {
        let mut node = build::node(id, "edge");
        user_agent.clone_into(&mut node.user_agent_name);
        let client = Delta::open_as(self.plane.xds().ads(), node, &[CLUSTER, LISTENER]).await;
        let mut client = client.unwrap().reading_ahead();
        client.subscribe(&ROUTE, &["routes"]);
        let (sender, mut answers) = watch::channel(answers);
        tokio::spawn(async move {
            while let Ok(Some(response)) = client.responses.message().await {
                if answers.wait_for(|answers| *answers).await.is_err() {
                    return;
                }
                client.answer(&response, error_of(&response).as_deref());
            }
        });
        sleep(SECOND).await;
        Proxy(sender)
    }
}

/// One stream. It stays open while it does not answer.
pub(super) struct Proxy(watch::Sender<bool>);

impl Proxy {
    pub(super) fn set_answering(&self, answers: bool) {
        self.0.send_replace(answers);
    }
}

fn error_of(response: &DeltaDiscoveryResponse) -> Option<String> {
    let mut entries = Vec::new();
    for entry in &response.resources {
        let body = entry.resource.as_ref()?;
        if response.type_url == CLUSTER.as_str() && entry.name.contains("invalid") {
            entries.push(format!("{0}: no file {0}.pem", entry.name));
        } else if String::from_utf8_lossy(&body.value).contains("/invalid") {
            return Some("the path is wrong".to_owned());
        }
    }
    let list = entries.join(", ");
    (!entries.is_empty()).then(|| format!("Error adding/updating cluster(s) {list}"))
}
