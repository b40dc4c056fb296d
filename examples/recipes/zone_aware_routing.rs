//! `docs/guide/zone-aware-routing.md`. Each test's Envoy is in zone `a`.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;

use portolan::files::{FieldsExt, json};
use portolan::prelude::*;
use portolan::testing::{self, TestEnvoy};
use portolan::types::envoy::config::bootstrap::v3::Bootstrap;
use portolan_harness::{Backend, get};

fn in_zone(mut bootstrap: Bootstrap, zone: &str) -> Result<Bootstrap, BoxError> {
    let resources = bootstrap.static_resources.get_or_insert_default();
    resources.clusters.push(build::eds_cluster("proxies"));
    Ok(bootstrap.with_fields(json!({
        "node": { "locality": { "zone": zone } },
        "cluster_manager": { "local_cluster_name": "proxies" },
    }))?)
}

/// The addresses in each zone.
type Zones = BTreeMap<String, Vec<SocketAddr>>;

fn add_endpoints(name: &str, zones: &Zones, out: &mut SnapshotBuilder) -> Result<(), BoxError> {
    let zones = zones
        .iter()
        .map(|(zone, addresses)| build::zone(zone, addresses.clone()));
    out.add(&build::zoned_assignment(name, zones))?;
    Ok(())
}

#[derive(Clone, Copy, PartialEq)]
enum Minimum {
    Default,
    Lowered,
}

struct Model {
    ingress: SocketAddr,
    proxies: Zones,
    web: Zones,
    minimum: Minimum,
}

fn translate(model: &Model, _: &String, out: &mut SnapshotBuilder) -> Result<(), BoxError> {
    add_endpoints("proxies", &model.proxies, out)?;
    add_endpoints("web", &model.web, out)?;
    if model.minimum == Minimum::Lowered {
        let web = build::eds_cluster("web")
            .with_yaml("common_lb_config: { zone_aware_lb_config: { min_cluster_size: 2 } }")?;
        out.add(&web)?;
    } else {
        out.add(&build::eds_cluster("web"))?;
    }
    let host = build::virtual_host("all", ["*"], [build::prefix_route("/", "web")]);
    out.add(&build::http_listener("ingress", model.ingress, "routes"))?
        .add(&build::route_configuration("routes", [host]))?;
    Ok(())
}

#[tokio::test]
#[ignore = "needs Envoy"]
async fn requests_stay_in_the_zone_from_six_endpoints_on() -> Result<(), BoxError> {
    let six = Outcome::of("ab", "aaabbb", Minimum::Default).await?;
    assert_eq!(six.zones, "a");
    assert_eq!(six.stat("lb_zone_routing_all_directly").await?, REQUESTS);

    let five = Outcome::of("ab", "aaabb", Minimum::Default).await?;
    assert_eq!(five.zones, "ab");
    assert!(five.stat("lb_zone_cluster_too_small").await? > 0);
    assert!(!five.envoy.log().contains("zone"), "{}", five.envoy.log());
    Ok(())
}

#[tokio::test]
#[ignore = "needs Envoy"]
async fn a_lower_minimum_keeps_a_small_clusters_requests_in_the_zone() -> Result<(), BoxError> {
    assert_eq!(Outcome::of("ab", "ab", Minimum::Lowered).await?.zones, "a");
    Ok(())
}

#[tokio::test]
#[ignore = "needs Envoy"]
async fn a_zone_with_too_few_endpoints_for_its_proxies_spills_over() -> Result<(), BoxError> {
    let outcome = Outcome::of("aaab", "aaabbbbb", Minimum::Default).await?;
    assert_eq!(outcome.zones, "ab");
    assert!(outcome.stat("lb_zone_routing_cross_zone").await? > 0);
    Ok(())
}

#[tokio::test]
#[ignore = "needs Envoy"]
async fn zones_are_ignored_unless_proxies_are_in_this_and_another_zone() -> Result<(), BoxError> {
    for proxies in ["", "aa", "bc"] {
        let outcome = Outcome::of(proxies, "aaabbb", Minimum::Default).await?;
        assert_eq!(outcome.zones, "ab", "proxies in {proxies:?}");
        assert_eq!(outcome.stat("lb_zone_routing_cross_zone").await?, 0);
    }
    Ok(())
}

/// Enough that a zone which receives half of the requests at random is never missed.
const REQUESTS: u64 = 48;

struct Outcome {
    /// The zones that received requests, in alphabetical order.
    zones: String,
    envoy: TestEnvoy<Model>,
}

impl Outcome {
    /// Each letter of `proxies` and `endpoints` is one address in the zone of that name.
    async fn of(proxies: &str, endpoints: &str, minimum: Minimum) -> Result<Self, BoxError> {
        let ingress = testing::free_address()?;
        let mut model = Model {
            ingress,
            proxies: Zones::new(),
            web: Zones::new(),
            minimum,
        };
        for zone in proxies.chars().map(String::from) {
            let unused = testing::free_address()?;
            model.proxies.entry(zone).or_default().push(unused);
        }
        let mut backends = Vec::new();
        for zone in endpoints.chars().map(String::from) {
            let backend = Backend::start(&zone).await?;
            model.web.entry(zone).or_default().push(backend.address());
            backends.push(backend);
        }
        let plane = ControlPlane::builder(NodeCluster::default(), translate).start();
        plane.publish(model).await?;
        let edit = |bootstrap| in_zone(bootstrap, "a").unwrap();
        let envoy = TestEnvoy::start_with(&plane, build::node("test", "edge"), edit).await?;

        let mut zones = BTreeSet::new();
        for _ in 0..REQUESTS {
            zones.insert(get(ingress, "/").await?.body);
        }
        let zones = zones.into_iter().collect();
        Ok(Self { zones, envoy })
    }

    async fn stat(&self, name: &str) -> Result<u64, BoxError> {
        let path = format!("/stats?filter=cluster.web.{name}$");
        let line = get(self.envoy.admin_address(), &path).await?.body;
        let (_, value) = line.trim().rsplit_once(": ").ok_or("no such statistic")?;
        Ok(value.parse()?)
    }
}
