//! `portolan plan` for two versions of a bootstrap: missing resources, the paths that lose a guard, and secrets in the keys of maps.

use std::fs;

use serde_json::{Value, json};
use tempfile::TempDir;

use crate::explain::{gateway, run};

fn extension(name: &str, message: &str, mut config: Value) -> Value {
    config["@type"] = format!("type.googleapis.com/envoy.{message}").into();
    json!({"name": name, "typed_config": config})
}

fn filter(name: &str, message: &str, config: Value) -> Value {
    extension(name, &format!("extensions.filters.http.{message}"), config)
}

/// Has twelve routes to the cluster `web`.
fn bootstrap(filters: &[Value], clusters: &[&str]) -> Value {
    let routes = (0..12)
        .map(|at| json!({"match": {"prefix": format!("/{at}/")}, "route": {"cluster": "web"}}));
    let host = json!({"name": "shop", "domains": ["shop"], "routes": Vec::from_iter(routes)});
    let filters = [filters, &[filter("router", "router.v3.Router", json!({}))]].concat();
    let manager = extension(
        "http",
        "extensions.filters.network.http_connection_manager.v3.HttpConnectionManager",
        json!({"stat_prefix": "in", "route_config": {"virtual_hosts": [host]}, "http_filters": filters}),
    );
    let address = json!({"socket_address": {"address": "0.0.0.0", "port_value": 80}});
    let listener =
        json!({"name": "in", "address": address, "filter_chains": [{"filters": [manager]}]});
    let clusters = Vec::from_iter(clusters.iter().map(|name| json!({"name": name})));
    json!({"static_resources": {"listeners": [listener], "clusters": clusters}})
}

fn authorization() -> Value {
    let service = json!({"envoy_grpc": {"cluster_name": "login"}});
    filter(
        "authz",
        "ext_authz.v3.ExtAuthz",
        json!({"grpc_service": service}),
    )
}

fn with_renamed_login(filters: &[Value]) -> [Value; 2] {
    ["login", "accounts"].map(|name| bootstrap(filters, &["web", name]))
}

fn plan([old, new]: &[Value; 2], flags: &str) -> (i32, String) {
    let root = TempDir::new().unwrap();
    fs::write(root.path().join("old.json"), format!("{old:#}")).unwrap();
    fs::write(root.path().join("new.json"), format!("{new:#}")).unwrap();
    let line = format!("plan old.json new.json --fail-on opened {flags}");
    run(&root, line.trim_end())
}

fn assert_only_warns((code, text): (i32, String)) {
    assert!(
        code == 0 && text.starts_with("After the change") && text.contains("warning[missing]"),
        "{text}"
    );
}

#[test]
fn a_newly_missing_cluster_fails_a_bootstrap_without_cds() {
    let sides = with_renamed_login(&[authorization()]);
    let (code, text) = plan(&sides, "");
    assert!(
        code == 2 && text.starts_with("The change adds 1 error") && text.contains("\"login\""),
        "{text}"
    );
    for flag in [
        "--external Cluster=login",
        "--external Cluster",
        "--skip-check missing",
    ] {
        let (code, text) = plan(&sides, flag);
        assert!(code == 0 && !text.contains("missing"), "{flag}: {text}");
    }
    assert_eq!(plan(&[sides[1].clone(), sides[1].clone()], "").0, 0);
    assert_eq!(
        plan(&[bootstrap(&[], &["web"]), bootstrap(&[], &[])], "").0,
        2
    );
}

#[test]
fn a_missing_cluster_is_a_warning_until_cds_is_removed() {
    let mut sides = with_renamed_login(&[authorization()]);
    let without_cds = sides[1].clone();
    for side in &mut sides {
        side["dynamic_resources"] = json!({"cds_config": {"ads": {}}});
    }
    assert_only_warns(plan(&sides, ""));
    assert!(
        plan(&sides, "--markdown")
            .1
            .starts_with("**After the change")
    );
    let (_, text) = plan(&sides, "--json");
    let (output, _) = text.split_once("\nwarning: ").unwrap();
    let json: Value = serde_json::from_str(output).unwrap();
    assert_eq!(json["warnings"][0]["kind"], "missing");
    assert_eq!(json["errors"], json!([]));
    assert_eq!(plan(&[sides[1].clone(), without_cds], "").0, 2);
}

#[test]
fn a_cluster_that_is_optional_or_can_come_on_demand_is_a_warning() {
    let mut optional = authorization();
    optional["typed_config"]["failure_mode_allow"] = true.into();
    assert_only_warns(plan(&with_renamed_login(&[optional]), ""));
    let on_demand = filter(
        "demand",
        "on_demand.v3.OnDemand",
        json!({"odcds": {"source": {"ads": {}}}}),
    );
    assert_only_warns(plan(&with_renamed_login(&[on_demand, authorization()]), ""));
}

#[test]
fn a_part_of_a_configuration_gets_a_warning_for_a_missing_cluster() {
    assert_only_warns(plan(
        &[bootstrap(&[], &[]), bootstrap(&[authorization()], &[])],
        "",
    ));
    let root = gateway(
        "  routes:\n",
        "  routes:\n  - { match: { prefix: /new }, route: { cluster: absent } }\n",
    );
    assert_only_warns(run(&root, "plan old new --fail-on opened"));
}

#[test]
fn a_renamed_static_secret_fails_the_plan() {
    let sides = ["roots", "authorities"].map(|name| {
        let context = json!({"common_tls_context": {"validation_context_sds_secret_config": {"name": "roots"}}});
        let tls = extension("tls", "extensions.transport_sockets.tls.v3.UpstreamTlsContext", context);
        let secret = json!({"name": name, "validation_context": {"trusted_ca": {"filename": "ca.pem"}}});
        json!({"static_resources": {"clusters": [{"name": "web", "transport_socket": tls}], "secrets": [secret]}})
    });
    let (code, text) = plan(&sides, "");
    assert!(
        code == 2 && text.contains("adds 1 error") && text.contains("Secret \"roots\""),
        "{text}"
    );
    for flag in ["--external Secret=roots", "--skip-check missing"] {
        assert_eq!(plan(&sides, flag).0, 0);
    }
}

#[test]
fn a_lost_guard_names_ten_paths_and_counts_the_rest() {
    let sides = [&[authorization()][..], &[]].map(|filters| bootstrap(filters, &["web", "login"]));
    for flag in ["", "--markdown"] {
        let (code, text) = plan(&sides, flag);
        assert_eq!(
            (code, text.matches("curl http://shop/").count()),
            (1, 10),
            "{text}"
        );
        assert!(
            text.contains("and 2 further paths") && !text.contains("further route"),
            "{text}"
        );
    }
}

fn with_rbac(config: Value) -> Value {
    bootstrap(&[filter("rbac", "rbac.v3.RBAC", config)], &["web"])
}

fn with_api_key(key: &str, action_name: &str) -> Value {
    let input = extension(
        "key",
        "type.matcher.v3.HttpRequestHeaderMatchInput",
        json!({"header_name": "x-partner"}),
    );
    let action = extension(
        "allow",
        "config.rbac.v3.Action",
        json!({"name": action_name}),
    );
    let tree = json!({"input": input, "exact_match_map": {"map": {key: {"action": action}}}});
    with_rbac(json!({"matcher": {"matcher_tree": tree}}))
}

#[test]
fn the_key_of_a_matcher_is_in_no_value_and_no_error() {
    let key = "MADE_UP.\0MADE_UP\"]MADE_UP";
    for (new, expected_code) in [
        (with_api_key("MADE_UP_TOO", "partner"), 0),
        (with_api_key(key, "other"), 0),
        (with_rbac(json!({"rules": {}})), 0),
        // The schema demands a name.
        (with_api_key(key, ""), 2),
    ] {
        let sides = [with_api_key(key, "partner"), new];
        for flag in ["--markdown", "--json"] {
            let (code, text) = plan(&sides, flag);
            assert!(
                code == expected_code && text.contains("[redacted]") && !text.contains("MADE_UP"),
                "{text}"
            );
        }
    }
}

#[test]
fn a_hidden_text_is_reported_as_changed_under_the_name_of_its_policy() {
    let sides = ["MADE_UP", "MADE_UP_TOO"].map(|key| {
        let principal = json!({"header": {"name": "x-partner", "string_match": {"exact": key}}});
        let policy = json!({"permissions": [{"any": true}], "principals": [principal]});
        with_rbac(json!({"rules": {"policies": {"partners": policy}}}))
    });
    let (_, text) = plan(&sides, "");
    assert!(
        text.contains(
            "rbac: rules.policies.partners.principals[0].header.string_match.exact changed\n"
        ),
        "{text}"
    );
}
