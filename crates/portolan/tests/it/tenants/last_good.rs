//! `include_last_good`.

use portolan::prelude::*;

use super::gateway::{BACKENDS, CERT, CERTS, CHAIN, Gateway, INVALID, RULE, add_tenant, set_rule};

fn version(gateway: &Gateway, url: &portolan::core::TypeUrl, name: &str) -> Option<String> {
    let snapshot = gateway.snapshot("edge");
    Some(snapshot.lookup(url, name).present()?.version().to_string())
}

#[tokio::test]
async fn an_invalid_renewal_keeps_the_last_certificate_and_an_invalid_first_one_stops_only_its_host()
 {
    let gateway = Gateway::start(Some(0)).await;
    gateway.edit(|model| model.insert(CERTS, "a", 1)).await;
    let renewed = version(&gateway, &well_known::SECRET, "a");
    gateway
        .edit(|model| {
            model.insert(CERTS, "a", INVALID);
            add_tenant(model, "c", Some(INVALID));
            add_tenant(model, "d", Some(0));
        })
        .await;
    gateway
        .edit(|model| model.insert(CERTS, "a", INVALID + 1))
        .await;
    assert_eq!(gateway.chains(), ["a.test a", "b.test b", "d.test d"]);
    assert_eq!(version(&gateway, &well_known::SECRET, "a"), renewed);
    assert_eq!(gateway.failed("edge"), ["cert a"]);
    assert_eq!(
        gateway.status(CERT, "a"),
        r#"failed: cert "a": the key does not fit"#
    );
    assert_eq!(gateway.status(CHAIN, "a"), "ACKed by 0 of 0 nodes");
    assert_eq!(
        gateway
            .0
            .part_status_with_includes(CHAIN, "a")
            .error
            .unwrap()
            .part(),
        "cert"
    );

    gateway.serve("new").await;
    assert!(
        gateway
            .snapshot("new")
            .same_content(&gateway.snapshot("edge"))
    );
    assert_eq!(gateway.restarted().await.chains(), ["b.test b", "d.test d"]);
}

#[tokio::test]
async fn the_last_good_result_ends_with_its_object_and_does_not_return() {
    for was_invalid in [false, true] {
        let gateway = Gateway::start(Some(0)).await;
        if was_invalid {
            gateway
                .edit(|model| model.insert(CERTS, "a", INVALID))
                .await;
        }
        for cert in [None, Some(INVALID)] {
            gateway
                .edit(|model| match cert {
                    Some(index) => model.insert(CERTS, "a", index),
                    None => model.remove(CERTS, "a"),
                })
                .await;
            assert_eq!(gateway.chains(), ["b.test b"]);
            assert_eq!(version(&gateway, &well_known::SECRET, "a"), None);
        }
    }
}

#[tokio::test]
async fn a_last_good_host_keeps_current_endpoints_and_its_changed_routes_wait() {
    let gateway = Gateway::start(None).await;
    let before = version(&gateway, &well_known::ENDPOINT, "a");
    gateway
        .edit(|model| {
            set_rule(model, "a/all", "/new", "a", 1);
            set_rule(model, "a/x", "x", "a", 1);
            set_rule(model, "b/x", "/x", "b", 1);
        })
        .await;
    gateway
        .edit(|model| model.insert(BACKENDS, "a", 9001))
        .await;
    assert_eq!(gateway.hosts("edge"), ["a.test /", "b.test / /x"]);
    assert_ne!(version(&gateway, &well_known::ENDPOINT, "a"), before);
    let withheld = gateway.0.part_status(RULE, "a/all").withheld;
    assert_eq!(
        withheld.as_deref(),
        Some(r#"rule "a/x": the prefix must start with /"#)
    );
}

#[tokio::test]
async fn a_route_behind_the_error_of_its_host_waits_when_it_changes_later() {
    let gateway = Gateway::start(None).await;
    gateway
        .edit(|model| set_rule(model, "a/0", "x", "a", 1))
        .await;
    assert_eq!(gateway.0.part_status(RULE, "a/all").withheld, None);
    for prefix in ["/new", "/newer", "/"] {
        gateway
            .edit(|model| set_rule(model, "a/all", prefix, "a", 1))
            .await;
        assert_eq!(gateway.hosts("edge"), ["a.test /", "b.test /"]);
        let status = gateway.0.part_status(RULE, "a/all");
        assert_eq!(status.withheld.is_some(), prefix != "/", "{prefix}");
    }
}
