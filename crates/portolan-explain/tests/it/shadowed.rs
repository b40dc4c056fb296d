use portolan_core::well_known::{LISTENER, ROUTE};
use portolan_explain::internal::ShadowSearch;
use serde_json::{Value, json};

use crate::fixtures::*;

fn shadowed(matchers: &[Value]) -> Vec<(String, String)> {
    let routes = matchers
        .iter()
        .enumerate()
        .map(|(at, it)| route(&format!("r{at}"), it.clone()));
    let snapshot = shop(&[], &routes.collect::<Vec<_>>());
    let table = snapshot.lookup(&ROUTE, "routes").present().unwrap();
    let search = ShadowSearch::default();
    let found = search.search(table);
    assert_eq!(found, search.search(table));
    found
}

fn on(name: &str, value: &str, is_inverted: bool) -> Value {
    json!({"prefix": "/", "headers": [{"name": name, "string_match": {"exact": value}, "invert_match": is_inverted}]})
}

#[test]
fn the_warning_names_the_routes_that_take_the_requests() {
    let found = shadowed(&[
        on(":method", "GET", false),
        json!({"path": "/x"}),
        on(":method", "GET", true),
        json!({"prefix": "/a"}),
    ]);
    let says = r#"the earlier routes "r0", "r2" take all requests of route "r3""#;
    assert_eq!(
        found,
        [("virtual_hosts[0].routes[3]".to_owned(), says.to_owned())]
    );
}

#[test]
fn a_route_that_a_repeated_header_reaches_is_not_shadowed() {
    assert_eq!(
        shadowed(&[on("x-env", "prod", true), on("x-env", "dev", false)]),
        []
    );
    assert_eq!(
        shadowed(&[on(":method", "GET", true), on(":method", "POST", false)]).len(),
        1
    );
}

#[test]
fn a_route_behind_an_undecided_one_is_not_shadowed() {
    let sampled = json!({"prefix": "/", "runtime_fraction": {"runtime_key": "k", "default_value": {"numerator": 100}}});
    for first in [
        sampled,
        json!({"safe_regex": {"regex": r"/a\b.*"}}),
        json!({"safe_regex": {"regex": r"/\pL.*"}}),
    ] {
        assert_eq!(shadowed(&[first, json!({"prefix": "/a"})]), []);
    }
}

#[test]
fn inline_routes_are_searched_also_in_a_typed_struct() {
    let hosts = [
        host("one", &[]),
        host("two", &[to("a", "/"), to("b", "/b")]),
    ];
    let name = "extensions.filters.network.http_connection_manager.v3.HttpConnectionManager";
    let manager = json!({"route_config": {"virtual_hosts": hosts}});
    for config in [typed(name, manager.clone()), typed_struct(name, &manager)] {
        let chain = json!({"filters": [{"name": "http", "typed_config": config}]});
        let snapshot = snapshot(&[listener(&[chain])]);
        let found =
            ShadowSearch::default().search(snapshot.lookup(&LISTENER, "in").present().unwrap());
        assert_eq!(
            found[0].0,
            "filter_chains[0].filters[0].http_connection_manager.route_config.virtual_hosts[1].routes[1]"
        );
    }
}

#[test]
fn a_route_that_a_query_reaches_is_not_shadowed() {
    assert_eq!(
        shadowed(&[on(":path", "/a", false), json!({"path": "/a"})]),
        []
    );
    assert_eq!(
        shadowed(&[json!({"path": "/b"}), on(":path", "/a?debug=1", false)]),
        []
    );
}

#[test]
fn a_repeated_matcher_is_found_among_many_of_its_kind() {
    let header = |fields: Value| json!({"prefix": "/", "headers": [fields]});
    let kinds: [&dyn Fn(usize) -> Value; 8] = [
        &|n| on("x-tenant", &format!("Tenant-{n}"), false),
        &|n| header(json!({"name": format!("x-flag-{n}"), "present_match": true})),
        &|n| {
            header(
                json!({"name": "x-id", "string_match": {"suffix": format!("-{n}.EU"), "ignore_case": true}}),
            )
        },
        &|n| {
            header(
                json!({"name": "x-id", "string_match": {"safe_regex": {"regex": format!("[a-z]+-{n}-(a|b)")}}}),
            )
        },
        &|n| json!({"prefix": "/", "query_parameters": [{"name": "id", "string_match": {"exact": n.to_string()}}]}),
        &|n| json!({"safe_regex": {"regex": format!("/api/v[0-9]+/t{n}/.*")}}),
        &|n| json!({"safe_regex": {"regex": format!("^/[^/]+/(t{n})+(/x)?$")}}),
        &|n| json!({"prefix": format!("/p{}/", n % 50), "headers": on("x-id", &format!("{}", n / 50), false)["headers"]}),
    ];
    for (number, kind) in kinds.into_iter().enumerate() {
        // A comparison of all pairs would reach the limit of the search.
        let len = if number == 0 { 8_000 } else { 200 };
        let matchers: Vec<_> = (0..len).chain([117]).map(kind).collect();
        let path = format!("virtual_hosts[0].routes[{len}]");
        let says = format!(r#"the earlier route "r117" takes all requests of route "r{len}""#);
        assert_eq!(shadowed(&matchers), [(path, says)], "kind {number}");
    }
}

#[test]
fn routes_without_a_required_text_shadow_later_ones_in_a_long_list() {
    let header = |fields: Value| json!({"prefix": "/z", "headers": [fields]});
    for first in [
        json!({"safe_regex": {"regex": "(/other)?/z.*"}}),
        json!({"safe_regex": {"regex": "(?i)/Z.*|/other"}}),
        header(
            json!({"name": "x-debug", "string_match": {"safe_regex": {"regex": "(?s).*"}}, "treat_missing_header_as_empty": true}),
        ),
        on(":method", "POST", true),
    ] {
        let mut matchers: Vec<_> = (0..50).map(|n| json!({"path": format!("/{n}"), "headers": on(":method", "POST", false)["headers"]})).collect();
        matchers.push(first.clone());
        matchers.push(json!({"path": "/z", "headers": on(":method", "GET", false)["headers"]}));
        assert_eq!(shadowed(&matchers).len(), 1, "{first}");
    }
}

#[test]
fn hosts_with_the_same_matchers_are_reported_with_their_own_names() {
    let hosts = [
        host("one", &[to("a", "/"), to("b", "/b")]),
        host("two", &[to("c", "/"), to("a", "/b")]),
        host("three", &[to("a", "/b"), to("b", "/")]),
    ];
    let snapshot = snapshot(&[table("routes", &hosts)]);
    let found =
        ShadowSearch::default().search(snapshot.lookup(&ROUTE, "routes").present().unwrap());
    let expected = [
        (
            "virtual_hosts[0].routes[1]",
            r#"the earlier route "a" takes all requests of route "b""#,
        ),
        (
            "virtual_hosts[1].routes[1]",
            r#"the earlier route "c" takes all requests of route "a""#,
        ),
    ];
    assert_eq!(
        found,
        expected.map(|(path, says)| (path.to_owned(), says.to_owned()))
    );
}
