//! `portolan explain`, `portolan plan`, shadowed routes, and expectations.

use std::fs;
use std::process::Command;

use serde_json::Value;
use tempfile::TempDir;

use crate::check::{LISTENER, PORTOLAN};
use crate::serve::Server;

const ROUTES: &str = r#""@type": type.googleapis.com/envoy.config.route.v3.RouteConfiguration
name: routes
virtual_hosts:
- name: shop
  domains: [shop.example]
  routes:
  - { name: api, match: { prefix: /api/ }, route: { cluster: api, prefix_rewrite: / } }
  - { name: cart, match: { prefix: /cart }, route: { cluster: web } }
"#;

const CLUSTERS: &str = r#"clusters:
- name: api
- name: web
  load_assignment:
    cluster_name: web
    endpoints: [{ lb_endpoints: [{ endpoint: { address: { socket_address: { address: 10.0.0.1, port_value: 80 } } } }] }]
"#;

const EXPECTED: &str = "- { url: 'http://shop.example/api/', clusters: [api] }\n- { url: 'http://shop.example/cart', clusters: [web] }\n";

/// The directories `old` and `new`, whose routes differ by a replacement, and the file `expect.yaml`.
pub(crate) fn gateway(from: &str, to: &str) -> TempDir {
    let root = TempDir::new().unwrap();
    let listener = format!(
        "{LISTENER}        http_filters: [{{ name: router, typed_config: {{ \"@type\": {ROUTER} }} }}]\n"
    );
    const ROUTER: &str = "type.googleapis.com/envoy.extensions.filters.http.router.v3.Router";
    for (name, routes) in [
        ("old", ROUTES.to_owned()),
        ("new", ROUTES.replace(from, to)),
    ] {
        fs::create_dir(root.path().join(name)).unwrap();
        for (file, text) in [
            ("listener", &*listener),
            ("routes", &routes),
            ("clusters", CLUSTERS),
        ] {
            fs::write(root.path().join(format!("{name}/{file}.yaml")), text).unwrap();
        }
    }
    fs::write(root.path().join("expect.yaml"), EXPECTED).unwrap();
    root
}

/// The exit code, and standard output followed by standard error. Words are separated by spaces.
pub(crate) fn run(root: &TempDir, line: &str) -> (i32, String) {
    let output = Command::new(PORTOLAN)
        .current_dir(root.path())
        .args(line.split(' '))
        .output()
        .unwrap();
    (
        output.status.code().unwrap(),
        String::from_utf8([output.stdout, output.stderr].concat()).unwrap(),
    )
}

#[test]
fn explain_shows_the_way_with_files_and_lines() {
    let expected = r#"listener      ingress                                       old/listener.yaml:2
filter chain  filter_chains[0]                              old/listener.yaml:6
virtual host  shop                                          old/routes.yaml:4
skipped       api: needs that the path starts with "/api/"  old/routes.yaml:7
route         cart: the path starts with "/cart"            old/routes.yaml:8
filters       none
cluster       web: 10.0.0.1:80                              old/clusters.yaml:3
outcome       forward to web
"#;
    let root = gateway("", "");
    assert_eq!(
        run(&root, "explain old -k -X POST http://shop.example/cart"),
        (0, expected.to_owned())
    );
}

#[test]
fn an_invalid_request_or_group_is_an_error() {
    let root = gateway("", "");
    for (line, cause) in [
        ("explain old shop.example", "must start with http://"),
        ("explain old http://a/ -H x", "must be `name: value`"),
        (
            "explain old http://a/ --group edge",
            "the files have no folders",
        ),
        ("plan old nowhere", "nowhere"),
    ] {
        let (code, text) = run(&root, line);
        assert!(code == 2 && text.contains(cause), "{line}: {text}");
    }
}

#[test]
fn plan_prints_a_witness_and_fails_for_the_chosen_kinds() {
    let expected = "1 change for requests:
  lost          forward to web → 404 no route (no route of the virtual host matches)
                curl http://shop.example/cart
                before: old/routes.yaml:8, after: new/routes.yaml:4
No listener drains its connections.
";
    let root = gateway("/cart", "/cartx/");
    assert_eq!(run(&root, "plan old new"), (1, expected.to_owned()));
    assert_eq!(run(&root, "plan old old").0, 0);
    assert_eq!(run(&root, "plan new old --fail-on backend").0, 0);
    assert_eq!(run(&root, "plan new old --fail-on gained").0, 1);
    assert!(
        run(&root, "plan old new --markdown")
            .1
            .contains("\n  `curl http://shop.example/cart`")
    );
}

#[test]
fn plan_lists_a_shared_change_once_with_its_folders() {
    let root = gateway("cluster: web", "cluster: api");
    for folder in ["old/edge", "new/edge", "new/lab"] {
        fs::create_dir(root.path().join(folder)).unwrap();
        fs::write(root.path().join(folder).join("own.yaml"), "resources: []").unwrap();
    }
    let plan: Value = serde_json::from_str(&run(&root, "plan old new --json").1).unwrap();
    assert_eq!(plan["changes"].as_array().unwrap().len(), 1);
    assert_eq!(
        plan["changes"][0]["groups"],
        serde_json::json!([null, "edge", "lab"])
    );
}

#[test]
fn check_warns_of_a_shadowed_route() {
    let (code, text) = run(&gateway("/cart", "/api/cart"), "check new");
    assert!(
        code == 0 && text.contains("new/routes.yaml:8:5: warning[shadowed]"),
        "{text}"
    );
    assert!(
        text.contains(r#"the earlier route "api" takes all requests of route "cart""#),
        "{text}"
    );
}

#[test]
fn check_reports_a_broken_or_invalid_expectation_with_its_line() {
    let root = gateway("cluster: web", "cluster: api");
    assert_eq!(run(&root, "check old --expect expect.yaml").0, 0);
    let (code, text) = run(&root, "check new --expect expect.yaml");
    let error = "expect.yaml:2:3: error[expectation]: curl http://shop.example/cart: expected forward to web; got forward to api";
    assert!(code == 1 && text.contains(error), "{text}");
    for (table, error) in [
        (
            EXPECTED.replace("[web]", "[web], x: 1"),
            "expect.yaml:2:3: unknown field `x`",
        ),
        ("- {".to_owned(), "expect.yaml:1:"),
        (String::new(), "expect.yaml"),
        (
            EXPECTED.replace("[web]", "[web], clusters: []"),
            "key `clusters` is not allowed here",
        ),
        (
            format!("{EXPECTED}---\n{EXPECTED}"),
            "only single YAML document expected",
        ),
    ] {
        fs::write(root.path().join("expect.yaml"), table).unwrap();
        let (code, text) = run(&root, "check old --expect expect.yaml");
        assert!(code == 2 && text.contains(error), "{text}");
    }
}

#[test]
fn check_warns_of_an_expectation_whose_group_has_no_folder() {
    let root = gateway("", "");
    fs::create_dir(root.path().join("old/edge")).unwrap();
    fs::write(root.path().join("old/edge/own.yaml"), "resources: []").unwrap();
    let check = |group: &str| {
        let table = EXPECTED.replace("[web]", &format!("[web], group: {group}"));
        fs::write(root.path().join("expect.yaml"), table).unwrap();
        run(&root, "check old --expect expect.yaml").1
    };
    let warning = r#"expect.yaml:2:3: warning[expectation]: the group "egde" has no folder"#;
    assert!(check("egde").contains(warning), "{}", check("egde"));
    assert!(!check("edge").contains("[expectation]"));
}

#[tokio::test]
async fn serve_denies_a_change_until_its_expectation_changes_too() {
    let root = gateway("", "");
    let (directory, table) = (root.path().join("old"), root.path().join("expect.yaml"));
    let mut server = Server::start_with(&directory, &["--expect", table.to_str().unwrap()]);
    let mut client = server.client("edge").await;
    assert_eq!(client.accept_names().await, ["api", "web"]);

    fs::write(
        directory.join("routes.yaml"),
        ROUTES.replace("cluster: web", "cluster: api"),
    )
    .unwrap();
    server
        .program
        .expect("expected forward to web; got forward to api");

    fs::write(&table, EXPECTED.replace("[web]", "[api]")).unwrap();
    fs::write(
        directory.join("clusters.yaml"),
        format!("{CLUSTERS}- name: more\n"),
    )
    .unwrap();
    assert_eq!(client.accept_names().await, ["more"]);
}

#[tokio::test]
async fn a_running_control_plane_explains_a_request_and_its_last_change() {
    let root = gateway("", "");
    let directory = root.path().join("old");
    let mut server = Server::start_with(&directory, &["--admin", "127.0.0.1:0"]);
    let line = server.program.expect("http://127.0.0.1:");
    let url = line[line.find("http://").unwrap()..]
        .split([' ', '"'])
        .next()
        .unwrap()
        .to_owned();
    let mut client = server.client("edge").await;
    client.accept_names().await;
    // One file changes the route and adds a cluster, which shows that the change has arrived.
    let routes = ROUTES.replace("cluster: web", "cluster: api");
    fs::write(
        directory.join("routes.yaml"),
        format!("{routes}---\nclusters: [{{ name: more }}]\n"),
    )
    .unwrap();
    assert_eq!(client.accept_names().await, ["more"]);

    let explain = |flags| {
        run(
            &root,
            &format!("explain --url {url} --group edge http://a/cart -H host:shop.example{flags}"),
        )
        .1
    };
    assert!(
        explain("").ends_with("outcome       forward to api\n"),
        "{}",
        explain("")
    );
    assert!(explain(" --configuration previous").contains("web: 10.0.0.1:80"));
    let (_, diff) = run(&root, &format!("diff edge --url {url}"));
    assert!(
        diff.contains("forward to web → forward to api")
            && diff.contains("curl http://shop.example/cart"),
        "{diff}"
    );
}

#[test]
fn unquoted_values_of_an_expectation_are_read_as_written() {
    let matcher = "prefix: /cart, headers: [{ name: x-version, exact_match: '1.10' }, { name: x-beta, exact_match: 'yes' }]";
    let root = gateway("prefix: /cart", matcher);
    let check = |fields: &str| {
        let table = format!("{EXPECTED_API}- url: http://shop.example/cart\n  {fields}\n");
        fs::write(root.path().join("expect.yaml"), table).unwrap();
        run(&root, "check new --expect expect.yaml")
    };
    const EXPECTED_API: &str = "- { url: 'http://shop.example/api/', clusters: [api] }\n";
    let (code, text) = check("headers: { x-version: 1.10, x-beta: yes }\n  clusters: web");
    assert_eq!(code, 0, "{text}");
    for (fields, error) in [
        ("outcome: forward\n  clusters:", "clusters has no value"),
        (
            "clusters: [web]\n  filters: { a: b }",
            "filters must be a name or a list",
        ),
        (
            "clusters: [web]\n  headers:\n    x-beta:",
            r#"the header "x-beta" must"#,
        ),
        ("clusters: [web]\n  headers:", "headers must have"),
        (
            "clusters: [web]\n  status: 200",
            "the outcome forward has no status",
        ),
    ] {
        let (code, text) = check(fields);
        assert!(
            code == 2 && text.contains(&format!("expect.yaml:2:3: {error}")),
            "{text}"
        );
    }
}

#[test]
fn plan_names_a_changed_cluster_and_does_not_fail_for_it() {
    let root = gateway("", "");
    let moved = CLUSTERS.replace("10.0.0.1", "10.0.0.2");
    fs::write(root.path().join("new/clusters.yaml"), moved).unwrap();
    for line in [
        "plan old new",
        "plan old new --markdown",
        "plan old new --json",
    ] {
        let (code, text) = run(&root, line);
        assert!(code == 0 && text.contains("web: load_assignment"), "{text}");
    }
}

#[test]
fn a_skipped_check_hides_no_other_error() {
    let root = gateway(
        "cluster: web",
        "cluster: web, timeout: -1s, idle_timeout: -1s",
    );
    let check = |flags: &str| run(&root, &format!("check new --skip-check {flags}"));
    let (code, text) = check("structure=timeout");
    assert!(
        code == 1 && text.contains("idle_timeout") && text.contains("1 error"),
        "{text}"
    );
    assert_eq!(
        check("structure=timeout --skip-check structure=idle_timeout").0,
        0
    );
    assert_eq!(check("structure").0, 0);
    assert_eq!(check("missing").0, 1);
    assert_eq!(check("structur").0, 2);
}

#[test]
fn each_command_takes_a_harmless_filter_and_names_it() {
    let root = gateway("/cart }", "/basket }");
    let script = "{ name: lua, typed_config: { \"@type\": type.googleapis.com/envoy.extensions.filters.http.lua.v3.Lua, inline_code: run() } }";
    for side in ["old", "new"] {
        let file = root.path().join(side).join("listener.yaml");
        let text = fs::read_to_string(&file).unwrap();
        fs::write(
            file,
            text.replace("http_filters: [", &format!("http_filters: [{script}, ")),
        )
        .unwrap();
    }
    for (line, code) in [
        ("explain old http://shop.example/cart", 0),
        ("check old --expect expect.yaml", 0),
        ("plan old new", 1),
    ] {
        let (_, doubted) = run(&root, line);
        assert!(doubted.contains("add --harmless-filter lua"), "{doubted}");
        let (found, output) = run(&root, &format!("{line} --harmless-filter lua"));
        assert!(
            output.contains("harmless, as declared: lua") && !output.contains("--harmless"),
            "{output}"
        );
        assert_eq!(found, code, "{output}");
    }
}

#[test]
fn a_change_that_plan_cannot_judge_never_exits_with_0() {
    let half = "/cart, runtime_fraction: { default_value: { numerator: 50 } } }";
    let (code, output) = run(&gateway("/cart }", half), "plan old new --fail-on opened");
    assert_eq!(code, 3, "{output}");
}

/// The output of `egctl x translate`. `more` is in its listener.
fn translation(cluster_with_endpoints: &str, more: &str) -> String {
    let eds = "type: EDS, edsClusterConfig: { edsConfig: { ads: {} } }";
    let of = |name: &str| format!("'@type': type.googleapis.com/envoy.{name}");
    let proxy = of("extensions.filters.network.tcp_proxy.v3.TcpProxy");
    let listener = format!(
        "name: in, address: {{ socketAddress: {{ address: 0.0.0.0, portValue: 80 }} }}, {more} \
         filterChains: [{{ filters: [{{ name: tcp, typedConfig: {{ {proxy}, statPrefix: a, cluster: web }} }}] }}]"
    );
    let sections = [
        format!(
            "{}, bootstrap: {{ staticResources: {{ clusters: [{{ name: local_cluster, {eds} }}] }} }}",
            of("admin.v3.BootstrapConfigDump")
        ),
        format!(
            "{}, dynamicActiveClusters: [{{ cluster: {{ {}, name: web, {eds} }} }}]",
            of("admin.v3.ClustersConfigDump"),
            of("config.cluster.v3.Cluster")
        ),
        format!(
            "{}, dynamicEndpointConfigs: [{{ endpointConfig: {{ {}, clusterName: {cluster_with_endpoints} }} }}]",
            of("admin.v3.EndpointsConfigDump"),
            of("config.endpoint.v3.ClusterLoadAssignment")
        ),
        format!(
            "{}, dynamicListeners: [{{ activeState: {{ listener: {{ {}, {listener} }} }} }}]",
            of("admin.v3.ListenersConfigDump"),
            of("config.listener.v3.Listener")
        ),
    ];
    format!(
        "xds: {{ default/eg: {{ configs: [{{ {} }}] }} }}",
        sections.join(" }, { ")
    )
}

#[test]
fn only_a_cluster_of_the_bootstrap_needs_no_endpoints_in_a_dump() {
    let root = TempDir::new().unwrap();
    for (with_endpoints, expected) in [("web", 0), ("local_cluster", 1)] {
        fs::write(
            root.path().join("xds.yaml"),
            translation(with_endpoints, ""),
        )
        .unwrap();
        let (code, output) = run(&root, "check xds.yaml");
        assert_eq!(code, expected, "{output}");
    }
}

#[test]
fn dumps_that_differ_in_a_newer_field_give_an_incomplete_plan() {
    let root = TempDir::new().unwrap();
    for (file, value) in [("old.yaml", 1), ("new.yaml", 2)] {
        let text = translation("web", &format!("newerField: {value},"));
        fs::write(root.path().join(file), text).unwrap();
    }
    assert_eq!(run(&root, "plan old.yaml old.yaml").0, 0);
    assert_eq!(run(&root, "plan old.yaml new.yaml").0, 3);
}
