//! The change from a local store to etcd, and the flags for TLS and users.

use std::fs;

use etcd_client::{Certificate, Client, ConnectOptions, Identity, Permission, TlsOptions};
use portolan_harness::{Authority, Backend};

use super::bed::{Etcd, Files, Proxy, Replica};
use crate::operate::expect;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs etcd and Envoy"]
async fn turning_etcd_on_keeps_a_rollback_or_refuses() {
    let backend = Backend::start("api").await.unwrap();
    let files = Files::new(backend.address());
    let mut etcd = Etcd::start("http", &[]).await;
    let mut active = Replica::new(&files, &[]).await;
    active.start();
    let proxy = Proxy::start("running", active.xds).await;
    files.set_hosts("1", "2");
    proxy.reaches("shop", "2").await;
    expect(&active.url, &["rollback", "edge", "--yes"], "", 0, "Done");
    let standby = Replica::with_etcd(&files, &etcd, &[]).await;

    active.stop();
    active.turn_on(&etcd);
    etcd.kill();
    let arguments = Vec::from_iter(active.arguments.iter().map(String::as_str));
    expect("", &arguments, "", 1, "start without --etcd");
    etcd.restart();
    active.start();
    standby.shows(&["status"], "A rollback is in effect");
    assert_eq!(
        Proxy::start("new", standby.xds).await.history().await,
        ["1"]
    );
    assert_eq!(proxy.history().await.last().unwrap(), "1");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs etcd"]
async fn a_user_with_a_client_certificate_needs_only_its_prefix() {
    let _ = tokio_rustls::rustls::crypto::aws_lc_rs::default_provider().install_default();
    let backend = Backend::start("api").await.unwrap();
    let files = Files::new(backend.address());
    let authority = Authority::default();
    let ca = authority.file();
    let [server_cert, server_key] = authority.issue_files("127.0.0.1");
    let [cert, key] = authority.issue_files("xds");
    let tls = [
        format!("--cert-file={server_cert}"),
        format!("--key-file={server_key}"),
        format!("--trusted-ca-file={ca}"),
        "--client-cert-auth".to_owned(),
    ];
    let etcd = Etcd::start("https", &tls).await;
    let identity = Identity::from_pem(fs::read(&cert).unwrap(), fs::read(&key).unwrap());
    let tls = TlsOptions::new()
        .ca_certificate(Certificate::from_pem(authority.pem()))
        .identity(identity);
    let options = ConnectOptions::new().with_tls(tls);
    let mut client = Client::connect([&etcd.url], Some(options)).await.unwrap();
    for user in ["root", "portolan"] {
        client.user_add(user, "secret", None).await.unwrap();
        client.role_add(user).await.unwrap();
        client.user_grant_role(user, user).await.unwrap();
    }
    let permission = Permission::read_write("/edge/").with_prefix();
    client
        .role_grant_permission("portolan", permission)
        .await
        .unwrap();
    client.auth_enable().await.unwrap();

    for (password, prefix, expected) in [
        ("wrong", "/edge", "authentication failed"),
        ("secret\n", "/other", "permission denied"),
        ("secret\n", "/edge", "Done"),
    ] {
        fs::write(files.path("password"), password).unwrap();
        let flags: [&str; 6] = [
            &format!("--etcd-ca={ca}"),
            &format!("--etcd-cert={cert}"),
            &format!("--etcd-key={key}"),
            "--etcd-user=portolan",
            &format!("--etcd-password-file={}", files.path("password").display()),
            &format!("--etcd-prefix={prefix}"),
        ];
        let replica = Replica::with_etcd(&files, &etcd, &flags).await;
        if expected != "Done" {
            assert_eq!(replica.shows(&["status"], expected), 1);
            if password == "wrong" {
                fs::write(files.path("password"), "secret").unwrap();
                assert_eq!(replica.shows(&["status"], "OK"), 0);
            }
            continue;
        }
        let other = Replica::with_etcd(&files, &etcd, &flags).await;
        files.set_hosts("1", "2");
        replica.shows(&["rollback", "edge", "--dry-run"], "shop");
        expect(&replica.url, &["rollback", "edge", "--yes"], "", 0, "");
        other.shows(&["status"], "A rollback is in effect");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs etcd"]
async fn replaced_certificates_need_no_restart_and_invalid_files_are_ignored() {
    let backend = Backend::start("api").await.unwrap();
    let files = Files::new(backend.address());
    let authority = Authority::default();
    let [server_cert, server_key] = authority.issue_files("127.0.0.1");
    let tls = [
        format!("--cert-file={server_cert}"),
        format!("--key-file={server_key}"),
        format!("--trusted-ca-file={}", authority.file()),
        "--client-cert-auth".to_owned(),
    ];
    let mut etcd = Etcd::start("https", &tls).await;
    let stranger = Authority::default();
    let ca = stranger.file();
    let [cert, key] = stranger.issue_files("xds");
    let flags: [&str; 3] = [
        &format!("--etcd-ca={ca}"),
        &format!("--etcd-cert={cert}"),
        &format!("--etcd-key={key}"),
    ];
    let replica = Replica::with_etcd(&files, &etcd, &flags).await;
    replica.shows(&["status"], "check the CA file");
    fs::write(&ca, authority.pem()).unwrap();
    replica.shows(&["status"], "client certificate");
    let renewed = authority.issue(&["xds"]);
    fs::write(&cert, renewed.chain()).unwrap();
    fs::write(&key, renewed.key()).unwrap();
    assert_eq!(replica.shows(&["status"], "OK"), 0);

    fs::remove_file(&ca).unwrap();
    fs::write(&key, "half a key").unwrap();
    etcd.kill();
    replica.shows(&["status"], "Connection refused");
    etcd.restart();
    assert_eq!(replica.shows(&["status"], "OK"), 0);
}
