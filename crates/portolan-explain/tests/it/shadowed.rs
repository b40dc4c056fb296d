use portolan_core::well_known::{LISTENER, ROUTE};
use portolan_explain::ShadowSearch;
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
