//! etcd with TLS and with users.

use std::fs;
use std::future::pending;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use etcd_client::{Certificate, Client, ConnectOptions, Identity, Permission, TlsOptions};
use futures_util::future::{join_all, try_join_all};
use portolan::steering::DecisionStore;
use portolan_adapter_examples::local::{EtcdCluster, free_ports};
use portolan_adapter_examples::services::PREFIX;
use portolan_etcd::{Etcd, EtcdDecisions, SharedPage};
use portolan_harness::{Authority, Forwarder, eventually};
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
    let mut root = Client::connect(etcd.urls(), root).await?;
    // A change of the roles outdates each token.
    root.role_add("another").await?;
    confirms(&source).await?;
    // An outage would repeat the model.
    assert_eq!(counts(), [0]);
    Ok(())
}

/// An etcd with JWTs that last this long, and a client of its root. The user `xds` has the password `first`, and may write `/d/`.
async fn with_users(token_lifetime: &str) -> TestResult<(EtcdCluster, Box<Client>)> {
    let directory = TempDir::new()?;
    let key = directory.path().join("key");
    fs::write(&key, "a secret of this test")?;
    let key = key.display();
    let options = format!(
        "--auth-token jwt,priv-key={key},sign-method=HS256,ttl={token_lifetime} --bcrypt-cost 4"
    );
    let etcd = EtcdCluster::start_with(1, &options).await?;
    let mut client = Box::new(etcd.client());
    for user in ["root", "xds"] {
        client.role_add(user).await?;
        client.user_add(user, "first", None).await?;
        client.user_grant_role(user, user).await?;
    }
    let permission = Permission::read_write("/d/").with_prefix();
    client.role_grant_permission("xds", permission).await?;
    client.auth_enable().await?;
    let root = ConnectOptions::new()
        .with_user("root", "first")
        .with_auto_token_refresh(true);
    let root = Box::pin(Client::connect(etcd.urls(), Some(root))).await?;
    Ok((etcd, Box::new(root)))
}

fn login(password: &str) -> ConnectOptions {
    ConnectOptions::new().with_user("xds", password)
}

/// A store, and a function that replaces its credentials.
fn renewable(urls: Vec<String>, first: ConnectOptions) -> (EtcdDecisions, impl Fn(ConnectOptions)) {
    let current = Arc::new(Mutex::new(first));
    let shared = Arc::clone(&current);
    let etcd = Etcd::new(urls)
        .with_timeout(PATIENCE)
        .with_options_from(move || Ok(shared.lock().unwrap().clone()));
    let renew = move |options| *current.lock().unwrap() = options;
    (EtcdDecisions::new(&etcd, "/d/"), renew)
}

#[tokio::test]
async fn concurrent_requests_share_one_login() -> TestResult {
    let (etcd, mut root) = with_users("1h").await?;
    let network = Forwarder::to_ports(&etcd.ports).await?;
    let (store, _) = renewable(network.urls(), login("first"));
    let count_logins = async || {
        let before = etcd.calls("Authenticate").await?;
        try_join_all((0..30).map(|_| store.list(""))).await?;
        TestResult::Ok(etcd.calls("Authenticate").await? - before)
    };
    assert_eq!(count_logins().await?, 1, "at the start");
    assert_eq!(count_logins().await?, 0, "with a connection");
    network.cut();
    network.heal();
    assert_eq!(count_logins().await?, 1, "after the loss of the connection");
    root.role_add("another").await?;
    assert_eq!(count_logins().await?, 1, "with an outdated token");
    Ok(())
}

#[tokio::test]
async fn a_wrong_password_costs_one_login_and_can_be_corrected() -> TestResult {
    let (etcd, _) = with_users("1h").await?;
    let (store, renew) = renewable(etcd.urls(), login("wrong"));
    let before = etcd.calls("Authenticate").await?;
    for result in join_all((0..30).map(|_| store.get("a"))).await {
        let error = result.unwrap_err().to_string();
        assert!(
            error.ends_with("correct the user or the password"),
            "{error}"
        );
    }
    store.get("a").await.unwrap_err();
    assert_eq!(etcd.calls("Authenticate").await?, before + 1);
    renew(login("first"));
    eventually("the login", PATIENCE, || store.get("a")).await?;
    Ok(())
}

#[tokio::test]
async fn a_denied_permission_renews_the_credentials_at_most_once_a_second() -> TestResult {
    let (etcd, mut root) = with_users("1h").await?;
    root.user_add("former", "first", None).await?;
    let before = etcd.calls("Authenticate").await?;
    let start = Instant::now();
    let (store, renew) = renewable(
        etcd.urls(),
        ConnectOptions::new().with_user("former", "first"),
    );
    for _ in 0..30 {
        let error = store.get("a").await.unwrap_err().to_string();
        assert!(error.contains("permission denied"), "{error}");
    }
    let logins = etcd.calls("Authenticate").await? - before;
    assert!(logins <= 1 + start.elapsed().as_secs(), "{logins}");
    renew(login("first"));
    eventually("the new user", PATIENCE, || store.get("a")).await?;
    Ok(())
}

#[tokio::test]
async fn a_changed_password_fails_no_request() -> TestResult {
    let (etcd, mut root) = with_users("1h").await?;
    let (store, renew) = renewable(etcd.urls(), login("first"));
    store.get("a").await?;
    renew(login("second"));
    root.user_change_password("xds", "second").await?;
    assert!(store.swap("a", 0, Some(vec![1])).await?);
    Ok(())
}

#[tokio::test]
async fn a_replica_keeps_its_lease_when_its_token_expires() -> TestResult {
    let (etcd, _) = with_users("3s").await?;
    let members = Etcd::new(etcd.urls()).with_options(login("first"));
    let page = SharedPage::new(
        &members,
        "/d/".into(),
        "a".into(),
        "http://127.0.0.1:1".into(),
    );
    let before = etcd.calls("Authenticate").await?;
    let _page = tokio::spawn(page.run(pending::<()>()));
    eventually("two expired tokens", PATIENCE, || async {
        sleep(Duration::from_secs(1)).await;
        if etcd.calls("Authenticate").await? < before + 3 || etcd.calls("LeaseKeepAlive").await? < 3
        {
            return Err("too few renewals".into());
        }
        TestResult::Ok(())
    })
    .await?;
    assert_eq!(etcd.calls("LeaseGrant").await?, 1);
    Ok(())
}

#[tokio::test]
async fn the_next_connection_uses_a_renewed_certificate() -> TestResult {
    let server = Authority::default();
    let [certificate, key] = server.issue_files("127.0.0.1");
    let [old, new] = [Authority::default(), Authority::default()];
    let trusted = old.file();
    let url = format!("https://127.0.0.1:{}", free_ports());
    let options = format!(
        "--listen-client-urls {url},{{client}} --cert-file {certificate} --key-file {key} \
         --client-cert-auth --trusted-ca-file {trusted}"
    );
    let etcd = EtcdCluster::start_with(1, &options).await?;
    let issued_by = |authority: &Authority| {
        let own = authority.issue(&["xds"]);
        let tls = TlsOptions::new()
            .ca_certificate(Certificate::from_pem(server.pem()))
            .identity(Identity::from_pem(own.chain(), own.key()));
        ConnectOptions::new().with_tls(tls)
    };
    let (renewed, renew) = renewable(vec![url.clone()], issued_by(&old));
    let (outdated, _) = renewable(vec![url], issued_by(&old));
    renewed.get("a").await?;
    outdated.get("a").await?;

    renew(issued_by(&new));
    etcd.kill(0).await?;
    fs::write(trusted, new.pem())?;
    etcd.start_member(0)?;
    etcd.leader().await?;
    renewed.get("a").await?;
    let error = outdated.get("a").await.unwrap_err().to_string();
    assert!(error.contains("client certificate"), "{error}");
    Ok(())
}

#[tokio::test]
async fn a_request_reports_unreadable_credentials() {
    let etcd = Etcd::new(["http://127.0.0.1:1"]).with_options_from(|| Err("no such file".into()));
    let error = EtcdDecisions::new(&etcd, "/d/").get("a").await.unwrap_err();
    assert_eq!(
        error.to_string(),
        "cannot read the credentials for etcd: no such file"
    );
}
