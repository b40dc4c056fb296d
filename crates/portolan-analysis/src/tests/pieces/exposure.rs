//! The backends that a denied change exposes. The `portolan` crate compares these rules with the request evaluator.

use super::*;

const BLOCK: &str = "direct_response { status: 403 }";
const OVERRIDE: &str = r#"typed_per_filter_config { key: "rbac" value {} }"#;

fn route(matcher: &str, rest: &str) -> String {
    format!("routes {{ match {{ {matcher} }} {rest} }}")
}

fn to(cluster: &str) -> String {
    format!(r#"route {{ cluster: "{cluster}" }}"#)
}

fn forward(prefix: &str, cluster: &str) -> String {
    route(&format!(r#"prefix: "{prefix}""#), &to(cluster))
}

fn block(prefix: &str) -> String {
    route(&format!(r#"prefix: "{prefix}""#), BLOCK)
}

fn virtual_host(name: &str, domain: &str, fields: &[&str]) -> String {
    let fields = fields.concat();
    format!(r#"virtual_hosts {{ name: "{name}" domains: "{domain}" {fields} }}"#)
}

fn table(hosts: &[&str]) -> Text {
    (
        ROUTE,
        "r".into(),
        format!(r#"name: "r" {}"#, hosts.concat()),
    )
}

fn shop(fields: &[&str]) -> [Text; 1] {
    [table(&[&virtual_host("shop", "*", fields)])]
}

/// The exposed clusters with their causes.
fn causes(old: &Snapshot, new: &[Text]) -> Vec<(String, String)> {
    let new = snapshot(new);
    let backends = Pieces::new(old, &new, &EnvoyReferences).exposed_backends();
    let clusters = backends.iter().filter(|(it, _)| it.type_url == CLUSTER);
    Vec::from_iter(clusters.map(|(it, cause)| (it.name.to_string(), cause.to_string())))
}

fn exposed(old: &[Text], new: &[Text]) -> String {
    let names = causes(&snapshot(old), new).into_iter();
    Vec::from_iter(names.map(|(name, _)| name)).join(" ")
}

#[test]
fn a_route_in_front_exposes_overlapping_routes_only_if_it_can_reject() {
    let [api, cart, web] = [("/api", "api"), ("/cart", "cart"), ("/", "web")]
        .map(|(prefix, cluster)| forward(prefix, cluster));
    let weighted =
        format!(r#"route {{ weighted_clusters {{ clusters {{ name: "x" {OVERRIDE} }} }} }}"#);
    let blocked = |matcher: &str| route(matcher, BLOCK);
    let regex = |regex: &str| blocked(&format!(r#"safe_regex {{ regex: "{regex}" }}"#));
    #[rustfmt::skip]
    let table = [
        (forward("/blog", "missing"), ""),
        (forward("/api", "login"), ""),
        (forward("/", "missing"), ""),
        (block("/admin"), "web"),
        (block("/api/admin"), "api web"),
        (block("/API/admin"), "api web"),
        (block("/a"), "api web"),
        (block("/api"), "api"),
        (block("/"), "api cart web"),
        (route(r#"prefix: "/c""#, r#"redirect { host_redirect: "login" }"#), "cart web"),
        (route(r#"prefix: "/c""#, &format!("{} {OVERRIDE}", to("x"))), "cart web"),
        (route(r#"prefix: "/c""#, &weighted), "cart web"),
        (route(r#"prefix: "/c""#, ""), "cart web"),
        (blocked(r#"path: "/""#), "web"),
        (blocked(r#"path: "/cart""#), "cart web"),
        (blocked(r#"path_separated_prefix: "/ap""#), "web"),
        (blocked(r#"path_separated_prefix: "/api""#), "api web"),
        (regex("^/cart/[0-9]+"), "cart web"),
        (regex("/x?api"), "api cart web"),
        (regex("/cart/x|/api"), "api cart web"),
        (blocked("connect_matcher {}"), "api cart web"),
    ];
    for (added, expected) in table {
        let old = shop(&[&api, &cart, &web]);
        let in_front = shop(&[&added, &api, &cart, &web]);
        assert_eq!(exposed(&old, &in_front), expected, "{added}");
        let behind = shop(&[&api, &cart, &web, &added]);
        assert_eq!(exposed(&old, &behind), "", "{added}");
    }
}

#[test]
fn an_edit_exposes_only_its_route_unless_it_is_a_name_timeout_or_retry() {
    let web = forward("/", "web");
    let api = |rest: &str| route(r#"prefix: "/api""#, rest);
    let tuned = r#"name: "n" route { cluster: "api" timeout { seconds: 1 } retry_policy {} }"#;
    #[rustfmt::skip]
    let table = [
        (api(tuned), ""),
        (api(&to("web")), "api"),
        (api(r#"route { cluster: "api" prefix_rewrite: "/v2" }"#), "api"),
        (api(&format!("{} {OVERRIDE}", to("api"))), "api"),
        (api(BLOCK), "api"),
        (forward("/other-tenant", "api"), "api"),
        (String::new(), "api"),
    ];
    for (edited, expected) in table {
        let old = shop(&[&api(&to("api")), &web]);
        assert_eq!(exposed(&old, &shop(&[&edited, &web])), expected, "{edited}");
    }
}

#[test]
fn a_block_exposes_only_the_routes_that_it_overtakes() {
    let [first, second] = [forward("/a/1", "1"), forward("/a/2", "2")];
    let block = block("/a");
    let old = shop(&[&first, &second, &block, &forward("/", "web")]);
    let new = shop(&[&first, &block, &second, &forward("/", "web")]);
    assert_eq!(exposed(&old, &new), "2");
    assert_eq!(exposed(&new, &old), "");
}

#[test]
fn a_plain_route_in_front_of_an_override_exposes_it() {
    let public = route(r#"prefix: "/public""#, &format!("{} {OVERRIDE}", to("web")));
    let with = |prefix| shop(&[&forward(prefix, "web"), &public]);
    assert_eq!(exposed(&shop(&[&public]), &with("/public/admin")), "web");
    assert_eq!(exposed(&shop(&[&public]), &with("/blog")), "");
}

#[test]
fn the_mirror_of_a_host_is_exposed_with_any_of_its_routes() {
    let mirror = r#"request_mirror_policies { cluster: "shadow" }"#;
    let web = forward("/", "web");
    let old = shop(&[mirror, &web]);
    assert_eq!(
        exposed(&old, &shop(&[mirror, &block("/a"), &web])),
        "shadow web"
    );
    assert_eq!(
        exposed(&old, &shop(&[mirror, &forward("/a", "x"), &web])),
        ""
    );
}

#[test]
fn a_new_host_exposes_another_only_if_it_can_reject_its_requests() {
    let [api, web] = [forward("/api", "api"), forward("/", "web")];
    let [all, blog] = [forward("/", "missing"), forward("/blog", "missing")];
    #[rustfmt::skip]
    let cases: [(&str, &str, &[&str], &str); 10] = [
        ("", "other", &[&block("/")], ""),
        ("", "a.x", &[&all], ""),
        ("", "a.x", &[&block("/admin"), &all], "web"),
        ("", "a.x", &[&all, "require_tls: ALL"], "api web"),
        // These answer 404.
        ("", "a.x", &[&blog], "api web"),
        ("", "a.x", &[], "api web"),
        // The override of the old host may turn a filter off.
        (OVERRIDE, "a.x", &[&all], "api web"),
        (OVERRIDE, "a.x", &[&all, OVERRIDE], ""),
        // A duplicate domain.
        (OVERRIDE, "*.x", &[&blog], ""),
        ("", "*.x", &[&blog, OVERRIDE], "api web"),
    ];
    for (settings, domain, fields, expected) in cases {
        let wildcard = virtual_host("shop", "*.x", &[settings, &api, &web]);
        let added = virtual_host("new", domain, fields);
        let (old, new) = ([table(&[&wildcard])], [table(&[&wildcard, &added])]);
        assert_eq!(exposed(&old, &new), expected, "{added}");
        assert_eq!(exposed(&new, &old).replace("missing", ""), "", "{added}");
    }
}

#[test]
fn discovered_hosts_follow_the_same_rules() {
    let discovered = |name: &str, domain: &str, routes: &[&str]| {
        let text = format!(
            r#"name: "r/{name}" domains: "{domain}" {}"#,
            routes.concat()
        );
        (VIRTUAL_HOST, format!("r/{name}"), text)
    };
    let [api, web] = [forward("/api", "api"), forward("/", "web")];
    let old = [table(&[]), discovered("any", "*", &[&api, &web])];
    let blocked = discovered("any", "*", &[&block("/admin"), &api, &web]);
    assert_eq!(exposed(&old, &[table(&[]), blocked]), "web");
    let closed = [&old[..], &[discovered("new", "x", &[])]].concat();
    assert_eq!(exposed(&old, &closed), "api web");
}

#[test]
fn a_listener_with_a_duplicate_address_exposes_only_the_backends_that_it_shares() {
    let on = |name, ip, table| listener(name, ip, &[chain("x", &http(table, ""))]);
    let old = [
        on("first", "0.0.0.0", "r"),
        routes("r", &[("1", "x", "a b")]),
    ];
    let with = |ip, table| exposed(&old, &[&old[..], &[on("second", ip, table)]].concat());
    assert_eq!(with("0.0.0.0", "other"), "");
    assert_eq!(with("0.0.0.0", "r"), "a b");
    assert_eq!(with("127.0.0.1", "other"), "a b");
}

#[test]
fn a_pending_resource_exposes_the_backends_of_its_new_version() {
    let mut old = Snapshot::builder();
    old.upsert_pending(ROUTE, "r").unwrap();
    let found = causes(&old.build(), &shop(&[&forward("/", "web")]));
    assert_eq!(found, [("web".into(), r#"RouteConfiguration "r""#.into())]);
}

#[test]
fn the_cause_names_the_changed_route() {
    let [api, web] = [forward("/api", "api"), forward("/", "web")];
    let named = route(r#"prefix: "/admin""#, &format!(r#"name: "closed" {BLOCK}"#));
    let found = causes(&snapshot(&shop(&[&api, &web])), &shop(&[&named, &web]));
    let place = r#"of virtual host "shop" of RouteConfiguration "r""#;
    let expected = [
        ("api".to_owned(), format!(r#"the route for "/api" {place}"#)),
        ("web".to_owned(), format!(r#"route "closed" {place}"#)),
    ];
    assert_eq!(found, expected);
}

#[test]
fn a_restricted_route_that_chooses_its_cluster_exposes_all_clusters_of_its_host() {
    let named = forward("/x", "api");
    for action in [
        r#"cluster_header: "target""#,
        r#"weighted_clusters { clusters { cluster_header: "target" } }"#,
        r#"cluster_specifier_plugin: "chooser""#,
    ] {
        let chooser =
            |rest: &str| route(r#"prefix: "/api""#, &format!("route {{ {action} }} {rest}"));
        let old = shop(&[&named, &chooser("")]);
        let blocked = shop(&[&block("/api/admin"), &named, &chooser("")]);
        assert_eq!(exposed(&old, &blocked), "api", "{action}");
        assert_eq!(
            exposed(&old, &shop(&[&named, &chooser(OVERRIDE)])),
            "api",
            "{action}"
        );
        let unrelated = shop(&[&block("/blog"), &named, &chooser("")]);
        assert_eq!(exposed(&old, &unrelated), "", "{action}");
    }
}

#[test]
fn the_mirror_of_a_route_configuration_is_exposed_with_any_of_its_routes() {
    let mirror = r#"request_mirror_policies { cluster: "copy" }"#;
    let [api, cart] = [forward("/api", "api"), forward("/cart", "cart")];
    let mirrored = |fields: &[&str]| [table(&[mirror, &virtual_host("shop", "*", fields)])];
    let old = mirrored(&[&api, &cart]);
    assert_eq!(
        exposed(&old, &mirrored(&[&block("/api/admin"), &api, &cart])),
        "api copy"
    );
    assert_eq!(
        exposed(&old, &mirrored(&[OVERRIDE, &api, &cart])),
        "api cart copy"
    );
    assert_eq!(
        exposed(
            &old,
            &mirrored(&[&forward("/blog", "missing"), &api, &cart])
        ),
        ""
    );
}

#[test]
fn a_mirror_that_chooses_its_cluster_exposes_all_clusters_of_a_restricted_host() {
    let mirror = r#"request_mirror_policies { cluster_header: "target" }"#;
    for [of_table, of_host, of_route] in [[mirror, "", ""], ["", mirror, ""], ["", "", mirror]] {
        let api = route(
            r#"prefix: "/api""#,
            &format!(r#"route {{ cluster: "api" {of_route} }}"#),
        );
        let with = |first: &str| {
            let fields = [of_host, first, &api, &forward("/cart", "cart")];
            [table(&[of_table, &virtual_host("shop", "*", &fields)])]
        };
        assert_eq!(exposed(&with(""), &with(&block("/api/admin"))), "api cart");
        assert_eq!(exposed(&with(""), &with(&forward("/blog", "missing"))), "");
    }
}

#[test]
fn a_changed_host_exposes_no_shared_cluster_that_its_routes_cannot_choose() {
    let shared = r#"
        typed_per_filter_config { key: "z" value {
            [@http.ext_authz.v3.ExtAuthzPerRoute] { check_settings { @GRPC } }
        } }
        cluster_specifier_plugins { extension { name: "chooser" typed_config {
            [type.googleapis.com/envoy.extensions.router.cluster_specifiers.lua.v3.LuaConfig] {
                default_cluster: "chosen"
            }
        } } }"#;
    let chooser = route(
        r#"prefix: "/""#,
        r#"route { cluster_specifier_plugin: "chooser" }"#,
    );
    for (only_route, expected) in [(forward("/", "web"), "web"), (chooser, "chosen")] {
        let with = |domain| {
            [table(&[
                shared,
                &virtual_host("shop", domain, &[&only_route]),
            ])]
        };
        assert_eq!(exposed(&with("shop"), &with("store")), expected);
    }
}
