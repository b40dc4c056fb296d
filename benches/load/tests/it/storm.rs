//! The benchmark with a few clients.

#[cfg(target_os = "linux")]
#[test]
fn each_client_of_a_small_storm_receives_its_resources() {
    let output = std::process::Command::new(env!("CARGO_BIN_EXE_storm"))
        .args([
            "--clients=20",
            "--clusters=1000",
            "--only=sotw,delta,envoys,groups",
        ])
        .output()
        .expect("the program was built");
    assert!(output.status.success(), "{output:?}");
}
