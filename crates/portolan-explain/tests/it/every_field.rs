//! Changes each field of the schema, one at a time. The plan must not be silent, except for the listed fields.

use std::sync::LazyLock;

use portolan_cases::share;
use portolan_core::Snapshot;
use portolan_explain::Evaluator;
use prost_reflect::{DescriptorPool, FieldDescriptor, Kind, MessageDescriptor};
use serde_json::{Value, json};

use crate::fixtures::*;

static POOL: LazyLock<DescriptorPool> =
    LazyLock::new(|| DescriptorPool::decode(portolan_types::FILE_DESCRIPTOR_SET).unwrap());

/// The packages of the HTTP filters that the evaluator knows.
const HTTP_FILTERS: &str = "\
    adaptive_concurrency admission_control api_key_auth bandwidth_limit basic_auth buffer cdn_loop compressor cors
    credential_injector csrf decompressor ext_authz fault grpc_stats grpc_web header_mutation header_to_metadata health_check
    jwt_authn local_ratelimit lua oauth2 ratelimit rbac set_metadata stateful_session tap";

/// Two values of a message that differ in one field.
struct Edit {
    /// The path to that field.
    field: String,
    old: Value,
    new: Value,
}

fn message(name: &str) -> MessageDescriptor {
    POOL.get_message_by_name(&format!("envoy.{name}")).unwrap()
}

/// The edits of each field of `base`, and of the fields up to `depth` levels below.
fn edits(message: &MessageDescriptor, base: &Value, depth: usize) -> Vec<Edit> {
    let mut all = Vec::new();
    for field in message.fields() {
        let with = |value: Value| {
            let mut edited = base.clone();
            for rival in field.containing_oneof().iter().flat_map(|own| own.fields()) {
                edited.as_object_mut().unwrap().remove(rival.name());
            }
            edited[field.name()] = if field.is_map() {
                json!({"7": value})
            } else if field.is_list() {
                json!([value])
            } else {
                value
            };
            edited
        };
        let kind = kind_of_value(&field);
        all.push(Edit {
            field: field.name().to_owned(),
            // Either value of such a field can be its default.
            old: if is_optional_bool(&kind) {
                with(false.into())
            } else {
                base.clone()
            },
            new: with(sample(&kind)),
        });
        if let Kind::Message(inner) = &kind
            && inner.package_name() != "google.protobuf"
            && depth > 0
        {
            all.extend(
                edits(inner, &json!({}), depth - 1)
                    .into_iter()
                    .map(|edit| Edit {
                        field: format!("{}.{}", field.name(), edit.field),
                        old: with(edit.old),
                        new: with(edit.new),
                    }),
            );
        }
    }
    all
}

/// This run's share of the edits of an empty message, and of the level below.
fn share_of_edits(name: &str) -> Vec<Edit> {
    share(edits(&message(name), &json!({}), 1)).collect()
}

fn kind_of_value(field: &FieldDescriptor) -> Kind {
    match field.kind() {
        Kind::Message(entry) if field.is_map() => entry.map_entry_value_field().kind(),
        kind => kind,
    }
}

fn is_optional_bool(kind: &Kind) -> bool {
    let message = kind.as_message();
    message.is_some_and(|message| message.full_name() == "google.protobuf.BoolValue")
}

/// A value other than the default.
fn sample(kind: &Kind) -> Value {
    match kind {
        Kind::Bool => true.into(),
        Kind::String => "x".into(),
        Kind::Bytes => "eA==".into(),
        Kind::Enum(choices) => choices.values().last().unwrap().name().into(),
        Kind::Message(message) => match message.full_name().strip_prefix("google.protobuf.") {
            Some("Any") => typed("type.v3.Percent", json!({"value": 7})),
            Some("Duration") => "7.5s".into(),
            Some("Timestamp") => "2026-01-02T03:04:05Z".into(),
            Some("Struct") => json!({"x": 7}),
            Some("Value" | "ListValue") => json!([7]),
            Some("Empty") | None => json!({}),
            Some(_) => sample(&message.get_field(1).unwrap().kind()),
        },
        _ => 7.into(),
    }
}

fn is_silent(old: &Snapshot, new: &Snapshot) -> bool {
    let impact = Evaluator::new(old).compare(&Evaluator::new(new));
    // The text of a plan has only the edits, so they must have the worst change too.
    let json = json!(impact);
    assert_eq!(json["edits"][0]["kind"], json["changes"][0]["kind"]);
    impact.changes().is_empty() && impact.gaps().is_empty()
}

/// The fields whose edit changes the bytes, and not the plan.
fn silent_fields(edits: &[Edit], side: impl Fn(&Value) -> Snapshot) -> Vec<String> {
    let mut silent = Vec::new();
    for edit in edits {
        let [old, new] = [&edit.old, &edit.new].map(&side);
        if !old.same_content(&new) && is_silent(&old, &new) {
            silent.push(edit.field.clone());
        }
    }
    silent
}

/// The names of the messages at the top of these packages, after `envoy.`.
fn messages_of(family: &str, packages: &str) -> Vec<String> {
    let packages: Vec<_> = packages.split_whitespace().collect();
    let mut names = Vec::new();
    for message in POOL.all_messages() {
        let is_meant = |package: &&str| {
            message.package_name() == format!("envoy.extensions.filters.{family}.{package}.v3")
        };
        if packages.iter().any(is_meant) && message.parent_message().is_none() {
            names.push(message.full_name()["envoy.".len()..].to_owned());
        }
    }
    assert!(names.len() >= packages.len());
    names
}

fn in_listener(config: Value, is_disabled: bool) -> Snapshot {
    let filter = json!({"name": "f", "typed_config": config, "disabled": is_disabled});
    shop(&[filter], &[to("a", "/")])
}

fn in_route(config: Value) -> Snapshot {
    let mut route = to("a", "/");
    route["typed_per_filter_config"] = json!({"f": config});
    shop(&[filter("f", "rbac.v3.RBAC", json!({}))], &[route])
}

fn with_chain(chain: Value) -> Snapshot {
    with_listener(listener(&[chain]))
}

fn with_listener(listener: Value) -> Snapshot {
    snapshot(&[listener, table("routes", &[host("shop", &[to("a", "/")])])])
}

fn with_table(table: Value) -> Snapshot {
    snapshot(&[listener(&[chain("routes", &[])]), table])
}

#[test]
fn no_field_of_an_http_filter_changes_silently() {
    let names = messages_of("http", HTTP_FILTERS);
    let edits_of = |name: &str| edits(&message(name), &json!({}), 0);
    let count: usize = names.iter().map(|name| edits_of(name).len()).sum();
    for name in share(names) {
        let edits = edits_of(&name);
        let config = |fields: &Value| typed(&name, fields.clone());
        for silent in [
            silent_fields(&edits, |fields| in_listener(config(fields), false)),
            silent_fields(&edits, |fields| in_listener(config(fields), true)),
            silent_fields(&edits, |fields| in_route(config(fields))),
            silent_fields(&edits, |fields| {
                in_listener(typed_struct(&name, fields), false)
            }),
        ] {
            assert_eq!(silent, [""; 0], "{name}");
        }
    }
    assert!(count > 300, "{count}");
}

#[test]
fn no_field_of_a_network_filter_or_a_listener_filter_changes_silently() {
    for name in messages_of(
        "network",
        "connection_limit ext_authz local_ratelimit ratelimit rbac",
    ) {
        let silent = silent_fields(&share_of_edits(&name), |fields| {
            let mut chain = chain("routes", &[]);
            let filter = json!({"name": "f", "typed_config": typed(&name, fields.clone())});
            chain["filters"].as_array_mut().unwrap().insert(0, filter);
            with_chain(chain)
        });
        assert_eq!(silent, [""; 0], "{name}");
    }
    for name in messages_of(
        "listener",
        "http_inspector original_src proxy_protocol tls_inspector",
    ) {
        let silent = silent_fields(&share_of_edits(&name), |fields| {
            let mut listener = listener(&[chain("routes", &[])]);
            listener["listener_filters"] =
                json!([{"name": "f", "typed_config": typed(&name, fields.clone())}]);
            with_listener(listener)
        });
        assert_eq!(silent, [""; 0], "{name}");
    }
}

/// The file reader is a second encoder, which the gates compare with Envoy.
#[test]
fn a_typed_struct_equals_its_type_in_each_field() {
    for name in messages_of(
        "http",
        "api_key_auth cors ext_authz fault jwt_authn local_ratelimit lua rbac",
    ) {
        // The listener has the filter's own type, whichever one a `TypedStruct` names.
        let is_for_routes = name.contains("PerRoute") || name.ends_with("CorsPolicy");
        let side = |config| {
            if is_for_routes {
                in_route(config)
            } else {
                in_listener(config, false)
            }
        };
        for edit in share_of_edits(&name) {
            let plain = side(typed(&name, edit.new.clone()));
            let as_struct = side(typed_struct(&name, &edit.new));
            assert!(is_silent(&plain, &as_struct), "{name}: {}", edit.field);
        }
    }
}

#[test]
fn only_names_of_a_listener_change_silently() {
    let manager = "extensions.filters.network.http_connection_manager.v3.HttpConnectionManager";
    let tcp = "extensions.filters.network.tcp_proxy.v3.TcpProxy";
    let tls = "extensions.transport_sockets.tls.v3.DownstreamTlsContext";
    let http = chain("routes", &[]);
    let of = |name: &str, base: &Value| edits(&message(name), base, 0);
    let last_filter =
        |config: &Value| with_chain(json!({"filters": [{"name": "f", "typed_config": config}]}));
    let in_chain = |field: &str, value: Value| {
        let mut chain = chain("routes", &[]);
        chain[field] = value;
        with_chain(chain)
    };
    let whole = listener(std::slice::from_ref(&http));
    let silent = [
        silent_fields(&of("config.listener.v3.Listener", &whole), |own| {
            with_listener(own.clone())
        }),
        silent_fields(&of("config.listener.v3.FilterChain", &http), |own| {
            with_chain(own.clone())
        }),
        silent_fields(
            &of("config.listener.v3.FilterChainMatch", &json!({})),
            |own| in_chain("filter_chain_match", own.clone()),
        ),
        silent_fields(
            &of(manager, &http["filters"][0]["typed_config"]),
            last_filter,
        ),
        silent_fields(&of(tcp, &typed(tcp, json!({"cluster": "a"}))), last_filter),
        silent_fields(&of(tls, &typed(tls, json!({}))), |own| {
            in_chain(
                "transport_socket",
                json!({"name": "tls", "typed_config": own}),
            )
        }),
    ];
    // Besides names, these are empty messages and two fields that Envoy rejects.
    let expected = [
        "name additional_addresses",
        "filter_chain_match name",
        "address_suffix suffix_len",
        "",
        "",
        "common_tls_context",
    ];
    assert_eq!(silent.map(|fields| fields.join(" ")), expected);
}

/// The comparison divides these messages into tuning and the rest.
#[test]
fn no_field_of_the_protocol_options_or_the_router_changes_silently() {
    let side = |fields: Value| shop_with_manager(&fields, &[to("a", "/")]);
    for silent in [
        silent_fields(
            &share_of_edits("config.core.v3.HttpProtocolOptions"),
            |own| side(json!({"common_http_protocol_options": own})),
        ),
        silent_fields(
            &share_of_edits("config.core.v3.Http2ProtocolOptions"),
            |own| side(json!({"http2_protocol_options": own})),
        ),
        silent_fields(
            &share_of_edits("extensions.filters.http.router.v3.Router"),
            |own| {
                side(json!({"http_filters": [filter("router", "router.v3.Router", own.clone())]}))
            },
        ),
    ] {
        assert_eq!(silent, [""; 0]);
    }
}

#[test]
fn only_names_of_routes_change_silently() {
    let of = |name: &str, base: &Value, depth| {
        edits(&message(&format!("config.route.v3.{name}")), base, depth)
    };
    let route = to("a", "/");
    let shop_host = host("shop", std::slice::from_ref(&route));
    let in_route = |field: &str, value: Value| {
        let mut route = json!({"match": {"prefix": "/"}});
        route[field] = value;
        shop(&[], &[route])
    };
    let in_split = |own: &Value| {
        in_route(
            "route",
            json!({"weighted_clusters": {"clusters": [own, {"name": "b", "weight": 1}]}}),
        )
    };
    let silent = [
        silent_fields(
            &of(
                "RouteConfiguration",
                &table("routes", std::slice::from_ref(&shop_host)),
                0,
            ),
            |own| with_table(own.clone()),
        ),
        silent_fields(&of("VirtualHost", &shop_host, 0), |own| {
            with_table(table("routes", std::slice::from_ref(own)))
        }),
        silent_fields(&of("Route", &route, 0), |own| {
            shop(&[], std::slice::from_ref(own))
        }),
        silent_fields(&of("RouteMatch", &json!({"prefix": "/a"}), 0), |own| {
            shop(&[], &[crate::fixtures::route("r", own.clone())])
        }),
        silent_fields(&of("RouteAction", &route["route"], 1), |own| {
            in_route("route", own.clone())
        }),
        silent_fields(&of("RedirectAction", &json!({}), 1), |own| {
            in_route("redirect", own.clone())
        }),
        silent_fields(
            &of("DirectResponseAction", &json!({"status": 200}), 1),
            |own| in_route("direct_response", own.clone()),
        ),
        silent_fields(
            &of(
                "WeightedCluster.ClusterWeight",
                &json!({"name": "a", "weight": 1}),
                1,
            ),
            in_split,
        ),
    ];
    // The added weighted cluster has no weight.
    let expected = [
        "validate_clusters",
        "name",
        "name",
        "",
        "weighted_clusters.clusters",
        "",
        "",
        "",
    ];
    assert_eq!(silent.map(|fields| fields.join(" ")), expected);
}
