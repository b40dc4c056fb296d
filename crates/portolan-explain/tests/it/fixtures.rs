use portolan_core::Snapshot;
use portolan_explain::{Evaluator, Explanation, HttpRequest};
use portolan_files::{Reader, merge};
use serde_json::{Value, json};

pub(crate) fn typed(name: &str, mut fields: Value) -> Value {
    fields["@type"] = format!("type.googleapis.com/envoy.{name}").into();
    fields
}

/// The same message in the form of a `TypedStruct`.
pub(crate) fn typed_struct(name: &str, fields: &Value) -> Value {
    let type_url = format!("type.googleapis.com/envoy.{name}");
    json!({"@type": "type.googleapis.com/udpa.type.v1.TypedStruct", "type_url": type_url, "value": fields})
}

/// An HTTP filter. `message` follows `envoy.extensions.filters.http.`.
pub(crate) fn filter(name: &str, message: &str, fields: Value) -> Value {
    json!({"name": name, "typed_config": typed(&format!("extensions.filters.http.{message}"), fields)})
}

/// An RBAC filter that denies each request.
pub(crate) fn rbac(name: &str) -> Value {
    filter(name, "rbac.v3.RBAC", json!({"rules": {}}))
}

pub(crate) fn script(name: &str) -> Value {
    let source = json!({"inline_string": "function envoy_on_request(h) end"});
    filter(name, "lua.v3.Lua", json!({"default_source_code": source}))
}

pub(crate) fn route(name: &str, matcher: Value) -> Value {
    let mut route = json!({"name": name, "route": {"cluster": "a"}});
    route["match"] = matcher;
    route
}

pub(crate) fn to(cluster: &str, prefix: &str) -> Value {
    json!({"name": cluster, "match": {"prefix": prefix}, "route": {"cluster": cluster}})
}

pub(crate) fn host(domain: &str, routes: &[Value]) -> Value {
    json!({"name": domain, "domains": [domain], "routes": routes})
}

pub(crate) fn chain(table: &str, filters: &[Value]) -> Value {
    let filters = [filters, &[filter("router", "router.v3.Router", json!({}))]].concat();
    let manager = json!({"rds": {"route_config_name": table, "config_source": {"ads": {}}}, "http_filters": filters});
    let message = "extensions.filters.network.http_connection_manager.v3.HttpConnectionManager";
    json!({"filters": [{"name": "http", "typed_config": typed(message, manager)}]})
}

pub(crate) fn listener(chains: &[Value]) -> Value {
    let address = json!({"socket_address": {"address": "0.0.0.0", "port_value": 80}});
    typed(
        "config.listener.v3.Listener",
        json!({"name": "in", "address": address, "filter_chains": chains}),
    )
}

pub(crate) fn table(name: &str, hosts: &[Value]) -> Value {
    typed(
        "config.route.v3.RouteConfiguration",
        json!({"name": name, "virtual_hosts": hosts}),
    )
}

/// These resources, and the clusters `a`, `b` and `c`.
pub(crate) fn snapshot(resources: &[Value]) -> Snapshot {
    let clusters =
        ["a", "b", "c"].map(|name| typed("config.cluster.v3.Cluster", json!({"name": name})));
    let text = json!([resources, &clusters].concat()).to_string();
    merge(&[Reader::new().read("test.json", text.as_bytes()).unwrap()])
        .snapshot()
        .clone()
}

/// One listener on port 80 with the virtual host `shop`.
pub(crate) fn shop(filters: &[Value], routes: &[Value]) -> Snapshot {
    snapshot(&[
        listener(&[chain("routes", filters)]),
        table("routes", &[host("shop", routes)]),
    ])
}

pub(crate) fn get(path: &str) -> HttpRequest {
    HttpRequest::new(&format!("http://shop{path}")).unwrap()
}

pub(crate) fn explain(snapshot: &Snapshot, path: &str) -> Explanation {
    Evaluator::new(snapshot).explain(&get(path))
}

/// A shop whose connection manager has these further fields.
pub(crate) fn shop_with_manager(fields: &Value, routes: &[Value]) -> Snapshot {
    let mut chain = chain("routes", &[]);
    for (name, value) in fields.as_object().unwrap() {
        chain["filters"][0]["typed_config"][name] = value.clone();
    }
    snapshot(&[listener(&[chain]), table("routes", &[host("shop", routes)])])
}
