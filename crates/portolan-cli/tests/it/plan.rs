//! `portolan plan` as the gate of a pull request: new errors, the length of the text, values, and the headline.

use std::fs;

use serde_json::Value;
use tempfile::TempDir;

use crate::explain::{gateway, run};

fn edit(root: &TempDir, file: &str, from: &str, to: &str) {
    let path = root.path().join(file);
    let text = fs::read_to_string(&path).unwrap();
    assert!(text.contains(from), "{text}");
    fs::write(path, text.replace(from, to)).unwrap();
}

#[test]
fn a_new_error_fails_the_plan_in_each_format() {
    let root = gateway("", "");
    edit(&root, "new/clusters.yaml", "10.0.0.1", "web.internal");
    for sides in ["old new", "old/clusters.yaml new/clusters.yaml"] {
        for flag in ["--fail-on lost", "--markdown", "--json"] {
            let (code, text) = run(&root, &format!("plan {sides} {flag}"));
            assert!(
                code == 2 && text.contains("IP address") && !text.contains("unchanged"),
                "{text}"
            );
        }
        assert_eq!(
            run(&root, &format!("plan {sides} --skip-check structure")).0,
            0
        );
    }
    assert_eq!(run(&root, "plan new old").0, 0);
    edit(&root, "new/clusters.yaml", "port_value", "prot_value");
    let (code, text) = run(&root, "plan old new --markdown");
    assert!(
        code == 2 && text.contains("**\n\n- `new/clusters.yaml:6:"),
        "{text}"
    );
}

#[test]
fn an_old_error_can_move_but_excuses_no_second_one() {
    let root = gateway(
        "  routes:\n",
        "  routes:\n  - { match: { prefix: /new }, route: { cluster: absent } }\n",
    );
    for file in ["old/routes.yaml", "new/routes.yaml"] {
        edit(&root, file, "cluster: web", "cluster: web, timeout: -1s");
    }
    assert_eq!(run(&root, "plan old new --fail-on opened").0, 0);
    edit(&root, "new/routes.yaml", "absent", "web, timeout: -1s");
    let (code, text) = run(&root, "plan old new");
    assert!(code == 2 && text.contains("adds 1 error"), "{text}");
}

#[test]
fn a_filter_before_40_routes_is_one_entry() {
    let root = gateway("", "");
    let routes = (0..38)
        .map(|at| format!("  - {{ match: {{ path: /{at} }}, route: {{ cluster: web }} }}\n"));
    let routes = format!("  routes:\n{}", String::from_iter(routes));
    for file in ["old/routes.yaml", "new/routes.yaml"] {
        edit(&root, file, "  routes:\n", &routes);
    }
    let script = "{ name: lua, typed_config: { '@type': type.googleapis.com/envoy.extensions.filters.http.lua.v3.Lua, inline_code: run() } }";
    edit(
        &root,
        "new/listener.yaml",
        "http_filters: [",
        &format!("http_filters: [{script}, "),
    );
    let expected = "1 change for requests:
  filter_added  forward to web, now with lua (not certain)
                curl http://shop.example/0
                before: old/routes.yaml:7, after: new/routes.yaml:7
                and 39 further routes
Not certain: the filter lua can change the route.
If you know that the way stays the same, add --harmless-filter lua
Envoy drains the connections of:
  filter chain filter_chains[0] of listener ingress
";
    assert_eq!(run(&root, "plan old new"), (1, expected.to_owned()));
    let (_, markdown) = run(&root, "plan old new --markdown");
    assert!(markdown.lines().count() <= 15, "{markdown}");
    let plan: Value = serde_json::from_str(&run(&root, "plan old new --json").1).unwrap();
    let changes = plan["changes"].as_array().unwrap().iter();
    assert_eq!(
        changes
            .filter(|change| change["kind"] == "filter_added")
            .count(),
        40
    );
}

#[test]
fn a_changed_setting_shows_its_values_and_no_secret() {
    let fields = "cluster: web, timeout: 50s }, request_headers_to_add: [{ header: { key: x-gate, value: MADE_UP } }], \
        response_headers_to_add: [{ header: { key: x-frame-options, value: DENY } }, { header: { key: set-cookie, value: MADE_UP } }], \
        metadata: { filter_metadata: { f: { name: MADE_UP } }";
    let root = gateway("cluster: web", fields);
    edit(
        &root,
        "old/routes.yaml",
        "cluster: web",
        "cluster: web, timeout: 5s",
    );
    edit(
        &root,
        "new/listener.yaml",
        "        rds:",
        "        request_timeout: 9s\n        rds:",
    );
    for flag in ["", " --markdown", " --json"] {
        let (code, text) = run(&root, &format!("plan old new --fail-on opened{flag}"));
        assert!(code == 0 && !text.contains("MADE_UP"), "{text}");
        for value in [
            "timeout 5s → 50s",
            "request_timeout unset → 9s",
            "x-gate",
            "DENY",
        ] {
            assert!(text.contains(value), "{value}: {text}");
        }
    }
}

#[test]
fn the_headline_admits_other_clusters_secrets_and_runtime_layers() {
    let root = TempDir::new().unwrap();
    for (file, named) in [
        (
            "clusters: [{ name: web, connect_timeout: 1s }]",
            "connect_timeout 1s → 2s",
        ),
        ("clusters: [{ name: web1 }]", "Cluster web2: added"),
        (
            "static_resources: { secrets: [{ name: key, generic_secret: { secret: { inline_string: a1 } } }] }",
            "Secret key: changed",
        ),
        (
            "{ '@type': type.googleapis.com/envoy.service.runtime.v3.Runtime, name: flags, layer: { a: 1 } }",
            "Runtime flags: changed",
        ),
        (
            "static_resources: {}\nlayered_runtime: { layers: [{ name: own, static_layer: { a: 1 } }] }",
            "Runtime layer own: changed",
        ),
    ] {
        fs::write(root.path().join("old.yaml"), file).unwrap();
        fs::write(root.path().join("new.yaml"), file.replace('1', "2")).unwrap();
        let (code, text) = run(&root, "plan old.yaml new.yaml");
        assert!(
            code == 0 && text.starts_with("The routes are unchanged") && text.contains(named),
            "{text}"
        );
        assert!(
            run(&root, "plan old.yaml old.yaml")
                .1
                .starts_with("No difference")
        );
    }
}

#[test]
fn a_new_backend_hides_neither_a_rewrite_nor_the_end_of_a_long_value() {
    let root = gateway("", "");
    let start = "img-src a.example; ".repeat(10);
    for (side, action) in [("old", "web"), ("new", "api, prefix_rewrite: /x")] {
        let header = format!("{{ key: content-security-policy, value: '{start}{side}.example' }}");
        let route = format!("{action} }}, response_headers_to_add: [{{ header: {header} }}]");
        edit(&root, &format!("{side}/routes.yaml"), "web }", &route);
    }
    let (_, text) = run(&root, "plan old new");
    assert!(
        text.contains("prefix_rewrite unset → /x") && text.contains("old.example → …"),
        "{text}"
    );
}
