//! Files with virtual hosts that share a domain.

use std::fs;

use portolan::core::well_known::VIRTUAL_HOST;
use portolan::prelude::build;
use portolan_harness::{Delta, connect};
use tempfile::TempDir;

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
async fn a_second_claim_of_a_domain_is_denied_also_after_a_restart_with_a_store() {
    let files = directory(&[("edge/shop.yaml", &host("shop"))]);
    let state = TempDir::new().unwrap();
    let store = state.path().join("state.db");
    let start = || Server::start_with(files.path(), &["--store", store.to_str().unwrap()]);
    let mut server = start();
    assert_eq!(served_hosts(&server).await, ["routes/shop"]);

    fs::write(files.path().join("edge/blog.yaml"), host("blog")).unwrap();
    let error = server.program.expect("error[structure]");
    assert!(error.contains("blog.yaml:3:"), "{error}");
    assert_eq!(served_hosts(&server).await, ["routes/shop"]);

    server.program.interrupt();
    let mut server = start();
    server.program.find("not published");
    assert_eq!(served_hosts(&server).await, ["routes/shop"]);
}
