//! The answers of the nodes, by part.

use std::sync::Arc;

use portolan::core::internal::{Blame, DeliveryRecord};
use portolan::core::{
    Delivery, DeliveryOutcome, DeliverySink, RejectedResource, Settlement, Snapshot, TurnEnd,
    TypeUrl, Version, ViewId,
};
use portolan::prelude::*;
use portolan::tracked::{Tables, Tracked};
use portolan::translator::internal::{DeliveryTracker, PublishLoop, WatchedGroups};

use super::bed::{ROUTE, ROUTES, SERVICE, SLICES, group, model};

/// The group `b` with two nodes, whose answers the test gives to the tracker.
struct Fleet {
    publisher: Publisher<Tables, String>,
    tracker: Arc<DeliveryTracker<String>>,
}

impl Fleet {
    async fn start() -> Self {
        let (writer, _) = SnapshotCache::new(NodeId::default()).split();
        let tracker = Arc::new(DeliveryTracker::new());
        let builder =
            PublishLoop::builder(Tracked::new(group), Arc::new(writer), WatchedGroups::none());
        let (publisher, publish_loop) = builder.with_tracker(Arc::clone(&tracker)).build();
        publish_loop.spawn();
        publisher.serve_group(&"b".to_owned());
        publisher.publish(model()).await.unwrap();
        let fleet = Self { publisher, tracker };
        for node in 0..2 {
            (fleet.tracker).opened(
                &"b".to_owned(),
                ViewId::new(node),
                &Node::new(node.to_string()),
            );
            fleet.answer(node, &well_known::ROUTE, DeliveryOutcome::Acked, false);
        }
        fleet
    }

    /// With `is_rejecting`, the node rejects the route configuration `shop` afterwards.
    fn answer(&self, node: u64, url: &TypeUrl, outcome: DeliveryOutcome<'_>, is_rejecting: bool) {
        let (group, view) = ("b".to_owned(), ViewId::new(node));
        let generation = self
            .publisher
            .last_report(&group)
            .unwrap()
            .outcome
            .generation()
            .unwrap();
        let (id, version) = (Node::new(node.to_string()), Version::from("1"));
        let delivery = Delivery::new(node, &id, url, &version, generation, outcome);
        self.tracker.delivered(&group, view, &delivery);
        if is_rejecting {
            let message = Some("too long".into());
            let shop =
                RejectedResource::new(well_known::ROUTE, "shop".into(), Blame::Invalid, message);
            let record = DeliveryRecord {
                rejected: vec![shop],
                ..DeliveryRecord::default()
            };
            let snapshot = Snapshot::empty();
            let nacked = [well_known::ROUTE];
            let mut turn = TurnEnd::new(&snapshot, &snapshot, Some(&nacked));
            turn.record = Some(&record);
            self.tracker.answered(&group, view, generation, &turn);
        }
        (self.tracker).settled(&group, view, Settlement::new(generation, is_rejecting));
    }

    fn route(&self, name: &str) -> String {
        self.publisher.part_status(ROUTE, name).to_string()
    }
}

#[tokio::test]
async fn a_nack_counts_for_the_changed_route_and_outlasts_other_changes() {
    let fleet = Fleet::start().await;
    let edit = fleet
        .publisher
        .edit(|model| model.insert(ROUTES, "cart", "inbox".into()));
    edit.await.unwrap();
    assert_eq!(fleet.route("cart"), "ACKed by 0 of 2 nodes");
    assert_eq!(fleet.route("search"), "ACKed by 2 of 2 nodes");

    fleet.answer(0, &well_known::ROUTE, DeliveryOutcome::Acked, false);
    fleet.answer(
        1,
        &well_known::ROUTE,
        DeliveryOutcome::Nacked("too long"),
        true,
    );
    let edit = fleet
        .publisher
        .edit(|model| model.insert(SLICES, "search/0", 9001));
    edit.await.unwrap();
    fleet.answer(1, &well_known::ENDPOINT, DeliveryOutcome::Acked, true);
    assert_eq!(
        fleet.route("cart"),
        "ACKed by 1 of 2 nodes; NACKed by 1: too long"
    );
    assert_eq!(fleet.route("search"), "ACKed by 2 of 2 nodes");
    let service = fleet.publisher.part_status(SERVICE, "search");
    assert_eq!((service.acked, service.nacked), (1, 0));
    assert_eq!(fleet.route("unknown"), "not used by any group");
}
