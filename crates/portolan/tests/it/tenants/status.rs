//! The status of a tenant's parts, with a client on the wire and in virtual time.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use portolan::prelude::well_known::{CLUSTER, ENDPOINT, LISTENER, ROUTE, SECRET};
use portolan::tracked::{PartWatch, Tables};
use portolan::translator::MassDeletionGuard;
use portolan_harness::{Delta, Sotw};
use tokio::time::{sleep, timeout};

use super::gateway::{
    BACKEND, BACKENDS, CERT, CERTS, Gateway, HOST, HOSTS, MALFORMED, RULE, RULES, add_tenant,
    set_rule,
};

const ACKED: &str = "ACKed by 1 of 1 nodes";
const PENDING: &str = "ACKed by 0 of 1 nodes";

/// Connects a client that NACKs each prefix that starts with `/bad`. It answers no clusters while the returned flag is set.
async fn connect(gateway: &Gateway, routes: &[&str]) -> Arc<AtomicBool> {
    let types = [CLUSTER, LISTENER];
    let client = Delta::open(gateway.0.xds().ads(), "edge", &types);
    let mut client = client.await.unwrap().reading_ahead();
    client.subscribe(&ROUTE, routes);
    let flag = Arc::new(AtomicBool::new(false));
    let is_warming = Arc::clone(&flag);
    tokio::spawn(async move {
        while let Ok(Some(response)) = client.responses.message().await {
            if response.type_url == CLUSTER.as_str() {
                if is_warming.load(Ordering::Relaxed) {
                    continue;
                }
                let names = Vec::from_iter(response.resources.iter().map(|it| it.name.as_str()));
                if !names.is_empty() {
                    client.subscribe(&ENDPOINT, &names);
                }
            }
            let bodies = response
                .resources
                .iter()
                .filter_map(|it| it.resource.as_ref());
            let mut words = bodies.flat_map(|body| body.value.windows(6));
            let bad = words.find(|word| word.starts_with(b"/bad"));
            let error = bad.map(|word| format!("invalid {}", String::from_utf8_lossy(word)));
            client.answer(&response, error.as_deref());
        }
    });
    sleep(Duration::from_secs(1)).await;
    flag
}

async fn edit(gateway: &Gateway, edit: impl FnOnce(&mut Tables)) {
    gateway.edit(edit).await;
    sleep(Duration::from_secs(1)).await;
}

#[tokio::test(start_paused = true)]
async fn a_route_is_acked_while_the_removal_of_another_backend_is_delayed() {
    let gateway = Gateway::start(None).await;
    connect(&gateway, &["http"]).await;
    edit(&gateway, |model| model.remove(HOSTS, "a")).await;
    edit(&gateway, |model| set_rule(model, "b/x", "/x", "b", 1)).await;
    let all = portolan::translator::WaitScope::all();
    let wait = gateway
        .0
        .publisher()
        .wait(all, Duration::from_millis(1))
        .await
        .unwrap();
    assert!(wait.nodes().all(|(.., outcome)| !outcome.is_accepted()));
    assert_eq!(gateway.status(RULE, "b/x"), ACKED);
}

#[tokio::test(start_paused = true)]
async fn a_route_is_acked_while_another_cluster_is_warming_and_a_delayed_route_is_not() {
    let gateway = Gateway::start(Some(0)).await;
    let is_warming = connect(&gateway, &["http", "a", "b"]).await;
    is_warming.store(true, Ordering::Relaxed);
    gateway
        .edit(|model| {
            model.insert(BACKENDS, "slow", 9001);
            set_rule(model, "a/x", "/x", "slow", 1);
        })
        .await;
    sleep(Duration::from_millis(100)).await;
    assert_eq!(
        [gateway.status(RULE, "a/x"), gateway.status(RULE, "a/all")],
        [PENDING, ACKED]
    );
    sleep(Duration::from_mins(1)).await;
    edit(&gateway, |model| set_rule(model, "b/x", "/x", "b", 1)).await;
    assert_eq!(gateway.status(BACKEND, "slow"), PENDING);
    assert_eq!(
        gateway.0.part_status_with_includes(HOST, "a").to_string(),
        PENDING
    );
    assert_eq!(
        gateway.0.part_status_with_includes(HOST, "b").to_string(),
        ACKED
    );
}

#[tokio::test(start_paused = true)]
async fn a_nack_of_shared_routes_appears_only_at_the_host_that_caused_it() {
    let gateway = Gateway::start(None).await;
    connect(&gateway, &["http"]).await;
    edit(&gateway, |model| set_rule(model, "a/x", "/bad-a", "a", 1)).await;
    assert_eq!(gateway.status(HOST, "b"), ACKED);
    edit(&gateway, |model| set_rule(model, "b/x", "/x", "b", 1)).await;
    let nacked = format!("{PENDING}; NACKed by 1: invalid /bad-a");
    assert_eq!(
        [gateway.status(HOST, "a"), gateway.status(RULE, "a/x")],
        [&*nacked; 2]
    );
    // This edit could be a correction, and the equal message that of `b`.
    edit(&gateway, |model| set_rule(model, "a/y", "/y", "a", 1)).await;
    assert!(gateway.status(HOST, "a").contains("; withheld: "));
    assert_eq!(gateway.status(RULE, "a/x"), nacked);
    assert_eq!(
        [gateway.status(RULE, "a/all"), gateway.status(RULE, "b/all")],
        [ACKED; 2]
    );
    let status = gateway.0.part_status(RULE, "b/x");
    assert_eq!(
        (status.acked, status.nacked, &status.rejection),
        (0, 0, &None)
    );
    assert!(
        status
            .withheld
            .is_some_and(|reason| !reason.contains("bad"))
    );

    edit(&gateway, |model| model.remove(RULES, "a/x")).await;
    assert_eq!(
        [gateway.status(HOST, "a"), gateway.status(RULE, "b/x")],
        [ACKED; 2]
    );
}

#[tokio::test(start_paused = true)]
async fn a_nack_after_changes_of_two_hosts_is_blamed_on_neither() {
    let gateway = Gateway::start(None).await;
    connect(&gateway, &["http"]).await;
    edit(&gateway, |model| {
        set_rule(model, "a/x", "/bad-a", "a", 1);
        set_rule(model, "b/x", "/x", "b", 1);
    })
    .await;
    for host in ["a", "b"] {
        let status = gateway.0.part_status(HOST, host);
        assert_eq!(
            (status.acked, status.nacked, status.withheld.is_some()),
            (0, 0, true)
        );
    }
}

#[tokio::test(start_paused = true)]
async fn each_host_with_its_own_routes_gets_its_own_nack() {
    let gateway = Gateway::start(Some(0)).await;
    edit(&gateway, |model| add_tenant(model, "c", Some(0))).await;
    connect(&gateway, &["a", "b", "c"]).await;
    edit(&gateway, |model| {
        set_rule(model, "a/x", "/bad-a", "a", 1);
        set_rule(model, "b/x", "/x", "b", 1);
        set_rule(model, "c/x", "/bad-c", "c", 1);
    })
    .await;
    assert_eq!(gateway.status(HOST, "b"), ACKED);
    for host in ["a", "c"] {
        assert_eq!(
            gateway.status(HOST, host),
            format!("{PENDING}; NACKed by 1: invalid /bad-{host}")
        );
    }
}

#[tokio::test(start_paused = true)]
async fn a_denial_of_the_whole_model_names_no_other_tenant() {
    let gateway = Gateway::with_guard(false, Some(MassDeletionGuard::default()));
    let names = Vec::from_iter((0..10).map(|number| format!("large{number}")));
    edit(&gateway, |model| {
        add_tenant(model, "b", None);
        names.iter().for_each(|it| add_tenant(model, it, None));
    })
    .await;
    let denied = gateway.0.edit(|model| {
        names.iter().for_each(|it| model.remove(HOSTS, it));
        set_rule(model, "b/x", "/x", "b", 1);
    });
    assert!(denied.await.unwrap_err().to_string().contains("large0"));
    assert_eq!(
        gateway.status(HOST, "b"),
        "ACKed by 0 of 0 nodes; withheld: the mass deletion guard has denied the whole model"
    );
}

/// A SotW client of the secrets `a` and `b`, which answers its first response.
async fn request_secrets(gateway: &Gateway, error: Option<&str>) -> Sotw {
    let client = Sotw::open(gateway.0.xds().ads(), "edge", &[CLUSTER]).await;
    let mut client = client.unwrap().reading_ahead();
    client.accept().await.unwrap();
    client.subscribe(&SECRET, &["a", "b"]);
    let response = client.next().await.unwrap();
    client.answer(&response, error);
    sleep(Duration::from_secs(1)).await;
    client
}

#[tokio::test(start_paused = true)]
async fn a_nack_of_several_secrets_is_blamed_on_none() {
    let gateway = Gateway::start(Some(0)).await;
    let _client = request_secrets(&gateway, Some("weak key")).await;
    for name in ["a", "b"] {
        let status = gateway.0.part_status(CERT, name);
        assert_eq!((status.acked, status.nacked), (0, 0), "{status}");
        assert!(status.withheld.is_some() && !status.to_string().contains("weak"));
    }
}

#[tokio::test(start_paused = true)]
async fn a_secret_that_is_nacked_alone_keeps_its_own_message() {
    let gateway = Gateway::start(Some(0)).await;
    let mut client = request_secrets(&gateway, None).await;
    for name in ["a", "b"] {
        edit(&gateway, |model| model.insert(CERTS, name, 1)).await;
        let response = client.next().await.unwrap();
        client.nack(&response, &format!("weak key of {name}"));
        sleep(Duration::from_secs(1)).await;
    }
    assert_eq!(
        gateway.status(CERT, "a"),
        format!("{PENDING}; NACKed by 1: weak key of a")
    );
    // The second response had both secrets.
    assert_eq!(gateway.0.part_status(CERT, "b").rejection, None);
}

#[tokio::test(start_paused = true)]
async fn a_secret_is_acked_while_the_node_waits_for_a_pending_one() {
    let before = Gateway::start(Some(0)).await;
    let stored = before.snapshot("edge").rebuild([SECRET]).build();
    let gateway = Gateway::new(false);
    let _ = gateway.0.snapshots().set(&"edge".to_owned(), stored);
    let mut model = before.0.publisher().tables().unwrap();
    model.insert(CERTS, "a", MALFORMED);
    edit(&gateway, |empty| *empty = model).await;
    assert!(
        gateway
            .snapshot("edge")
            .set(&SECRET)
            .unwrap()
            .is_pending("a")
    );
    let _client = request_secrets(&gateway, None).await;
    assert_eq!(gateway.status(CERT, "b"), ACKED);
}

#[tokio::test(start_paused = true)]
async fn each_quarantine_appears_only_at_its_host() {
    let gateway = Gateway::new(true);
    edit(&gateway, |model| {
        _ = ["a", "b", "c"].map(|name| add_tenant(model, name, None))
    })
    .await;
    connect(&gateway, &["http"]).await;
    for (host, prefix) in [("a", "/bad-a"), ("c", "/bad-c"), ("b", "/x")] {
        edit(&gateway, |model| {
            set_rule(model, &format!("{host}/x"), prefix, host, 1)
        })
        .await;
        sleep(Duration::from_secs(5)).await;
    }
    assert_eq!(gateway.status(RULE, "b/x"), ACKED);
    for host in ["a", "c"] {
        let status = gateway.status(HOST, host);
        assert!(
            status.starts_with(PENDING)
                && status.ends_with(&format!("quarantined: invalid /bad-{host}")),
            "{status}"
        );
    }
}

/// The last status of each part that changes within a second, as `key: status`.
async fn changes(watch: &mut PartWatch<String>) -> Vec<String> {
    let mut changes = BTreeMap::new();
    while let Ok(Some((key, status))) = timeout(Duration::from_secs(1), watch.next()).await {
        changes.insert(key, status);
    }
    changes
        .iter()
        .map(|(key, status)| format!("{key}: {status}"))
        .collect()
}

#[tokio::test(start_paused = true)]
async fn a_watch_yields_each_part_once_and_then_only_changes() {
    let gateway = Gateway::start(None).await;
    let mut rules = gateway.0.watch_parts(RULE);
    let both = |status: &str| ["a/all", "b/all"].map(|key| format!("{key}: {status}"));
    assert_eq!(changes(&mut rules).await, both("ACKed by 0 of 0 nodes"));
    connect(&gateway, &["http"]).await;
    assert_eq!(changes(&mut rules).await, both(ACKED));

    gateway
        .edit(|model| set_rule(model, "a/x", "/bad-a", "a", 1))
        .await;
    assert_eq!(
        changes(&mut rules).await,
        [format!("a/x: {PENDING}; NACKed by 1: invalid /bad-a")]
    );
    gateway.edit(|model| model.remove(RULES, "a/x")).await;
    assert_eq!(changes(&mut rules).await, ["a/x: not used by any group"]);
    gateway
        .edit(|model| set_rule(model, "b/x", "/x", "b", 1))
        .await;
    assert_eq!(changes(&mut rules).await, [format!("b/x: {ACKED}")]);
}

#[tokio::test(start_paused = true)]
async fn a_watch_with_includes_follows_the_parts_below_and_ends_with_the_loop() {
    let gateway = Gateway::start(None).await;
    let (mut alone, mut hosts) = (
        gateway.0.watch_parts(HOST),
        gateway.0.watch_parts(HOST).with_includes(),
    );
    assert_eq!(
        [
            changes(&mut alone).await.len(),
            changes(&mut hosts).await.len()
        ],
        [2; 2]
    );
    gateway.edit(|model| model.remove(BACKENDS, "a")).await;
    assert!(changes(&mut alone).await.is_empty());
    assert_eq!(
        changes(&mut hosts).await,
        [r#"a: failed: backend "a": the backend a is invalid"#]
    );
    drop(gateway);
    assert_eq!(hosts.next().await, None);
}

#[tokio::test(start_paused = true)]
async fn a_backend_that_only_a_held_host_uses_is_withheld() {
    let gateway = Gateway::start(None).await;
    edit(&gateway, |model| set_rule(model, "a/all", "/", "b", 0)).await;
    assert_eq!(
        gateway.status(BACKEND, "a"),
        "may still serve; withheld: its removal must wait for the correction of another part"
    );
    edit(&gateway, |model| set_rule(model, "a/all", "/", "b", 1)).await;
    assert_eq!(gateway.status(BACKEND, "a"), "not used by any group");
}
