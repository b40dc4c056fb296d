//! Virtual hosts that are resources of their own.

use portolan_core::{ResourceBuilder, Snapshot};
use portolan_explain::{Evaluator, Expectation, RequestOutcome};
use portolan_resources::{TypedResource, build};
use portolan_types::envoy::config::route::v3::Vhds;
use serde_json::json;

use crate::fixtures::{chain, explain, listener, snapshot};

fn host_of(routes: &str, name: &str, domain: &str, cluster: &str) -> ResourceBuilder {
    let host = build::virtual_host(name, [domain], [build::prefix_route("/", cluster)]);
    build::vhds_host(routes, host)
}

fn host(name: &str, domain: &str, cluster: &str) -> ResourceBuilder {
    host_of("routes", name, domain, cluster)
}

fn gateway(resources: impl IntoIterator<Item = ResourceBuilder>) -> Snapshot {
    let mut out = snapshot(&[listener(&[chain("routes", &[])])]).edit();
    out.upsert(build::vhds_route_configuration("routes").to_resource())
        .unwrap();
    for resource in resources {
        out.upsert(resource).unwrap();
    }
    out.build()
}

fn kinds_of_changes(old: &Snapshot, new: &Snapshot) -> Vec<String> {
    let impact = Evaluator::new(old).compare(&Evaluator::new(new));
    assert_eq!(impact.gaps(), [""; 0]);
    impact
        .changes()
        .iter()
        .map(|change| change.kind().to_string())
        .collect()
}

#[test]
fn a_host_that_is_always_sent_has_a_certain_outcome() {
    let row = json!({"url": "http://shop/", "clusters": ["a"]});
    let expectation: Expectation = serde_json::from_value(row).unwrap();
    for hosts in [
        vec![host("shop", "shop", "a")],
        vec![host("team/shop", "*", "a")],
        vec![
            host("shop", "sh*", "a"),
            host("lazy", "*", "b").on_demand(true),
        ],
        vec![
            host("shop", "shop", "a"),
            host("lazy", "shop", "b").on_demand(true),
        ],
        vec![
            host("shop", "*", "a"),
            host_of("routes/nested", "shop", "shop", "b"),
        ],
    ] {
        expectation.check(&Evaluator::new(&gateway(hosts))).unwrap();
    }
}

#[test]
fn the_outcome_is_unknown_if_envoys_can_have_other_hosts() {
    let mut elsewhere = build::route_configuration("routes", []);
    elsewhere.vhds = Some(Vhds {
        config_source: Some(build::delta_service("other")),
    });
    for resources in [
        vec![],
        vec![host("shop", "shop", "a").on_demand(true)],
        vec![
            host("all", "*", "a"),
            host("lazy", "shop", "b").on_demand(true),
        ],
        vec![host("shop", "shop", "a"), host("blog", "SHOP", "b")],
        vec![host("shop", "shop", "a"), elsewhere.to_resource()],
    ] {
        let case = format!("{resources:?}");
        assert_eq!(
            explain(&gateway(resources), "/").outcome(),
            RequestOutcome::Unknown,
            "{case}"
        );
    }
}

#[test]
fn a_plan_shows_the_new_backend_of_a_host_from_vhds() {
    let old = gateway([host("shop", "shop", "a"), host("blog", "blog", "c")]);
    let new = gateway([host("shop", "shop", "b"), host("blog", "blog", "c")]);
    assert_eq!(kinds_of_changes(&old, &new), ["backend"]);
    let impact = Evaluator::new(&old).compare(&Evaluator::new(&new));
    let after = impact.changes()[0].after();
    assert_eq!(after.outcome(), RequestOutcome::Forward);
}

#[test]
fn a_plan_shows_a_deleted_host_from_vhds_as_lost() {
    let old = gateway([host("shop", "shop", "a")]);
    assert_eq!(kinds_of_changes(&old, &gateway([])), ["lost"]);
}

#[test]
fn a_plan_shows_an_unchanged_host_that_envoys_may_lose() {
    let shop = || host("shop", "shop", "a");
    for new in [
        gateway([shop().on_demand(true)]),
        gateway([shop(), host("thief", "shop", "b")]),
    ] {
        assert_eq!(kinds_of_changes(&gateway([shop()]), &new), ["unknown"]);
    }
}

#[test]
fn a_plan_is_incomplete_if_a_host_moves_between_vhds_and_the_inline_hosts() {
    let discovered = Evaluator::new(&gateway([host("shop", "shop", "a")]));
    let mut routes = build::vhds_route_configuration("routes");
    routes.virtual_hosts = vec![build::virtual_host(
        "shop",
        ["shop"],
        [build::prefix_route("/", "a")],
    )];
    let inline = Evaluator::new(&gateway([routes.to_resource()]));
    for impact in [discovered.compare(&inline), inline.compare(&discovered)] {
        let gaps = impact.gaps().concat();
        assert!(
            gaps.contains("moves between VHDS and the inline hosts of routes"),
            "{gaps}"
        );
    }
}
