//! All hosts are in one route configuration, behind the operator's chains.

use std::time::Duration;

use portolan::prelude::*;
use portolan::tracked::{PartState, Reader, Tables, Tracked};
use portolan::translator::Change;
use portolan_harness::Delta;
use tokio::sync::watch;
use tokio::time::sleep;

use super::gateway::{
    Clients, Gateway, MISTAKES, Mistake, SHARED, SITE, SITES, Shared, Site, address, edit_shared,
    edit_site, set_mistake,
};

const ALL: &str = "4";

fn revoke(model: &mut Tables) {
    edit_shared(model, |shared| {
        _ = shared.chains.insert("*", ["eve", "bob"].into())
    });
}

/// The chain admits everyone, and each host refuses `eve` itself.
fn move_rule(model: &mut Tables) {
    edit_shared(model, |shared| {
        shared.in_hosts = std::mem::take(shared.chains.get_mut("*").unwrap())
    });
}

/// Connects a client that ACKs each response while the returned flag is set.
async fn connect(gateway: &Gateway) -> watch::Sender<bool> {
    let types = [well_known::LISTENER];
    let client = Delta::open(gateway.0.xds().ads(), ALL, &types);
    let mut client = client.await.unwrap().reading_ahead();
    client.subscribe(&well_known::ROUTE, &["routes"]);
    let (flag, mut is_answering) = watch::channel(true);
    tokio::spawn(async move {
        while let Ok(Some(response)) = client.responses.message().await
            && is_answering.wait_for(|is_set| *is_set).await.is_ok()
        {
            client.answer(&response, None);
        }
    });
    sleep(Duration::from_secs(1)).await;
    flag
}

async fn with_stale_host(groups: &[&str], mistake: Mistake) -> Gateway {
    let gateway = Gateway::start(groups).await;
    gateway
        .edit(|model| set_mistake(model, "a.test", Some(mistake)))
        .await
        .unwrap();
    gateway
}

#[tokio::test]
async fn a_stale_host_stays_open_for_harmless_changes_and_is_closed_by_a_new_rule() {
    for mistake in MISTAKES {
        let gateway = with_stale_host(&[ALL], mistake).await;
        let harmless = |shared: &mut Shared| {
            shared.stat_prefix = 1;
            shared.chains.insert("b.test", ["eve"].into());
        };
        let listeners = gateway.snapshot(ALL).version_info(&well_known::LISTENER);
        gateway
            .edit(|model| edit_shared(model, harmless))
            .await
            .unwrap();
        assert_ne!(
            gateway.snapshot(ALL).version_info(&well_known::LISTENER),
            listeners
        );
        assert_eq!(gateway.get(ALL, "a.test", "ann"), 200, "{mistake:?}");

        gateway.edit(revoke).await.unwrap();
        assert_eq!(gateway.get(ALL, "c.test", "bob"), 403, "{mistake:?}");
        assert_eq!(gateway.get(ALL, "a.test", "ann"), 404, "{mistake:?}");
        let status = gateway.0.part_status(SITE, "a.test").to_string();
        assert!(
            status.contains("is closed until it is corrected, because"),
            "{status}"
        );
        assert_eq!(
            gateway.0.part_status(SITE, "b.test").state(),
            PartState::Pending
        );
        let report = gateway.0.publisher().last_report(&ALL.to_owned()).unwrap();
        let [failure] = &report.failed_parts[..] else {
            panic!("{:?}", report.failed_parts);
        };
        assert!(failure.message().contains("is closed"), "{failure}");

        gateway
            .edit(|model| model.remove(SITES, "c.test"))
            .await
            .unwrap();
        gateway.serve("4 new").await;
        for group in [ALL, "4 new"] {
            assert_eq!(
                gateway.get(group, "a.test", "ann"),
                404,
                "{mistake:?} {group}"
            );
        }

        gateway
            .edit(|model| set_mistake(model, "a.test", None))
            .await
            .unwrap();
        assert_eq!(gateway.get(ALL, "a.test", "ann"), 200, "{mistake:?}");
        assert_eq!(
            gateway.0.part_status(SITE, "a.test").state(),
            PartState::Pending
        );
    }
}

#[tokio::test]
async fn a_group_that_starts_during_an_edit_closes_the_host_only_if_the_others_will() {
    for mistake in [Mistake::Fails, Mistake::RuleFails] {
        for is_harmful in [false, true] {
            let gateway = with_stale_host(&[ALL], mistake).await;
            // The existing group waits for the debounce, and the new one does not.
            let edit = |model: &mut Tables| {
                edit_shared(model, |shared| shared.stat_prefix = 1);
                if is_harmful {
                    move_rule(model);
                }
            };
            gateway
                .0
                .publisher()
                .queue_edit(Change::config(), edit)
                .unwrap();
            gateway.serve("4 new").await;
            let expected = if is_harmful { 404 } else { 403 };
            assert_eq!(
                gateway.get("4 new", "a.test", "eve"),
                expected,
                "{mistake:?}"
            );
        }
    }
}

#[tokio::test]
async fn a_closed_host_stays_closed_for_new_groups_when_its_mistake_changes() {
    let gateway = with_stale_host(&[ALL], Mistake::Fails).await;
    gateway.edit(revoke).await.unwrap();
    let another = |model: &mut Tables| set_mistake(model, "a.test", Some(Mistake::RuleFails));
    gateway.edit(another).await.unwrap();
    gateway.edit(move_rule).await.unwrap();
    gateway.serve("4 new").await;
    assert_eq!(gateway.get("4 new", "a.test", "eve"), 404);
}

#[tokio::test]
async fn a_stored_host_is_closed_by_a_rule_that_changed_during_the_restart_and_stays_closed() {
    for mistake in MISTAKES {
        let mut gateway = with_stale_host(&[ALL], mistake).await;
        let mut model = gateway.model();
        for (edit, expected) in [(None, 200), (Some(move_rule), 404), (None, 404)] {
            if let Some(edit) = edit {
                edit(&mut model);
            }
            gateway = gateway.restarted(ALL);
            gateway.edit(|empty| *empty = model.clone()).await.unwrap();
            assert_eq!(gateway.get(ALL, "a.test", "ann"), expected, "{mistake:?}");
            assert_eq!(gateway.get(ALL, "b.test", "eve"), 403);
        }
    }
}

#[tokio::test]
async fn a_deleted_host_does_not_fall_to_a_stale_wildcard_which_stays_open() {
    for mistake in MISTAKES {
        let gateway = Gateway::start(&[ALL]).await;
        gateway
            .edit(|model| set_mistake(model, "*", Some(mistake)))
            .await
            .unwrap();
        for deleted in ["a.test", "b.test"] {
            gateway
                .edit(|model| model.remove(SITES, deleted))
                .await
                .unwrap();
            assert_eq!(gateway.get(ALL, "a.test", "ann"), 404, "{mistake:?}");
            assert_eq!(gateway.get(ALL, "other.test", "ann"), 200, "{mistake:?}");
        }
        gateway
            .edit(|model| model.insert(SITES, "b.test", Site::default()))
            .await
            .unwrap();
        assert_eq!(gateway.get(ALL, "b.test", "ann"), 200, "{mistake:?}");
        gateway
            .edit(|model| set_mistake(model, "*", None))
            .await
            .unwrap();
        assert_eq!(gateway.get(ALL, "a.test", "ann"), 200, "{mistake:?}");
    }
}

#[tokio::test]
async fn the_only_host_cannot_stop_a_revocation() {
    for mistake in MISTAKES {
        let gateway = with_stale_host(&["1"], mistake).await;
        gateway.edit(revoke).await.unwrap();
        assert_eq!(gateway.get("1", "a.test", "ann"), 404, "{mistake:?}");
    }
}

#[tokio::test]
async fn closing_all_hosts_of_a_healthy_group_needs_a_confirmation() {
    for mistake in MISTAKES {
        let (gateway, group) = (Gateway::start(&["2"]).await, "2".to_owned());
        let faulty = |model: &mut Tables| {
            set_mistake(model, "a.test", Some(mistake));
            set_mistake(model, "b.test", Some(mistake));
            revoke(model);
        };
        let error = gateway.edit(faulty).await.unwrap_err().to_string();
        assert!(error.contains("deletes or closes 2 of 2"), "{error}");
        assert_eq!(gateway.get("2", "a.test", "ann"), 200);

        let publisher = gateway.0.publisher();
        publisher.confirm_deletion(&group).await.unwrap();
        assert_eq!(gateway.get("2", "a.test", "ann"), 404);
    }
}

#[tokio::test(start_paused = true)]
async fn a_host_that_opens_with_its_former_content_is_live_only_after_another_ack() {
    for mistake in MISTAKES {
        let gateway = with_stale_host(&[ALL], mistake).await;
        let is_answering = connect(&gateway).await;
        gateway.edit(revoke).await.unwrap();
        sleep(Duration::from_secs(1)).await;
        is_answering.send_replace(false);
        gateway
            .edit(|model| set_mistake(model, "a.test", None))
            .await
            .unwrap();
        for expected in [PartState::Pending, PartState::Live] {
            sleep(Duration::from_secs(1)).await;
            assert_eq!(
                gateway.0.part_status(SITE, "a.test").state(),
                expected,
                "{mistake:?}"
            );
            is_answering.send_replace(true);
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_stale_host_without_a_name_fails_the_edits_that_it_holds_and_no_others() {
    for mistake in MISTAKES {
        let gateway = Gateway::start(&[ALL]).await;
        let _is_answering = connect(&gateway).await;
        let unnamed =
            |model: &mut Tables| edit_shared(model, |shared| shared.has_unnamed_hosts = true);
        gateway.edit(unnamed).await.unwrap();
        gateway
            .edit(|model| set_mistake(model, "a.test", Some(mistake)))
            .await
            .unwrap();
        let block = |client| {
            move |model: &mut Tables| {
                edit_site(model, "b.test", |site| site.blocked = [client].into())
            }
        };
        gateway.edit(block("bob")).await.unwrap();
        assert_eq!(gateway.get(ALL, "b.test", "bob"), 403);

        let error = gateway.edit(move_rule).await.unwrap_err().to_string();
        assert!(error.contains(r#"Listener "ingress" is held"#), "{error}");
        assert_eq!(gateway.get(ALL, "a.test", "eve"), 403, "{mistake:?}");
        let scope = WaitScope::all();
        let waited = gateway
            .0
            .publisher()
            .wait(scope, Duration::from_secs(10))
            .await
            .unwrap();
        assert!(
            !waited.is_accepted() && waited.to_string().contains("is held"),
            "{waited}"
        );
        let retried = gateway.edit(|model| edit_shared(model, |_| {}));
        retried.await.unwrap_err();
        // The held listener also holds the hosts below it.
        gateway.edit(block("ann")).await.unwrap_err();
        // This edit runs the group's function again, and changes nothing.
        gateway
            .edit(|model| model.insert(SITES, "elsewhere.test", Site::default()))
            .await
            .unwrap();

        gateway
            .edit(|model| set_mistake(model, "a.test", None))
            .await
            .unwrap();
        for (domain, client) in [("a.test", "eve"), ("b.test", "ann")] {
            assert_eq!(gateway.get(ALL, domain, client), 403, "{mistake:?}");
        }
    }
}

#[tokio::test]
async fn a_stale_host_in_inline_routes_holds_a_new_rule_and_fails_its_edit() {
    use portolan::types::envoy::extensions::filters::network::http_connection_manager::v3::http_connection_manager::RouteSpecifier;

    let translator = Tracked::new(|_: &String, model: &Reader, out: &mut SnapshotBuilder| {
        let hosts = model
            .keys(SITES, "")
            .filter_map(|domain| model.include_last_good(SITE, domain).ok());
        let mut manager = build::http_connection_manager("inline");
        manager.route_specifier = Some(RouteSpecifier::RouteConfig(build::route_configuration(
            "inline", hosts,
        )));
        manager.xff_num_trusted_hops = model.get(SHARED, "").unwrap().chains.len() as u32;
        out.add(&build::listener(
            "ingress",
            address(),
            [build::http_filter_chain(&manager)],
        ))?;
        Ok(())
    });
    for mistake in MISTAKES {
        let gateway = Gateway::of(translator.clone(), &[ALL]);
        let first = |model: &mut Tables| {
            edit_shared(model, |_| {});
            set_mistake(model, "a.test", None);
        };
        gateway.edit(first).await.unwrap();
        gateway
            .edit(|model| set_mistake(model, "a.test", Some(mistake)))
            .await
            .unwrap();
        let before = gateway.snapshot(ALL);
        assert!(
            before
                .lookup(&well_known::LISTENER, "ingress")
                .present()
                .is_some()
        );
        let more_hops = |model: &mut Tables| {
            edit_shared(model, |shared| {
                _ = shared.chains.insert("*", Clients::new())
            })
        };
        gateway.edit(more_hops).await.unwrap_err();
        assert!(gateway.snapshot(ALL).same_content(&before), "{mistake:?}");
    }
}
