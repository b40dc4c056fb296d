//! Each test stops one operation between its change of the state and its publication, and runs another one.

use std::assert_matches;

use portolan_core::NodeId;
use portolan_core::well_known::CLUSTER;

use super::*;
use crate::SnapshotCache;

/// A store with one stream in its only group.
struct Bed {
    store: OnDemandStore<String>,
    group: String,
}

impl Bed {
    fn new(fallback: Option<Snapshot>) -> Self {
        let (published, _) = SnapshotCache::new(NodeId::default()).split();
        let limits = OnDemandLimits::default();
        let store = OnDemandStore::new(published, [CLUSTER].into(), fallback, limits);
        let group = "x".to_owned();
        store.joined(&group);
        Self { store, group }
    }

    fn with_base(names: &[&str]) -> Self {
        Self::new(Some(base(names)))
    }

    fn subscribe(&self, name: &str) {
        let store = &self.store;
        store.subscription_changed(&self.group, &CLUSTER, &[&name.into()], &[]);
    }

    fn subscribe_without_publishing(&self, name: &str) -> Vec<(TypeUrl, Name)> {
        let requested = RequestedName::new(self.group.clone(), CLUSTER, name.into());
        self.store.state().names.subscribe(requested, false)
    }

    fn start_resolution(&self) -> Ticket {
        match self.store.next(Duration::ZERO) {
            Some(Step::Resolve(ticket, _)) => ticket,
            other => panic!("{other:?}"),
        }
    }

    fn resolve_as_missing(&self) {
        let result = (self.start_resolution(), Some(Resolution::absent()));
        self.store.settle([result], Duration::ZERO);
    }

    fn published(&self) -> Snapshot {
        self.store.published.get(&self.group).unwrap()
    }

    /// Publishes the result of `prepare`, and runs `overtake` after its first call.
    fn publish_overtaken(
        &self,
        prepare: impl Fn(Option<&Snapshot>) -> Option<SnapshotBuilder>,
        overtake: impl FnOnce(),
    ) {
        let mut overtake = Some(overtake);
        self.store.published.derive(&self.group, |held| {
            let prepared = prepare(held);
            if let Some(overtake) = overtake.take() {
                overtake();
            }
            prepared.map(SnapshotBuilder::build)
        });
    }
}

fn base(names: &[&str]) -> Snapshot {
    let mut base = Snapshot::builder();
    for name in names {
        base.insert(Resource::builder(CLUSTER, *name, &b"base"[..]))
            .unwrap();
    }
    base.build()
}

#[test]
fn a_name_does_not_remain_pending_if_it_was_resolved_as_missing_before_its_publication() {
    let bed = Bed::with_base(&[]);
    let keys = bed.subscribe_without_publishing("od");
    bed.publish_overtaken(
        |held| bed.store.edited(&bed.group, held?, &keys),
        || bed.resolve_as_missing(),
    );
    assert!(
        bed.published()
            .set(&CLUSTER)
            .and_then(|set| set.held("od"))
            .is_none()
    );
}

#[test]
fn c235_a_name_is_pending_for_its_second_subscriber_before_the_first_one_published_it() {
    let bed = Bed::with_base(&[]);
    bed.subscribe_without_publishing("od");
    bed.subscribe("od");
    let published = bed.published();
    assert_matches!(published.lookup(&CLUSTER, "od"), Lookup::Pending);
}

#[test]
fn c235_a_name_in_an_unpublished_base_is_not_missing_for_its_subscriber() {
    let bed = Bed::with_base(&[]);
    bed.store.replace_base(&bed.group, Some(base(&["new"])));
    bed.subscribe("new");
    assert!(bed.published().same_content(&base(&["new"])));
}

#[test]
fn c235_an_alias_is_not_missing_before_its_result_is_published() {
    let bed = Bed::with_base(&[]);
    let keys = bed.subscribe_without_publishing("alias");
    let ticket = bed.start_resolution();
    let found = Resource::builder(CLUSTER, "od", &b"1"[..]).alias("alias");
    let found = Resolution::found(found.build().unwrap());
    bed.store.state().names.answer(ticket, found);
    bed.store.publish(&bed.group, &keys);
    assert!(has(Some(&bed.published()), &CLUSTER, &"alias".into()));
}

#[test]
fn a_result_for_a_new_base_is_not_published_with_the_former_base() {
    let bed = Bed::with_base(&["moved", "old"]);
    bed.subscribe("moved");
    bed.store.replace_base(&bed.group, Some(base(&["new"])));
    bed.resolve_as_missing();
    assert!(bed.published().same_content(&base(&["new"])));
    assert!(bed.store.state().rebased.is_empty());
}

#[test]
fn a_base_that_was_deleted_before_its_publication_is_not_published() {
    let bed = Bed::new(None);
    bed.store.replace_base(&bed.group, Some(base(&["a"])));
    bed.publish_overtaken(
        |_| bed.store.merged(&bed.store.state(), &bed.group),
        || bed.store.clear_base(&bed.group),
    );
    assert_eq!(bed.store.published.total_groups(), 0);
}
