//! Parts that only include each other.

use portolan::prelude::*;
use portolan::tracked::{Part, Reader, Table, Tables, Tracked};

/// The parts that each part includes, one letter for each.
const INCLUDES: Table<&str> = Table::new("includes");
const FAILS: &str = "!";

/// Adds the cluster with its key.
const LINK: Part = Part::new("link", |key, model, out| {
    let includes = model.get(INCLUDES, key).copied().unwrap_or_default();
    if includes == FAILS {
        return Err("invalid".into());
    }
    for letter in includes.chars() {
        model.include(LINK, &letter.to_string());
    }
    out.add(&build::eds_cluster(key))?;
    Ok(())
});

/// Each group includes the part with its name.
fn start() -> ControlPlane<Tables, String> {
    let translator = Tracked::new(|group: &String, model: &Reader, _: &mut SnapshotBuilder| {
        model.include(LINK, group);
        Ok(())
    });
    ControlPlane::builder(NodeId::default(), translator)
        .with_publish_loop(|builder| builder.with_mass_deletion_guard(None))
        .start()
}

fn clusters(plane: &ControlPlane<Tables, String>, group: &str) -> Vec<String> {
    let snapshot = plane.snapshots().get(&group.to_owned()).unwrap();
    let clusters = snapshot.set(&well_known::CLUSTER).unwrap().iter();
    let mut names = Vec::from_iter(clusters.map(|cluster| cluster.name().to_string()));
    names.sort();
    names
}

#[tokio::test(start_paused = true)]
async fn a_part_that_leaves_the_group_with_its_cycle_includes_no_further_part() {
    let plane = start();
    plane.publisher().serve_group(&"a".to_owned());
    let cycle = plane.edit(|model| model.replace(INCLUDES, [("a", "b"), ("b", "a")]));
    cycle.await.unwrap();
    assert_eq!(clusters(&plane, "a"), ["a", "b"]);
    for (part, includes) in [("a", FAILS), ("a", ""), ("b", "c"), ("b", "d")] {
        let edit = plane.edit(|model| model.insert(INCLUDES, part, includes));
        edit.await.unwrap();
    }
    assert_eq!(clusters(&plane, "a"), ["a"]);
}

#[tokio::test(start_paused = true)]
async fn ending_a_cycle_with_a_failed_part_removes_the_part_that_is_no_longer_included() {
    for failing in ["a", "b"] {
        let plane = start();
        plane.publisher().serve_group(&"a".to_owned());
        let cycle = plane.edit(|model| model.replace(INCLUDES, [("a", "b"), ("b", "a")]));
        cycle.await.unwrap();
        let failure = plane.edit(|model| model.insert(INCLUDES, failing, FAILS));
        failure.await.unwrap();
        assert_eq!(clusters(&plane, "a"), ["a", "b"], "{failing} fails");
        let end = plane.edit(|model| model.insert(INCLUDES, "a", ""));
        end.await.unwrap();
        assert_eq!(clusters(&plane, "a"), ["a"], "{failing} has failed");
    }
}

#[tokio::test(start_paused = true)]
async fn a_new_group_gets_no_last_good_resources_of_a_failed_part_that_included_others() {
    let plane = start();
    plane.publisher().serve_group(&"a".to_owned());
    let includes = [("a", "cd"), ("b", "cd"), ("c", "e")];
    let first_model = plane.edit(|model| model.replace(INCLUDES, includes));
    first_model.await.unwrap();
    let failures = plane.edit(|model| {
        model.insert(INCLUDES, "c", FAILS);
        model.insert(INCLUDES, "d", FAILS);
    });
    failures.await.unwrap();
    plane.publisher().serve_group(&"b".to_owned());
    plane.publisher().flush().await.unwrap();
    assert_eq!(clusters(&plane, "a"), ["a", "c", "d", "e"]);
    assert_eq!(clusters(&plane, "b"), ["b", "d"]);
}
