//! The commands while further commits arrive.

use std::fs;
use std::path::Path;
use std::time::{Duration, Instant, SystemTime};

use portolan::build;
use portolan::core::well_known::{CLUSTER, ENDPOINT, LISTENER, ROUTE, SECRET};
use portolan_harness::{Authority, Delta, connect};
use rcgen::{CertificateParams, KeyPair};
use tempfile::TempDir;

use crate::operate::{eventually, expect, keep_answering, serve};
use crate::production::get;
use crate::serve::{Server, write};

/// Writes a cluster to the folder `edge`, and waits until the control plane has read it.
fn commit(path: &Path, url: &str, cluster: &str) {
    write(path, "edge/all.yaml", &["web", cluster]);
    eventually(
        url,
        &["diff", "edge", "served"],
        &format!("added cluster {cluster}"),
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn a_release_reads_the_files_and_is_refused_while_those_of_its_group_are_invalid() {
    let directory = TempDir::new().unwrap();
    let path = directory.path();
    for folder in ["edge", "shop"] {
        fs::create_dir(path.join(folder)).unwrap();
        write(path, &format!("{folder}/all.yaml"), &["web", "good"]);
    }
    let (server, url) = serve(path, &[]);
    keep_answering(server.client("edge").await);
    eventually(&url, &["status"], "1 on the latest");
    write(path, "edge/all.yaml", &["web", "bad"]);
    eventually(&url, &["diff", "edge"], "added cluster bad");
    expect(&url, &["rollback", "edge", "-y"], "", 0, "Done.");
    eventually(
        &url,
        &["status"],
        "0 on the latest publication, 1 on an earlier configuration",
    );
    commit(path, &url, "unseen");

    fs::write(path.join("edge/typo.json"), "{ nope").unwrap();
    expect(&url, &["release", "edge", "-y"], "", 3, "typo.json");
    expect(
        &url,
        &["release", "edge", "--force", "--dry-run"],
        "",
        0,
        "WARNING: group \"edge\" lacks",
    );
    fs::rename(path.join("edge/typo.json"), path.join("shop/typo.json")).unwrap();
    write(path, "edge/all.yaml", &["web", "wrong"]);
    let text = expect(&url, &["release", "edge", "-y"], "", 0, "Done.");
    assert!(text.contains("added cluster wrong"), "{text}");
    expect(&url, &["status", "edge"], "", 0, "OK.");
    // The invalid folder has no nodes, but its next node would get the frozen endpoints.
    let (_, text) = eventually(&url, &["status"], "frozen");
    assert!(text.contains("typo.json"), "{text}");

    expect(&url, &["history", "edge"], "", 0, "never served");
    expect(
        &url,
        &["rollback", "edge", "-y"],
        "",
        0,
        "added cluster good",
    );
    fs::write(path.join("edge/typo.json"), "{ nope").unwrap();
    expect(
        &url,
        &["release", "edge", "--force", "-y"],
        "",
        1,
        "do not get all that is in the source",
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn the_history_and_a_rollback_name_the_endpoints_that_changed_later() {
    let directory = TempDir::new().unwrap();
    let path = directory.path();
    let assign = |factor: u32| {
        let text = format!(
            "- {{\"@type\": {ENDPOINT}, cluster_name: app, policy: {{overprovisioning_factor: {factor}}}}}"
        );
        fs::write(path.join("endpoints.yaml"), text).unwrap();
    };
    assign(100);
    write(path, "all.yaml", &["web"]);
    let (server, url) = serve(path, &[]);
    keep_answering(server.client("edge").await);
    eventually(&url, &["status"], "1 on the latest");
    write(path, "all.yaml", &["web", "news"]);
    eventually(&url, &["diff", "edge"], "added cluster news");
    assign(12345);
    let changed = "the endpoints of \"app\"";
    eventually(&url, &["history", "edge"], &format!("changed {changed}"));
    expect(&url, &["diff", "edge"], "", 0, changed);
    expect(&url, &["diff", "edge", "--publications"], "", 0, "12345");
    expect(
        &url,
        &["rollback", "edge", "--dry-run"],
        "",
        0,
        &format!("does not restore {changed}"),
    );
}

#[test]
fn the_own_certificate_is_a_warning_and_a_metric_in_the_last_tenth_of_its_life() {
    let (directory, state) = (TempDir::new().unwrap(), TempDir::new().unwrap());
    write(directory.path(), "all.yaml", &["web"]);
    let (now, day) = (SystemTime::now(), Duration::from_hours(24));
    let mut params = CertificateParams::new(vec!["localhost".to_owned()]).unwrap();
    (params.not_before, params.not_after) = ((now - day * 95).into(), (now + day * 5).into());
    let (key, file) = (KeyPair::generate().unwrap(), state.path().join("tls.pem"));
    fs::write(
        &file,
        params.self_signed(&key).unwrap().pem() + &key.serialize_pem(),
    )
    .unwrap();
    let file = file.to_str().unwrap();
    let flags = ["--tls-cert", file, "--tls-key", file, "--metrics", "0"];
    let (mut server, url) = serve(directory.path(), &flags);
    let (code, text) = eventually(
        &url,
        &["status"],
        "the certificate of the control plane expires",
    );
    assert!(code == 0 && text.contains("Warning: "), "{text}");

    let line = server.program.find("metrics and probes are at ");
    let (metrics, start) = (line.rsplit(' ').next().unwrap(), Instant::now());
    while !get(metrics, "/metrics").contains("portolan_certificates{state=\"expiring\"} 1") {
        assert!(start.elapsed() < Duration::from_mins(1), "no metric");
        std::thread::sleep(Duration::from_millis(500));
    }
}

/// A certificate with a life of 100 days, of which these have passed.
fn aged(days: u32) -> CertificateParams {
    let day = Duration::from_hours(24);
    let start = SystemTime::now() - day * days;
    let mut params = CertificateParams::default();
    (params.not_before, params.not_after) = (start.into(), (start + day * 100).into());
    params
}

/// Serves with a certificate of `own`, and requires one of the authorities in `bundle` from clients.
fn serve_with_client_ca(directory: &Path, own: &Authority, bundle: &str) -> (Server, String) {
    write(directory, "all.yaml", &["web"]);
    let file = directory.join(".clients");
    fs::write(&file, bundle).unwrap();
    let [certificate, key] = own.issue_files("localhost");
    let flags = [
        "--tls-cert",
        &certificate,
        "--tls-key",
        &key,
        "--client-ca",
        file.to_str().unwrap(),
    ];
    serve(directory, &flags)
}

#[test]
fn the_authority_for_clients_expires_with_the_last_certificate_of_its_bundle() {
    let own = Authority::default();
    for (ages, code, part) in [
        ([101, 1], 0, None),
        ([101, 95], 0, Some("authority for clients expires at")),
        ([102, 101], 1, Some("authority for clients expired at")),
    ] {
        let directory = TempDir::new().unwrap();
        let bundle = ages.map(|days| Authority::with(aged(days)).pem()).concat();
        let (_server, url) = serve_with_client_ca(directory.path(), &own, &bundle);
        let text = expect(&url, &["status"], "", code, part.unwrap_or_default());
        assert_eq!(text.contains("authority"), part.is_some(), "{text}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_handshake_with_an_expired_certificate_is_a_warning_that_changes_no_exit_code() {
    let (directory, authority) = (TempDir::new().unwrap(), Authority::default());
    let (server, url) = serve_with_client_ca(directory.path(), &authority, &authority.pem());
    let stranger = Authority::default().issue_with(&aged(101));
    let endpoint = authority.endpoint(&server.address, Some(&stranger));
    // In TLS 1.3, the client can finish before the server has checked its certificate.
    let _connection = endpoint.connect().await;
    let warning = "Warning: Handshakes fail for an expired certificate";
    let (code, text) = eventually(&url, &["status"], warning);
    assert_eq!(code, 0, "{text}");
}

#[cfg(unix)]
#[test]
fn xds_on_the_port_of_the_page_or_the_metrics_is_logged_once_for_each_address() {
    const WARNING: &str = "client sends xDS to the wrong port";
    const ADS: &str =
        "/envoy.service.discovery.v3.AggregatedDiscoveryService/DeltaAggregatedResources";
    const CSDS: &str = "/envoy.service.status.v3.ClientStatusDiscoveryService/FetchClientStatus";
    let directory = TempDir::new().unwrap();
    write(directory.path(), "all.yaml", &["web"]);
    for (paths, warnings) in [
        ([CSDS, "/api/v1/fleet"], 0),
        ([ADS, ADS], 2),
        (["/v3/discovery:clusters"; 2], 2),
    ] {
        let (mut server, page) = serve(directory.path(), &["--metrics", "0"]);
        let line = server.program.find("metrics and probes are at ");
        for url in [&page, line.rsplit(' ').next().unwrap()] {
            for path in paths {
                get(url, path);
            }
        }
        server.program.signal("INT");
        let lines = server.program.finish();
        let found = lines.iter().filter(|line| line.contains(WARNING));
        assert_eq!(found.count(), warnings, "{lines:#?}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_status_of_a_node_has_its_last_step_aside() {
    let directory = TempDir::new().unwrap();
    let route_to = |cluster: &str| {
        let text = format!(
            "- {{\"@type\": {CLUSTER}, name: {cluster}, type: STRICT_DNS}}
- {{\"@type\": {ROUTE}, name: r, virtual_hosts: [{{name: all, domains: [a], routes: [{{match: {{prefix: /}}, route: {{cluster: {cluster}}}}}]}}]}}"
        );
        fs::write(directory.path().join("all.yaml"), text).unwrap();
    };
    route_to("old");
    let (server, url) = serve(directory.path(), &[]);
    let mut client = server.client("edge").await;
    client.accept().await.unwrap();
    client.subscribe(&LISTENER, &["*"]);
    client.accept().await.unwrap();
    client.subscribe(&ROUTE, &["r"]);
    client.accept().await.unwrap();
    let status = ["status", "--node", "proxy"];
    let (_, text) = eventually(&url, &status, "1 on the latest");
    assert!(text.contains("route ") && !text.contains("ASIDE"), "{text}");

    route_to("new");
    eventually(&url, &status, "waits for the cluster new");
    let end = ["end-delays", "--node", "proxy", "-y", "--wait", "0s"];
    expect(&url, &end, "", 0, "");
    let text = "r was sent without waiting for the cluster new: an operator";
    eventually(&url, &status, text);
    expect(&url, &["status", "--node", "other"], "", 2, "not connected");
}

/// Restarts with a store and invalid files, after two configurations with a secret.
async fn restart_with_invalid_files(path: &Path, state: &Path) -> (Server, String) {
    let secret = format!(
        "- {{\"@type\": {SECRET}, name: s, generic_secret: {{secret: {{inline_string: x}}}}}}"
    );
    fs::write(path.join("secret.yaml"), secret).unwrap();
    write(path, "all.yaml", &["web"]);
    let store = state.join("state.db");
    let flags = ["--store", store.to_str().unwrap()];
    let (server, url) = serve(path, &flags);
    let mut client = server.client("edge").await;
    assert_eq!(client.accept_names().await, ["web"]);
    eventually(&url, &["status"], "1 on the latest");
    write(path, "all.yaml", &["web", "bad"]);
    assert_eq!(client.accept_names().await, ["bad"]);
    drop(server);
    fs::write(path.join("typo.json"), "{ nope").unwrap();
    serve(path, &flags)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_rollback_without_the_source_says_that_nodes_only_wait_for_secrets() {
    let (directory, state) = (TempDir::new().unwrap(), TempDir::new().unwrap());
    let (server, url) = restart_with_invalid_files(directory.path(), state.path()).await;
    let mut client = server.client("edge").await;
    client.subscribe(&SECRET, &["s"]);
    keep_answering(client);
    eventually(&url, &["status"], "waits for the source of SDS");
    let rollback = ["rollback", "edge", "-y", "--wait", "1s"];
    let (code, text) = eventually(&url, &rollback, "but wait for secrets");
    assert!(code == 1 && text.contains("source of SDS"), "{text}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_difference_warns_of_a_model_that_may_be_older_than_the_source() {
    let (directory, state) = (TempDir::new().unwrap(), TempDir::new().unwrap());
    let (server, url) = restart_with_invalid_files(directory.path(), state.path()).await;
    keep_answering(server.client("edge").await);
    eventually(&url, &["diff", "edge"], "may be older than the source");
    fs::remove_file(directory.path().join("typo.json")).unwrap();
    write(directory.path(), "all.yaml", &["web", "bad", "new"]);
    let (_, text) = eventually(&url, &["diff", "edge"], "added cluster new");
    assert!(!text.contains("WARNING"), "{text}");
}

#[tokio::test(flavor = "multi_thread")]
async fn the_status_of_a_node_lists_its_unmatched_names_as_text_and_stays_ok() {
    let directory = TempDir::new().unwrap();
    write(
        directory.path(),
        "all.yaml",
        &["a", "b", "c", "d", "e", "f"],
    );
    let (server, url) = serve(directory.path(), &[]);
    let channel = connect(&server.address).await.unwrap();
    let node = build::node("proxy", "edge");
    let mut client = Delta::open_as(channel, node, &[]).await.unwrap();
    client.subscribe(&LISTENER, &["greeter:50051\x1b[2J"]);
    keep_answering(client);
    eventually(&url, &["status"], "1 on the latest");

    let text = expect(&url, &["status", "--node", "proxy"], "", 0, "OK.");
    for part in [
        r#"Requested, but not published: listener "greeter:50051"#,
        r#"Published, but not requested: cluster "a", "b", "c", "d", "e" and 1 more"#,
        "cds_config",
    ] {
        assert!(text.contains(part), "{text}");
    }
    assert!(!text.contains('\x1b'), "{text:?}");
}
