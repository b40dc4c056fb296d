//! A change whose effect the evaluator does not compute is listed, or is a gap.

use portolan_core::Snapshot;
use portolan_explain::Evaluator;
use serde_json::{Value, json};

use crate::fixtures::*;

/// The kinds of the changes, and then the gaps.
fn report(old: &Snapshot, new: &Snapshot) -> String {
    let impact = Evaluator::new(old).compare(&Evaluator::new(new));
    let kinds = impact.changes().iter().map(|it| it.kind().to_string());
    let lines: Vec<_> = kinds.chain(impact.gaps().iter().cloned()).collect();
    lines.join("; ")
}

fn gap(fields: &str) -> String {
    format!(
        "filter chain filter_chains[0] of listener in has a change whose effect is not compared: {fields}"
    )
}

fn with_listener(listener: Value, cluster: &str) -> Snapshot {
    snapshot(&[
        listener,
        table("routes", &[host("shop", &[to(cluster, "/")])]),
    ])
}

#[test]
fn a_field_of_the_connection_manager_is_a_gap() {
    let side = |fields: &Value| shop_with_manager(fields, &[to("a", "/")]);
    let old = side(&json!({"upgrade_configs": [{"upgrade_type": "websocket"}]}));
    let router = |fields| [filter("router", "router.v3.Router", fields)];
    let own_filters =
        json!({"upgrade_configs": [{"upgrade_type": "websocket", "filters": router(json!({}))}]});
    assert_eq!(report(&old, &side(&own_filters)), gap("upgrade_configs"));
    let plain = side(&json!({}));
    assert_eq!(report(&old, &plain), gap("upgrade_configs"));
    for (fields, name) in [
        (json!({"xff_num_trusted_hops": 1}), "xff_num_trusted_hops"),
        (
            json!({"http2_protocol_options": {"allow_connect": true}}),
            "http2_protocol_options",
        ),
        (
            json!({"append_local_overload": true}),
            "the connection manager's settings",
        ),
        (
            json!({"http_filters": router(json!({"suppress_envoy_headers": true}))}),
            "the router's settings",
        ),
    ] {
        let found = report(&plain, &side(&fields));
        assert!(found.ends_with(&gap(name)), "{found}");
    }
    let http2 = report(&plain, &side(&json!({"codec_type": "HTTP2"})));
    assert!(
        http2.starts_with("unknown") && http2.ends_with(&gap("codec_type")),
        "{http2}"
    );
}

#[test]
fn timeouts_limits_tracing_statistics_and_logs_are_settings() {
    let side = |fields: &Value| shop_with_manager(fields, &[to("a", "/a"), to("b", "/")]);
    for fields in [
        json!({"stream_idle_timeout": "1s"}),
        json!({"common_http_protocol_options": {"idle_timeout": "1s"}}),
        json!({"http2_protocol_options": {"initial_stream_window_size": 65536}}),
        json!({"tracing": {}}),
        json!({"stat_prefix": "other"}),
        json!({"access_log": [{"name": "log"}]}),
        json!({"http_filters": [filter("router", "router.v3.Router", json!({"start_child_span": true}))]}),
    ] {
        assert_eq!(
            report(&side(&json!({})), &side(&fields)),
            "settings",
            "{fields}"
        );
    }
}

#[test]
fn a_timeout_that_chooses_the_filter_chain_is_a_gap() {
    let of = |continues: bool| {
        let [old, new] = ["0s", "1s"].map(|timeout| {
            let mut own = listener(&[chain("routes", &[])]);
            own["listener_filters_timeout"] = timeout.into();
            own["continue_on_listener_filters_timeout"] = continues.into();
            with_listener(own, "a")
        });
        report(&old, &new)
    };
    assert_eq!(of(false), "settings");
    assert!(of(true).ends_with("not compared: listener_filters_timeout"));
}

#[test]
fn a_field_of_tls_a_tcp_proxy_or_the_listener_is_a_gap() {
    let tls = |names: Value| {
        let context = json!({"common_tls_context": {"validation_context": {"match_typed_subject_alt_names": names}}});
        let context = typed(
            "extensions.transport_sockets.tls.v3.DownstreamTlsContext",
            context,
        );
        let mut chain = chain("routes", &[]);
        chain["transport_socket"] = json!({"name": "tls", "typed_config": context});
        with_listener(listener(&[chain]), "a")
    };
    let names = json!([{"san_type": "DNS", "matcher": {"exact": "client"}}]);
    assert_eq!(
        report(&tls(names), &tls(json!([]))),
        gap("the validation of client certificates")
    );

    let tcp = |attempts: u32| {
        let proxy = json!({"cluster": "a", "max_connect_attempts": attempts});
        let proxy = typed("extensions.filters.network.tcp_proxy.v3.TcpProxy", proxy);
        snapshot(&[listener(&[
            json!({"filters": [{"name": "tcp", "typed_config": proxy}]}),
        ])])
    };
    assert_eq!(report(&tcp(1), &tcp(2)), gap("max_connect_attempts"));

    let old = listener(&[chain("routes", &[])]);
    let mut new = old.clone();
    new["transparent"] = true.into();
    assert_eq!(
        report(&with_listener(old, "a"), &with_listener(new, "a")),
        "listener in has a change whose effect is not compared: transparent"
    );
}

#[test]
fn the_routes_behind_an_unmodelled_transport_socket_are_a_gap() {
    let mut chain = chain("routes", &[]);
    chain["transport_socket"] = json!({"name": "alts"});
    let [old, new] = ["a", "b"].map(|it| with_listener(listener(std::slice::from_ref(&chain)), it));
    assert!(report(&old, &new).contains("is not searched"));
}

#[test]
fn no_field_of_a_route_changes_silently() {
    let off = json!({"auth": typed("config.route.v3.FilterConfig", json!({"disabled": true}))});
    let split = |key: &str| json!({"route": {"weighted_clusters": {"runtime_key_prefix": key, "clusters": [{"name": "a", "weight": 1}]}}});
    let denied =
        |text: &str| json!({"direct_response": {"status": 403, "body": {"inline_string": text}}});
    let rewrite = |to: &str| json!({"route": {"cluster": "a", "regex_rewrite": {"pattern": {"regex": r"\pL"}, "substitution": to}}});
    let overridden = json!({"route": {"cluster": "a"}, "typed_per_filter_config": off});
    for (pair, kind) in [
        ([split("x"), split("y")], "settings"),
        ([denied("x"), denied("y")], "settings"),
        ([rewrite("x"), rewrite("y")], "settings"),
        ([to("a", "/"), overridden], "filter_config"),
    ] {
        let [old, new] = pair.map(|mut route| {
            route["match"] = json!({"prefix": "/"});
            shop(&[], &[route])
        });
        assert_eq!(report(&old, &new), kind);
    }
    let method = json!({"name": ":method", "string_match": {"exact": "PROPFIND"}});
    for matcher in [
        json!({"connect_matcher": {}}),
        json!({"prefix": "/", "headers": [method]}),
    ] {
        let new = shop(&[], &[route("r", matcher)]);
        assert!(report(&shop(&[], &[]), &new).ends_with("a rare method"));
    }
}
