//! Findings follow the changes of their resource and of its partners, at the cost of the change.

use std::sync::{Arc, LazyLock};

use portolan_consistency::{Checker, Checks, FindingKind, Policy};
use portolan_core::well_known::{CLUSTER, EXTENSION_CONFIG, ROUTE, VIRTUAL_HOST};
use portolan_core::{Resource, Snapshot};
use portolan_resources::{TypedResource as _, build};
use proptest::prelude::*;
use proptest::sample::Index;
use proptest::test_runner::RngSeed;

use super::parts::*;
use super::reselection::{BODY, REQUIRED};
use crate::world::{eds_cluster, resource};

/// The versions of each resource.
static VERSIONS: LazyLock<Vec<Vec<Resource>>> = LazyLock::new(|| {
    let cors = filter("cors", CORS);
    let needs_cors = format!("{} {}", route(STICKY), entry("cors", CORS_POLICY));
    let with_key = |key: &str| {
        listener(&jwt(&format!(
            "requirement_map {{ key: {key:?} value {{}} }}"
        )))
    };
    let large = |hosts| resource(&ROUTE, "r", &(plain_hosts(hosts) + &host("*", &needs_cors)));
    let discovered = r#"http_filters { name: "ban" config_discovery { type_urls: "envoy.extensions.filters.http.rbac.v3.RBAC" } }"#;
    let pair = "and_ids { ids { direct_remote_ip {} } ids { remote_ip {} } }";
    let rules =
        format!(r#"action: DENY policies {{ key: "p" value {{ principals {{ {pair} }} }} }}"#);
    let ban =
        format!("typed_config {{ [@ext.filters.http.rbac.v3.RBAC] {{ rules {{ {rules} }} }} }}");
    vec![
        vec![resource(&EXTENSION_CONFIG, "ban", &ban)],
        vec![
            listener(""),
            listener(discovered),
            listener(&(filter("body", BODY) + &filter("authz", AUTHZ))),
            listener(&cors),
            listener(&filter("authz", AUTHZ)),
            listener(&jwt("")),
            with_key("a"),
            with_key("b"),
            listener("strip_any_host_port: true"),
        ],
        vec![
            manager("other", RDS),
            manager("other", &format!("{RDS} {cors}")),
            manager("other", &format!("scoped_routes {{}} {cors}")),
            api_listener("other", RDS),
            api_listener(
                "other",
                &format!("route_config {{ {} }}", host("*", &route(TO_WEB))),
            ),
        ],
        vec![tcp_listener(r#"cluster: "web""#)],
        vec![
            routes(TO_WEB),
            routes(STICKY),
            routes("route { cors {} }"),
            overriding("jwt", &requirement("a")),
            large(40),
            large(41),
            resource(&ROUTE, "r", "ignore_port_in_host_matching: true"),
            resource(&ROUTE, "r", &entry("authz", &wrapped("disabled: true"))),
        ],
        vec![
            resource(&VIRTUAL_HOST, "r/shop", &needs_cors),
            resource(&VIRTUAL_HOST, "r/shop", ""),
            resource(&VIRTUAL_HOST, "r/shop", &entry("authz", REQUIRED)),
            resource(&VIRTUAL_HOST, "r/shop", r#"domains: "shop:80""#),
        ],
        vec![
            eds_cluster("web"),
            web(""),
            web("lb_policy: MAGLEV"),
            web(&protocol(HTTP2)),
            web(&protocol(&cors)),
            web(AGGREGATE),
        ],
        vec![eds_cluster("member")],
        vec![endpoints("web", &[false]), endpoints("web", &[true])],
        vec![endpoints("member", &[false]), endpoints("member", &[true])],
    ]
});

/// The same for a group that mostly has no listener for Envoy.
static VERSIONS_FOR_GRPC: LazyLock<Vec<Vec<Resource>>> = LazyLock::new(|| {
    let slow = route(r#"route { cluster: "web" timeout { seconds: 1 } }"#);
    let to_member = route(r#"route { cluster: "member" }"#);
    let with_query = matching(r#"prefix: "/" query_parameters { name: "q" }"#);
    let client = |name| {
        vec![
            api_listener(name, RDS),
            api_listener(name, &format!("{RDS} {DEADLINE}")),
            api_listener(name, &format!("{RDS} xff_num_trusted_hops: 1")),
            api_listener(name, &RDS.replace("\"r\"", "\"s\"")),
            api_listener(name, &format!("route_config {{ {} }}", host("a", &slow))),
            manager(name, RDS),
        ]
    };
    let tables = |name| {
        let versions = [
            host("*", &slow),
            host("a", &slow),
            host("a", &slow) + &host("b", &to_member),
            host("a", &to_member) + &host("b", &slow),
            host("b", &to_member) + &host("a", &slow),
            host("a", &with_query) + &host("b", &route("non_forwarding_action {}")),
            host("a", &matching("connect_matcher {}")),
            plain_hosts(40) + &host("b", &slow),
            String::new(),
        ];
        Vec::from(versions.map(|hosts| resource(&ROUTE, name, &hosts)))
    };
    let clusters = |name, other| {
        vec![
            eds_cluster(name),
            resource(
                &CLUSTER,
                name,
                "outlier_detection { consecutive_5xx { value: 1 } }",
            ),
            resource(
                &CLUSTER,
                name,
                r#"type: EDS eds_cluster_config { eds_config @ADS service_name: "web" }"#,
            ),
            resource(&CLUSTER, name, &AGGREGATE.replace("member", other)),
        ]
    };
    vec![
        client("a"),
        client("b"),
        vec![server("", "", ""), server(&filter("cors", CORS), "", "")],
        tables("r"),
        tables("s"),
        clusters("web", "member"),
        clusters("member", "web"),
        vec![endpoints("web", &[false]), endpoints("web", &[true])],
        vec![endpoints("member", &[false]), endpoints("member", &[true])],
    ]
});

fn versions(is_for_grpc: bool) -> &'static [Vec<Resource>] {
    if is_for_grpc {
        &VERSIONS_FOR_GRPC
    } else {
        &VERSIONS
    }
}

fn snapshot_of<'a>(resources: impl IntoIterator<Item = &'a Resource>) -> Snapshot {
    let mut builder = Snapshot::builder();
    for resource in resources {
        builder
            .insert_shared(resource.clone())
            .expect("each is new");
    }
    builder.build()
}

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), ..ProptestConfig::with_cases(portolan_cases::count(256)) })]

    #[test]
    fn successive_checks_find_the_same_settings_as_a_fresh_check(
        denies: bool,
        is_for_grpc: bool,
        steps in prop::collection::vec((any::<Index>(), prop::option::weighted(0.85, any::<Index>()), any::<bool>()), 1..80),
    ) {
        let new_checks = || if denies { Checks::strict().with_policy(FindingKind::NoEffect, Policy::Deny) } else { all_checks() };
        let mut checker = Checker::new(Arc::new(new_checks()));
        let all = versions(is_for_grpc);
        let mut current = Vec::from_iter(all.iter().map(|versions| versions.first()));
        for (changed, version, is_checked) in steps {
            let at = changed.index(current.len());
            current[at] = version.map(|version| version.get(&all[at]));
            if is_checked {
                let snapshot = snapshot_of(current.iter().flatten().copied());
                prop_assert_eq!(checker.check(&snapshot), new_checks().check(&snapshot));
            }
        }
    }

    #[test]
    fn a_damaged_resource_leaves_no_trace_after_its_repair(is_for_grpc: bool, changed: Index, version: Index, damages: [(Index, u8); 3]) {
        let mut current = Vec::from_iter(versions(is_for_grpc).iter().map(|versions| version.get(versions).clone()));
        let whole = snapshot_of(&current);
        let victim = changed.get_mut(&mut current);
        let mut body = victim.body().to_vec();
        for (place, byte) in damages {
            *place.get_mut(&mut body) = byte;
        }
        *victim = Resource::builder(victim.type_url(), victim.name().clone(), body).build().unwrap();
        let mut checker = Checker::new(Arc::new(all_checks()));
        checker.check(&snapshot_of(&current));
        prop_assert_eq!(checker.check(&whole), all_checks().check(&whole));
    }
}

/// The allocations that the search adds to the check of one edit.
fn added_allocations(others: &[Resource], version: impl Fn(usize) -> Resource) -> u64 {
    let count = |checks| {
        let mut checker = Checker::new(Arc::new(checks));
        let [first, second, third] =
            [1, 2, 3].map(|n| snapshot_of(others.iter().chain([&version(n)])));
        checker.check(&first);
        checker.check(&second);
        // Other tests share the interners of the process, which therefore grow at any time.
        let _ = all_checks().check(&third);
        allocation_counter::measure(|| drop(checker.check(&third))).count_total
    };
    count(all_checks()).saturating_sub(count(
        all_checks().with_policy(FindingKind::NoEffect, Policy::Ignore),
    ))
}

#[test]
fn an_endpoint_edit_for_envoy_allocates_nothing_more_beside_an_advisory() {
    let others = [listener(""), routes(STICKY), eds_cluster("web")];
    assert_eq!(
        added_allocations(&others, |n| endpoints("web", &vec![false; n])),
        0
    );
}

#[test]
fn a_route_edit_reads_only_its_own_virtual_host() {
    let fields = route(&format!("{STICKY} {}", entry("cors", CORS_POLICY)));
    let hosts: String = (0..300)
        .map(|n| host(&format!("host-{n}"), &fields))
        .collect();
    let others = [listener(&filter("cors", CORS)), web("lb_policy: MAGLEV")];
    let added = added_allocations(&others, |n| {
        resource(&ROUTE, "r", &(host(&format!("edit-{n}"), &fields) + &hosts))
    });
    assert!(added < 100, "{added}");
}

#[test]
fn an_unrelated_edit_of_a_partner_judges_no_virtual_host() {
    let fields = route(&format!("{STICKY} {}", entry("cors", CORS_POLICY)));
    let hosts = (0..300).map(|n| resource(&VIRTUAL_HOST, &format!("r/{n}"), &fields));
    let hosts = Vec::from_iter(hosts);
    let for_listener = added_allocations(&hosts, |n| listener(&format!(r#"via: "{n}""#)));
    let for_cluster = added_allocations(&hosts, |n| web(&format!(r#"alt_stat_name: "{n}""#)));
    assert!(
        for_listener.max(for_cluster) < 100,
        "{for_listener}, {for_cluster}"
    );
}

/// The listener, the cluster and the endpoints of a service in a registry. All listeners share the routes `r`.
fn service(name: &str) -> [Resource; 3] {
    let address = "127.0.0.1:1".parse().expect("it is an address");
    let listener = build::api_listener(name, &build::http_connection_manager("r"));
    [
        listener.to_resource(),
        build::eds_cluster(name).to_resource(),
        build::assignment(name, [address]).to_resource(),
    ]
    .map(|resource| resource.build().expect("it has a name"))
}

/// The routes `r`, with a virtual host for each service. The first one has this prefix.
fn routes_of_services(services: &[String], prefix: &str) -> Resource {
    let hosts = services.iter().enumerate().map(|(at, name)| {
        let prefix = if at == 0 { prefix } else { "/" };
        build::virtual_host(name, [name], [build::prefix_route(prefix, name)])
    });
    let routes = build::route_configuration("r", hosts).to_resource();
    routes.build().expect("it has a name")
}

#[test]
fn an_edit_costs_its_own_size_beside_2000_api_listeners() {
    let names = Vec::from_iter((0..=2000).map(|n| format!("s{n}")));
    let mut current = Vec::from_iter(names[..2000].iter().flat_map(|name| service(name)));
    current.push(routes_of_services(&names[..2000], "/"));
    // The first checker pays for the facts that the resources keep, so the other two differ only in the search.
    let mut checkers = [Policy::Ignore, Policy::Ignore, Policy::Warn].map(|policy| {
        let checks = Checks::strict().with_policy(FindingKind::Shadowed, Policy::Ignore);
        Checker::new(Arc::new(checks.with_policy(FindingKind::NoEffect, policy)))
    });
    let first = snapshot_of(&current);
    for checker in &mut checkers {
        assert!(checker.check(&first).is_clean());
    }

    let [new_listener, ..] = service("s2000");
    let of_s1 = r#"type: EDS eds_cluster_config { eds_config @ADS service_name: "s1" }"#;
    for (edit, resource, findings) in [
        ("a route", routes_of_services(&names[..2000], "/a.B/"), 0),
        ("a new listener", new_listener, 1),
        ("a new host", routes_of_services(&names, "/a.B/"), 0),
        (
            "a listener",
            api_listener("s0", &format!("{RDS} {DEADLINE}")),
            0,
        ),
        ("endpoints", endpoints("s0", &[false]), 1),
        ("a cluster", resource(&CLUSTER, "s0", of_s1), 0),
    ] {
        current
            .retain(|old| (old.type_url(), old.name()) != (resource.type_url(), resource.name()));
        current.push(resource);
        let next = snapshot_of(&current);
        let mut found = 0;
        let [_, without, with] = checkers.each_mut().map(|checker| {
            let check = || found = checker.check(&next).count(FindingKind::NoEffect);
            allocation_counter::measure(check).count_total
        });
        assert_eq!(found, findings, "{edit}");
        assert!(with < without + 100, "{edit}: {with} and {without}");
    }
}
