//! The benchmark of the whole product with a few sidecars. The program checks that each change arrives.

#![cfg(target_os = "linux")]

fn rows(arguments: &[&str]) -> usize {
    let output = std::process::Command::new(env!("CARGO_BIN_EXE_sidecars"))
        .args(["--sidecars=5", "--edits=1"])
        .args(arguments)
        .output()
        .expect("the program was built");
    assert!(output.status.success(), "{output:?}");
    let tables = String::from_utf8_lossy(&output.stdout);
    tables.lines().filter(|row| row.ends_with(" MiB |")).count()
}

#[test]
fn delta_sidecars_ack_each_change_of_a_server_with_all_features() {
    assert_eq!(rows(&["--only=all"]), 1);
}

#[test]
fn delta_sidecars_ack_each_change_of_a_cache_without_a_translator() {
    assert_eq!(rows(&["--only=cache", "--skip-versions"]), 1);
}

#[test]
fn sotw_sidecars_ack_each_change_of_a_bare_server() {
    assert_eq!(rows(&["--only=bare", "--sotw"]), 1);
}
