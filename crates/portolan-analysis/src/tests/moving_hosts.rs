//! Which virtual hosts can wait by themselves, their mix, and the backends that get a new user.

use portolan_core::{Name, Resource, Snapshot};

use super::*;
use crate::pieces::{Piece, Pieces, STAND_IN};

const BLOCK: &str = "routes { match { prefix: '/admin' } direct_response { status: 403 } }";
const OVERRIDE: &str = "typed_per_filter_config { key: 'rbac' value {} }";

fn route(prefix: &str, cluster: &str) -> String {
    route_with(prefix, &format!("cluster: '{cluster}'"), "")
}

fn route_with(prefix: &str, action: &str, beside: &str) -> String {
    format!("routes {{ match {{ prefix: '{prefix}' }} route {{ {action} }} {beside} }}")
}

/// The name is also the domain.
fn host(name: &str, fields: &str) -> String {
    format!("virtual_hosts {{ name: '{name}' domains: '{name}' {fields} }}")
}

/// A filter chain that uses the route configuration with this name.
fn chain(routes: &str, filters: &str) -> String {
    format!(
        "filter_chains {{ name: '{routes}' filter_chain_match {{ server_names: '{routes}' }} filters {{ typed_config {{
           [@HCM] {{ rds {{ route_config_name: '{routes}' config_source @ADS }} {filters} }} }} }} }}"
    )
}

/// The listener `l`, the route configuration `r`, and EDS clusters.
fn snapshot(listener: &str, routes: &str) -> Snapshot {
    let mut builder = Snapshot::builder();
    let mut add = |url: TypeUrl, name: &str, text: &str| {
        builder
            .insert(Resource::builder(&url, name, body(&url, text)))
            .unwrap();
    };
    add(LISTENER, "l", listener);
    add(ROUTE, "r", routes);
    for name in ["old", "new", "blog", "c"] {
        add(
            CLUSTER,
            name,
            &format!("name: '{name}' type: EDS eds_cluster_config {{ eds_config @ADS }}"),
        );
        add(ENDPOINT, name, &format!("cluster_name: '{name}'"));
    }
    builder.build()
}

fn behind_one_chain(routes: &str) -> Snapshot {
    snapshot(&chain("r", ""), routes)
}

fn names_of_moving(old: &Snapshot, new: &Snapshot) -> Vec<String> {
    let moving = Pieces::new(old, new, &EnvoyReferences).moving_hosts();
    let hosts = moving.values().flat_map(|of_routes| of_routes.hosts());
    hosts.map(|host| host.id.name.to_string()).collect()
}

fn moving(old_routes: &str, new_routes: &str) -> Vec<String> {
    names_of_moving(&behind_one_chain(old_routes), &behind_one_chain(new_routes))
}

#[test]
fn a_host_can_wait_if_it_only_moves_routes_or_only_adds_forwarding_ones() {
    let (old, moved, added) = (route("/", "old"), route("/", "new"), route("/shop", "new"));
    let guarded = route_with("/", "cluster: 'old'", OVERRIDE);
    let redirect = "routes { match { prefix: '/' } redirect { path_redirect: '/shop' } }";
    let chooser = route_with("/", "cluster_header: 'to'", "");
    for (before, after, can_wait) in [
        (old.clone(), moved.clone(), true),
        (old.clone(), format!("{added} {old}"), true),
        (BLOCK.to_owned(), format!("{added} {BLOCK}"), true),
        (guarded.clone(), format!("{guarded} {added}"), true),
        (old.clone(), format!("{added} {moved}"), false),
        (old.clone(), format!("{BLOCK} {moved}"), false),
        (format!("{BLOCK} {old}"), moved.clone(), false),
        (old.clone(), format!("require_tls: ALL {moved}"), false),
        (
            old.clone(),
            route_with("/", "cluster: 'new'", OVERRIDE),
            false,
        ),
        (
            old.clone(),
            route_with("/shop", "cluster: 'new'", OVERRIDE) + &old,
            false,
        ),
        (guarded.clone(), format!("{added} {guarded}"), false),
        (redirect.to_owned(), format!("{added} {redirect}"), false),
        (chooser.clone(), format!("{added} {chooser}"), false),
    ] {
        let found = moving(&host("web", &before), &host("web", &after));
        assert_eq!(!found.is_empty(), can_wait, "{before} to {after}");
    }
}

#[test]
fn a_host_can_wait_beside_the_changes_of_other_hosts() {
    let blog = host("blog", &route("/", "blog"));
    let (old, new) = (host("*", &route("/", "old")), host("*", &route("/", "new")));
    for neighbours in [host("blog", BLOCK), blog.clone() + &host("shop", BLOCK)] {
        assert_eq!(
            moving(&(old.clone() + &blog), &(new.clone() + &neighbours)),
            ["*"],
            "{neighbours}"
        );
    }
}

#[test]
fn a_host_that_takes_over_requests_cannot_wait() {
    let (old, new) = (route("/", "old"), route("/", "new"));
    let placeholder = format!("virtual_hosts {{ name: '{STAND_IN}' domains: 'admin' {BLOCK} }}");
    for deleted in [host("admin", BLOCK), placeholder] {
        let before = [host("*", &old), host("web", &old), deleted].concat();
        assert_eq!(
            moving(&before, &(host("*", &new) + &host("web", &new))),
            ["web"],
            "{before}"
        );
    }
}

#[test]
fn a_host_can_wait_beside_a_namesake_unless_it_takes_over_its_requests() {
    let web = |domain: &str, fields: &str| {
        format!("virtual_hosts {{ name: 'web' domains: '{domain}' {fields} }}")
    };
    let [blocked, open] = [BLOCK, &route("/", "blog")].map(|fields| web("twin", fields));
    for (domain, twin, can_wait) in [
        ("web", blocked.as_str(), true),
        ("*", &blocked, true),
        ("*", &open, true),
        ("web", "", true),
        ("*", "", false),
    ] {
        let old = web(domain, &route("/", "old")) + &blocked;
        let new = web(domain, &route("/", "new")) + twin;
        assert_eq!(moving(&old, &new).len(), usize::from(can_wait), "{new}");
    }
}

#[test]
fn a_host_cannot_wait_below_another_change() {
    let [old, new] = ["old", "new"].map(|cluster| host("web", &route("/", cluster)));
    let plain = chain("r", "");
    for (listener, settings, can_wait) in [
        (plain.clone() + &chain("other", ""), "", true),
        (chain("r", "http_filters { name: 'rbac' }"), "", false),
        (
            plain.clone() + "listener_filters { name: 'proxy' }",
            "",
            false,
        ),
        (plain, "internal_only_headers: 'user'", false),
    ] {
        let after = snapshot(&listener, &format!("{new} {settings}"));
        let found = names_of_moving(&behind_one_chain(&old), &after);
        assert_eq!(!found.is_empty(), can_wait, "{listener} {settings}");
    }
}

#[test]
fn no_host_can_wait_beside_a_changed_host_with_an_internal_redirect() {
    let [old, new] = ["old", "new"].map(|cluster| host("web", &route("/", cluster)));
    for redirect in [
        "internal_redirect_policy {}",
        "internal_redirect_action: HANDLE_INTERNAL_REDIRECT",
    ] {
        let redirecting = host(
            "blog",
            &route_with("/", &format!("cluster: 'blog' {redirect}"), ""),
        );
        let before = old.clone() + &redirecting;
        assert_eq!(moving(&before, &(new.clone() + &redirecting)), ["web"]);
        assert!(
            moving(&before, &(new.clone() + &host("blog", BLOCK))).is_empty(),
            "{redirect}"
        );
    }
}

#[test]
fn a_host_depends_on_the_backends_of_its_changed_routes_and_of_the_filters_above_it() {
    let listener = chain(
        "r",
        "http_filters { typed_config { [@http.ext_authz.v3.ExtAuthz] { @GRPC } } }",
    );
    let [old, new] = ["old", "new"].map(|cluster| {
        snapshot(
            &listener,
            &host("web", &(route("/blog", "blog") + &route("/", cluster))),
        )
    });
    let moving = Pieces::new(&old, &new, &EnvoyReferences).moving_hosts();
    let (hosts, web) = (
        &moving[&(ROUTE, "r".into())],
        &moving[&(ROUTE, "r".into())].hosts()[0],
    );
    for url in [CLUSTER, ENDPOINT] {
        let depends_on = |name: &&str| {
            hosts
                .backends_of(web)
                .any(|backend| *backend == Piece::whole(&url, *name))
        };
        let found = Vec::from_iter(["blog", "c", "new", "old"].into_iter().filter(depends_on));
        assert_eq!(found, ["c", "old"]);
    }
}

#[test]
fn a_mix_has_the_old_version_of_the_waiting_hosts_and_is_shared() {
    let routes = |web, shop, blog: &str| {
        [
            host("web", &route("/", web)),
            host("blog", blog),
            host("shop", &route("/", shop)),
        ]
        .concat()
    };
    let old = behind_one_chain(&routes("old", "old", &route("/", "blog")));
    let new = behind_one_chain(&routes("new", "new", BLOCK));
    let moving = Pieces::new(&old, &new, &EnvoyReferences).moving_hosts();
    let [before, after] =
        [&old, &new].map(|snapshot| snapshot.lookup(&ROUTE, "r").present().unwrap());
    let moving = &moving[&(ROUTE, "r".into())];
    let ids = moving.hosts().iter().map(|host| host.id.clone());
    let web = Vec::from_iter(ids.filter(|id| id.name == Name::from("web")));
    let mix = || moving.mix(before, after, &web);
    assert_eq!(mix().body(), body(&ROUTE, &routes("old", "new", BLOCK)));
    assert_eq!(mix().identity(), mix().identity());
}

#[test]
fn an_assignment_is_reused_if_another_route_newly_sends_requests_to_it() {
    let before = host("web", &(route("/blog", "blog") + &route("/", "old")));
    let with_timeout = route_with("/", "cluster: 'old' timeout { seconds: 1 }", "");
    for (after, expected) in [
        (
            host("web", &(route("/blog", "blog") + &with_timeout)),
            &[][..],
        ),
        (
            host("web", &(route("/blog", "old") + &route("/", "new"))),
            &["new", "old"],
        ),
        (
            before.clone() + &host("staff", &route("/", "old")),
            &["old"],
        ),
        (
            before.clone() + &host("staff", &route("/", "unpublished")),
            &[],
        ),
    ] {
        let [old, new] = [&before, &after].map(|routes| behind_one_chain(routes));
        let reused = Pieces::new(&old, &new, &EnvoyReferences).reused_assignments();
        assert_eq!(
            Vec::from_iter(reused.iter().map(Name::as_str)),
            expected,
            "{after}"
        );
    }
}

#[test]
fn a_host_with_priority_groups_can_wait_unless_a_filter_can_replace_them() {
    for (overrides, can_wait) in [("", true), ("override_metadata_namespace: 'groups'", false)] {
        let [old, new] = ["old", "new"].map(|cluster| {
            let action = format!(
                "inline_cluster_specifier_plugin {{ extension {{ typed_config {{
                   [type.googleapis.com/envoy.extensions.router.cluster_specifiers.priority_group.v3.PriorityGroupClusterSpecifier] {{
                     priority_groups {{ clusters {{ cluster_name: '{cluster}' weight {{ value: 1 }} }} }} {overrides} }} }} }} }}"
            );
            host("web", &route_with("/", &action, ""))
        });
        assert_eq!(
            moving(&old, &new).len(),
            usize::from(can_wait),
            "{overrides}"
        );
    }
}
