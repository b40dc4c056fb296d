//! A finding holds one virtual host or filter chain, and appears in the status of its part.

use std::assert_matches;

use portolan::prelude::*;
use portolan::translator::PublishError;

use super::gateway::{
    BACKEND, BACKENDS, CERT, CERTS, CHAIN, DENIED, FAILS, Gateway, HOST, HOSTS, MALFORMED, RULE,
    add_tenant, set_host, set_rule,
};

/// The status of a published part in a group without nodes.
const PUBLISHED: &str = "ACKed by 0 of 0 nodes";

#[tokio::test]
async fn a_denied_host_keeps_its_version_and_its_neighbour_changes() {
    let gateway = Gateway::start(None).await;
    gateway
        .edit(|model| {
            set_rule(model, "a/x", "/x", "a", 0);
            set_rule(model, "b/x", "/x", "b", 1);
        })
        .await;
    assert_eq!(gateway.hosts("edge"), ["a.test /", "b.test / /x"]);
    assert_eq!(gateway.failed("edge"), ["host a"]);
    let error = gateway.0.part_status(HOST, "a").error.unwrap();
    assert!(
        error
            .message()
            .starts_with(r#"virtual host "a" of RouteConfiguration "http" › routes[1]"#),
        "{error}"
    );
    assert_eq!(
        gateway.0.part_status(RULE, "a/x").withheld,
        Some(error.to_string().into())
    );
    for status in [
        gateway.status(RULE, "a/all"),
        gateway.status(RULE, "b/x"),
        gateway.status(HOST, "b"),
    ] {
        assert_eq!(status, PUBLISHED);
    }

    gateway
        .edit(|model| set_rule(model, "a/x", "/x", "a", 1))
        .await;
    assert_eq!(gateway.hosts("edge"), ["a.test / /x", "b.test / /x"]);
    assert_eq!(
        [gateway.status(HOST, "a"), gateway.status(RULE, "a/x")],
        [PUBLISHED; 2]
    );
}

#[tokio::test]
async fn a_new_group_and_a_restarted_control_plane_serve_the_healthy_tenants() {
    let gateway = Gateway::start(Some(0)).await;
    gateway
        .edit(|model| set_rule(model, "a/x", "/x", "a", 0))
        .await;
    gateway.serve("new").await;
    assert_eq!(gateway.hosts("new"), ["b.test /"]);
    let restarted = gateway.restarted().await;
    assert_eq!(restarted.hosts("edge"), ["b.test /"]);
    assert!(restarted.chains().contains(&"b.test b".to_owned()));
    assert_eq!(restarted.status(CHAIN, "b"), PUBLISHED);
}

#[tokio::test]
async fn a_duplicate_domain_stays_with_its_host_and_without_one_no_claimant_gets_it() {
    // The finding is at the later host, which is the owner in one of these cases.
    for (claimant, cert) in [("0", None), ("z", None), ("0", Some(0)), ("z", Some(0))] {
        let gateway = Gateway::start(cert).await;
        gateway
            .edit(|model| {
                add_tenant(model, claimant, cert);
                set_host(model, claimant, "b.test", cert.map(|_| claimant));
                set_rule(model, "b/x", "/x", "b", 1);
            })
            .await;
        assert_eq!(gateway.hosts("edge"), ["a.test /", "b.test / /x"]);
        let error = gateway.0.part_status(HOST, claimant).error.unwrap();
        assert!(
            error
                .message()
                .ends_with(r#"another virtual host has the domain "b.test""#),
            "{error}"
        );
        assert_eq!(gateway.status(RULE, "b/x"), PUBLISHED);
        if cert.is_some() {
            assert_eq!(gateway.chains(), ["a.test a", "b.test b"]);
            let status = gateway.status(CHAIN, claimant);
            assert!(status.ends_with(r#"connections for "b.test""#), "{status}");
        }
        assert_eq!(gateway.restarted().await.hosts("edge"), ["a.test /"]);

        gateway.edit(|model| model.remove(HOSTS, "b")).await;
        assert_eq!(gateway.hosts("edge"), ["a.test /", "b.test /"]);
        assert_eq!(gateway.status(HOST, claimant), PUBLISHED);
    }
}

#[tokio::test]
async fn the_names_of_a_piece_that_is_left_out_do_not_reach_a_wildcard() {
    let gateway = Gateway::start(Some(0)).await;
    gateway
        .edit(|model| set_host(model, "a", "*.test", Some("a")))
        .await;
    gateway
        .edit(|model| {
            for name in ["c", "d"] {
                add_tenant(model, name, Some(0));
                set_host(model, name, "new.test", Some(name));
            }
        })
        .await;
    // A host without routes answers 404.
    assert_eq!(gateway.hosts("edge"), ["*.test /", "b.test /", "new.test"]);
    assert_eq!(
        gateway.chains(),
        ["*.test a", "b.test b", "new.test closed"]
    );
}

#[tokio::test]
async fn the_only_tls_hosts_can_be_denied_without_stopping_the_plain_ones() {
    let gateway = Gateway::new(false);
    gateway
        .edit(|model| {
            add_tenant(model, "a", None);
            for name in ["c", "d"] {
                add_tenant(model, name, Some(0));
                set_host(model, name, "same.test", Some(name));
            }
        })
        .await;
    assert_eq!(gateway.hosts("edge"), ["a.test /"]);
    assert!(gateway.chains().is_empty());
}

#[tokio::test]
async fn a_host_that_waits_for_a_failed_backend_shows_the_error_of_its_own() {
    let gateway = Gateway::start(None).await;
    gateway
        .edit(|model| {
            add_tenant(model, "c", None);
            for name in ["a", "b"] {
                model.insert(BACKENDS, format!("{name}-new"), FAILS);
                set_rule(model, &format!("{name}/x"), "/x", &format!("{name}-new"), 1);
            }
        })
        .await;
    assert_eq!(gateway.hosts("edge"), ["a.test /", "b.test /", "c.test /"]);
    for name in ["a", "b"] {
        let error = gateway.0.part_status(BACKEND, &format!("{name}-new")).error;
        let withheld = gateway.0.part_status(RULE, &format!("{name}/x")).withheld;
        assert_eq!(withheld, Some(error.as_ref().unwrap().to_string().into()));
        assert_eq!(gateway.0.part_status_with_includes(HOST, name).error, error);
    }
    assert_eq!(
        gateway.0.part_status_with_includes(HOST, "c").to_string(),
        PUBLISHED
    );
}

#[tokio::test]
async fn a_host_that_waits_for_another_tenant_does_not_show_that_error() {
    let gateway = Gateway::start(None).await;
    gateway
        .edit(|model| {
            set_host(model, "a", "other.test", None);
            set_rule(model, "a/x", "/x", "a", 0);
            set_host(model, "b", "a.test", None);
        })
        .await;
    assert_eq!(gateway.hosts("edge"), ["a.test /", "b.test /"]);
    let status = gateway.0.part_status_with_includes(HOST, "b");
    assert_eq!(status.error, None);
    assert_eq!(
        status.withheld.as_deref(),
        Some("it must wait for the correction of another part")
    );
}

#[tokio::test]
async fn more_invalid_hosts_than_a_report_lists_stop_no_other_host() {
    for is_missing in [false, true] {
        let gateway = Gateway::new(false);
        gateway
            .edit(|model| {
                add_tenant(model, "a", None);
                for name in (0..120).map(|number| format!("bad{number}")) {
                    set_host(model, &name, &name, None);
                    let (backend, weight) = if is_missing { ("missing", 1) } else { ("a", 0) };
                    set_rule(model, &format!("{name}/all"), "/", backend, weight);
                }
            })
            .await;
        assert_eq!(gateway.hosts("edge"), ["a.test /"]);
    }
}

#[tokio::test]
async fn a_group_that_began_during_a_denial_gets_the_corrected_endpoints() {
    let gateway = Gateway::start(None).await;
    gateway
        .edit(|model| model.insert(BACKENDS, "a", DENIED))
        .await;
    gateway.serve("new").await;
    assert_eq!(gateway.failed("new"), ["endpoints a"]);
    gateway
        .edit(|model| model.insert(BACKENDS, "a", 9001))
        .await;
    let [edge, new] = ["edge", "new"].map(|group| gateway.snapshot(group));
    assert!(new.same_content(&edge));
    assert!(gateway.failed("new").is_empty());
}

#[tokio::test]
async fn a_denied_secret_that_a_store_has_omitted_stops_no_other_tenant() {
    let before = Gateway::start(Some(0)).await;
    let stored = before
        .snapshot("edge")
        .rebuild([well_known::SECRET])
        .build();
    let gateway = Gateway::new(false);
    let _ = gateway.0.snapshots().set(&"edge".to_owned(), stored);
    let mut model = before.0.publisher().tables().unwrap();
    model.insert(CERTS, "a", MALFORMED);
    gateway.edit(|empty| *empty = model).await;
    gateway
        .edit(|model| set_rule(model, "b/x", "/x", "b", 1))
        .await;
    assert_eq!(gateway.hosts("edge"), ["a.test /", "b.test / /x"]);
    assert_eq!(gateway.chains(), ["a.test a", "b.test b"]);
    assert!(gateway.0.part_status(CERT, "a").error.is_some());
    assert_eq!(gateway.status(CHAIN, "b"), PUBLISHED);
}

#[tokio::test]
async fn a_failed_edit_changes_nothing() {
    let gateway = Gateway::start(None).await;
    let failed = gateway.0.try_edit(|model| {
        model.remove(HOSTS, "a");
        model.insert(BACKENDS, "b", "http".parse()?);
        Ok(())
    });
    let error = failed.await.unwrap_err();
    assert_matches!(error, PublishError::EditFailed(_));
    assert_eq!(error.to_string(), "invalid digit found in string");
    let edit = |model: &mut _| -> Result<(), BoxError> {
        add_tenant(model, "c", None);
        Ok(())
    };
    gateway.0.try_edit(edit).await.unwrap();
    assert_eq!(gateway.hosts("edge"), ["a.test /", "b.test /", "c.test /"]);
}
