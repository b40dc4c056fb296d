//! One bad object stops only the resources that depend on it.

use portolan::consistency::Checks;
use portolan::prelude::*;
use portolan::testing::Translation;
use portolan::tracked::{Part, Reader, Table, Tracked};
use portolan::translator::Cause;

use super::bed::{
    ATTACHED, Bed, FAILS, GROUPS, HOSTS, LISTENER, MALFORMED, PANICS, ROUTE, ROUTES, SERVICE,
    SITES, SLICES, differences, group, model,
};

const NOTHING: [&str; 0] = [];

fn causes(bed: &Bed) -> Vec<Cause> {
    let problems = bed.plane.publisher().status().problems();
    problems.iter().map(|problem| problem.cause).collect()
}

#[tokio::test]
async fn a_failed_part_keeps_its_resources_and_the_others_are_published() {
    for (fault, message) in [(FAILS, "bad port"), (PANICS, "panicked: bad port")] {
        let bed = Bed::strict().await;
        let changes = bed.changes(|model| {
            model.insert(SLICES, "cart/0", fault);
            model.insert(SLICES, "search/0", 9001);
            model.insert(SITES, "shop", 8005);
        });
        assert_eq!(changes.await, ["endpoints search", "listener shop"]);
        assert_eq!(bed.failures("b"), [format!("service \"cart\": {message}")]);
        assert_eq!(
            bed.plane
                .part_status(SERVICE, "cart")
                .error
                .unwrap()
                .message(),
            message
        );
        assert_eq!(causes(&bed), [Cause::PartFailed; 2]);
        let frozen = bed.plane.publisher().status().problems().remove(0).withheld;
        assert_eq!(frozen.unwrap().to_string(), "1 (cart)");

        let changes = bed.changes(|model| model.insert(SLICES, "cart/0", 9002));
        assert_eq!(changes.await, ["endpoints cart"]);
        assert_eq!(causes(&bed), []);
    }
}

#[tokio::test]
async fn a_route_is_not_published_without_the_rest_of_its_unit() {
    let bed = Bed::strict().await;
    let changes = bed.changes(|model| {
        model.insert(SITES, "shop", FAILS);
        model.insert(ROUTES, "cart", "next".into());
        model.insert(SITES, "mail", 8005);
    });
    // The cluster `cart` stays for the published route.
    assert_eq!(
        changes.await,
        ["cluster next", "endpoints next", "listener mail"]
    );
    let withheld = bed.plane.part_status(ROUTE, "cart").withheld;
    assert_eq!(withheld.as_deref(), Some("listener \"shop\": bad port"));
    assert_eq!(bed.plane.part_status(ROUTE, "search").withheld, None);

    let changes = bed.changes(|model| model.insert(SITES, "shop", 8000));
    assert_eq!(
        changes.await,
        ["cluster cart", "endpoints cart", "routes shop"]
    );
    assert_eq!(bed.plane.part_status(ROUTE, "cart").withheld, None);
}

#[tokio::test]
async fn endpoints_follow_the_model_below_a_function_that_passed_an_error_on() {
    let bed = Bed::strict().await;
    assert_eq!(
        bed.changes(|model| model.remove(ROUTES, "cart")).await,
        NOTHING
    );
    assert_eq!(
        bed.plane.part_status(HOSTS, "shop").error.unwrap().key(),
        "cart"
    );
    assert_eq!(
        bed.changes(|model| model.remove(GROUPS, "b")).await,
        NOTHING
    );
    let changes = bed.changes(|model| {
        model.insert(ROUTES, "search", "inbox".into());
        for slice in ["cart/0", "search/0", "inbox/0"] {
            model.insert(SLICES, slice, 9001);
        }
    });
    assert_eq!(
        changes.await,
        ["endpoints cart", "endpoints inbox", "endpoints search"]
    );
    assert_eq!(
        bed.failures("b"),
        [
            "group \"b\": unknown group",
            "route \"cart\": unknown route"
        ]
    );
}

#[tokio::test]
async fn a_handled_failure_removes_the_part_and_is_reported() {
    let bed = Bed::strict().await;
    let changes = bed.changes(|model| {
        model.insert(ATTACHED, "shop/cart", true);
        model.remove(ROUTES, "cart");
    });
    assert_eq!(
        changes.await,
        ["cluster cart", "endpoints cart", "routes shop"]
    );
    assert_eq!(bed.failures("b"), NOTHING);
    assert_eq!(causes(&bed), [Cause::PartOmitted; 2]);
    let status = bed.plane.part_status(ROUTE, "cart");
    assert_eq!(status.to_string(), "failed: route \"cart\": unknown route");
}

#[tokio::test]
async fn a_route_does_not_move_to_a_cluster_that_failed_or_was_denied() {
    for (fault, published) in [(FAILS, &[][..]), (MALFORMED, &["endpoints next"])] {
        let bed = Bed::start(|builder| builder).await;
        let changes = bed.changes(|model| {
            model.insert(SLICES, "next/0", fault);
            model.insert(ROUTES, "cart", "next".into());
        });
        assert_eq!(changes.await, published);
        assert!(bed.plane.part_status(SERVICE, "next").error.is_some());
        bed.edit(|model| model.insert(SLICES, "next/0", 9000)).await;
        let routes = bed
            .snapshot("b")
            .unwrap()
            .set(&well_known::CLUSTER)
            .unwrap()
            .clone();
        assert!(routes.contains("next") && !routes.contains("cart"));
    }
}

#[tokio::test]
async fn an_added_route_waits_for_the_cluster_of_a_failed_part() {
    let bed = Bed::start(|builder| builder).await;
    let changes = bed.changes(|model| {
        model.insert(SLICES, "next/0", FAILS);
        model.insert(ROUTES, "added", "next".into());
        model.insert(ATTACHED, "shop/added", false);
    });
    assert_eq!(changes.await, NOTHING);
    let withheld = bed.plane.part_status(ROUTE, "added").withheld;
    assert_eq!(withheld.as_deref(), Some("service \"next\": bad port"));
}

#[tokio::test]
async fn a_held_route_stays_withheld_while_its_neighbour_is_published() {
    let bed = Bed::start(|builder| builder).await;
    bed.edit(|model| {
        model.insert(SLICES, "next/0", FAILS);
        model.insert(ROUTES, "cart", "next".into());
    })
    .await;
    let changes = bed.changes(|model| model.insert(ROUTES, "search", "inbox".into()));
    assert!(changes.await.contains(&"routes shop".to_owned()));
    assert!(bed.plane.part_status(ROUTE, "cart").withheld.is_some());
    assert_eq!(bed.plane.part_status(ROUTE, "search").withheld, None);
}

#[tokio::test]
async fn a_listener_that_a_check_denies_does_not_stop_other_changes() {
    // The finding is at the second of both names, which is the changed listener in one case only.
    for (site, port) in [("shop", 8001), ("mail", 8000)] {
        let bed = Bed::strict().await;
        let changes = bed.changes(|model| {
            model.insert(SITES, site, port);
            model.insert(SLICES, "cart/0", 9001);
        });
        assert_eq!(changes.await, ["endpoints cart"]);
        let error = bed.plane.part_status(LISTENER, "shop").error.unwrap();
        assert!(
            error.message().contains("also used by Listener \"mail\""),
            "{error}"
        );
        let changes = bed.changes(|model| model.insert(SLICES, "inbox/0", 9001));
        assert_eq!(changes.await, ["endpoints inbox"]);
        let changes = bed.changes(|model| model.insert(SITES, site, 8005));
        assert_eq!(changes.await, [format!("listener {site}")]);
        assert_eq!(bed.plane.part_status(LISTENER, "shop").error, None);
    }
}

#[tokio::test]
async fn a_new_group_gets_the_last_good_cluster_of_a_failed_part() {
    let bed = Bed::strict().await;
    bed.edit(|model| {
        model.insert(SLICES, "cart/0", FAILS);
        model.insert(GROUPS, "c", vec!["shop".into()]);
    })
    .await;
    bed.serve("c").await;
    assert!(
        bed.snapshot("c")
            .unwrap()
            .same_content(&bed.snapshot("a").unwrap())
    );
}

#[tokio::test]
async fn a_denied_cluster_keeps_its_endpoints_and_a_new_group_gets_both() {
    let bed = Bed::strict().await;
    let changes = bed.changes(|model| {
        model.insert(SLICES, "cart/0", MALFORMED);
        model.insert(GROUPS, "c", vec!["shop".into()]);
    });
    assert_eq!(changes.await, NOTHING);
    bed.serve("c").await;
    for port in [9001, 9002] {
        let changes = bed.changes(|model| model.insert(SLICES, "cart/1", port));
        assert_eq!(changes.await, NOTHING);
        assert_eq!(
            differences(&bed.snapshot("a").unwrap(), &bed.snapshot("c").unwrap()),
            NOTHING
        );
    }
}

#[tokio::test]
async fn a_new_group_starts_without_a_denied_unit_that_the_others_lack() {
    let bed = Bed::strict().await;
    let changes = bed.changes(|model| {
        model.insert(SITES, "twin", 8001);
        for group in ["b", "c"] {
            model.insert(
                GROUPS,
                group,
                ["shop", "mail", "twin"].map(String::from).into(),
            );
        }
    });
    // No listener refers to these routes, so no proxy subscribes to them.
    assert_eq!(changes.await, ["routes twin"]);
    bed.serve("c").await;
    assert_eq!(
        differences(&bed.snapshot("b").unwrap(), &bed.snapshot("c").unwrap()),
        NOTHING
    );
}

#[tokio::test]
async fn a_group_without_nodes_stays_while_it_keeps_a_listener() {
    let bed = Bed::strict().await;
    bed.edit(|model| model.insert(SITES, "mail", FAILS)).await;
    for group in ["a", "b"] {
        bed.plane.publisher().release_group(&group.to_owned());
    }
    // The loop forgets a group in the iteration after the one that reads its release.
    for _ in 0..2 {
        bed.plane.publisher().flush().await.unwrap();
    }
    assert!(bed.snapshot("a").is_none() && bed.snapshot("b").is_some());
    bed.edit(|model| model.insert(SITES, "mail", 8005)).await;
    assert!(bed.snapshot("b").is_none());
}

#[tokio::test]
async fn a_group_publishes_no_first_snapshot_without_a_denied_listener() {
    let bed = Bed::new(|builder| builder.with_checks(Checks::strict()));
    bed.serve("b").await;
    let mut clash = model();
    clash.insert(SITES, "mail", 8000);
    assert!(bed.plane.publish(clash).await.is_err());
    assert!(bed.snapshot("b").is_none());
    assert_eq!(causes(&bed), [Cause::Inconsistent]);
}

#[tokio::test]
async fn a_snapshot_from_before_the_start_keeps_the_resources_of_a_failed_part() {
    let (bed, b) = (Bed::new(|builder| builder), "b".to_owned());
    let stored = Translation::new(&Tracked::new(group), &model(), &b).unwrap();
    let _ = bed.plane.snapshots().set(&b, stored.snapshot().clone());
    bed.serve("b").await;
    let mut broken = model();
    broken.insert(SLICES, "cart/0", FAILS);
    assert!(bed.plane.validate(broken.clone(), [b]).await.is_err());
    bed.plane.publish(broken).await.unwrap();
    bed.edit(|model| model.insert(SITES, "mail", 8005)).await;
    assert_eq!(
        differences(stored.snapshot(), &bed.snapshot("b").unwrap()),
        ["listener mail"]
    );
}

#[tokio::test]
async fn a_failed_listener_does_not_hold_one_with_its_port_on_another_address() {
    /// The name of the route configuration, by address.
    const LISTENERS: Table<&str> = Table::new("listeners");
    const TENANT: Part = Part::new("tenant", |key, model, out| {
        let routes = model.get(LISTENERS, key).filter(|name| !name.is_empty());
        out.add(&build::http_listener(
            key,
            key.parse()?,
            *routes.ok_or("no routes")?,
        ))?;
        Ok(())
    });
    let translator = Tracked::new(|_: &String, model: &Reader, out: &mut SnapshotBuilder| {
        for name in ["old", "new"] {
            out.add(&build::route_configuration(name, []))?;
        }
        model
            .keys(LISTENERS, "")
            .for_each(|key| model.include(TENANT, key));
        Ok(())
    });
    let plane = ControlPlane::builder(NodeId::default(), translator).start();
    plane.publisher().serve_group(&"edge".to_owned());
    let keys = ["127.0.0.2:8000", "127.0.0.3:8000"];
    for routes in [["old", "old"], ["", "new"]] {
        let edit = plane.edit(|model| model.replace(LISTENERS, keys.into_iter().zip(routes)));
        edit.await.unwrap();
    }
    let [failed, changed] = keys.map(|key| plane.part_status(TENANT, key));
    assert!(failed.error.is_some());
    assert_eq!(changed.withheld, None);
}

#[tokio::test]
async fn parts_can_add_an_equal_resource_but_not_different_ones() {
    const PORTS: Table<u16> = Table::new("ports");
    const TENANT: Part = Part::new("tenant", |key, model, out| {
        let address = super::bed::address(*model.get(PORTS, key).ok_or("no port")?);
        out.add(&build::assignment("shared", [address]))?;
        Ok(())
    });
    let translator = Tracked::new(|_: &u8, model: &Reader, _: &mut SnapshotBuilder| {
        model
            .keys(PORTS, "")
            .for_each(|key| model.include(TENANT, key));
        Ok(())
    });
    let one_group = portolan::core::node_hash::from_fn(|_, _| Ok(0_u8));
    let plane = ControlPlane::builder(one_group, translator).start();
    plane.publisher().serve_group(&0);
    for (ports, published, failures) in [
        (&[("x", 10), ("y", 10)][..], 10, 0),
        (&[("x", 11), ("y", 10)], 10, 2),
        (&[("x", 11), ("y", 11), ("z", 12)], 10, 3),
        (&[("z", 12)], 12, 0),
        (&[("y", 13), ("z", 13)], 13, 0),
        (&[("y", 13)], 13, 0),
    ] {
        let reports = plane.edit(|model| model.replace(PORTS, ports.iter().copied()));
        assert_eq!(
            reports.await.unwrap().get(&0).unwrap().failed_parts.len(),
            failures
        );
        let expected = build::assignment("shared", [super::bed::address(published)]);
        let snapshot = plane.snapshots().get(&0).unwrap();
        let found = snapshot
            .lookup(&well_known::ENDPOINT, "shared")
            .present()
            .unwrap();
        assert!(
            found.same_content(&expected.to_resource().build().unwrap()),
            "{ports:?}"
        );
    }
}
