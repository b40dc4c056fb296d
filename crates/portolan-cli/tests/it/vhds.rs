//! Files with virtual hosts that share a domain.

use std::fs;
use std::time::Duration;

use portolan::core::well_known::VIRTUAL_HOST;
use portolan::prelude::build;
use portolan_harness::{Delta, connect};
use tempfile::TempDir;
use tokio::time::{sleep, timeout};

use crate::folders::{directory, run};
use crate::serve::Server;

fn host(name: &str) -> String {
    format!("- \"@type\": {VIRTUAL_HOST}\n  name: routes/{name}\n  domains: [shop.example]\n")
}

async fn served_hosts(server: &Server) -> Vec<String> {
    let channel = connect(&server.address).await.unwrap();
    let client = Delta::open_as(channel, build::node("proxy", "edge"), &[VIRTUAL_HOST]).await;
    client.unwrap().accept_names().await
}

async fn wait_for_hosts(server: &Server, count: usize) {
    let arrival = async {
        while served_hosts(server).await.len() != count {
            sleep(Duration::from_millis(50)).await;
        }
    };
    timeout(Duration::from_mins(1), arrival).await.unwrap();
}

#[tokio::test]
async fn a_shared_domain_fails_the_check_but_not_the_first_start() {
    let files = directory(&[
        ("edge/blog.yaml", &host("blog")),
        ("edge/shop.yaml", &host("shop")),
    ]);
    let (code, text) = run(&files, "check .", "");
    assert_eq!(code, 1, "{text}");
    assert!(text.contains("shop.yaml:3:"), "{text}");

    let mut server = Server::start(files.path());
    server.program.find("warning[structure]");
    assert_eq!(served_hosts(&server).await, ["routes/blog", "routes/shop"]);
}

#[tokio::test]
#[cfg_attr(not(unix), ignore = "sends a Unix signal")]
async fn a_second_claim_of_a_domain_stops_no_change_also_after_a_restart_with_a_store() {
    let files = directory(&[("edge/shop.yaml", &host("shop"))]);
    let state = TempDir::new().unwrap();
    let store = state.path().join("state.db");
    let start = || Server::start_with(files.path(), &["--store", store.to_str().unwrap()]);
    let mut server = start();
    assert_eq!(served_hosts(&server).await, ["routes/shop"]);

    fs::write(files.path().join("edge/blog.yaml"), host("blog")).unwrap();
    server.program.expect("warning[structure]");
    wait_for_hosts(&server, 2).await;

    server.program.interrupt();
    fs::write(files.path().join("edge/cart.yaml"), host("cart")).unwrap();
    wait_for_hosts(&start(), 3).await;
}

#[test]
fn the_plan_that_removes_one_of_three_claims_adds_no_error() {
    let files = directory(&[
        ("old/edge/a.yaml", &host("a")),
        ("old/edge/b.yaml", &host("b")),
        ("old/edge/c.yaml", &host("c")),
        ("new/edge/b.yaml", &host("b")),
        ("new/edge/c.yaml", &host("c")),
    ]);
    let (code, text) = run(&files, "plan old new", "");
    assert_ne!(code, 2, "{text}");
    let (code, text) = run(&files, "plan new old", "");
    assert_eq!(code, 2, "{text}");
}
