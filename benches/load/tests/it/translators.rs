//! The measurement of translators with small sizes. The program checks that each change arrives.

#[cfg(target_os = "linux")]
#[test]
fn each_translator_changes_the_groups_of_a_service() {
    let output = std::process::Command::new(env!("CARGO_BIN_EXE_translation"))
        .args(["5,3,10", "--milliseconds=20"])
        .output()
        .expect("the program was built");
    assert!(output.status.success(), "{output:?}");
    let table = String::from_utf8_lossy(&output.stdout);
    assert_eq!(table.matches(" MiB |").count(), 3);
}
