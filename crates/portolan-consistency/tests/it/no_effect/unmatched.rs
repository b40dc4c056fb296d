//! Matches that no request meets, and single settings of routes and listeners that do not work.

use portolan_core::Resource;
use portolan_core::well_known::{CLUSTER, LISTENER, ROUTE, VIRTUAL_HOST};

use super::parts::*;
use crate::world::resource;

const LUA: &str = "[@ext.filters.http.lua.v3.Lua] {}";
const STRIPS: &str = "strip_any_host_port: true";
const IGNORES: &str = "ignore_port_in_host_matching: true";
const OTHER_HEADER: &str = r#"vhost_header: "x-site""#;

fn with_match(conditions: &str) -> Resource {
    resource(&ROUTE, "r", &host("*", &matching(conditions)))
}

fn with_regex(pattern: &str) -> [Resource; 1] {
    [with_match(&format!("safe_regex {{ regex: {pattern:?} }}"))]
}

fn with_tests(tests: &[&str]) -> [Resource; 1] {
    [with_match(&format!(r#"prefix: "/" {}"#, tests.join(" ")))]
}

fn with_domains(domains: &[&str], of_table: &str) -> Resource {
    resource(
        &ROUTE,
        "r",
        &format!(r#"virtual_hosts {{ name: "v" domains: {domains:?} }} {of_table}"#),
    )
}

#[test]
fn a_literal_path_needs_a_slash_and_has_no_query_space_or_wildcard() {
    for (conditions, expected) in [
        (
            r#"prefix: "api""#,
            r#"match › prefix "api": does not start with a slash"#,
        ),
        (r#"path: """#, "path: does not start with a slash"),
        (
            r#"path_separated_prefix: "api""#,
            "does not start with a slash",
        ),
        (r#"prefix: "/a?token=1""#, "prefix: needs a ? or a #"),
        (r#"path: "/a#b""#, "path: needs a ? or a #"),
        (r#"prefix: "/api*""#, "ends with a *"),
        (r#"path: "/a b""#, "needs a space"),
        (r#"prefix: "/api/*""#, "so no ordinary request matches"),
    ] {
        assert_found([with_match(conditions)], expected);
    }
    for conditions in [r#"prefix: """#, r#"path: "/ü*a""#, "connect_matcher {}"] {
        assert_silent([with_match(conditions)]);
    }
}

#[test]
fn an_expression_needs_one_branch_that_fits_a_path() {
    for pattern in ["api/.*", r"^(a|b)+/x$", r"\.png$", "[^/]+/a", "a*", "/{0}a"] {
        assert_found(with_regex(pattern), "does not start with a slash");
    }
    for pattern in [r"/a\?x=1", "/a[?#]+", r"/a\?|b"] {
        assert_found(with_regex(pattern), "needs a ? or a #");
    }
    assert_found(with_regex("/a b"), "needs a space");
    assert_silent(with_regex(r"/\p{Han}+"));
    for pattern in [
        ".*",
        "a|/b",
        "/?a",
        "a*/b",
        "^(/a)+$",
        r"/a(\?.*)?",
        "/a[? b]",
        "/a/*",
        r"\C+",
        "(",
    ] {
        assert_silent(with_regex(pattern));
    }
}

#[test]
fn only_a_script_before_the_match_can_rewrite_a_path_and_none_can_add_a_query() {
    let wrong = || with_match(r#"prefix: "api""#);
    assert_found([listener(&filter("f", CORS)), wrong()], "does not start");
    for script in [LUA, AUTHZ, THIRD_PARTY] {
        assert_silent([
            listener(&filter("f", script)),
            manager("other", RDS),
            wrong(),
        ]);
    }
    assert_found(
        [listener(&filter("f", LUA)), with_match(r#"prefix: "/a?""#)],
        "needs a ?",
    );
    let with_static = all_checks().with_external(LISTENER, ["static"]);
    assert!(advisories(&with_static, [wrong()]).is_empty());

    let rule = jwt(r#"rules { match { prefix: "api" } requires { provider_name: "p" } }"#);
    let script = filter("f", LUA);
    assert_found(
        [listener(&format!("{rule} {script}"))],
        "its paths are open",
    );
    assert_silent([listener(&format!("{script} {rule}"))]);
}

#[test]
fn the_paths_and_methods_of_rbac_have_the_rules_of_a_match() {
    let rules =
        |policy: &str| format!(r#"rules {{ policies {{ key: "p" value {{ {policy} }} }} }}"#);
    let rbac = |policy: &str| {
        filter(
            "rbac",
            &format!("[@ext.filters.http.rbac.v3.RBAC] {{ {} }}", rules(policy)),
        )
    };
    let path = |matcher: &str| {
        format!("permissions {{ not_rule {{ url_path {{ path {{ {matcher} }} }} }} }}")
    };
    let wrong = path(r#"prefix: "api""#);
    assert_found(
        [listener(&rbac(&wrong))],
        r#"not_rule › url_path › path › prefix "api": does not start"#,
    );
    assert_found(
        [listener(&rbac(&path(r#"exact: "/a?b""#)))],
        "this condition of RBAC",
    );
    let method = r#"principals { header { name: ":method" exact_match: "get" } }"#;
    assert_found([listener(&rbac(method))], r#"principals[0] › header "get""#);
    assert_silent([listener(&rbac(&path(r#"suffix: ".png""#)))]);
    assert_silent([listener(&(filter("f", LUA) + &rbac(&wrong)))]);

    let per_route = format!(
        "[@ext.filters.http.rbac.v3.RBACPerRoute] {{ rbac {{ {} }} }}",
        rules(&wrong)
    );
    let inline = format!(
        "route_config {{ {} }}",
        host("*", &entry("rbac", &per_route))
    );
    let with = |first: &str| [manager("in", &format!("{inline} {first} {}", rbac("")))];
    assert_found(with(""), "does not start");
    assert_silent(with(&filter("f", LUA)));
}

#[test]
fn a_grpc_client_does_not_hide_a_match_that_fails_in_envoy() {
    let hosts = host("shop", &route(TO_WEB)) + &host("www", &matching(r#"prefix: "api""#));
    let table = || resource(&ROUTE, "r", &hosts);
    assert_found(
        [api_listener("shop", RDS), listener(""), table()],
        "does not start",
    );
    assert_silent([api_listener("shop", RDS), table()]);
}

#[test]
fn conditions_contradict_only_if_no_request_can_meet_both() {
    let header = |name: &str, test: &str| format!("headers {{ name: {name:?} {test} }}");
    let parameter =
        |test: &str| format!(r#"query_parameters {{ name: "q" string_match {{ {test} }} }}"#);
    let get = header(":method", r#"string_match { exact: "GET" }"#);
    let post = header(":method", r#"exact_match: "POST""#);
    let present = header("a", "");
    let absent = header("A", "present_match: false");
    let one = header("a", r#"exact_match: "1""#);
    for pair in [
        [&get, &post],
        [&absent, &present],
        [&one, &header("a", "invert_match: true")],
        [&parameter(r#"prefix: "b""#), &parameter(r#"exact: "a""#)],
    ] {
        assert_found(
            with_tests(&pair.map(String::as_str)),
            "contradicts an earlier condition",
        );
    }
    for pair in [
        [&get, &get],
        [&get, &post.replace('}', "invert_match: true }")],
        [&one, &header("a", r#"exact_match: "2""#)],
        [&absent, &header("b", "")],
        [
            &absent,
            &header(
                "a",
                r#"string_match { exact: "" } treat_missing_header_as_empty: true"#,
            ),
        ],
        [
            &parameter(r#"exact: "A" ignore_case: true"#),
            &parameter(r#"exact: "a""#),
        ],
        [&parameter(r#"exact: "ab""#), &parameter(r#"suffix: "b""#)],
    ] {
        assert_silent(with_tests(&pair.map(String::as_str)));
    }
}

#[test]
fn a_test_of_a_header_needs_a_token_a_range_with_numbers_and_a_method_in_upper_case() {
    let with = |fields: &str| with_tests(&[&format!("headers {{ {fields} }}")]);
    assert_found(with(r#"name: "x team""#), "is no valid name of a header");
    assert_found(
        with(r#"name: "x-key: secret""#),
        r#"name "x-key:": is no valid"#,
    );
    assert_found(
        with(r#"name: "a" range_match { start: 2 end: 2 }"#),
        "range_match: is empty",
    );
    assert_found(
        with(r#"name: ":method" exact_match: "Post""#),
        "no ordinary request",
    );
    assert_found(
        with(r#"name: ":method" exact_match: "GET,POST""#),
        "is compared as one method",
    );
    for fields in [
        r#"name: ":path" prefix_match: "/a?b""#,
        r#"name: "a" range_match { start: -1 end: 1 }"#,
        r#"name: "a" range_match {} invert_match: true"#,
        r#"name: ":method" string_match { exact: "post" ignore_case: true }"#,
        r#"name: ":method" exact_match: "purge""#,
    ] {
        assert_silent(with(fields));
    }
}

#[test]
fn a_domain_is_a_host_with_a_star_at_one_end() {
    for domain in ["https://shop", "shop/api", "a b", "a,b"] {
        assert_found(
            [with_domains(&[domain], "")],
            "has a slash, a space or a comma",
        );
        assert_silent([with_domains(&[domain], OTHER_HEADER)]);
        assert_silent([with_domains(&[domain], ""), listener(&filter("f", LUA))]);
    }
    assert_found(
        [with_domains(&["*", "a.*.b"], "")],
        r#"domains[1] "a.*.b": has a * inside"#,
    );
    assert_found([with_domains(&["*.a.*"], "")], "or a second one");
    assert_silent([with_domains(&["a.*", "a.*:80"], "")]);
    assert_silent([with_domains(&["*", "*.a", "a.*", "a:80"], "")]);
}

#[test]
fn a_domain_with_a_port_needs_a_listener_and_a_table_that_keep_the_port() {
    let port = |of_table: &str| with_domains(&["shop:80"], of_table);
    assert_found([port(IGNORES)], "has ignore_port_in_host_matching");
    assert_found(
        [port(&format!("{IGNORES} {OTHER_HEADER}"))],
        "has ignore_port",
    );
    assert_found([with_domains(&["[::1]:*"], IGNORES)], "has a port");
    assert_silent([with_domains(&["[::1]"], IGNORES)]);
    assert_silent([with_domains(&["shop:80", "Shop"], IGNORES)]);

    assert_found(
        [port(""), listener(STRIPS)],
        "each listener of these routes has strip_any_host_port",
    );
    assert_silent([port(OTHER_HEADER), listener(STRIPS)]);
    assert_silent([port(""), listener(STRIPS), manager("other", RDS)]);
    assert_silent([port(""), listener(STRIPS), api_listener("team/shop", RDS)]);
}

#[test]
fn the_fields_of_a_table_apply_to_its_inline_segmented_and_discovered_hosts() {
    let inline = |of_table| {
        manager(
            "in",
            &format!("route_config {{ {} {of_table} }}", host("shop:80", "")),
        )
    };
    assert_found([inline(IGNORES)], "has a port");
    assert_silent([inline("")]);
    let large = format!("{}{} {IGNORES}", plain_hosts(60), host("shop:80", ""));
    assert_found(
        [resource(&ROUTE, "r", &large)],
        "virtual_hosts[60] › domains[0]",
    );
    let discovered = || resource(&VIRTUAL_HOST, "r/shop", r#"domains: "shop:80""#);
    assert_found([discovered(), resource(&ROUTE, "r", IGNORES)], "has a port");
    assert_silent([discovered(), resource(&ROUTE, "r", "")]);
}

#[test]
fn an_override_needs_the_type_of_the_filter_that_it_names() {
    let filters = filter("cors", CORS) + &jwt(r#"requirement_map { key: "a" value {} }"#);
    let needy = || overriding("cors", &requirement("a"));
    assert_found(
        [listener(&filters), needy()],
        r#"is an override for jwt_authn, so Envoy ignores it, and it requires no token; did you mean "jwt"?"#,
    );
    let wrap = |flag| {
        overriding(
            "cors",
            &wrapped(&format!("{flag}: true config {{ {} }}", requirement("a"))),
        )
    };
    assert_found(
        [listener(&filters), wrap("is_optional")],
        "is an override for jwt_authn",
    );
    assert_silent([listener(&filters), wrap("disabled")]);
    assert_silent([listener(&filter("cors", THIRD_PARTY)), needy()]);
    let wrapper = "[@ext.common.matching.v3.ExtensionWithMatcher] {}";
    assert_silent([listener(&filter("cors", wrapper)), needy()]);
    let renamed = jwt(r#"requirement_map { key: "a" value {} }"#).replace("\"jwt\"", "\"cors\"");
    assert_silent([
        listener(&filters),
        manager("other", &format!("{RDS} {renamed}")),
        needy(),
    ]);
    assert_silent([listener(&filters), needy(), web(&protocol(&renamed))]);
}

#[test]
fn a_long_try_needs_a_timeout_of_its_route() {
    let policy = |seconds| format!("retry_policy {{ per_try_timeout {{ seconds: {seconds} }} }}");
    let with = |of_action: &str, of_host: &str| {
        let rule = route(&format!(r#"route {{ cluster: "web" {of_action} }}"#));
        resource(&ROUTE, "r", &host("*", &(rule + of_host)))
    };
    assert_found(
        [with(&policy(16), "")],
        "route › retry_policy › per_try_timeout: is above",
    );
    assert_found(
        [with("", &policy(16))],
        "virtual_hosts[0] › retry_policy › per_try_timeout",
    );
    for of_action in [
        &policy(15),
        "timeout { seconds: 15 }",
        "max_stream_duration {}",
    ] {
        assert_silent([with(of_action, &policy(16))]);
    }
    assert_silent([with(&policy(16), ""), api_listener("shop", RDS)]);
}

#[test]
fn cors_needs_origins_of_browsers_and_a_route_with_a_cluster() {
    let policy = |matcher: &str| {
        let origins = format!("allow_origin_string_match {{ {matcher} }}");
        entry(
            "cors",
            &format!("[@ext.filters.http.cors.v3.CorsPolicy] {{ {origins} }}"),
        )
    };
    let with = |action: &str, matcher: &str| [routes(&format!("{action} {}", policy(matcher)))];
    for matcher in [r#"exact: "https://*.a""#, r#"suffix: "*.a""#] {
        assert_found(with(TO_WEB, matcher), "has a *, which is no wildcard");
    }
    for matcher in [r#"exact: "https://a/""#, r#"exact: "a.example""#] {
        assert_found(with(TO_WEB, matcher), "is no origin");
    }
    for matcher in [
        r#"exact: "*""#,
        r#"prefix: "*""#,
        r#"exact: "null""#,
        r#"suffix: ".a""#,
        r#"exact: "app://a:1""#,
    ] {
        assert_silent(with(TO_WEB, matcher));
    }
    assert_found(
        [routes(
            r#"route { cors { allow_origin_string_match { exact: "a" } } }"#,
        )],
        "is no origin",
    );

    let all = r#"exact: "*""#;
    for action in ["redirect {}", "direct_response { status: 200 }"] {
        assert_found(with(action, all), "these responses get no CORS headers");
        assert_silent([resource(
            &ROUTE,
            "r",
            &host("*", &(route(action) + &policy(all))),
        )]);
    }
    assert_silent(with("direct_response { status: 500 }", all));
}

#[test]
fn the_proxy_header_must_be_read_before_the_inspector_that_a_chain_needs() {
    let of_type = |message: &str| {
        format!(
            "listener_filters {}",
            named("f", &format!("[@ext.filters.listener.{message}] {{}}"))
        )
    };
    let inspector = of_type("tls_inspector.v3.TlsInspector");
    let proxy = of_type("proxy_protocol.v3.ProxyProtocol");
    let with = |filters: String, conditions: &str| {
        [resource(
            &LISTENER,
            "in",
            &format!("{filters} filter_chains {{ filter_chain_match {{ {conditions} }} }}"),
        )]
    };
    let by_name = r#"server_names: "a""#;
    assert_found(
        with(format!("{inspector} {proxy}"), by_name),
        "listener_filters[1]: the PROXY protocol filter follows",
    );
    assert_silent(with(format!("{inspector} {proxy}"), ""));
    assert_silent(with(format!("{proxy} {inspector}"), by_name));
    assert_silent(with(format!("{inspector} {proxy} {inspector}"), by_name));
}

#[test]
fn a_tcp_proxy_needs_a_hash_for_a_ring_that_no_route_uses() {
    let ring = || web("lb_policy: MAGLEV");
    let to_web = r#"cluster: "web""#;
    assert_found(
        [tcp_listener(to_web), ring()],
        "tcp_proxy › hash_policy: is not set",
    );
    assert_silent([tcp_listener(to_web), web("")]);
    assert_silent([tcp_listener(to_web), ring(), routes(STICKY)]);
    assert_silent([tcp_listener(&format!("{to_web} hash_policy {{}}")), ring()]);
    let split =
        || tcp_listener(r#"weighted_clusters { clusters { name: "web" } clusters { name: "x" } }"#);
    assert_found(
        [
            split(),
            ring(),
            resource(&CLUSTER, "x", "lb_policy: RING_HASH"),
        ],
        "do not stick",
    );
    assert_silent([split(), ring(), resource(&CLUSTER, "x", "")]);
}

#[test]
fn the_name_of_an_added_request_header_is_a_token() {
    let with = |list: &str, name: &str| {
        [routes(&format!(
            "{list}_headers_to_add {{ header {{ key: {name:?} }} }}"
        ))]
    };
    assert_found(
        with("request", "x team"),
        r#"key "x team": is no valid name"#,
    );
    assert_silent(with("request", "X_team.1"));
    assert_silent(with("response", "x team"));
}
