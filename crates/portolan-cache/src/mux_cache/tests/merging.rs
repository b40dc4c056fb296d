use std::assert_matches;
use std::time::Duration;

use portolan_core::{Lookup, Name, ResourceFailure};

use super::*;

#[test]
fn the_first_part_with_a_name_takes_precedence() {
    let ([a, b, c], mux) = union();
    a.publish(endpoints(&[("x", "a"), ("y", "a")]));
    b.publish(endpoints(&[("y", "b"), ("z", "b")]));
    c.publish(endpoints(&[("z", "c"), ("x", "c")]));
    let view = open(&mux, "n");
    let whole = [("x", "a"), ("y", "a"), ("z", "b")];
    assert_eq!(seen(&*view), pairs(&whole));
    a.publish(endpoints(&[("x", "a")]));
    assert_eq!(seen(&*view), pairs(&[("x", "a"), ("y", "b"), ("z", "b")]));
    a.publish(endpoints(&[]));
    b.publish(endpoints(&[]));
    assert_eq!(seen(&*view), pairs(&[("x", "c"), ("z", "c")]));
}

#[test]
fn streams_share_a_merged_set_regardless_of_their_history() {
    let ([a, b], mux) = union();
    a.publish(endpoints(&[("a", "1")]));
    b.publish(endpoints(&[("b", "1")]));
    let follows = open(&mux, "n");
    let skips = open(&mux, "n");
    let first = set(&*follows, &ENDPOINT);
    assert_eq!(set(&*skips, &ENDPOINT).id(), first.id());
    a.publish(endpoints(&[("a", "2")]));
    assert_ne!(set(&*follows, &ENDPOINT).id(), first.id());
    b.publish(endpoints(&[("b", "2")]));
    let third = set(&*follows, &ENDPOINT);
    assert_eq!(set(&*skips, &ENDPOINT).id(), third.id());
    assert_eq!(set(&*open(&mux, "new"), &ENDPOINT).id(), third.id());
}

#[test]
fn a_merged_set_is_kept_for_the_next_stream() {
    let ([a, b], mux) = union();
    a.publish(endpoints(&[("a", "1")]));
    b.publish(endpoints(&[("b", "1")]));
    let first = set(&*open(&mux, "n"), &ENDPOINT);
    assert_eq!(set(&*open(&mux, "n"), &ENDPOINT).id(), first.id());
}

#[test]
fn an_update_of_a_merged_set_contains_only_the_changes() {
    let ([a, b], mux) = union();
    let many: Vec<_> = (0..1_000).map(|n| n.to_string()).collect();
    let many: Vec<_> = many.iter().map(|name| (name.as_str(), "1")).collect();
    let all = endpoints(&many);
    a.publish(endpoints(&[("a", "1"), ("b", "1")]));
    b.publish(all.clone());
    let view = open(&mux, "n");
    let first = set(&*view, &ENDPOINT);
    a.publish(endpoints(&[("b", "1"), ("5", "2")]));
    let mut edit = all.edit();
    edit.upsert(resource(&ENDPOINT, "7", "2")).unwrap();
    b.publish(edit.build());
    let second = set(&*view, &ENDPOINT);
    let diff = second.diff_from(&first);
    let upserts: Vec<_> = diff.upserts().iter().map(|r| r.name().as_str()).collect();
    assert_eq!(upserts, ["5", "7"]);
    assert_eq!(*diff.removals(), [Name::from("a")]);
}

#[test]
fn the_version_of_a_merged_set_depends_only_on_its_content() {
    let ([a, b], mux) = union();
    a.publish(endpoints(&[("a", "1"), ("b", "1")]));
    b.publish(endpoints(&[("b", "2"), ("c", "1")]));
    let merged = set(&*open(&mux, "n"), &ENDPOINT);
    let plain = endpoints(&[("a", "1"), ("b", "1"), ("c", "1")]);
    let plain = plain.set(&ENDPOINT).unwrap();
    assert_eq!(merged.version(), plain.version());
}

#[test]
fn a_changed_ttl_is_passed_on() {
    let ([a, b], mux) = union();
    let timed = |seconds| {
        let mut timed = Snapshot::builder();
        let ttl = Duration::from_secs(seconds);
        timed
            .insert(resource(&ENDPOINT, "a", "1").ttl(ttl))
            .unwrap();
        timed.build()
    };
    a.publish(timed(30));
    b.publish(endpoints(&[("b", "1")]));
    let view = open(&mux, "n");
    let first = set(&*view, &ENDPOINT);
    a.publish(timed(60));
    let second = set(&*view, &ENDPOINT);
    let ttl = second.get("a").and_then(Resource::ttl);
    assert_eq!(ttl, Some(Duration::from_mins(1)));
    assert_eq!(second.diff_from(&first).retimed().len(), 1);
}

#[test]
fn an_error_has_the_same_precedence_as_a_resource() {
    let ([a, b], mux) = union();
    let mut failed = Snapshot::builder();
    let failure = ResourceFailure::unavailable("not now");
    failed
        .upsert_failure(ENDPOINT, "a", failure.clone())
        .unwrap();
    failed.upsert_failure(ENDPOINT, "b", failure).unwrap();
    a.publish(endpoints(&[("a", "1")]));
    b.publish(failed.build());
    let view = open(&mux, "n");
    let publication = load(&*view);
    let found = ["a", "b"].map(|name| publication.snapshot().lookup(&ENDPOINT, name));
    assert_matches!(found, [Lookup::Present(_), Lookup::Error(_)]);
    a.publish(endpoints(&[]));
    let publication = load(&*view);
    let found = publication.snapshot().lookup(&ENDPOINT, "a");
    assert_matches!(found, Lookup::Error(_));
}

#[test]
fn a_pending_name_in_a_part_is_not_reported_as_missing() {
    let ([a, b], mux) = union();
    a.publish(endpoints(&[("a", "1")]));
    b.publish(endpoints(&[]));
    let view = open(&mux, "n");
    let is_pending = |view: &dyn View| {
        let publication = load(view);
        let found = publication.snapshot().lookup(&ENDPOINT, "b");
        matches!(found, Lookup::Pending)
    };
    assert!(!is_pending(&*view));
    let mut waits = Snapshot::builder();
    waits.upsert_pending(ENDPOINT, "b").unwrap();
    b.publish(waits.build());
    assert!(is_pending(&*view));
    assert!(is_pending(&*open(&mux, "new")));
    b.publish(endpoints(&[]));
    assert!(!is_pending(&*view));
}
