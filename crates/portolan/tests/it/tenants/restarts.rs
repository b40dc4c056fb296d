//! A restart loses the last good results, and the store still has their hosts.

use portolan::prelude::*;
use portolan::tracked::{Part, Reader, Table, Tables, Tracked};
use portolan::translator::MassDeletionGuard;
use portolan::types::envoy::config::route::v3::{RouteConfiguration, VirtualHost};
use portolan::types::prost::Message;

use super::gateway::{CERTS, CHAIN, Gateway, HOST, HOSTS, INVALID, RULE, add_tenant, set_rule};

const PUBLISHED: &str = "ACKed by 0 of 0 nodes";

fn large() -> impl Iterator<Item = String> {
    (0..12).map(|number| format!("large{number}"))
}

fn guarded() -> Gateway {
    let guard = MassDeletionGuard::default();
    Gateway::with_guard(false, Some(guard))
}

/// A gateway with a stored snapshot without secrets, and the model of this snapshot.
async fn stored(cert: Option<usize>) -> (Gateway, Tables) {
    let before = guarded();
    before
        .edit(|model| {
            add_tenant(model, "b", cert);
            large().for_each(|name| add_tenant(model, &name, cert));
        })
        .await;
    let stored = before.snapshot("edge").rebuild([well_known::SECRET]);
    let gateway = guarded();
    let _ = (gateway.0.snapshots()).set(&"edge".to_owned(), stored.build());
    (gateway, before.0.publisher().tables().unwrap())
}

fn set_prefixes(model: &mut Tables, prefix: &str) {
    large().for_each(|name| set_rule(model, &format!("{name}/all"), prefix, &name, 1));
}

#[tokio::test]
async fn the_invalid_hosts_of_a_large_tenant_keep_their_stored_version_and_stop_no_other() {
    for cert in [None, Some(0)] {
        let (gateway, mut model) = stored(cert).await;
        let (mut hosts, chains) = (gateway.hosts("edge"), gateway.chains());
        set_prefixes(&mut model, "typo");
        gateway.edit(|empty| *empty = model).await;
        for prefix in ["/x", "/y"] {
            gateway
                .edit(|model| set_rule(model, "b/x", prefix, "b", 1))
                .await;
            hosts[0] = format!("b.test / {prefix}");
            assert_eq!(gateway.hosts("edge"), hosts);
            assert_eq!(gateway.chains(), chains);
            assert_eq!(gateway.status(RULE, "b/x"), PUBLISHED);
            assert_eq!(gateway.status(CHAIN, "b"), PUBLISHED);
            assert!(gateway.0.part_status(HOST, "large0").error.is_some());
            assert_eq!(gateway.failed("edge").len(), large().count());
        }

        gateway.edit(|model| set_prefixes(model, "/new")).await;
        assert!(gateway.failed("edge").is_empty());
        let fresh = gateway.restarted().await.snapshot("edge");
        assert!(gateway.snapshot("edge").same_content(&fresh));
    }
}

#[tokio::test]
async fn hosts_that_the_model_lacks_are_still_denied_beside_an_invalid_one() {
    let (gateway, mut model) = stored(None).await;
    set_prefixes(&mut model, "typo");
    large().skip(1).for_each(|name| model.remove(HOSTS, name));
    let denied = gateway.0.edit(|empty| *empty = model).await.unwrap_err();
    assert!(denied.to_string().contains("11 of 13"), "{denied}");

    let (publisher, group) = (gateway.0.publisher(), "edge".to_owned());
    publisher.confirm_deletion(&group).await.unwrap();
    assert_eq!(gateway.hosts("edge"), ["b.test /", "large0.test /"]);
}

#[tokio::test]
async fn one_invalid_host_keeps_its_stored_version_until_it_is_deleted() {
    for has_invalid_certificate in [false, true] {
        let (gateway, mut model) = stored(Some(0)).await;
        let hosts = gateway.hosts("edge");
        let chains = gateway.chains();
        if has_invalid_certificate {
            model.insert(CERTS, "b", INVALID);
        } else {
            set_rule(&mut model, "b/all", "typo", "b", 1);
        }
        gateway.edit(|empty| *empty = model).await;
        gateway.edit(|model| add_tenant(model, "new", None)).await;
        assert_eq!(gateway.hosts("edge")[..hosts.len()], hosts);
        assert_eq!(gateway.hosts("edge").len(), hosts.len() + 1);
        assert_eq!(gateway.chains(), chains);
        assert_eq!(gateway.failed("edge").len(), 1);

        gateway.edit(|model| model.remove(HOSTS, "b")).await;
        assert_eq!(gateway.chains(), chains[1..]);
        assert!(gateway.failed("edge").is_empty());
    }
}

#[tokio::test]
async fn only_a_call_of_include_last_good_prefers_the_stored_host_to_its_replacement() {
    const IS_VALID: Table<bool> = Table::new("valid");
    const SITE: Part<VirtualHost> = Part::new("site", |name, model, _| {
        model.name_virtual_host(name);
        if model.get(IS_VALID, "") != Some(&true) {
            return Err("invalid".into());
        }
        Ok(answering(name, 200))
    });
    fn answering(name: &str, status: u16) -> VirtualHost {
        build::virtual_host(name, [name], [build::direct_response("/", status, "")])
    }
    let translator = Tracked::new(|_: &String, model: &Reader, out: &mut SnapshotBuilder| {
        let kept = model.include_last_good(SITE, "kept");
        let replaced = model.include_value(SITE, "replaced");
        out.add(&build::route_configuration(
            "routes",
            [
                kept.unwrap_or_else(|_| answering("kept", 500)),
                replaced.unwrap_or_else(|_| answering("replaced", 500)),
            ],
        ))?;
        Ok(())
    });
    let group = "edge".to_owned();
    let mut stored = None;
    for is_valid in [true, false] {
        let plane = ControlPlane::builder(NodeId::default(), translator.clone()).start();
        if let Some(stored) = stored {
            let _ = plane.snapshots().set(&group, stored);
        }
        plane.publisher().serve_group(&group);
        plane
            .edit(|model| model.insert(IS_VALID, "", is_valid))
            .await
            .unwrap();
        stored = plane.snapshots().get(&group);
    }
    let snapshot = stored.unwrap();
    let routes = snapshot.lookup(&well_known::ROUTE, "routes").present();
    let routes = RouteConfiguration::decode(routes.unwrap().body()).unwrap();
    assert_eq!(
        routes.virtual_hosts,
        [answering("kept", 200), answering("replaced", 500)]
    );
}

#[tokio::test]
async fn a_last_good_result_that_ends_in_this_process_is_not_kept() {
    let (gateway, model) = stored(Some(0)).await;
    gateway.edit(|empty| *empty = model).await;
    let remove = |model: &mut Tables| large().for_each(|name| model.remove(CERTS, name));
    let denied = gateway.0.edit(remove).await.unwrap_err();
    assert!(denied.to_string().contains("mass deletion"), "{denied}");
}
