//! Which functions run, and for which groups.

use std::assert_matches;
use std::sync::{Mutex, mpsc};
use std::time::Duration;

use portolan::prelude::*;
use portolan::testing::Translation;
use portolan::tracked::{Part, Reader, Table, Tables, Tracked};
use portolan::translator::{DebounceConfig, Outcome};
use tokio::time::Instant;

use super::bed::{ATTACHED, Bed, GROUPS, ROUTES, SERVICE, SITES, SLICES, model};

#[tokio::test]
async fn a_part_runs_once_for_all_groups_and_they_share_its_resources() {
    let bed = Bed::start(|builder| builder.with_concurrency(1)).await;
    let calls = bed.calls();
    assert!(calls.windows(2).all(|pair| pair[0] != pair[1]), "{calls:?}");
    assert_eq!(calls.len(), 12);
    bed.edit(|model| model.insert(GROUPS, "b", vec!["shop".into()]))
        .await;
    assert_eq!(bed.calls(), ["group b"]);
    let clusters = |group| {
        bed.snapshot(group)
            .unwrap()
            .set(&well_known::CLUSTER)
            .unwrap()
            .id()
    };
    assert_eq!(clusters("a"), clusters("b"));
    assert_eq!(bed.plane.part_status(SERVICE, "inbox").groups, 0);
}

#[tokio::test]
async fn plain_translators_share_equal_sets_between_groups() {
    let translate = |_: &(), _: &String, out: &mut SnapshotBuilder| {
        out.add(&build::eds_cluster("web")).map(drop)
    };
    let plane = ControlPlane::builder(NodeId::default(), translate).start();
    let groups = ["a", "b"].map(str::to_owned);
    groups
        .iter()
        .for_each(|group| plane.publisher().serve_group(group));
    plane.publish(()).await.unwrap();
    let [a, b] = groups.map(|group| {
        plane
            .snapshots()
            .get(&group)
            .unwrap()
            .set(&well_known::CLUSTER)
            .unwrap()
            .id()
    });
    assert_eq!(a, b);
}

#[tokio::test]
async fn an_edit_runs_only_its_readers_and_touches_only_their_groups() {
    let bed = Bed::start(|builder| builder).await;
    bed.calls();
    type Case = (
        fn(&mut Tables),
        &'static [&'static str],
        &'static [&'static str],
    );
    let cases: [Case; 7] = [
        (
            |m| m.insert(SLICES, "inbox/0", 9001),
            &["service inbox"],
            &["b"],
        ),
        (
            |m| m.insert(SLICES, "inbox/1", 9002),
            &["service inbox"],
            &["b"],
        ),
        (|m| m.insert(SLICES, "inboxes/0", 9002), &[], &[]),
        (
            |m| m.insert(SITES, "mail", 8002),
            &["listener mail"],
            &["b"],
        ),
        (|m| m.insert(SITES, "mail", 8002), &[], &[]),
        (
            |m| m.insert(ROUTES, "inbox", "cart".into()),
            &["hosts mail", "route inbox"],
            &["b"],
        ),
        (
            |m| m.insert(ATTACHED, "shop/cart", true),
            &["hosts shop"],
            &["a", "b"],
        ),
    ];
    for (edit, calls, groups) in cases {
        let reports = bed.edit(edit).await;
        assert_eq!(bed.calls(), calls);
        assert_eq!(
            Vec::from_iter(reports.iter().map(|(group, _)| group)),
            groups
        );
    }
}

#[tokio::test]
async fn a_whole_new_model_is_compared_by_value() {
    let bed = Bed::start(|builder| builder).await;
    bed.calls();
    let mut next = model();
    next.insert(SLICES, "inbox/0", 9001);
    bed.plane.publish(next).await.unwrap();
    assert_eq!(bed.calls(), ["service inbox"]);
}

#[tokio::test(start_paused = true)]
async fn only_a_change_of_endpoints_takes_the_short_debounce() {
    let trailing = DebounceConfig::default().with_leading_edge(false);
    let bed = Bed::start(|builder| builder.with_debounce(trailing)).await;
    let start = Instant::now();
    bed.edit(|model| model.insert(SLICES, "cart/0", 9001)).await;
    assert_eq!(start.elapsed(), Duration::from_millis(10));
    bed.edit(|model| model.insert(SITES, "shop", 8005)).await;
    assert_eq!(start.elapsed(), Duration::from_millis(110));
}

#[tokio::test]
async fn an_edit_can_allow_a_mass_deletion() {
    let bed = Bed::start(|builder| builder).await;
    let empty = |model: &mut Tables| model.insert(GROUPS, "a", Vec::new());
    assert!(bed.plane.edit(empty).await.is_err());
    let withheld = bed.plane.part_status(SERVICE, "cart").withheld;
    assert_eq!(withheld, None, "the part itself has not changed");
    let allowed = Change::config().allow_mass_deletion();
    bed.plane.publisher().queue_edit(allowed, |_| {}).unwrap();
    bed.plane.publisher().flush().await.unwrap();
    assert!(bed.snapshot("a").unwrap().is_empty());
}

const PORTS: Table<u16> = Table::new("ports");

#[tokio::test]
async fn an_edit_during_the_first_run_of_a_function_is_not_lost_and_other_groups_go_on() {
    let (release, released) = mpsc::channel::<()>();
    let (has_read, mut reads) = tokio::sync::mpsc::unbounded_channel();
    let released = Mutex::new(released);
    let translator = Tracked::new(
        move |group: &String, model: &Reader, out: &mut SnapshotBuilder| {
            let port = model.get(PORTS, "web").ok_or("no port")?;
            if group == "slow" {
                has_read.send(())?;
                // Returns when the sender is dropped.
                let _ = released.lock().unwrap().recv();
            }
            out.add(&build::strict_dns_cluster(
                port.to_string(),
                "localhost",
                80,
            ))?;
            Ok(())
        },
    );
    let plane = ControlPlane::builder(NodeId::default(), translator).start();
    let set_port = |port| {
        plane
            .publisher()
            .queue_edit(Change::config(), |model| model.insert(PORTS, "web", port))
    };
    let has_new_port = |group: &str| {
        let snapshot = plane.snapshots().get(&group.to_owned());
        snapshot.is_some_and(|snapshot| {
            snapshot
                .lookup(&well_known::CLUSTER, "2")
                .present()
                .is_some()
        })
    };
    for group in ["slow", "fast"] {
        plane.publisher().serve_group(&group.to_owned());
    }
    set_port(1).unwrap();
    reads.recv().await.unwrap();
    set_port(2).unwrap();
    let deadline = Instant::now() + Duration::from_mins(1);
    while !has_new_port("fast") {
        assert!(Instant::now() < deadline);
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
    drop(release);
    plane.publisher().flush().await.unwrap();
    assert!(has_new_port("slow"));
}

const NEXT: Table<String> = Table::new("next");
const DEPTH: Part<usize> = Part::new("depth", |key, model, _| {
    let below = model
        .get(NEXT, key)
        .map(|next| model.include_value(DEPTH, next).unwrap_or(0));
    Ok(below.map_or(0, |below| below + 1))
});

#[tokio::test]
async fn parts_that_need_each_others_values_fail_until_the_cycle_ends() {
    let translator = Tracked::new(
        |group: &String, model: &Reader, out: &mut SnapshotBuilder| {
            out.add(&build::eds_cluster(
                model.include_value(DEPTH, group)?.to_string(),
            ))?;
            Ok(())
        },
    );
    let plane = ControlPlane::builder(NodeId::default(), translator).start();
    let groups = ["a", "b"].map(str::to_owned);
    groups
        .iter()
        .for_each(|group| plane.publisher().serve_group(group));
    let cycle = plane.edit(|model| model.replace(NEXT, [("a", "b".into()), ("b", "a".into())]));
    let error = cycle.await.unwrap_err().to_string();
    assert_eq!(
        error.matches("it needs its own value").count(),
        2,
        "{error}"
    );
    let reports = plane.edit(|model| model.remove(NEXT, "a")).await.unwrap();
    for (group, depth) in groups.iter().zip(["0", "1"]) {
        let report = reports.get(group).unwrap();
        assert_matches!(report.outcome, Outcome::Published { .. });
        assert_eq!(report.diff[0].added().first()[0].as_str(), depth);
    }
}

#[test]
fn endless_nesting_is_an_error_and_not_a_stack_overflow() {
    const ENDLESS: Part = Part::new("endless", |key, model, _| {
        Ok(model.include_value(ENDLESS, &format!("{key}."))?)
    });
    let translator = Tracked::new(|_: &u8, model: &Reader, _: &mut SnapshotBuilder| {
        Ok(model.include_value(ENDLESS, "")?)
    });
    let error = Translation::new(&translator, &Tables::new(), &0).unwrap_err();
    assert!(
        error
            .to_string()
            .ends_with("values are nested more than 64 deep"),
        "{error}"
    );
}

#[tokio::test]
async fn only_the_function_of_the_group_sets_labels() {
    const LABELLED: Part = Part::new("labelled", |_, _, out| {
        out.set_label(well_known::CLUSTER, "v1");
        Ok(())
    });
    let translator = Tracked::new(|_: &String, model: &Reader, out: &mut SnapshotBuilder| {
        model.include(LABELLED, "");
        if let Some(port) = model.get(PORTS, "web") {
            out.set_label(well_known::CLUSTER, port.to_string());
        }
        Ok(())
    });
    let (plane, group) = (
        ControlPlane::builder(NodeId::default(), translator).start(),
        "a".to_owned(),
    );
    plane.publisher().serve_group(&group);
    for port in [Some(1), Some(2), None] {
        plane
            .edit(|model| model.replace(PORTS, port.map(|port| ("web", port))))
            .await
            .unwrap();
        let label = plane
            .snapshots()
            .get(&group)
            .unwrap()
            .label(&well_known::CLUSTER)
            .map(ToString::to_string);
        assert_eq!(label, port.map(|port| port.to_string()));
    }
    let error = plane.part_status(LABELLED, "").error.unwrap();
    assert!(
        error
            .message()
            .starts_with("only the function of the group")
    );
}
