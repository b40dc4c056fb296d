//! The support for tests of translators.

use std::collections::HashSet;
use std::time::Duration;

use portolan::prelude::*;
use portolan::testing::Translation;
use portolan::types::envoy::config::cluster::v3::Cluster;
use portolan::types::envoy::config::route::v3::RouteConfiguration;

type Names = HashSet<&'static str>;

fn unsorted(names: &Names, _: &u8, out: &mut SnapshotBuilder) -> Result<(), ResourceError> {
    let host = |name: &&str| build::virtual_host(*name, [*name], []);
    out.add(&build::route_configuration(
        "routes",
        names.iter().map(host),
    ))?;
    Ok(())
}

fn clusters(names: &Names, _: &u8, out: &mut SnapshotBuilder) -> Result<(), ResourceError> {
    (names.iter()).try_for_each(|name| out.add(&build::eds_cluster(*name)).map(drop))
}

fn names() -> Names {
    Names::from(["b", "a"])
}

#[test]
fn a_list_in_the_order_of_a_hash_set_is_reported_with_its_field() {
    let error = Translation::deterministic(&unsorted, names, &0)
        .unwrap_err()
        .to_string();
    assert!(
        error.contains("RouteConfiguration \"routes\" has "),
        "{error}"
    );
    assert!(error.contains(" at virtual_hosts[0]."), "{error}");
}

#[test]
fn the_order_of_adding_resources_does_not_matter() {
    let result = Translation::deterministic(&clusters, names, &0).unwrap();
    assert_eq!(
        result.all::<Cluster>().unwrap(),
        ["a", "b"].map(build::eds_cluster)
    );
    assert_eq!(result.all::<RouteConfiguration>().unwrap(), []);
    assert_eq!(
        result.get::<Cluster>("c").unwrap_err().to_string(),
        r#"there is no envoy.config.cluster.v3.Cluster "c"; the first names are ["a", "b"]"#
    );
}

#[test]
fn yaml_is_sorted_and_has_the_properties_outside_of_the_body() {
    let translate = |_: &(), _: &u8, out: &mut SnapshotBuilder| {
        let routes =
            |name| build::route_configuration(name, [build::virtual_host("all", ["web"], [])]);
        out.insert(routes("b").to_resource().ttl(Duration::from_secs(30)))?;
        out.add(&build::route_configuration("a", [])).map(drop)
    };
    assert_eq!(
        Translation::new(&translate, &(), &0).unwrap().to_yaml(),
        r#"envoy.config.route.v3.RouteConfiguration:
  a:
    name: a
  b:
    "@ttl": 30s
    name: b
    virtual_hosts:
    - domains:
      - web
      name: all
"#
    );
}

#[test]
fn yaml_changes_with_content_that_it_does_not_show() {
    let secret = |key: &&'static str, _: &u8, out: &mut SnapshotBuilder| {
        out.add(&build::tls_certificate("web", "chain", *key))
            .map(drop)
    };
    let own = |body: &&'static str, _: &u8, out: &mut SnapshotBuilder| {
        let body = [b"\x0a\x04", body.as_bytes()].concat();
        out.insert(Resource::builder(
            "type.googleapis.com/acme.Widget",
            "w",
            body,
        ))
        .map(drop)
    };
    let keys = ["key1", "key2"];
    for [a, b] in [
        keys.map(|key| Translation::new(&secret, &key, &0).unwrap().to_yaml()),
        keys.map(|key| Translation::new(&own, &key, &0).unwrap().to_yaml()),
    ] {
        assert_ne!(a, b);
        // "a2V5MQ" is "key1" in Base64.
        assert!(!a.contains("key1") && !a.contains("a2V5MQ"), "{a}");
    }
}
