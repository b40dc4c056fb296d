//! The command accepts all released flags, with their defaults. Lines can be added here, but not changed.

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
];

/// The command, a flag, and its default.
const DEFAULTS: &[(&str, &str, &str)] = &[
    ("serve", "--listen", "127.0.0.1:18000"),
    ("serve", "--group-by", "cluster"),
    ("bootstrap", "--host", "127.0.0.1"),
    ("bootstrap", "--port", "18000"),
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
    for line in LINES {
        assert_eq!(help(line).err(), None, "{line}");
    }
    assert!(help("--version").unwrap().starts_with("portolan "));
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
