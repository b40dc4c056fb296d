use std::sync::Mutex;

use portolan_core::internal::{Origin, Origins, SnapshotKind, ViewKey, lock};
use portolan_core::{DeliverySink, NodeId, Settlement, SubscriptionChange, TurnEnd, ViewId};

use super::*;
use crate::{SnapshotCache, SnapshotCacheWriter};

/// A snapshot cache with the settlements that its sink has received.
struct Part {
    writer: SnapshotCacheWriter<String>,
    sink: Arc<Settlements>,
}

#[derive(Debug, Default)]
struct Settlements(Mutex<Vec<(u64, bool)>>);

impl DeliverySink<String> for Settlements {
    fn settled(&self, _: &String, _: ViewId, settlement: Settlement) {
        let generation = settlement.generation().get();
        lock(&self.0).push((generation, settlement.is_rejecting()));
    }
}

impl Part {
    fn new() -> (Self, Arc<dyn Source>) {
        let sink = Arc::new(Settlements::default());
        let cache = SnapshotCache::new(NodeId::default());
        let cache = cache.with_delivery_sink(Arc::<Settlements>::clone(&sink));
        let (writer, reader) = cache.split();
        (Self { writer, sink }, Arc::new(reader))
    }

    fn publish(&self, snapshot: Snapshot) {
        let _ = self.writer.set(&"n".to_owned(), snapshot);
    }

    /// Each generation since the last call, and whether the client rejected a resource.
    fn settlements(&self) -> Vec<(u64, bool)> {
        std::mem::take(&mut lock(&self.sink.0))
    }
}

/// One part for endpoints, one for all other types, and the view of a stream.
fn two_caches() -> (Part, Part, Box<dyn View>) {
    let mut mux = MuxCache::builder();
    let (ends, source) = Part::new();
    let part = mux.part("endpoints", source);
    mux.route(ENDPOINT, [part]);
    let (others, source) = Part::new();
    let part = mux.part("others", source);
    mux.otherwise([part]);
    (ends, others, open(&mux.build(), "n"))
}

/// Ends a turn in which the client has answered all of the newest publication.
fn settle(view: &dyn View, nacked: &[TypeUrl]) {
    let publication = load(view);
    let snapshot = publication.snapshot();
    let mut end = TurnEnd::new(snapshot, snapshot, Some(nacked));
    end.progress.origins = Origins::of(&publication).as_slice();
    end.progress.is_settled = true;
    view.turn_ended(&end);
}

#[test]
fn subscriptions_are_passed_to_the_parts_of_the_type() {
    let ([a, b], mux) = union();
    let mut view = open(&mux, "n");
    for url in [CLUSTER, ENDPOINT] {
        let subscribed = ["a".into()];
        view.subscription_changed(&SubscriptionChange::new(&url, &subscribed, &[], false));
    }
    assert_eq!(a.events(), [r#"subscribes ["a"]"#; 2]);
    assert_eq!(b.events(), [r#"subscribes ["a"]"#]);
}

#[test]
fn each_part_receives_a_settlement_once_with_its_own_generation() {
    let (ends, others, view) = two_caches();
    ends.publish(endpoints(&[]));
    others.publish(clusters(&[]));
    others.publish(clusters(&["a"]));
    settle(&*view, &[]);
    assert_eq!(ends.settlements(), [(1, false)]);
    assert_eq!(others.settlements(), [(2, false)]);
    others.publish(clusters(&["b"]));
    settle(&*view, &[]);
    assert_eq!(ends.settlements(), [], "this part has already settled");
    assert_eq!(others.settlements(), [(3, false)]);
}

#[test]
fn a_nack_is_only_reported_to_the_parts_of_its_type() {
    let (ends, others, view) = two_caches();
    ends.publish(endpoints(&[]));
    others.publish(clusters(&["a"]));
    settle(&*view, &[CLUSTER]);
    assert_eq!(ends.settlements(), [(1, false)]);
    assert_eq!(others.settlements(), [(1, true)]);
    others.publish(clusters(&["b"]));
    settle(&*view, &[]);
    assert_eq!(others.settlements(), [(2, false)]);
}

#[test]
fn a_part_without_a_publication_receives_no_settlement() {
    let (ends, others, view) = two_caches();
    others.publish(clusters(&["a"]));
    settle(&*view, &[]);
    assert_eq!(ends.settlements(), []);
    assert_eq!(others.settlements(), [(1, false)]);
}

#[test]
fn a_new_kind_of_the_same_snapshot_reaches_the_session() {
    let (_, others, mux) = by_type();
    others.publish(clusters(&["a"]));
    let view = open(&mux, "n");
    let generation = load(&*view).generation();
    let key = ViewKey::unique();
    for kind in [SnapshotKind::Substitute, SnapshotKind::Model] {
        others.set_origin(Origin {
            view: key,
            generation,
            kind,
            has_sinks: true,
            foreign_types: None,
        });
        let publication = load(&*view);
        assert_eq!(publication.generation(), generation);
        let origin = Origins::of(&publication).get(key).unwrap();
        assert_eq!(origin.kind, kind);
        assert!(origin.is_foreign(&ENDPOINT) && !origin.is_foreign(&CLUSTER));
    }
}

#[test]
fn a_type_is_foreign_if_any_mux_on_its_way_leaves_it_to_other_parts() {
    use portolan_core::well_known::{LISTENER, ROUTE};

    let nest = |source: Arc<dyn Source>, routed: [TypeUrl; 2]| {
        let mut mux = MuxCache::builder();
        let part = mux.part("routed", source);
        for url in routed {
            mux.route(url, [part]);
        }
        let part = mux.part("others", Arc::new(Own::default()));
        mux.otherwise([part]);
        mux.build()
    };
    let foreign = |mux: &MuxCache| {
        let publication = load(&*open(mux, "n"));
        let origin = &Origins::of(&publication).as_slice()[0];
        [CLUSTER, ENDPOINT, LISTENER, ROUTE].map(|url| origin.is_foreign(&url))
    };
    let (part, source) = Part::new();
    part.publish(clusters(&["a"]));
    let inner = nest(source, [CLUSTER, ENDPOINT]);
    assert_eq!(foreign(&inner), [false, false, true, true]);
    let outer = nest(Arc::new(inner), [CLUSTER, LISTENER]);
    assert_eq!(foreign(&outer), [false, true, true, true]);
}
