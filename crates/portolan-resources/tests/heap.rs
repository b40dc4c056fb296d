//! Limits the heap memory of the references that each resource caches. A server can have 100,000 resources.

use bytes::Bytes;
use portolan_core::{Facts, References, TypeUrl, well_known};
use portolan_resources::{EnvoyReferences, TypedResource, build};

/// The heap bytes of the `Facts` that `EnvoyReferences` reads from a body.
fn kept(type_url: &TypeUrl, body: &Bytes) -> usize {
    // The first call builds the tables of the schema.
    let _ = EnvoyReferences::default().facts(type_url, body);
    let mut facts = Facts::default();
    let info = allocation_counter::measure(|| {
        facts = EnvoyReferences::default().facts(type_url, body);
    });
    println!("{type_url}: {} bytes for {facts:?}", info.bytes_current);
    usize::try_from(info.bytes_current).expect("memory use is not negative")
}

fn body<R: TypedResource>(message: &R) -> Bytes {
    message
        .to_resource()
        .build()
        .expect("the message has a name")
        .body()
}

#[test]
fn references_of_an_eds_cluster_use_at_most_160_bytes() {
    let body = body(&build::eds_cluster(
        "outbound|8080||service-000001.default.svc.cluster.local",
    ));
    assert!(kept(&well_known::CLUSTER, &body) <= 160);
}

#[test]
fn references_of_an_http_listener_use_at_most_240_bytes() {
    let address = "0.0.0.0:8080".parse().expect("an address");
    let body = body(&build::http_listener("ingress", address, "routes"));
    assert!(kept(&well_known::LISTENER, &body) <= 240);
}

#[test]
fn repeated_references_to_a_cluster_are_stored_once() {
    let routes = (0..1000).map(|n| build::prefix_route(format!("/{n}"), "web"));
    let table = build::route_configuration("r", [build::virtual_host("all", ["*"], routes)]);
    assert!(kept(&well_known::ROUTE, &body(&table)) <= 240);
}

#[test]
fn a_route_configuration_allocates_nothing_for_each_shared_host() {
    let host = build::virtual_host("api", ["api"], [build::prefix_route("/", "api")]);
    let hosts = vec![build::SharedVirtualHost::new(&host); 1000];
    let mut base = build::route_configuration("outbound", [host]);
    base.ignore_port_in_host_matching = true;
    // The fields of the base are shared too, and only their first user allocates them.
    let _first_user = build::route_configuration_from(&base, &hosts);
    // Both are too large to be joined at once.
    let [with_few, with_all] = [&hosts[..200], &hosts].map(|hosts| {
        let info = allocation_counter::measure(|| {
            drop(build::route_configuration_from(&base, hosts));
        });
        info.count_total
    });
    assert_eq!(with_all, with_few);
}
