//! No report mistakes a route configuration with a waiting virtual host for the published one.

#![expect(clippy::unwrap_used, reason = "a test that cannot go on has failed")]

use std::net::SocketAddr;
use std::time::Duration;

use portolan::core::well_known::{CLUSTER, LISTENER, ROUTE};
use portolan::prelude::*;
use portolan::steering::{RolloutPlan, Steering, SteeringBuilder, Step};
use portolan::tracked::{Part, PartState, Reader, Table, Tables, Tracked};
use portolan::types::envoy::config::route::v3::{RouteConfiguration, VirtualHost};
use portolan::types::envoy::service::discovery::v3::DeltaDiscoveryResponse;
use portolan_harness::Delta;
use tokio::time::{Instant, timeout_at};

const SECOND: Duration = Duration::from_secs(1);

/// The cluster of each host. A text that starts with a slash is the path of a direct response instead.
const SITES: Table<&str> = Table::new("sites");
const SITE: Part<VirtualHost> = Part::new("site", site);

/// The proxy withholds the ACK of this cluster, as Envoy does until the first health check.
const SLOW: &str = "slow";
/// The proxy NACKs routes with this path.
const INVALID: &str = "/invalid";

fn address() -> SocketAddr {
    ([127, 0, 0, 1], 1).into()
}

fn site(host: &str, model: &Reader, out: &mut SnapshotBuilder) -> Result<VirtualHost, BoxError> {
    model.name_virtual_host(host);
    let target = *model.get(SITES, host).ok_or("there is no such site")?;
    if target.starts_with('/') {
        let page = build::direct_response(target, 200, "");
        return Ok(build::virtual_host(host, [host], [page]));
    }
    let cluster = build::static_cluster(target, [address()]);
    out.add(&cluster.with_health_check(build::http_health_check("/")))?;
    Ok(build::virtual_host(
        host,
        [host],
        [build::prefix_route("/", target)],
    ))
}

fn group(_: &String, model: &Reader, out: &mut SnapshotBuilder) -> Result<(), BoxError> {
    let hosts = model.keys(SITES, "");
    let hosts = hosts.filter_map(|host| model.include_last_good(SITE, host).ok());
    out.add(&build::route_configuration("routes", hosts))?
        .add(&build::http_listener("http", address(), "routes"))?;
    Ok(())
}

/// A control plane with one delta Envoy.
struct Gateway {
    plane: ControlPlane<Tables, String>,
    proxy: Delta,
    warming: Vec<DeltaDiscoveryResponse>,
    /// The last ACKed routes, as text.
    routes: String,
    /// The routes of each later NACK or ACK.
    received: Vec<String>,
}

impl Gateway {
    /// `web` routes to the cluster `old`, and `shop` and `blog` answer directly.
    async fn start(steering: SteeringBuilder) -> Self {
        let builder = ControlPlane::builder(NodeCluster::default(), Tracked::new(group));
        let plane = builder.with_steering(steering).start();
        let fill = |model: &mut Tables| {
            for (host, target) in [("web", "old"), ("shop", "/shop-1"), ("blog", "/blog-1")] {
                model.insert(SITES, host, target);
            }
        };
        plane.edit(fill).await.unwrap();
        let mut node = build::node("proxy", "edge");
        "envoy".clone_into(&mut node.user_agent_name);
        let proxy = Delta::open_as(plane.xds().ads(), node, &[CLUSTER, LISTENER]).await;
        let mut gateway = Self {
            plane,
            proxy: proxy.unwrap().reading_ahead(),
            warming: Vec::new(),
            routes: String::new(),
            received: Vec::new(),
        };
        gateway.proxy.subscribe(&ROUTE, &["routes"]);
        gateway.run(SECOND).await;
        gateway
    }

    async fn put(&mut self, host: &str, target: &'static str) {
        let edit = self.plane.edit(|model| model.insert(SITES, host, target));
        edit.await.unwrap();
        self.run(SECOND).await;
    }

    async fn run(&mut self, time: Duration) {
        let end = Instant::now() + time;
        while let Ok(response) = timeout_at(end, self.proxy.next()).await {
            let response = response.unwrap();
            if response.resources.iter().any(|entry| entry.name == SLOW) {
                self.warming.push(response);
                continue;
            }
            let mut error = None;
            if response.type_url == ROUTE.as_str() {
                let body = response.resources[0].resource.as_ref().unwrap();
                let routes = format!("{:?}", body.unpack::<RouteConfiguration>().unwrap());
                self.received.push(routes.clone());
                if routes.contains(INVALID) {
                    error = Some("invalid path");
                } else {
                    self.routes = routes;
                }
            }
            self.proxy.answer(&response, error);
        }
    }

    async fn end_warming(&mut self) {
        for response in std::mem::take(&mut self.warming) {
            self.proxy.ack(&response);
        }
        self.run(SECOND).await;
    }

    /// The states of `web`, `shop` and `blog`.
    fn states(&self) -> [PartState; 3] {
        let publisher = self.plane.publisher();
        ["web", "shop", "blog"].map(|host| publisher.part_status_with_includes(SITE, host).state())
    }

    async fn is_accepted(&self) -> bool {
        let scope = WaitScope::all().without_delayed_removals();
        let report = self.plane.publisher().wait(scope, SECOND / 10).await;
        report.unwrap().is_accepted()
    }
}

#[tokio::test(start_paused = true)]
async fn a_neighbour_of_a_waiting_host_gets_its_own_verdicts() {
    use PartState::{Live, Nacked, Pending};
    let mut gateway = Gateway::start(Steering::builder()).await;
    gateway.put("web", SLOW).await;
    gateway.put("shop", "/shop-2").await;
    assert_eq!(gateway.states(), [Pending, Live, Live]);
    assert!(!gateway.is_accepted().await);

    gateway.put("shop", INVALID).await;
    let [web, shop, blog] = gateway.states();
    assert!(!matches!(web, Live | Nacked), "{web}");
    assert_eq!([shop, blog], [Nacked, Live]);

    gateway.put("shop", "/shop-3").await;
    assert_eq!(gateway.states(), [Pending, Live, Live]);
    assert!(!gateway.routes.contains(SLOW));

    gateway.end_warming().await;
    assert!(gateway.routes.contains(SLOW));
    assert_eq!(gateway.states(), [Live; 3]);
    assert!(gateway.is_accepted().await);
}

#[tokio::test(start_paused = true)]
async fn the_status_names_a_waiting_host_before_the_proxy_has_answered_anything() {
    let mut gateway = Gateway::start(Steering::builder()).await;
    gateway.put("web", SLOW).await;
    let node = gateway.plane.xds().status().node("proxy").unwrap();
    let (hosts, len) = node.streams()[0].waiting_hosts();
    assert_eq!(
        (hosts[0].name.as_str(), hosts[0].cluster.as_str(), len),
        ("web", SLOW, 1)
    );
}

#[tokio::test(start_paused = true)]
async fn a_rollout_neither_passes_with_a_mix_nor_ignores_its_nack() {
    for (neighbour, passes) in [("/shop-2", true), (INVALID, false)] {
        let step = Step::nodes(|_| true).with_soak_time(Duration::ZERO);
        let steering = Steering::builder()
            .with_quorum(1)
            .with_rollout(RolloutPlan::new([step]));
        let mut gateway = Gateway::start(steering).await;
        let both = |model: &mut Tables| {
            model.insert(SITES, "web", SLOW);
            model.insert(SITES, "shop", neighbour);
        };
        gateway.plane.edit(both).await.unwrap();
        gateway.run(5 * SECOND).await;
        let status = gateway.plane.steering().unwrap().status("edge").unwrap();
        assert_ne!(status.served, status.model);
        assert_eq!(status.rollout.is_some(), passes);

        gateway.end_warming().await;
        gateway.run(30 * SECOND).await;
        let status = gateway.plane.steering().unwrap().status("edge").unwrap();
        assert!(status.rollout.is_none());
        assert_eq!(status.served == status.model, passes);
    }
}

#[tokio::test(start_paused = true)]
async fn a_quarantine_keeps_the_edits_that_the_proxy_acked_beside_a_waiting_host() {
    let mut gateway = Gateway::start(Steering::builder().with_quarantine().with_quorum(1)).await;
    gateway.put("web", SLOW).await;
    gateway.put("shop", "/shop-2").await;
    gateway.received.clear();
    gateway.put("shop", INVALID).await;
    gateway.end_warming().await;
    gateway.run(30 * SECOND).await;

    let status = gateway.plane.steering().unwrap().status("edge").unwrap();
    assert_eq!(status.quarantine[0].virtual_host.as_deref(), Some("shop"));
    assert!(gateway.routes.contains("/shop-2") && gateway.routes.contains(SLOW));
    assert!(
        !gateway
            .received
            .iter()
            .any(|routes| routes.contains("/shop-1"))
    );
}
