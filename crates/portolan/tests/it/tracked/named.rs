//! Holds in a group whose parts name their virtual hosts.

use portolan::consistency::Checks;
use portolan::prelude::*;
use portolan::tracked::{Part, Reader, Table, Tables, Tracked};
use portolan::translator::MassDeletionGuard;
use portolan::types::envoy::config::route::v3::{Route, RouteConfiguration, VirtualHost};
use portolan::types::prost::Message;

use super::bed::address;
use crate::rounds::Rounds;

/// The cluster of each rule of the host `shop`.
const RULES: Table<&str> = Table::new("rules");
const EXISTS: &str = "exists";
/// The checks deny the host.
const MISSING: &str = "missing";
/// The rule fails, and the host passes the error on.
const FAILS: &str = "";
/// The route configuration that each part `ROUTES` adds. Each has the host `shop`.
const CONFIGURATIONS: Table<&str> = Table::new("configurations");
/// A virtual host that a part without resources names.
const EXTRA_NAME: Table<&str> = Table::new("extra name");

const RULE: Part<Route> = Part::new("rule", |key, model, _| {
    let cluster = model.get(RULES, key).filter(|cluster| **cluster != FAILS);
    Ok(build::prefix_route(key, *cluster.ok_or("no cluster")?))
});

const HOST: Part<VirtualHost> = Part::new("host", |key, model, _| {
    model.name_virtual_host(key);
    let mut routes = Vec::new();
    for rule in model.keys(RULES, "") {
        routes.push(model.include_value(RULE, rule)?);
    }
    Ok(build::virtual_host(key, [key], routes))
});

const ROUTES: Part = Part::new("routes", |key, model, out| {
    let name = model.get(CONFIGURATIONS, key).ok_or("no name")?;
    let host = model.include_last_good(HOST, "shop")?;
    let mut routes = build::route_configuration(*name, [host]);
    // Two parts with one name add different resources.
    routes.request_headers_to_remove.push(format!("x-{key}"));
    out.add(&routes)?;
    Ok(())
});

const NAMER: Part = Part::new("namer", |key, model, _| {
    if let Some(name) = model.get(EXTRA_NAME, key) {
        model.name_virtual_host(name);
    }
    Ok(())
});

/// Publishes the first model of the group `edge`, whose listener uses the route configuration `http`.
async fn start(configurations: &[(&str, &'static str)]) -> (ControlPlane<Tables, String>, Rounds) {
    let translator = Tracked::new(|_: &String, model: &Reader, out: &mut SnapshotBuilder| {
        out.add(&build::http_listener("http", address(8080), "http"))?
            .add(&build::eds_cluster(EXISTS))?
            .add(&build::assignment(EXISTS, [address(9000)]))?;
        for key in model.keys(CONFIGURATIONS, "") {
            model.include(ROUTES, key);
        }
        model.include(NAMER, "");
        Ok(())
    });
    let rounds = Rounds::default();
    let guard = rounds.counting(Some(MassDeletionGuard::default()));
    let plane = ControlPlane::builder(NodeId::default(), translator)
        .with_checks(Checks::strict())
        .with_publish_loop(|builder| builder.with_mass_deletion_guard(guard))
        .start();
    plane.publisher().serve_group(&"edge".to_owned());
    let first_model = plane.edit(|model| {
        model.insert(RULES, "/b", EXISTS);
        model.replace(CONFIGURATIONS, configurations.iter().copied());
    });
    first_model.await.unwrap();
    (plane, rounds)
}

#[tokio::test(start_paused = true)]
async fn a_first_snapshot_serves_a_host_whose_other_route_configuration_is_left_out() {
    let (plane, _) = start(&[("main", "http"), ("x", "twin"), ("y", "twin")]).await;
    let snapshot = plane.snapshots().get(&"edge".to_owned()).unwrap();
    let routes = |name| snapshot.lookup(&well_known::ROUTE, name).present();
    assert!(routes("twin").is_none());
    let http = RouteConfiguration::decode(routes("http").unwrap().body()).unwrap();
    let hosts = Vec::from_iter(http.virtual_hosts.into_iter().map(|host| host.name));
    assert_eq!(hosts, ["shop"]);
}

#[tokio::test(start_paused = true)]
async fn a_rule_of_a_denied_host_stays_withheld_when_an_earlier_rule_fails() {
    let (plane, _) = start(&[("main", "http")]).await;
    for (rule, cluster) in [("/c", MISSING), ("/a", FAILS)] {
        let edit = plane.edit(|model| model.insert(RULES, rule, cluster));
        edit.await.unwrap();
        assert!(plane.part_status(RULE, "/c").withheld.is_some(), "{rule}");
    }
}

#[tokio::test(start_paused = true)]
async fn the_holds_are_found_again_when_a_part_names_another_host() {
    let (plane, rounds) = start(&[("main", "http")]).await;
    let denied = plane.edit(|model| model.insert(RULES, "/c", MISSING));
    denied.await.unwrap();
    rounds.take();
    let named = plane.edit(|model| model.insert(EXTRA_NAME, "", "other"));
    named.await.unwrap();
    // The checks deny the host again, and the snapshot that holds it equals the published one.
    assert_eq!(rounds.take(), 1);
}
