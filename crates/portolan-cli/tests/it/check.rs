//! The input, output and exit code of `portolan check`.

use std::process::Command;

use tempfile::TempDir;

pub(crate) const PORTOLAN: &str = env!("CARGO_BIN_EXE_portolan");

pub(crate) const TABLE: &str = r#"
"@type": type.googleapis.com/envoy.config.route.v3.RouteConfiguration
name: routes
virtual_hosts:
- name: all
  domains: ["*"]
  routes:
  - match: { prefix: / }
    route: { cluster: web }
"#;

pub(crate) const LISTENER: &str = r#"
- "@type": type.googleapis.com/envoy.config.listener.v3.Listener
  name: ingress
  address: { socket_address: { address: 0.0.0.0, port_value: 80 } }
  filter_chains:
  - filters:
    - name: http
      typed_config:
        "@type": type.googleapis.com/envoy.extensions.filters.network.http_connection_manager.v3.HttpConnectionManager
        stat_prefix: ingress
        rds: { config_source: { ads: {} }, route_config_name: routes }
"#;

pub(crate) const CLUSTERS: &str = r#"{ "version_info": "1", "resources": [
    { "@type": "type.googleapis.com/envoy.config.cluster.v3.Cluster", "name": "web", "type": "STATIC", "connectTimeout": "1.5s" },
    { "name": "api", "@type": "type.googleapis.com/envoy.config.cluster.v3.Cluster" }
]}"#;

/// Runs `check` in a directory with these files. Returns the exit code, standard output and standard error.
fn check(files: &[(&str, &str)], options: &[&str]) -> (i32, String, String) {
    let directory = TempDir::new().unwrap();
    for (name, text) in files {
        std::fs::write(directory.path().join(name), text).unwrap();
    }
    let names = files.iter().map(|(name, _)| name);
    let output = Command::new(PORTOLAN)
        .current_dir(directory.path())
        .arg("check")
        .args(names.chain(options))
        .output()
        .unwrap();
    let text = |bytes| String::from_utf8(bytes).unwrap();
    let code = output.status.code().unwrap();
    (code, text(output.stdout), text(output.stderr))
}

#[test]
fn json_and_yaml_files_are_checked_as_one_snapshot() {
    let files = [
        ("routes.yaml", TABLE),
        ("listeners.yaml", LISTENER),
        ("clusters.json", CLUSTERS),
    ];
    let (code, found, complaints) = check(&files, &[]);
    assert_eq!(found, "4 resources: 0 errors, 0 warnings, 0 infos\n");
    assert_eq!((code, complaints.as_str()), (0, ""));
}

#[test]
fn all_documents_of_a_file_are_checked_as_one_snapshot() {
    let all = format!("{TABLE}---\n{CLUSTERS}\n---\n{LISTENER}---\n");
    let (code, found, _) = check(&[("all.yaml", &all)], &[]);
    assert_eq!(found, "4 resources: 0 errors, 0 warnings, 0 infos\n");
    assert_eq!(code, 0);
}

#[test]
fn findings_have_a_location_a_kind_and_a_hint() {
    let table = TABLE.replace("cluster: web", "cluster: wbe");
    let twins = format!(
        "{LISTENER}{}",
        LISTENER.replace("name: ingress", "name: again")
    );
    let files = [
        ("routes.yaml", &*table),
        ("listeners.yaml", &twins),
        ("clusters.json", CLUSTERS),
    ];
    let (code, found, complaints) = check(&files, &[]);
    let expected = "\
listeners.yaml:4:3: error[address-clash]: Listener \"ingress\" › address \"tcp 0.0.0.0:80\": also used by Listener \"again\"
  hint: use a different address or port for each listener
routes.yaml:9:14: error[missing]: RouteConfiguration \"routes\" › virtual_hosts[0] › routes[0] › route › cluster \"wbe\" (virtual host \"all\"): there is no such Cluster
  hint: there are \"api\", \"web\"; if clients get it from elsewhere, use --external Cluster=wbe
5 resources: 2 errors, 0 warnings, 0 infos
";
    assert_eq!(found, expected);
    assert_eq!((code, complaints.as_str()), (1, ""));

    for external in ["Cluster=wbe", "Cluster"] {
        let (code, found, _) = check(&files[..1], &["--external", external]);
        let expected = "\
routes.yaml:2:1: info[unreferenced]: RouteConfiguration \"routes\": nothing refers to it
  hint: remove it, or refer to it
1 resource: 0 errors, 0 warnings, 1 info
";
        assert_eq!((code, found.as_str()), (0, expected));
    }
}

#[test]
fn references_to_types_that_no_file_has_are_counted() {
    let (code, found, _) = check(&[("listeners.yaml", LISTENER)], &[]);
    let expected = "\
no file has a RouteConfiguration; not checked: references to this type (1)
1 resource: 0 errors, 0 warnings, 0 infos
";
    assert_eq!((code, found.as_str()), (0, expected));
}

#[test]
fn an_invalid_field_is_an_error() {
    let table = TABLE.replace("name: all", "name: \"\"");
    let files = [
        ("routes.yaml", &*table),
        ("listeners.yaml", LISTENER),
        ("clusters.json", CLUSTERS),
    ];
    let (code, found, _) = check(&files, &[]);
    let expected = "routes.yaml:5:3: error[schema]: RouteConfiguration \"routes\" › virtual_hosts[0] › name: must have at least 1 character, and has 0\n";
    assert!(found.starts_with(expected), "{found}");
    assert_eq!(code, 1);
}

#[test]
fn a_different_resource_of_the_same_name_is_an_error() {
    let other = CLUSTERS.replace("1.5s", "2s");
    let (code, found, _) = check(&[("a.json", CLUSTERS), ("b.json", &other)], &[]);
    let expected = "b.json:2:5: error[duplicate]: Cluster \"web\" is already defined differently at a.json:2:5\n";
    assert!(found.starts_with(expected), "{found}");
    assert_eq!(code, 1);
    let (code, _, _) = check(&[("a.json", CLUSTERS), ("b.json", CLUSTERS)], &[]);
    assert_eq!(code, 0);
}

#[test]
fn options_set_the_type_of_resources_and_add_types() {
    let files = [("clusters.json", r#"[{ "name": "web" }, { "name": "api" }]"#)];
    let (code, found, _) = check(&files, &["--type", "Cluster"]);
    assert_eq!(
        (code, found.as_str()),
        (0, "2 resources: 0 errors, 0 warnings, 0 infos\n")
    );
    let (code, _, complaints) = check(&files, &["--type", "Clutser"]);
    assert!(
        code == 2 && complaints.starts_with("--type: unknown type"),
        "{complaints}"
    );
    let (code, _, complaints) = check(&files, &["--descriptors", "clusters.json"]);
    assert!(
        code == 2 && complaints.starts_with("clusters.json: not a descriptor set"),
        "{complaints}"
    );
}

#[test]
fn a_wrapper_can_set_the_name_and_the_aliases_of_a_resource() {
    let host = r#"
"@type": type.googleapis.com/envoy.service.discovery.v3.Resource
name: routes/shop
resource:
  "@type": type.googleapis.com/envoy.config.route.v3.VirtualHost
  name: shop
  domains: [shop.example]
"#;
    let cluster = r#"
"@type": type.googleapis.com/envoy.service.discovery.v3.Resource
name: web-7
aliases: [web]
resource: { "@type": type.googleapis.com/envoy.config.cluster.v3.Cluster, name: web-7 }
"#;
    let all = format!("{host}---{cluster}---{TABLE}---{LISTENER}");
    let (code, found, complaints) = check(&[("all.yaml", &all)], &[]);
    assert_eq!((code, complaints.as_str()), (0, ""));
    // The listener has no filter that could request the host.
    let warning = r#"VirtualHost "routes/shop": it is sent only on demand"#;
    assert!(found.contains(warning), "{found}");
    assert!(found.ends_with("4 resources: 0 errors, 1 warning, 0 infos\n"));
}

#[test]
fn parse_errors_have_a_location() {
    const CLUSTER: &str = "\"@type\": type.googleapis.com/envoy.config.cluster.v3.Cluster";
    for (name, text, expected) in [
        (
            "enum.yaml",
            format!("{CLUSTER}\nname: web\ntype: NOPE\n"),
            "enum.yaml:3:7: type: unrecognized enum value \"NOPE\"",
        ),
        (
            "field.yaml",
            format!("- {CLUSTER}\n  nmae: web\n"),
            "field.yaml:2:3: envoy.config.cluster.v3.Cluster has no field \"nmae\"",
        ),
        (
            "unnamed.yaml",
            format!("---\n{CLUSTER}\n"),
            "unnamed.yaml:2:1: type.googleapis.com/envoy.config.cluster.v3.Cluster without a name",
        ),
        (
            "open.json",
            "{ \"resources\": [\n}".to_owned(),
            "open.json:2:1: expected a value",
        ),
        (
            "text.yaml",
            "cluster".to_owned(),
            "text.yaml:1:1: expected a resource",
        ),
    ] {
        let (code, found, complaints) = check(&[(name, &text), ("good.json", CLUSTERS)], &[]);
        assert!(complaints.starts_with(expected), "{complaints}");
        assert_eq!((code, found.as_str()), (2, ""), "{name}");
    }
    let host = "\"@type\": type.googleapis.com/envoy.config.route.v3.VirtualHost\nname: shop\n";
    let (code, _, complaints) = check(&[("host.yaml", host)], &[]);
    assert!(
        code == 2 && complaints.contains("envoy.service.discovery.v3.Resource"),
        "{complaints}"
    );
}

#[cfg(unix)]
#[test]
fn an_endless_file_is_an_error() {
    let (code, _, complaints) = check(&[], &["/dev/zero"]);
    let expected = "/dev/zero: exceeds the limit of 67108864 bytes\n";
    assert_eq!((code, &*complaints), (2, expected));
}

#[test]
fn a_closed_output_pipe_does_not_change_the_exit_code() {
    let directory = TempDir::new().unwrap();
    std::fs::write(directory.path().join("routes.yaml"), TABLE).unwrap();
    let mut command = Command::new(PORTOLAN);
    command
        .current_dir(directory.path())
        .args(["check", "routes.yaml"]);
    let (reader, writer) = std::io::pipe().unwrap();
    drop(reader);
    let output = command.stdout(writer).output().unwrap();
    assert_eq!(output.status.code(), Some(1));
    assert_eq!(String::from_utf8_lossy(&output.stderr), "");
}

#[test]
fn the_errors_of_all_unreadable_files_are_printed() {
    let (code, _, complaints) = check(&[("field.yaml", "a: b")], &["missing.yaml"]);
    assert!(
        complaints.contains("missing.yaml: ") && complaints.contains("field.yaml:1:1: "),
        "{complaints}"
    );
    assert_eq!(code, 2);
}

#[cfg(unix)]
#[test]
fn errors_of_envoy_are_printed() {
    use std::io::Write;
    use std::process::Stdio;

    let directory = TempDir::new().unwrap();
    let envoy = directory.path().join("envoy");
    let script = "#!/bin/sh
for file; do :; done
grep -qa ingress \"$file\" || exit 0
echo \"error initializing configuration '$file': no ingress today\" >&2
exit 1
";
    // Write the script in another process. A file that is open for writing cannot be executed, and a concurrently
    // forked process could inherit the open file.
    let mut shell = Command::new("sh")
        .args(["-c", "cat > \"$0\" && chmod +x \"$0\""])
        .arg(&envoy)
        .stdin(Stdio::piped())
        .spawn()
        .unwrap();
    let mut input = shell.stdin.take().unwrap();
    input.write_all(script.as_bytes()).unwrap();
    drop(input);
    assert!(shell.wait().unwrap().success());
    let option = ["--envoy", envoy.to_str().unwrap()];
    let (code, found, _) = check(&[("a.json", CLUSTERS)], &option);
    assert_eq!(
        (code, &*found),
        (0, "2 resources: 0 errors, 0 warnings, 0 infos\n")
    );
    let files = [
        ("a.json", CLUSTERS),
        ("b.yaml", TABLE),
        ("c.yaml", LISTENER),
    ];
    let (code, found, _) = check(&files, &option);
    let expected = "c.yaml:2:3: error[envoy]: Listener \"ingress\": no ingress today\n";
    assert!(found.starts_with(expected), "{found}");
    assert_eq!(code, 1);
    let (code, _, complaints) = check(&files, &["--envoy", "not-there"]);
    assert!(
        complaints.starts_with("not-there cannot be started: "),
        "{complaints}"
    );
    assert_eq!(code, 2);
}
