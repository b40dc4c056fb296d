//! `portolan bootstrap`, whose output is a file that `portolan check` reads.

use std::process::Command;

const PORTOLAN: &str = env!("CARGO_BIN_EXE_portolan");

fn bootstrap(options: &[&str]) -> String {
    let output = Command::new(PORTOLAN)
        .args(["bootstrap", "--id", "edge-1", "--cluster", "edge"])
        .args(options)
        .output()
        .unwrap();
    assert!(output.status.success(), "{output:?}");
    String::from_utf8(output.stdout).unwrap()
}

#[test]
fn the_bootstrap_of_envoy_has_a_valid_cluster_for_the_control_plane() {
    let tls = ["--host", "xds.example", "--ca", "ca.crt", "--sotw"];
    for options in [
        &[][..],
        &tls,
        &["--replica", "a:1", "--replica", "[::1]:2=3"],
    ] {
        let directory = tempfile::TempDir::new().unwrap();
        let file = directory.path().join("envoy.yaml");
        let text = bootstrap(options);
        assert!(text.starts_with("node:\n  id: edge-1\n  cluster: edge\n"));
        std::fs::write(&file, text).unwrap();
        let checked = Command::new(PORTOLAN).arg("check").arg(&file).output();
        let found = String::from_utf8(checked.unwrap().stdout).unwrap();
        // The warnings are for `dynamic_resources`, `layered_runtime` and the cluster, which cannot be served.
        assert!(
            found.contains("\n1 resource: 0 errors, 3 warnings"),
            "{found}"
        );
    }
}

#[test]
fn envoy_waits_for_its_clusters_and_listeners_unless_the_flag_sets_a_timeout() {
    let directory = tempfile::TempDir::new().unwrap();
    let file = directory.path().join("static.yaml");
    std::fs::write(&file, "static_resources: {clusters: [{name: web}]}").unwrap();
    let from = file.to_str().unwrap();
    for (options, timeout) in [
        (&[][..], "0s"),
        (&["--sotw", "--replica", "a:1", "--load-reports"], "0s"),
        (&["--from", from], "0s"),
        (&["--initial-fetch-timeout", "1m"], "60s"),
    ] {
        let text = bootstrap(options);
        let setting = format!("    initial_fetch_timeout: {timeout}\n");
        assert_eq!(text.matches(&setting).count(), 2, "{text}");
    }
    let text = bootstrap(&["--files", "/var/lib/xds"]);
    assert!(!text.contains("initial_fetch_timeout"), "{text}");
}

#[test]
fn the_bootstrap_of_grpc_has_the_address_of_the_server() {
    let text = bootstrap(&["--grpc", "--host", "xds.example", "--port", "443"]);
    assert!(
        text.contains(r#""server_uri": "xds.example:443""#),
        "{text}"
    );
}

#[test]
fn a_grpc_client_fails_on_data_errors_of_each_replica_only_with_the_flag() {
    let replicas = ["--grpc", "--replica", "a:1", "--replica", "b:1"];
    assert!(!bootstrap(&replicas).contains("fail_on_data_errors"));
    let text = bootstrap(&[&replicas[..], &["--fail-on-data-errors"]].concat());
    assert_eq!(text.matches("\"fail_on_data_errors\"").count(), 2, "{text}");
}

#[test]
fn bootstraps_list_the_owner_of_the_group_first() {
    for client in ["--sotw", "--grpc"] {
        let text = bootstrap(&[client, "--replica", "small:1", "--replica", "large:1=60000"]);
        assert!(text.find("large").unwrap() < text.find("small").unwrap());
    }
}

#[test]
fn envoy_prefers_ipv4_for_the_name_of_the_control_plane() {
    for options in [["--host", "localhost"], ["--replica", "localhost:1"]] {
        let text = bootstrap(&options);
        assert!(text.contains("dns_lookup_family: V4_PREFERRED"), "{text}");
    }
}

#[test]
fn flags_with_which_envoy_cannot_connect_are_errors() {
    for (options, reason) in [
        (["--id=", "--sotw"], "--id is empty"),
        (["--id=a", "--fail-on-data-errors"], "--grpc"),
        (
            ["--grpc", "--initial-fetch-timeout=1s"],
            "cannot be used with",
        ),
        (
            ["--files=a", "--initial-fetch-timeout=1s"],
            "cannot be used with",
        ),
        (
            ["--id=a", "--host=xds.example:443"],
            "without a scheme or a port",
        ),
        (
            ["--id=a", "--replica=https://xds.example:443"],
            "without a scheme",
        ),
    ] {
        let mut command = Command::new(PORTOLAN);
        let output = command.arg("bootstrap").args(options).output().unwrap();
        let error = String::from_utf8(output.stderr).unwrap();
        assert!(
            !output.status.success() && error.contains(reason),
            "{error}"
        );
    }
}

#[test]
fn a_host_beside_the_replicas_of_a_grpc_client_is_a_warning() {
    let line = "bootstrap --id a --grpc --replica a:1 --host b";
    let output = Command::new(PORTOLAN)
        .args(line.split(' '))
        .output()
        .unwrap();
    let warning = String::from_utf8(output.stderr).unwrap();
    assert!(output.status.success() && warning.contains("--host has no effect"));
}

#[test]
fn load_reports_to_several_replicas_are_a_warning() {
    for (replicas, warns) in [
        ("--replica a:1", false),
        ("--replica a:1 --replica b:1", true),
    ] {
        let output = Command::new(PORTOLAN)
            .args(["bootstrap", "--id", "a", "--load-reports"])
            .args(replicas.split(' '))
            .output()
            .unwrap();
        assert!(output.status.success(), "{output:?}");
        let warning = String::from_utf8(output.stderr).unwrap();
        assert_eq!(warning.contains("can reach different replicas"), warns);
    }
}

#[test]
fn a_bootstrap_can_have_metadata_and_load_reports() {
    let text = bootstrap(&["--metadata", "track=a=b", "--load-reports"]);
    assert!(text.contains("  metadata:\n    track: a=b\n"), "{text}");
    assert!(text.contains("  load_stats_config:\n"), "{text}");
    let text = bootstrap(&["--grpc", "--metadata", "canary=true"]);
    assert!(text.contains(r#""canary": "true""#), "{text}");
    for (options, error) in [
        (["--metadata=a=1", "--metadata=a=2"], "twice"),
        (["--metadata", "=1"], "expected KEY=VALUE"),
        (["--grpc", "--load-reports"], "cannot be used with"),
    ] {
        let mut command = Command::new(PORTOLAN);
        let output = command.args(["bootstrap", "--id", "a"]).args(options);
        let text = String::from_utf8(output.output().unwrap().stderr).unwrap();
        assert!(text.contains(error), "{text}");
    }
}

#[test]
fn envoy_accepts_tls_1_3_and_p_521_keys_from_each_replica() {
    let text = bootstrap(&["--ca=ca.crt", "--replica=a:1", "--replica=b:1"]);
    for setting in [
        "tls_maximum_protocol_version: TLSv1_3",
        "ecdsa_secp521r1_sha512",
    ] {
        assert_eq!(text.matches(setting).count(), 2, "{text}");
    }
}

#[test]
fn following_renewals_writes_a_file_for_each_secret_that_the_bootstrap_names() {
    let directory = tempfile::TempDir::new().unwrap();
    let read = |name: &str| std::fs::read_to_string(directory.path().join(name));
    let local = directory.path().to_str().unwrap();
    let tls = [
        "--host=xds.example",
        "--ca=ca.crt",
        "--write-to",
        local,
        "--follow-renewals=/on/proxy/",
    ];

    let text = bootstrap(&tls);
    assert!(text.contains(" /on/proxy/xds_authority.yaml\n"), "{text}");
    assert!(text.contains("auto_sni_san_validation: true"), "{text}");
    assert!(!text.contains("xds_certificate") && read("xds_certificate.yaml").is_err());
    assert!(read("xds_authority.yaml").unwrap().contains(" ./ca.crt\n"));

    let text = bootstrap(&[&tls[..], &["--cert=/a/tls.crt", "--key=/b/tls.key"]].concat());
    assert!(text.contains(" /on/proxy/xds_certificate.yaml\n"), "{text}");
    let secret = read("xds_certificate.yaml").unwrap();
    assert!(
        secret.contains(" /a/tls.crt\n") && secret.contains(" /b/tls.key\n"),
        "{secret}"
    );
}

#[test]
fn following_renewals_prints_no_bootstrap_without_its_files() {
    let directory = tempfile::TempDir::new().unwrap();
    for (options, error) in [
        ("--ca=a --follow-renewals=missing", "add --write-to"),
        (
            "--ca=a --follow-renewals=. --write-to=missing",
            "a directory that exists",
        ),
        ("--ca=a --follow-renewals=", "a value is required"),
        ("--ca=a --follow-renewals=. --grpc", "cannot be used with"),
        ("--follow-renewals=.", "--ca"),
        ("--ca=a --write-to=.", "--follow-renewals"),
    ] {
        let mut command = Command::new(PORTOLAN);
        command
            .args(["bootstrap", "--id", "a"])
            .args(options.split(' '));
        let output = command.current_dir(directory.path()).output().unwrap();
        let text = String::from_utf8(output.stderr).unwrap();
        assert!(
            !output.status.success() && output.stdout.is_empty(),
            "{options}"
        );
        assert!(text.contains(error), "{text}");
    }
}
