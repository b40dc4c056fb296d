//! The bootstrap of the proxies in `portolan check`, config dumps, and `portolan bootstrap --from`.

use crate::folders::{directory, run};

const STATIC: &str = r#"
node: { id: old, cluster: edge, locality: { zone: a } }
admin: { address: { socket_address: { address: 127.0.0.1, port_value: 9901 } } }
stats_sinks:
- name: statsd
  typed_config: { "@type": type.googleapis.com/envoy.config.metrics.v3.StatsdSink, tcp_cluster_name: statsd }
layered_runtime: { layers: [{ name: own, static_layer: { re2: { max_program_size.error_level: 150 } } }] }
static_resources:
  clusters:
  - name: statsd
  - name: registry
  - name: web
    type: EDS
    eds_cluster_config:
      eds_config: { api_config_source: { api_type: GRPC, grpc_services: { envoy_grpc: { cluster_name: registry } } } }
"#;

const LARGE_REGEX: &str = r#"
"@type": type.googleapis.com/envoy.config.route.v3.RouteConfiguration
name: routes
virtual_hosts:
- { name: a, domains: a, routes: { match: { safe_regex: { regex: "/u/[a-zA-Z0-9_-]{1,32}" } }, direct_response: { status: 200 } } }
"#;

#[test]
fn the_bootstrap_decides_whether_a_regex_is_too_large() {
    let files = directory(&[
        ("routes.yaml", LARGE_REGEX),
        ("own.yaml", STATIC),
        ("plain.yaml", "node: {}"),
    ]);
    let (_, ours) = run(&files, "bootstrap --id a", "");
    std::fs::write(files.path().join("ours.yaml"), ours).unwrap();
    for (options, code, part) in [
        ("", 0, "unless its bootstrap raises the limit"),
        (" --bootstrap ours.yaml", 0, "0 errors, 0 warnings"),
        (
            " --bootstrap plain.yaml",
            1,
            "166 instructions, and the limit is 100",
        ),
        (" --bootstrap own.yaml", 1, "the limit is 150"),
        (" own.yaml", 1, "the limit is 150"),
        (" --bootstrap routes.yaml", 2, "not a bootstrap"),
    ] {
        let result = run(&files, &format!("check routes.yaml{options}"), "");
        assert!(
            result.0 == code && result.1.contains(part),
            "{options}: {result:?}"
        );
    }
}

#[test]
fn clusters_that_work_only_in_the_bootstrap_get_warnings() {
    let files = directory(&[
        ("envoy.yaml", STATIC),
        ("own.yaml", "clusters: [{name: control_plane}]"),
    ]);
    let (_, output) = run(&files, "check envoy.yaml own.yaml", "");
    assert!(
        output.contains(r#"looks for Cluster "registry" only in its own bootstrap"#),
        "{output}"
    );
    assert!(
        output.contains(r#"own.yaml:1:12: warning[static]: Envoy ignores Cluster "control_plane""#),
        "{output}"
    );
    assert!(
        !output.contains("admin is not") && !output.contains("node is not"),
        "{output}"
    );
}

#[test]
fn a_listener_that_the_bootstrap_hides_gets_a_warning() {
    let address = "address: {socket_address: {address: 127.0.0.1, port_value: 80}}";
    let listeners = format!("listeners: [{{name: ingress, {address}}}]");
    let bootstrap = |name| format!("static_resources: {{listeners: [{{name: {name}}}]}}");
    let files = directory(&[
        ("served.yaml", &listeners),
        ("same.yaml", &bootstrap("ingress")),
        ("other.yaml", &bootstrap("health")),
    ]);
    let warning = r#"warning[static]: Envoy ignores Listener "ingress""#;
    let (_, output) = run(&files, "check served.yaml --bootstrap same.yaml", "");
    assert!(output.contains(warning), "{output}");
    let (_, output) = run(&files, "check served.yaml --bootstrap other.yaml", "");
    assert!(!output.contains("warning[static]"), "{output}");
}

#[test]
fn a_bootstrap_keeps_the_sections_and_the_needed_clusters_of_a_static_file() {
    let files = directory(&[("envoy.yaml", STATIC)]);
    let (code, output) = run(&files, "bootstrap --id new --from envoy.yaml", "");
    assert_eq!(code, 0, "{output}");
    let (notes, yaml) = output.split_at(output.find("node:").unwrap());
    assert_eq!(notes.matches("stays static").count(), 2, "{notes}");
    // Envoy would read 150.0 as a string.
    assert!(yaml.contains("error_level: 150\n"), "{yaml}");
    let content = portolan_files::Reader::new().read("out.yaml", yaml.as_bytes());
    let bootstrap = content.unwrap().bootstrap().unwrap();
    let node = bootstrap.node.unwrap();
    assert_eq!(
        [node.id, node.cluster, node.locality.unwrap().zone],
        ["new", "edge", "a"]
    );
    let clusters = bootstrap.static_resources.unwrap().clusters.into_iter();
    assert_eq!(
        clusters.map(|it| it.name).collect::<Vec<_>>(),
        ["statsd", "registry", "control_plane"]
    );
    let layers = bootstrap.layered_runtime.unwrap().layers.into_iter();
    assert_eq!(
        layers.map(|it| it.name).collect::<Vec<_>>(),
        ["portolan", "own"]
    );
    assert!(bootstrap.admin.is_some() && bootstrap.dynamic_resources.is_some());
    assert_eq!(bootstrap.stats_sinks.len(), 1);
}

#[test]
fn a_secret_that_stays_static_gets_a_warning_and_its_edit_another() {
    let text =
        "static_resources: {secrets: [{name: key, generic_secret: {secret: {filename: old}}}]}";
    let files = directory(&[
        ("envoy.yaml", text),
        ("edited.yaml", &text.replace("old", "new")),
        ("other.yaml", &text.replace("key", "other")),
    ]);
    let (_, bootstrap) = run(&files, "bootstrap --id a --from envoy.yaml", "");
    std::fs::write(files.path().join("own.yaml"), bootstrap).unwrap();
    let warning = r#"warning[static]: for references without sds_config, Envoy ignores Secret "key", because its bootstrap has"#;
    for (file, part) in [
        ("envoy", format!("{warning} a secret")),
        ("edited", format!("{warning} a different secret")),
        ("other", "0 errors, 0 warnings".to_owned()),
    ] {
        let result = run(
            &files,
            &format!("check {file}.yaml --bootstrap own.yaml"),
            "",
        );
        assert!(
            result.0 == 0 && result.1.contains(&part),
            "{file}: {result:?}"
        );
    }
}

#[test]
fn a_placeholder_in_a_sensitive_field_is_checked_but_never_served() {
    let secret = |value: &str| {
        let url = portolan::core::well_known::SECRET;
        format!("{{'@type': {url}, name: '[redacted]', generic_secret: {{secret: {{{value}}}}}}}")
    };
    for value in [
        "inline_string: '[redacted]'",
        "inline_bytes: W3JlZGFjdGVkXQ==",
    ] {
        let files = directory(&[("s.yaml", &secret(value))]);
        for (line, code) in [
            ("check s.yaml", 0),
            ("check .", 2),
            ("serve . --listen 127.0.0.1:0", 1),
        ] {
            let result = run(&files, line, "");
            assert!(
                result.0 == code && result.1.contains("secret is [redacted]"),
                "{line}: {result:?}"
            );
        }
    }
    let files = directory(&[("s.yaml", &secret("inline_string: real"))]);
    assert_eq!(run(&files, "check . --deny-warnings", "").0, 0);
}

#[test]
fn a_dump_may_have_a_locality_with_the_weight_0_and_a_file_may_not() {
    let assignment = format!(
        "{{'@type': {}, cluster_name: web, endpoints: [{{load_balancing_weight: 0}}]}}",
        portolan::core::well_known::ENDPOINT
    );
    let dump = format!(
        "configs: [{{'@type': type.googleapis.com/envoy.admin.v3.EndpointsConfigDump, dynamic_endpoint_configs: [{{endpoint_config: {assignment}}}]}}]"
    );
    let files = directory(&[("dump.yaml", &dump), ("file.yaml", &assignment)]);
    assert_eq!(
        (
            run(&files, "check dump.yaml", "").0,
            run(&files, "check file.yaml", "").0
        ),
        (0, 1)
    );
}

#[test]
fn a_cel_matcher_is_read_as_its_own_type() {
    let config = "{'@type': type.googleapis.com/envoy.config.core.v3.TypedExtensionConfig, name: cel, typed_config:
        {'@type': type.googleapis.com/xds.type.matcher.v3.CelMatcher, expr_match: {cel_expr_parsed: {expr: {id: 1}}}}}";
    let files = directory(&[
        ("good.yaml", config),
        ("bad.yaml", &config.replace("expr_match", "expr")),
    ]);
    assert_eq!(run(&files, "check good.yaml --deny-warnings", "").0, 0);
    assert_eq!(run(&files, "check bad.yaml", "").0, 2);
}
