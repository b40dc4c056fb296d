//! Runs the examples.

use std::process::Command;

fn assert_prints(command: &mut Command, line: &str) {
    let output = command.output().expect("cargo has built the example");
    let text = String::from_utf8_lossy(&output.stdout);
    assert!(output.status.success() && text.contains(line), "{output:?}");
}

#[test]
fn nodes_that_change_their_replica_receive_only_changes() {
    // 60 nodes have 4 resources each, and one resource of 3 nodes changes.
    assert_prints(
        Command::new(env!("CARGO_BIN_EXE_etcd_replicas")).arg("--exit"),
        "restarted the replica: 243 resources received",
    );
}

#[test]
#[ignore = "needs kube-apiserver"]
fn a_node_follows_kubernetes() {
    assert_prints(
        &mut Command::new(env!("CARGO_BIN_EXE_kubernetes_gateway")),
        "the route typo is Invalid",
    );
}
