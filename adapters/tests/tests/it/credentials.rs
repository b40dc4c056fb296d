//! etcd with TLS and with users.

use std::fs;
use std::time::Duration;

use etcd_client::{Certificate, ConnectOptions, Identity, Permission, TlsOptions};
use portolan_adapter_examples::local::{EtcdCluster, free_ports};
use portolan_adapter_examples::services::PREFIX;
use portolan_etcd::Etcd;
use portolan_harness::Authority;
use tempfile::TempDir;
use tokio::time::sleep;

use crate::etcd::count_keys_in;
use crate::{PATIENCE, TestResult, confirms, reports};

#[tokio::test]
async fn a_source_uses_mutual_tls() -> TestResult {
    let authority = Authority::default();
    let ([certificate, key], ca) = (authority.issue_files("127.0.0.1"), authority.file());
    let url = format!("https://127.0.0.1:{}", free_ports());
    let options = format!(
        "--listen-client-urls {url},{{client}} --cert-file {certificate} --key-file {key} \
         --client-cert-auth --trusted-ca-file {ca}"
    );
    let etcd = EtcdCluster::start_with(1, &options).await?;
    let follow =
        |tls| count_keys_in(&Etcd::new([&url]).with_options(ConnectOptions::new().with_tls(tls)));
    let tls = TlsOptions::new().ca_certificate(Certificate::from_pem(authority.pem()));
    let own = authority.issue(&["127.0.0.1"]);
    let (source, counts) = follow(
        tls.clone()
            .identity(Identity::from_pem(own.chain(), own.key())),
    );
    reports(&source, "current").await?;
    etcd.put("a", &[]).await?;
    confirms(&source).await?;
    assert_eq!(counts().last(), Some(&1));

    let (anonymous, _) = follow(tls);
    reports(&anonymous, "unavailable").await?;
    assert!(!anonymous.status().has_model());
    Ok(())
}

#[tokio::test]
async fn an_expired_or_outdated_token_causes_no_outage() -> TestResult {
    const LIFETIME: u64 = 5;
    let directory = TempDir::new()?;
    let key = directory.path().join("key");
    fs::write(&key, "a secret of this test")?;
    let key = key.display();
    let options = format!(
        "--auth-token jwt,priv-key={key},sign-method=HS256,ttl={LIFETIME}s --bcrypt-cost 4"
    );
    let etcd = EtcdCluster::start_with(1, &options).await?;
    let mut client = etcd.client();
    for user in ["root", "reader"] {
        client.role_add(user).await?;
        client.user_add(user, "test", None).await?;
        client.user_grant_role(user, user).await?;
    }
    client
        .role_grant_permission("reader", Permission::read(PREFIX).with_prefix())
        .await?;
    client.auth_enable().await?;

    let user = |name| ConnectOptions::new().with_user(name, "test");
    let reader = Etcd::new(etcd.urls()).with_options(user("reader"));
    let (source, counts) = count_keys_in(&reader.with_timeout(PATIENCE));
    reports(&source, "current").await?;
    sleep(Duration::from_secs(LIFETIME + 2)).await;
    confirms(&source).await?;
    let root = Some(user("root").with_auto_token_refresh(true));
    let mut root = etcd_client::Client::connect(etcd.urls(), root).await?;
    // A change of the roles outdates each token.
    root.role_add("another").await?;
    confirms(&source).await?;
    // An outage would repeat the model.
    assert_eq!(counts(), [0]);
    Ok(())
}
