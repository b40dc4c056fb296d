//! The comparison with a few clients.

#[cfg(target_os = "linux")]
#[test]
fn prepared_frames_can_replace_portolan() {
    let output = std::process::Command::new(env!("CARGO_BIN_EXE_compare"))
        .args(["--clients=3", "--runs=1", "--only=full,eds", "--changes=2"])
        .args(["--server", env!("CARGO_BIN_EXE_frames-server")])
        .output()
        .expect("the program was built");
    assert!(output.status.success(), "{output:?}");
}

#[cfg(target_os = "linux")]
#[test]
fn each_server_of_a_small_comparison_sends_all_responses() {
    let output = std::process::Command::new(env!("CARGO_BIN_EXE_compare"))
        .args([
            "--clients=3",
            "--runs=1",
            "--changes=20",
            "--only=full,full-tls,eds,sparse,groups-delta,publish",
        ])
        .output()
        .expect("the program was built");
    assert!(output.status.success(), "{output:?}");
    assert!(String::from_utf8_lossy(&output.stdout).contains("Skipped: go-control-plane, delta,"));
}
