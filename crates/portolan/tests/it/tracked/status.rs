//! The answers of the nodes, by part.

use std::collections::BTreeMap;
use std::sync::Arc;

use portolan::core::internal::{
    Checkpoint, ClientProgress, GroupProgress, NackedResource, TypeProgress,
};
use portolan::core::{DeliverySink, Generation, Settlement, ViewId};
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
            fleet.ack(node);
        }
        fleet
    }

    fn generation(&self) -> Generation {
        let report = self.publisher.last_report(&"b".to_owned()).unwrap();
        report.outcome.generation().unwrap()
    }

    fn ack(&self, node: u64) {
        let progress = GroupProgress {
            settlement: Some(Settlement::new(self.generation(), false)),
            ..GroupProgress::default()
        };
        let view = ViewId::new(node);
        self.tracker.turn_ended(&"b".to_owned(), view, &progress);
    }

    /// The node answers the newest publication, but keeps the route configuration `shop` of an earlier one.
    fn reject_shop(&self, node: u64, kept: Generation) {
        let turn = |generation: Generation| Checkpoint {
            turn: generation.get(),
            generation,
        };
        let newest = self.generation();
        let shop = NackedResource {
            kept: Some(turn(kept)),
            first: turn(kept.next()),
            acked: Some(kept),
            newest: Some(newest),
            substitute: None,
            waiting_hosts: BTreeMap::new(),
            released_hosts: Vec::new(),
            message: Some("too long".into()),
            is_cause: true,
            doubted_after: None,
            may_be_retried: false,
        };
        let mut routes = TypeProgress::new(well_known::ROUTE, Some(turn(newest)));
        routes.nacked.insert("shop".into(), shop);
        let client = ClientProgress {
            model_turn: Some(turn(newest)),
            types: vec![routes],
            has_own_nack: true,
            ..ClientProgress::default()
        };
        let progress = GroupProgress {
            settlement: Some(Settlement::new(newest, true)),
            client: Some(&Arc::new(client)),
            ..GroupProgress::default()
        };
        let view = ViewId::new(node);
        self.tracker.turn_ended(&"b".to_owned(), view, &progress);
    }

    fn route(&self, name: &str) -> String {
        self.publisher.part_status(ROUTE, name).to_string()
    }
}

#[tokio::test]
async fn a_nack_counts_for_the_changed_route_and_outlasts_other_changes() {
    let fleet = Fleet::start().await;
    let kept = fleet.generation();
    let edit = fleet
        .publisher
        .edit(|model| model.insert(ROUTES, "cart", "inbox".into()));
    edit.await.unwrap();
    assert_eq!(fleet.route("cart"), "ACKed by 0 of 2 nodes");
    assert_eq!(fleet.route("search"), "ACKed by 2 of 2 nodes");

    fleet.ack(0);
    fleet.reject_shop(1, kept);
    let edit = fleet
        .publisher
        .edit(|model| model.insert(SLICES, "search/0", 9001));
    edit.await.unwrap();
    fleet.reject_shop(1, kept);
    assert_eq!(
        fleet.route("cart"),
        "ACKed by 1 of 2 nodes; NACKed by 1: too long"
    );
    assert_eq!(fleet.route("search"), "ACKed by 2 of 2 nodes");
    let service = fleet.publisher.part_status(SERVICE, "search");
    assert_eq!((service.acked, service.nacked), (1, 0));
    assert_eq!(fleet.route("unknown"), "not used by any group");
}
