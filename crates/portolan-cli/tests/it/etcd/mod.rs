//! `portolan serve --etcd`. The `adapters replicas` gate runs the tests that need etcd and Envoy.

#[cfg(feature = "etcd")]
mod bed;
#[cfg(feature = "etcd")]
mod faults;
#[cfg(feature = "etcd")]
mod lag;
#[cfg(feature = "etcd")]
mod setup;

use crate::operate::expect;

#[cfg(not(feature = "etcd"))]
#[test]
fn a_build_without_the_feature_names_the_way_to_get_it() {
    let args = ["serve", ".", "--etcd", "http://127.0.0.1:1"];
    expect("", &args, "", 1, "`--features etcd`");
}

#[cfg(feature = "etcd")]
#[test]
fn flags_that_cannot_work_end_the_start() {
    let http = "--etcd http://127.0.0.1:1";
    let https = "--etcd https://127.0.0.1:1";
    for (flags, code, error) in [
        (format!("{http} --admin 0"), 1, "needs --admin-url"),
        (
            format!("{http},https://127.0.0.1:1"),
            1,
            "must start with https://",
        ),
        (
            format!("{http} --etcd-ca Cargo.toml"),
            1,
            "must start with https://",
        ),
        (
            format!("{https} --etcd-ca Cargo.toml"),
            1,
            "--etcd-ca Cargo.toml: the file has no",
        ),
        (
            format!("{https} --etcd-cert Cargo.toml --etcd-key none"),
            1,
            "--etcd-key none: ",
        ),
        (
            format!("{http} --etcd-user a --etcd-password-file none"),
            1,
            "--etcd-password-file none: ",
        ),
        (format!("{http} --etcd-user a"), 2, "--etcd-password-file"),
    ] {
        let args = Vec::from_iter(["serve", "."].into_iter().chain(flags.split(' ')));
        expect("", &args, "", code, error);
    }
}
