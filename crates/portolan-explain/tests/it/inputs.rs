//! Changes of what an unchanged filter reads: names, metadata and the spelling of the path.

use portolan_core::Snapshot;
use portolan_explain::{Evaluator, RequestChangeKind as Kind};
use serde_json::{Value, json};

use crate::fixtures::*;

/// The members of a shop that a test edits.
const LISTENER: &str = "/0";
const CHAIN: &str = "/0/filter_chains/0";
const MANAGER: &str = "/0/filter_chains/0/filters/0/typed_config";
const FILTER: &str = "/0/filter_chains/0/filters/0/typed_config/http_filters/0";
const TABLE: &str = "/1";
const HOST: &str = "/1/virtual_hosts/0";
const ROUTE: &str = "/1/virtual_hosts/0/routes/0";

fn behind(filters: &[Value]) -> Value {
    json!([
        listener(&[chain("routes", filters)]),
        table("routes", &[host("shop", &[to("a", "/")])])
    ])
}

fn with(shop: &Value, place: &str, field: &str, value: Value) -> Value {
    let mut edited = shop.clone();
    edited.pointer_mut(place).unwrap()[field] = value;
    edited
}

fn worst(old: &Value, new: &Value) -> Option<Kind> {
    let read = |shop: &Value| -> Snapshot { snapshot(shop.as_array().unwrap()) };
    let impact = Evaluator::new(&read(old)).compare(&Evaluator::new(&read(new)));
    assert_eq!(impact.gaps(), [""; 0]);
    impact.changes().first().map(|change| change.kind())
}

fn rules(policy: &Value) -> Value {
    json!({"rules": {"action": "DENY", "policies": {"p": policy}}})
}

fn guard(policy: &Value) -> Value {
    filter("f", "rbac.v3.RBAC", rules(policy))
}

fn for_path() -> Value {
    guard(&json!({"permissions": [{"url_path": {"path": {"prefix": "/admin"}}}]}))
}

fn with_cel() -> Value {
    json!({"condition": {"ident_expr": {"name": "xds"}}})
}

fn for_upgrades(own: &Value) -> Value {
    let filters = json!([own, filter("router", "router.v3.Router", json!({}))]);
    let upgrades = json!([{"upgrade_type": "websocket", "filters": filters}]);
    with(&behind(&[]), MANAGER, "upgrade_configs", upgrades)
}

#[test]
fn a_rename_is_unknown_only_if_something_can_read_the_name() {
    let of_state = json!({"principals": [{"not_id": {"filter_state": {"key": "f"}}}]});
    let of_metadata = json!({"permissions": [{"or_rules": {"rules": [{"sourced_metadata": {}}]}}]});
    let header = json!({"header": {"key": "x", "value": "%ROUTE_NAME%"}});
    let mutations = json!({"mutations": {"request_mutations": [{"append": header}]}});
    let switch = json!({"filter_enabled_metadata": {"filter": "f", "invert": true}});
    let unknown = Some(Kind::Unknown);
    for (own, expected) in [
        (script("f"), unknown),
        (guard(&with_cel()), unknown),
        (guard(&of_state), unknown),
        (guard(&of_metadata), unknown),
        (
            filter("f", "header_mutation.v3.HeaderMutation", mutations),
            unknown,
        ),
        (filter("f", "ext_authz.v3.ExtAuthz", switch), unknown),
        (filter("f", "ext_authz.v3.ExtAuthz", json!({})), None),
        (for_path(), None),
    ] {
        let old = behind(std::slice::from_ref(&own));
        for place in [LISTENER, CHAIN, FILTER, HOST, ROUTE] {
            let new = with(&old, place, "name", "other".into());
            assert_eq!(worst(&old, &new), expected, "{place} behind {own}");
        }
    }
}

#[test]
fn overrides_upgrades_and_formats_read_names_too() {
    let config = json!({"rbac": rules(&with_cel())});
    let overrides = json!({"f": typed("extensions.filters.http.rbac.v3.RBACPerRoute", config)});
    let headers = json!([{"header": {"key": "x", "value": "%ROUTE_NAME%"}}]);
    for old in [
        with(
            &behind(&[for_path()]),
            HOST,
            "typed_per_filter_config",
            overrides,
        ),
        with(&behind(&[]), TABLE, "request_headers_to_add", headers),
        for_upgrades(&script("f")),
    ] {
        let new = with(&old, ROUTE, "name", "other".into());
        assert_eq!(worst(&old, &new), Some(Kind::Unknown), "{old}");
    }
}

#[test]
fn a_rename_does_not_hide_behind_another_change() {
    let old = behind(&[script("f")]);
    let renamed = with(&old, ROUTE, "name", "other".into());
    let moved = with(&renamed, ROUTE, "route", json!({"cluster": "b"}));
    assert_eq!(worst(&old, &moved), Some(Kind::Unknown));
    let further = route("new", json!({"prefix": "/new"}));
    let added = with(&old, HOST, "routes", json!([further, to("a", "/")]));
    assert_eq!(worst(&old, &added), Some(Kind::Unknown));
}

#[test]
fn a_setting_that_a_filter_can_read_ranks_at_least_as_its_configuration() {
    let metadata = json!({"filter_metadata": {"f": {"is_private": true}}});
    let cors = filter("f", "cors.v3.Cors", json!({}));
    for (place, field, value) in [
        (ROUTE, "metadata", &metadata),
        (HOST, "metadata", &metadata),
        (TABLE, "metadata", &metadata),
        (TABLE, "internal_only_headers", &json!(["x-admin"])),
    ] {
        for (new, expected) in [
            (behind(&[for_path()]), Kind::FilterConfig),
            (behind(&[script("f")]), Kind::Unknown),
            (for_upgrades(&for_path()), Kind::FilterConfig),
            (behind(std::slice::from_ref(&cors)), Kind::Settings),
        ] {
            let old = with(&new, place, field, value.clone());
            assert_eq!(worst(&old, &new), Some(expected), "{old}");
        }
    }
}

#[test]
fn an_override_for_the_filter_of_an_upgrade_is_its_configuration() {
    let old = for_upgrades(&for_path());
    let off = json!({"f": typed("config.route.v3.FilterConfig", json!({"disabled": true}))});
    let new = with(&old, ROUTE, "typed_per_filter_config", off);
    assert_eq!(worst(&old, &new), Some(Kind::FilterConfig));
}

#[test]
fn a_lost_normalization_can_bypass_a_guard() {
    let rule = json!({"match": {"prefix": "/admin"}, "requires": {"provider_name": "p"}});
    let jwt = filter(
        "f",
        "jwt_authn.v3.JwtAuthentication",
        json!({"rules": [rule]}),
    );
    for field in ["merge_slashes", "normalize_path"] {
        for (filters, expected) in [
            (vec![jwt.clone()], Kind::FilterLost),
            (vec![for_path()], Kind::Unknown),
            (vec![], Kind::Rewrite),
        ] {
            let new = behind(&filters);
            let old = with(&new, MANAGER, field, true.into());
            assert_eq!(worst(&old, &new), Some(expected), "{field}");
        }
    }
}

fn with_cluster(shop: &Value, name: &str, mut fields: Value) -> Value {
    fields["name"] = name.into();
    let mut edited = shop.clone();
    let resources = edited.as_array_mut().unwrap();
    resources.push(typed("config.cluster.v3.Cluster", fields));
    edited
}

/// A shop whose route goes to a cluster with these fields.
fn to_cluster(fields: Value) -> Value {
    let shop = with(&behind(&[]), ROUTE, "route", json!({"cluster": "own"}));
    with_cluster(&shop, "own", fields)
}

fn codec() -> Value {
    filter("codec", "upstream_codec.v3.UpstreamCodec", json!({}))
}

fn upstream(filters: &[Value]) -> Value {
    let name = "extensions.upstreams.http.v3.HttpProtocolOptions";
    let options = typed(name, json!({"http_filters": filters}));
    json!({"typed_extension_protocol_options": {format!("envoy.{name}"): options}})
}

fn router_with(filters: &[Value]) -> Value {
    let fields = json!({"upstream_http_filters": filters});
    json!([filter("router", "router.v3.Router", fields)])
}

fn in_manager(field: &str, value: Value) -> Value {
    with(&behind(&[]), MANAGER, field, value)
}

fn early_mutation(format: &str) -> Value {
    let name = "extensions.http.early_header_mutation.header_mutation.v3.HeaderMutation";
    let header = json!({"header": {"key": "x", "value": format}});
    let config = typed(name, json!({"mutations": [{"append": header}]}));
    let extensions = json!([{"name": "early", "typed_config": config}]);
    in_manager("early_header_mutation_extensions", extensions)
}

fn reply_body(source: &Value) -> Value {
    let format = json!({"body_format": {"text_format_source": source}});
    in_manager("local_reply_config", format)
}

fn reply_mapper(condition: &Value) -> Value {
    let mapper = json!({"filter": {"or_filter": {"filters": [condition]}}, "status_code": 200});
    in_manager("local_reply_config", json!({"mappers": [mapper]}))
}

fn private_extension() -> Value {
    json!({"name": "own", "typed_config": typed_struct("acme.Private", &json!({}))})
}

/// Shops with an opaque part outside of the HTTP filters and the routes.
fn with_opaque_parts() -> Vec<Value> {
    let discovered = json!({"name": "f", "config_discovery": {"config_source": {"ads": {}}}});
    let members = typed(
        "extensions.clusters.aggregate.v3.ClusterConfig",
        json!({"clusters": ["own", "member"]}),
    );
    let aggregate = json!({"cluster_type": {"name": "aggregate", "typed_config": members}});
    let upgrade = json!({"upgrade_type": "websocket", "filters": router_with(&[script("f")])});
    vec![
        to_cluster(upstream(&[script("f"), codec()])),
        to_cluster(upstream(&[for_path(), codec()])),
        to_cluster(upstream(&[discovered, codec()])),
        to_cluster(json!({"filters": [private_extension()]})),
        to_cluster(json!({"upstream_config": private_extension()})),
        with_cluster(&to_cluster(aggregate), "member", upstream(&[script("f")])),
        in_manager("http_filters", router_with(&[script("f"), codec()])),
        in_manager("upgrade_configs", json!([upgrade])),
        in_manager(
            "original_ip_detection_extensions",
            json!([private_extension()]),
        ),
        early_mutation("%FILTER_CHAIN_NAME%"),
        early_mutation("%COMMAND_OF_TOMORROW(a)%"),
        reply_body(&json!({"inline_string": "%ROUTE_NAME%"})),
        reply_body(&json!({"filename": "format.txt"})),
        reply_mapper(&json!({"extension_filter": private_extension()})),
        reply_mapper(&json!({"header_filter": {"header": {"name": "x"}}})),
    ]
}

/// Edits that only an opaque part can turn into another answer.
fn quiet_edits(shop: &Value) -> Vec<Value> {
    let mut edited = Vec::new();
    for place in [LISTENER, CHAIN, HOST, ROUTE] {
        edited.push(with(shop, place, "name", "other".into()));
    }
    for (place, field, value) in [
        (ROUTE, "metadata", json!({"filter_metadata": {"f": {}}})),
        (ROUTE, "request_headers_to_remove", json!(["x-admin"])),
        (HOST, "virtual_clusters", json!([{"name": "other"}])),
        (TABLE, "internal_only_headers", json!(["x-admin"])),
        (MANAGER, "merge_slashes", json!(true)),
        (
            "/1/virtual_hosts/0/routes/0/route",
            "prefix_rewrite",
            json!("/v2/"),
        ),
    ] {
        edited.push(with(shop, place, field, value));
    }
    edited
}

#[test]
fn an_opaque_part_in_any_place_makes_renames_and_settings_unknown() {
    for old in with_opaque_parts() {
        for new in quiet_edits(&old) {
            assert_eq!(worst(&old, &new), Some(Kind::Unknown), "{new}");
        }
        let action = format!("{ROUTE}/route");
        let slower = with(&old, &action, "timeout", "9s".into());
        assert_eq!(worst(&old, &slower), Some(Kind::Settings), "{old}");
    }
}

#[test]
fn an_inert_part_makes_no_change_unknown() {
    let tls = "extensions.transport_sockets.tls.v3.UpstreamTlsContext";
    let exchange = typed_struct("tcp.metadataexchange.config.MetadataExchange", &json!({}));
    for old in [
        to_cluster(upstream(&[codec()])),
        to_cluster(json!({
            "filters": [{"name": "istio", "typed_config": exchange}],
            "transport_socket": {"name": "tls", "typed_config": typed(tls, json!({}))},
        })),
        in_manager("http_filters", router_with(&[codec()])),
        in_manager("access_log", json!([private_extension()])),
        early_mutation("%REQ(x)% 100%% %C3%A9"),
        reply_body(&json!({"inline_string": "%RESPONSE_CODE%"})),
        reply_mapper(&json!({"status_code_filter": {}})),
        // No request goes to this cluster.
        with_cluster(&behind(&[]), "own", upstream(&[script("f")])),
    ] {
        for new in quiet_edits(&old) {
            let kind = worst(&old, &new);
            assert!(
                kind.is_none_or(|kind| kind >= Kind::Rewrite),
                "{kind:?}: {new}"
            );
        }
        let renamed = with(&old, ROUTE, "name", "other".into());
        assert_eq!(worst(&old, &renamed), None, "{old}");
    }
}

#[test]
fn a_local_reply_can_read_the_name_of_a_route_that_denies() {
    let denial = |name: &str, prefix: &str| json!({"name": name, "match": {"prefix": prefix}, "direct_response": {"status": 403}});
    let shop = reply_mapper(&json!({"extension_filter": private_extension()}));
    let side = |routes: Value| with(&shop, HOST, "routes", routes);
    let old = side(json!([denial("a", "/")]));
    let renamed = side(json!([denial("b", "/")]));
    assert_eq!(worst(&old, &renamed), Some(Kind::Unknown));
    let added = side(json!([denial("b", "/b"), denial("a", "/")]));
    assert_eq!(worst(&old, &added), Some(Kind::Unknown));
}

#[test]
fn an_extension_inside_a_known_filter_can_read_names() {
    let fields = json!({"compressor_library": private_extension()});
    let old = behind(&[filter("f", "compressor.v3.Compressor", fields)]);
    let new = with(&old, ROUTE, "name", "other".into());
    assert_eq!(worst(&old, &new), Some(Kind::Unknown));
}

#[test]
fn the_predicate_of_another_route_can_read_the_name() {
    let mut redirecting = to("b", "/b");
    redirecting["route"]["internal_redirect_policy"] = json!({"predicates": [private_extension()]});
    let old = with(
        &behind(&[]),
        HOST,
        "routes",
        json!([to("a", "/a"), redirecting]),
    );
    let new = with(&old, ROUTE, "name", "other".into());
    assert_eq!(worst(&old, &new), Some(Kind::Unknown));
}

#[test]
fn an_external_cluster_can_have_a_filter_that_reads_names() {
    let old = with(&behind(&[]), ROUTE, "route", json!({"cluster": "own"}));
    let new = with(&old, ROUTE, "name", "other".into());
    let [old, new] = [old, new].map(|shop| {
        Evaluator::new(&snapshot(shop.as_array().unwrap())).with_external_cluster("own")
    });
    assert_eq!(old.compare(&new).changes()[0].kind(), Kind::Unknown);
}

#[test]
fn a_changed_upstream_filter_is_a_gap() {
    let gaps = |old: &Value, new: &Value| {
        let [old, new] = [old, new].map(|shop| Evaluator::new(&snapshot(shop.as_array().unwrap())));
        old.compare(&new).gaps().len()
    };
    let guarded = to_cluster(upstream(&[for_path(), codec()]));
    let open = to_cluster(upstream(&[codec()]));
    assert_eq!(gaps(&guarded, &open), 1);
    assert_eq!(gaps(&open, &to_cluster(json!({}))), 0);
    let slower = with(&guarded, "/2", "connect_timeout", "9s".into());
    assert_eq!(gaps(&guarded, &slower), 0);
}

#[test]
fn a_choice_at_run_time_can_reach_the_filter_of_any_cluster() {
    let guarded = to_cluster(upstream(&[script("f"), codec()]));
    let weights = json!([{"name": "a", "weight": 1}, {"name": guarded[2]["name"], "weight": 0}]);
    let by_runtime = json!({"weighted_clusters": {"runtime_key_prefix": "w", "clusters": weights}});
    let by_header = json!({"cluster_header": "x-cluster"});
    for action in [by_header.clone(), by_runtime] {
        let old = with(&guarded, ROUTE, "route", action);
        for new in [
            with(&old, ROUTE, "name", "other".into()),
            with(&old, HOST, "name", "other".into()),
            with(&old, ROUTE, "request_headers_to_remove", json!(["x"])),
        ] {
            assert_eq!(worst(&old, &new), Some(Kind::Unknown), "{new}");
        }
    }
    let plain = with(&behind(&[]), ROUTE, "route", by_header);
    assert_eq!(
        worst(&plain, &with(&plain, ROUTE, "name", "other".into())),
        None
    );
}

#[test]
fn other_metadata_of_a_cluster_is_a_gap_if_its_requests_meet_a_reader() {
    for (own, cluster, gaps) in [
        (guard(&with_cel()), "m", 1),
        (guard(&with_cel()), "a", 0),
        (for_path(), "m", 0),
    ] {
        let [old, new] = ["old", "new"].map(|value| {
            let fields =
                json!({"name": "m", "metadata": {"filter_metadata": {"f": {"key": value}}}});
            Evaluator::new(&snapshot(&[
                listener(&[chain("routes", std::slice::from_ref(&own))]),
                table("routes", &[host("shop", &[to(cluster, "/")])]),
                typed("config.cluster.v3.Cluster", fields),
            ]))
        });
        assert_eq!(
            old.compare(&new).gaps().len(),
            gaps,
            "{cluster} behind {own}"
        );
    }
}

#[test]
fn a_harmless_filter_reads_no_names_but_still_reads_metadata() {
    let kinds = |old: &Value, new: &Value| {
        let [old, new] = [old, new].map(|shop| {
            Evaluator::new(&snapshot(shop.as_array().unwrap())).with_harmless_filter("f")
        });
        let impact = old.compare(&new);
        Vec::from_iter(impact.changes().iter().map(|change| change.kind()))
    };
    let renamed = |old: &Value| with(old, ROUTE, "name", "other".into());
    for old in [
        behind(&[script("f")]),
        to_cluster(upstream(&[script("f"), codec()])),
    ] {
        assert_eq!(kinds(&old, &renamed(&old)), []);
        let marked = with(
            &old,
            ROUTE,
            "metadata",
            json!({"filter_metadata": {"f": {"public": true}}}),
        );
        assert_eq!(kinds(&old, &marked), [Kind::Unknown]);
    }
    for old in [
        behind(&[script("f"), script("g")]),
        to_cluster(upstream(&[script("f"), script("g"), codec()])),
    ] {
        assert_eq!(kinds(&old, &renamed(&old)), [Kind::Unknown]);
    }
}
