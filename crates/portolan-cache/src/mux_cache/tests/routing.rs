use std::assert_matches;

use portolan_core::well_known::{LISTENER, ROUTE, SECRET};
use portolan_core::{Lookup, StreamErrorKind};

use super::*;

#[test]
fn each_type_comes_from_its_part() {
    let (ends, others, mux) = by_type();
    ends.publish(snapshot(&[(ENDPOINT, "a", "1"), (CLUSTER, "stray", "1")]));
    others.publish(snapshot(&[(CLUSTER, "a", "1"), (ENDPOINT, "stray", "1")]));
    let view = open(&mux, "n");
    assert_eq!(seen(&*view), pairs(&[("a", "1")]));
    assert_eq!(contents(&set(&*view, &CLUSTER)), pairs(&[("a", "1")]));
    assert!(set(&*view, &LISTENER).is_empty());
}

#[test]
fn the_sets_of_a_part_are_shared_without_a_copy() {
    let (ends, others, mux) = by_type();
    let (mine, theirs) = (endpoints(&[("a", "1")]), clusters(&["a"]));
    ends.publish(mine.clone());
    others.publish(theirs.clone());
    let view = open(&mux, "n");
    let id = |set: Option<&ResourceSet>| set.map(ResourceSet::id);
    let publication = load(&*view);
    let whole = publication.snapshot();
    assert_eq!(id(whole.set(&ENDPOINT)), id(mine.set(&ENDPOINT)));
    assert_eq!(id(whole.set(&CLUSTER)), id(theirs.set(&CLUSTER)));
    let other = load(&*open(&mux, "n"));
    assert_eq!(
        other.snapshot().id(),
        whole.id(),
        "both streams share one snapshot"
    );
}

#[test]
fn the_types_of_a_part_without_a_publication_are_pending() {
    let (ends, others, mux) = by_type();
    let view = open(&mux, "n");
    assert!(view.load().is_none(), "no part has a publication");
    ends.publish(endpoints(&[]));
    let publication = load(&*view);
    let snapshot = publication.snapshot();
    assert_matches!(snapshot.lookup(&ENDPOINT, "a"), Lookup::Absent);
    assert_matches!(snapshot.lookup(&CLUSTER, "a"), Lookup::Pending);
    others.publish(clusters(&[]));
    assert!(set(&*view, &CLUSTER).is_empty());
    ends.clear();
    let publication = load(&*view);
    let snapshot = publication.snapshot();
    assert_matches!(snapshot.lookup(&ENDPOINT, "a"), Lookup::Pending);
    assert_matches!(snapshot.lookup(&CLUSTER, "a"), Lookup::Absent);
    let last = publication.generation();
    others.clear();
    assert!(view.load().is_none());
    others.publish(clusters(&["a"]));
    assert_eq!(
        load(&*view).generation(),
        last.next(),
        "generations continue"
    );
}

#[test]
fn a_union_is_served_when_all_its_parts_contain_the_type() {
    let ([a, b], mux) = union();
    let view = open(&mux, "n");
    a.publish(endpoints(&[("a", "1")]));
    let is_served = || load(&*view).snapshot().set(&ENDPOINT).is_some();
    assert!(!is_served());
    let mut partial = Snapshot::builder();
    partial.cover_only([LISTENER]);
    b.publish(partial.build());
    assert!(!is_served(), "one part contains only other types");
    b.publish(endpoints(&[("b", "1")]));
    assert_eq!(seen(&*view), pairs(&[("a", "1"), ("b", "1")]));
    a.clear();
    assert!(!is_served());
}

#[test]
fn a_union_of_all_types_contains_the_types_that_all_parts_contain() {
    let parts = [Own::default(), Own::default()];
    let mut mux = MuxCache::builder();
    let ids = parts.clone().map(|part| mux.part("", Arc::new(part)));
    mux.otherwise(ids).route(SECRET, []);
    let mux = mux.build();
    parts[0].publish(clusters(&["a"]));
    let view = open(&mux, "n");
    assert!(load(&*view).snapshot().set(&CLUSTER).is_none());
    let mut partial = Snapshot::builder();
    partial.cover_only([CLUSTER, ENDPOINT, SECRET]);
    partial.insert(resource(&ENDPOINT, "b", "1")).unwrap();
    parts[1].publish(partial.build());
    assert_eq!(contents(&set(&*view, &CLUSTER)), pairs(&[("a", "1")]));
    assert_eq!(seen(&*view), pairs(&[("b", "1")]));
    let publication = load(&*view);
    for url in [LISTENER, SECRET, "another".into()] {
        assert!(publication.snapshot().set(&url).is_none(), "{url}");
    }
}

#[test]
fn the_part_can_depend_on_the_node() {
    let parts = [Own::default(), Own::default()];
    let mut mux = MuxCache::builder();
    let [blue, green] = parts.clone().map(|part| mux.part("", Arc::new(part)));
    mux.route_by([ROUTE, ENDPOINT], move |node, _, url| {
        match (node.id(), *url == ENDPOINT) {
            ("none", _) => None,
            ("blue", _) | (_, true) => Some(blue),
            _ => Some(green),
        }
    });
    let mux = mux.build();
    let tables = |body| snapshot(&[(ROUTE, "a", body), (ENDPOINT, "a", body)]);
    parts[0].publish(tables("blue"));
    parts[1].publish(tables("green"));
    let blue = open(&mux, "blue");
    assert_eq!([0, 1].map(|part: usize| parts[part].views()), [1, 0]);
    assert_eq!(contents(&set(&*blue, &ROUTE)), pairs(&[("a", "blue")]));
    let green = open(&mux, "green");
    assert_eq!(contents(&set(&*green, &ROUTE)), pairs(&[("a", "green")]));
    assert_eq!(seen(&*green), pairs(&[("a", "blue")]));
    assert!(load(&*green).snapshot().set(&CLUSTER).is_none());
    assert!(open(&mux, "none").load().is_none());
}

#[test]
fn the_last_route_applies_and_takes_precedence_over_a_choice_by_node() {
    let parts = [Own::default(), Own::default()];
    let mut mux = MuxCache::builder();
    let [a, b] = parts.clone().map(|part| mux.part("", Arc::new(part)));
    mux.route(ENDPOINT, [b]).route(ENDPOINT, [a, a]);
    mux.route_by([ENDPOINT, CLUSTER], move |_, _, _| Some(b));
    let mux = mux.build();
    parts[0].publish(endpoints(&[("a", "1")]));
    parts[1].publish(endpoints(&[("b", "1")]));
    assert_eq!(seen(&*open(&mux, "n")), pairs(&[("a", "1")]));
}

#[test]
fn an_error_of_one_part_ends_the_stream() {
    let (ends, others, mux) = by_type();
    others.refuse();
    let waker = Waker::noop().clone();
    let refused = mux.open(&Arc::new(Node::new("n")), &Peer::unknown(), waker);
    assert_eq!(refused.unwrap_err().kind(), StreamErrorKind::Denied);
    assert_eq!(ends.views(), 0, "the view of the other part is closed");
}

#[test]
fn snapshots_are_recognized_if_one_part_recognizes_them() {
    let (_, others, mux) = by_type();
    assert!(!open(&mux, "n").recognizes_snapshots());
    others.recognize_snapshots();
    assert!(open(&mux, "n").recognizes_snapshots());
}

#[test]
fn each_part_takes_and_gets_the_handover_of_a_stream() {
    let (endpoints, others, mux) = by_type();
    assert!(!open(&mux, "n").take_handover());
    endpoints.recognize_snapshots();
    let mut view = open(&mux, "n");
    assert!(view.take_handover());
    view.hand_over(true);
    let taken = "takes the handover";
    for part in [endpoints, others] {
        assert_eq!(part.events(), [taken, taken, "hands over true"]);
    }
}

#[test]
fn a_label_is_displayed_if_all_parts_have_it() {
    let ([a, b], mux) = union();
    let labelled = |name: &str, label: &str| {
        let mut labelled = endpoints(&[(name, "1")]).edit();
        labelled
            .set_label(ENDPOINT, label)
            .set_label(CLUSTER, label);
        labelled.build()
    };
    let view = open(&mux, "n");
    a.publish(labelled("a", "v1"));
    b.publish(labelled("b", "v1"));
    let first = load(&*view);
    assert_eq!(first.snapshot().version_info(&ENDPOINT), "v1");
    let mut again = labelled("b", "v1").edit();
    again.set_label(ENDPOINT, "v2");
    b.relabel(again.build());
    let second = load(&*view);
    assert!(second.snapshot().label(&ENDPOINT).is_none());
    assert_eq!(second.snapshot().version_info(&CLUSTER), "v1");
    assert_eq!(
        second.generation(),
        first.generation(),
        "a label does not create a publication"
    );
}

#[test]
fn a_publication_of_a_part_increases_the_generation_of_the_stream() {
    let (ends, others, mux) = by_type();
    let view = open(&mux, "n");
    ends.publish(endpoints(&[("a", "1")]));
    let first = load(&*view);
    assert_eq!(load(&*view).generation(), first.generation());
    others.publish(clusters(&["a"]));
    ends.publish(endpoints(&[("a", "1")]));
    let second = load(&*view);
    assert_eq!(second.generation(), first.generation().next());
    assert_eq!(second.type_generation(&ENDPOINT), first.generation());
    assert_eq!(second.type_generation(&CLUSTER), second.generation());
}

/// The source publishes to both parts between reading the first and the second one.
#[test]
fn all_parts_are_read_at_one_moment() {
    let (ends, others, mux) = by_type();
    ends.publish(endpoints(&[]));
    others.publish(clusters(&[]));
    let view = open(&mux, "n");
    let writers = (ends.clone(), others);
    ends.after_load(move || {
        writers.0.publish(endpoints(&[("a", "1")]));
        writers.1.publish(clusters(&["a"]));
    });
    assert_eq!(set(&*view, &CLUSTER).len(), 1);
    assert_eq!(seen(&*view), pairs(&[("a", "1")]));
    let once = load(&*view);
    assert_eq!(once.generation().get(), 1, "no partial change is visible");
}

#[test]
fn a_mux_can_be_a_part_of_another_mux() {
    let (ends, others, inner) = by_type();
    let own = Own::default();
    let mut mux = MuxCache::builder();
    let inner = mux.part("inner", Arc::new(inner));
    let first = mux.part("own", Arc::new(own.clone()));
    mux.otherwise([inner]).route(ENDPOINT, [first, inner]);
    let mux = mux.build();
    ends.publish(endpoints(&[("a", "1"), ("b", "1")]));
    others.publish(clusters(&["a"]));
    own.publish(endpoints(&[("b", "2")]));
    let view = open(&mux, "n");
    assert_eq!(seen(&*view), pairs(&[("a", "1"), ("b", "2")]));
    assert_eq!(set(&*view, &CLUSTER).len(), 1);
}
