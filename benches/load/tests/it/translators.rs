//! The measurements of translators with small sizes. Both programs check that each change arrives.

#![cfg(target_os = "linux")]

fn rows(program: &str, arguments: &[&str]) -> usize {
    let output = std::process::Command::new(program).args(arguments).output();
    let output = output.expect("the program was built");
    assert!(output.status.success(), "{output:?}");
    String::from_utf8_lossy(&output.stdout)
        .matches(" MiB |")
        .count()
}

#[test]
fn each_translator_changes_the_groups_of_a_service() {
    let arguments = ["5,3,10", "--milliseconds=20"];
    assert_eq!(rows(env!("CARGO_BIN_EXE_translation"), &arguments), 3);
}

#[test]
fn each_sidecar_of_a_service_acks_its_change() {
    let arguments = ["--sidecars=3", "--changes=1", "--only-delta"];
    assert_eq!(rows(env!("CARGO_BIN_EXE_sidecars"), &arguments), 2);
}
