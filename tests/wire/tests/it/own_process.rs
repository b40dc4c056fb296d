//! A process of its own for a test that changes global state, such as the panic hook or the subscriber of the log.

use std::env;
use std::process::Command;

/// Set in the child process.
const MARK: &str = "PORTOLAN_TEST_IN_OWN_PROCESS";

/// Runs the test with the full name `test` in a child process, and returns `true` after it has passed there. In the child,
/// returns `false`, so that the test continues with its body.
pub(crate) fn has_run(test: &str) -> bool {
    if env::var_os(MARK).is_some() {
        return false;
    }
    let output = Command::new(env::current_exe().expect("the test program has a path"))
        .args([test, "--exact", "--nocapture"])
        .env(MARK, "1")
        .output()
        .expect("the test program starts");
    let printed = String::from_utf8_lossy(&output.stdout);
    println!("{printed}{}", String::from_utf8_lossy(&output.stderr));
    assert!(output.status.success(), "{test} failed");
    assert!(printed.contains(" 1 passed;"), "no test is named {test}");
    true
}
