//! The command accepts all released flags, with their defaults. Changing a line needs an upgrade step.

use std::process::Command;

/// Command lines with each released flag, and with each form of its value.
const LINES: &[&str] = &[
    "serve dir --listen [::1]:1 --admin 2 --group-by cluster --rest --allow-mass-deletion",
    "serve dir --group-by id --tls-cert a --tls-key b --client-ca c",
    "serve dir --type Cluster --descriptors a --descriptors b --external Cluster --external Secret=s",
    "check a b --envoy envoy",
    "check a --type Cluster --descriptors a --descriptors b --external Cluster --external Secret=s",
    "bootstrap --id n --cluster c --host h --port 1 --admin 127.0.0.1:2 --sotw",
    "bootstrap --id n --replica a:1 --replica [::1]:2=3 --ca a --cert b --key c",
    "bootstrap --id n --grpc",
    "serve dir --exclude a --exclude b --envoy envoy --metrics 1 --log-format text",
    "serve dir --metrics 127.0.0.1:1 --log-format json --admin 127.0.0.1:2 --admin-token-file a --command-token-file b",
    "serve dir --tls-cert a --tls-key b --client-ca c --client-identity *.{group}.a --client-identity spiffe://a/{group}/*",
    "serve dir --store a --store-secrets --rollout canary=true,25% --soak 1m --one-rollout --quarantine --quorum 2",
    "check - --exclude a --format text --deny-warnings",
    "check a --format json",
    "check a --skip-check structure --skip-check structure=cipher_suites",
    "serve dir --skip-check structure",
    "export dir --to a --skip-check structure",
    "explain dir http://a/ --skip-check structure",
    "plan a b --skip-check structure",
    "check a --format github",
    "export dir --to a --group g --path-for-envoy /a --binary --warming-time 1s --grace-period 2s --allow-mass-deletion",
    "export dir --to a --type Cluster --descriptors a --external Secret=s --exclude a",
    "bootstrap --id n --files a --binary",
    "completions bash",
    "completions elvish",
    "completions fish",
    "completions powershell",
    "completions zsh",
    "reference",
    "serve dir --bootstrap ../../deploy/compose/envoy.yaml --expect b --rollout 25% --check-error-rates --allow-idle-canaries",
    "check a --bootstrap ../../deploy/compose/envoy.yaml --expect b",
    "export dir --to a --bootstrap ../../deploy/compose/envoy.yaml",
    "bootstrap --id n --metadata a=b --metadata c=d --load-reports --from ../../deploy/compose/envoy.yaml",
    "bootstrap --id n --grpc --fail-on-data-errors",
    "explain dir http://a/ --group g -X POST -H a:b --connect-to ::127.0.0.1:1 --all --json",
    "explain dir http://a/ --request PUT --header a:b --type Cluster --descriptors a --external Cluster --bootstrap ../../deploy/compose/envoy.yaml --exclude a",
    "explain dir http://a/ -I",
    "explain dir http://a/ --head",
    "plan a b --group g --json --type Cluster --descriptors a --external Cluster --bootstrap ../../deploy/compose/envoy.yaml --exclude a",
    "plan a b --markdown --fail-on lost",
    "plan a b --markdown --fail-on filter_lost",
    "plan a b --markdown --fail-on opened",
    "plan a b --markdown --fail-on unknown",
    "plan a b --markdown --fail-on backend",
    "plan a b --markdown --fail-on response",
    "plan a b --markdown --fail-on rewrite",
    "plan a b --markdown --fail-on filter_added",
    "plan a b --markdown --fail-on filter_config",
    "plan a b --markdown --fail-on weights",
    "plan a b --markdown --fail-on gained",
    "plan a b --markdown --fail-on settings",
    "serve dir --claims-as-subscriptions --harmless-filter a --harmless-filter b",
    "serve dir --etcd https://127.0.0.1:1,https://127.0.0.1:2 --etcd-prefix /a/ --etcd-ca a --etcd-cert b --etcd-key c",
    "serve dir --etcd http://127.0.0.1:1 --etcd-user a --etcd-password-file b --admin 2 --admin-url http://127.0.0.1:2",
    "serve dir --no-resend-after-restart",
    "check a --harmless-filter a",
    "explain dir http://a/ --harmless-filter a",
    "plan a b --harmless-filter a",
    "serve dir --resend-after-restart",
    "check a --deny-no-effect",
    "bootstrap --id n --ca a --follow-renewals b --write-to c",
    "bootstrap --id n --initial-fetch-timeout 15s",
];

/// Lines that also take [`CONNECTION`].
const QUERIES: &[&str] = &[
    "status",
    "status g --long",
    "status --node n",
    "history g",
    "diff g",
    "diff g 1 2 --publications",
    "diff g --publications",
    "explain http://a/ --group g --configuration model",
];
const CONNECTION: &str = "--url https://localhost:1 --token-file a --ca b --cert c --key d --json";

/// Lines that also take [`CONNECTION`] and each of [`CONFIRMATIONS`].
const CHANGES: &[&str] = &[
    "rollback g --to previous --until released",
    "rollback g --until model-changes",
    "rollback --all --to label",
    "rollback --all --at 15m",
    "rollback --all --at 2026-01-31T14:05:00Z",
    "release g",
    "release --all",
    "release g --force",
    "confirm g --id 1",
    "confirm --all",
    "cancel-rollout g",
    "cancel-rollout --all",
    "complete-rollout g",
    "complete-rollout --all",
    "complete-rollout g --force",
    "release-quarantine g",
    "release-quarantine --all",
    "end-delays g",
    "end-delays --node n",
    "end-delays --all",
    "resend-nacked g",
    "resend-nacked --node n",
    "resend-nacked --all",
];
const CONFIRMATIONS: &[&str] = &["-y --reason a --author b --wait 0s", "--yes", "--dry-run"];

/// The command, a flag, and its default.
const DEFAULTS: &[(&str, &str, &str)] = &[
    ("serve", "--listen", "127.0.0.1:18000"),
    ("serve", "--group-by", "cluster"),
    ("bootstrap", "--host", "127.0.0.1"),
    ("bootstrap", "--port", "18000"),
    ("serve", "--log-format", "text"),
    ("serve", "--soak", "30s"),
    ("serve", "--quorum", "3"),
    ("serve", "--etcd-prefix", "/portolan/"),
    ("check", "--format", "text"),
    ("export", "--warming-time", "2s"),
    ("export", "--grace-period", "5s"),
    ("rollback", "--until", "released"),
    ("rollback", "--wait", "2m"),
    ("plan", "--fail-on", "settings"),
    ("bootstrap", "--initial-fetch-timeout", "0s"),
];

/// Parses the line without running it. With `--help` at the end, the command still fails for an unknown flag before it.
fn help(line: &str) -> Result<String, String> {
    let mut command = Command::new(env!("CARGO_BIN_EXE_portolan"));
    let output = command
        .args(line.split(' '))
        .arg("--help")
        .output()
        .unwrap();
    match output.status.success() {
        true => Ok(String::from_utf8(output.stdout).unwrap()),
        false => Err(String::from_utf8(output.stderr).unwrap()),
    }
}

#[test]
fn all_released_flags_and_values_are_accepted() {
    let changes = CHANGES.iter().flat_map(|line| {
        CONFIRMATIONS
            .iter()
            .map(move |flags| format!("{line} {flags}"))
    });
    let remote = changes.chain(QUERIES.iter().map(ToString::to_string));
    let remote = remote.map(|line| format!("{line} {CONNECTION}"));
    for line in remote.chain(LINES.iter().map(ToString::to_string)) {
        assert_eq!(help(&line).err(), None, "{line}");
    }
    let version = concat!("portolan ", env!("CARGO_PKG_VERSION"), "\n");
    assert_eq!(help("--version").unwrap(), version);
    for line in [
        "serve dir --unknown",
        "serve dir --listen text --rest",
        "unknown",
    ] {
        assert!(help(line).is_err(), "{line}");
    }
}

#[test]
fn the_released_flags_keep_their_defaults() {
    for (command, flag, default) in DEFAULTS {
        let help = help(command).unwrap();
        let (_, rest) = help.split_once(&format!("  {flag} <")).unwrap();
        let about = rest.split("\n      --").next().unwrap();
        assert!(
            about.contains(&format!("[default: {default}]")),
            "{flag} <{about}"
        );
    }
}
