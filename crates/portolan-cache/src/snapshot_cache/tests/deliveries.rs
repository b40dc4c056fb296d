use std::sync::Mutex;

use portolan_core::internal::{Origins, SnapshotKind};
use portolan_core::well_known::{CLUSTER, LISTENER};
use portolan_core::{DeliverySink, ReportedVersions, Settlement, TurnEnd, TypeUrl, ViewId};

use super::*;

/// A sink that records its events. It panics at a NACK.
#[derive(Debug, Default)]
struct Sink(Mutex<Vec<String>>);

impl Sink {
    fn note(&self, group: &str, view: ViewId, what: &str) {
        let line = format!("{group}/{} {what}", view.get());
        self.0.lock().unwrap().push(line);
    }

    fn events(&self) -> Vec<String> {
        std::mem::take(&mut self.0.lock().unwrap())
    }
}

impl DeliverySink<String> for Sink {
    fn opened(&self, group: &String, view: ViewId, node: &Node) {
        self.note(group, view, &format!("opened by {}", node.id()));
    }

    fn settled(&self, group: &String, view: ViewId, settlement: Settlement) {
        assert!(!settlement.is_rejecting(), "a panic in the sink");
        let generation = settlement.generation().get();
        self.note(group, view, &format!("settled on {generation}"));
    }

    fn resumed(&self, group: &String, view: ViewId) {
        self.note(group, view, "resumed");
    }

    fn closed(&self, group: &String, view: ViewId) {
        self.note(group, view, "closed");
    }
}

fn cache_with(sinks: &[Arc<Sink>]) -> (Writer, Reader) {
    let mut cache = SnapshotCache::new(NodeId::default());
    for sink in sinks {
        cache = cache.with_delivery_sink(Arc::<Sink>::clone(sink));
    }
    cache.split()
}

/// Ends a turn in which the client has answered all of the newest publication, or of a snapshot of this kind.
fn settle(view: &dyn View, kind: SnapshotKind, nacked: &[TypeUrl]) {
    let publication = view.load().unwrap();
    let mut origins = Origins::of(&publication).as_slice().to_vec();
    origins[0].kind = kind;
    let snapshot = publication.snapshot();
    let mut end = TurnEnd::new(snapshot, snapshot, Some(nacked));
    end.progress.origins = &origins;
    end.progress.is_settled = true;
    view.turn_ended(&end);
}

#[test]
fn a_sink_receives_all_events_of_a_view_in_order() {
    let sink = Arc::new(Sink::default());
    let (writer, reader) = cache_with(std::slice::from_ref(&sink));
    let stream = Stream::open(&reader, "a");
    let _ = writer.set(&key("a"), snapshot("1"));
    settle(&*stream.view, SnapshotKind::Model, &[]);
    settle(&*stream.view, SnapshotKind::Model, &[]);
    drop(stream);
    let expected = ["a/0 opened by a", "a/0 settled on 1", "a/0 closed"];
    assert_eq!(sink.events(), expected);
}

#[test]
fn a_settlement_counts_under_a_quarantine_but_not_on_a_substitute() {
    let sink = Arc::new(Sink::default());
    let (writer, reader) = cache_with(std::slice::from_ref(&sink));
    let stream = Stream::open(&reader, "a");
    let _ = writer.set(&key("a"), snapshot("1"));
    settle(&*stream.view, SnapshotKind::Substitute, &[]);
    assert_eq!(sink.events(), ["a/0 opened by a"]);
    settle(&*stream.view, SnapshotKind::Quarantined, &[]);
    assert_eq!(sink.events(), ["a/0 settled on 1"]);
}

#[test]
fn view_ids_are_unique_across_all_groups() {
    let sink = Arc::new(Sink::default());
    let (_, reader) = cache_with(std::slice::from_ref(&sink));
    let (a, b) = (Stream::open(&reader, "a"), Stream::open(&reader, "b"));
    drop((a, b));
    drop(Stream::open(&reader, "a"));
    let opened: Vec<_> = sink.events();
    assert_eq!(opened[0], "a/0 opened by a");
    assert_eq!(opened[1], "b/1 opened by b");
    assert_eq!(opened[4], "a/2 opened by a");
}

#[test]
fn a_panic_in_a_sink_does_not_affect_other_sinks_or_events() {
    let sinks: [Arc<Sink>; 2] = Default::default();
    let (writer, reader) = cache_with(&sinks);
    let stream = Stream::open(&reader, "a");
    let _ = writer.set(&key("a"), snapshot("1"));
    sinks.iter().for_each(|sink| drop(sink.events()));
    settle(&*stream.view, SnapshotKind::Model, &[CLUSTER]);
    settle(&*stream.view, SnapshotKind::Model, &[]);
    for sink in &sinks {
        assert_eq!(sink.events(), ["a/0 settled on 1"]);
    }
}

#[test]
fn only_a_version_in_the_first_request_of_a_type_resumes_a_stream() {
    for (second_type, expected) in [(CLUSTER, &[][..]), (LISTENER, &["a/0 resumed"])] {
        let sink = Arc::new(Sink::default());
        let (writer, reader) = cache_with(std::slice::from_ref(&sink));
        let _ = writer.set(&key("a"), snapshot("1"));
        let mut stream = Stream::open(&reader, "a");
        let view = &mut stream.view;
        view.request_received(CLUSTER.as_str(), ReportedVersions::OfSet(""));
        view.load().unwrap();
        view.request_received(second_type.as_str(), ReportedVersions::OfSet("1"));
        assert_eq!(sink.events()[1..], *expected);
    }
}
