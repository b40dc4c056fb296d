//! The reply of one node to the result of a part, after a sequence of events of its stream.

use portolan_analysis::pieces::Piece;
use portolan_core::internal::{Blame, DeliveryRecord, WaitingHost};
use portolan_core::well_known::ROUTE;
use portolan_core::{RejectedResource, Resource, Snapshot};

use super::*;
use crate::delivery_tracker::CountedNacks;
use crate::resource_types::{Key, Types};

const VIEW: ViewId = ViewId::new(1);

/// A translator in which the virtual host `shop` is the only member that has changed before publication 9.
struct Translator {
    has_names: bool,
    counted_nacks: CountedNacks,
}

impl Translator {
    fn new(has_names: bool) -> Self {
        Self {
            has_names,
            counted_nacks: CountedNacks::All,
        }
    }
}

impl PartContext for Translator {
    fn has_names(&self) -> bool {
        self.has_names
    }

    fn is_withheld_from(&self, _: &str) -> bool {
        false
    }

    fn is_in(&self, _: &Snapshot) -> bool {
        false
    }

    fn culprit(&self, _: &Key, window: Window) -> Culprit {
        Culprit {
            member: (window.through < generation(9)).then(|| "shop".into()),
            after: window.after,
            is_final: true,
        }
    }

    fn referrers(&self) -> &[Referrer] {
        &[]
    }

    fn counted_nacks(&self) -> CountedNacks {
        self.counted_nacks
    }
}

/// The cache's statement that no publication after `settled` and up to `through` affects the stream.
#[derive(Debug)]
struct Unaffected {
    settled: u64,
    through: u64,
}

impl IdleProgress for Unaffected {
    fn settled(&self) -> Option<(Generation, Settlement)> {
        let through = Settlement::new(generation(self.through), false);
        Some((generation(self.settled), through))
    }
}

fn set_unaffected(tracker: &Tracker, settled: u64, through: u64) {
    let unaffected: Arc<dyn IdleProgress> = Arc::new(Unaffected { settled, through });
    tracker.woken_selectively(&"g", VIEW, &unaffected);
}

/// A tracker whose only node has ACKed these types, and has settled on publication 4.
fn settled_with(types: &[TypeUrl]) -> Tracker {
    let tracker = Tracker::new();
    open(&tracker, 1, "a");
    for type_url in types {
        deliver(&tracker, 1, type_url, DeliveryOutcome::Acked);
    }
    settle(&tracker, 1, 4, false);
    tracker
}

fn nack(tracker: &Tracker, number: u64, type_url: &TypeUrl, message: &str) {
    let node = Node::default();
    let version = Version::from("v");
    let outcome = DeliveryOutcome::Nacked(message);
    let delivery = Delivery::new(0, &node, type_url, &version, generation(number), outcome);
    tracker.delivered(&"g", VIEW, &delivery);
}

/// A record in which the resource `x` of a type is in a NACKed response.
fn rejecting(type_url: TypeUrl, blame: Blame, message: &str) -> DeliveryRecord {
    let resource = RejectedResource::new(type_url, "x".into(), blame, Some(message.into()));
    DeliveryRecord {
        rejected: vec![resource],
        ..DeliveryRecord::default()
    }
}

fn unanswered(type_url: TypeUrl, mut record: DeliveryRecord) -> DeliveryRecord {
    record.unanswered.push(type_url);
    record
}

fn report(tracker: &Tracker, number: u64, record: &DeliveryRecord) {
    let snapshot = Snapshot::empty();
    let mut turn = TurnEnd::new(&snapshot, &snapshot, None);
    turn.record = Some(record);
    tracker.answered(&"g", VIEW, generation(number), &turn);
}

fn report_without_model(tracker: &Tracker, number: u64, record: &DeliveryRecord) {
    let snapshot = Snapshot::empty();
    let mut turn = TurnEnd::new(&snapshot, &snapshot, None);
    turn.record = Some(record);
    turn.lacks_model = true;
    tracker.answered(&"g", VIEW, generation(number), &turn);
}

fn reply(tracker: &Tracker, output: PartOutput<'_>, translator: &Translator) -> String {
    let mut status = PartStatus::default();
    tracker.count(&"g", Some(&[output]), translator, &mut status);
    if let Some(rejection) = status.rejection {
        return format!("NACKed: {}", rejection.message());
    }
    let reply = if status.withheld.is_some() {
        "withheld"
    } else if status.acked > 0 {
        "ACKed"
    } else if status.disconnected > 0 {
        "disconnected"
    } else {
        "pending"
    };
    reply.to_owned()
}

/// The reply to a part that adds the resource `x`.
fn reply_to_resource(tracker: &Tracker, type_url: TypeUrl, since: u64) -> String {
    let resource = Resource::builder(type_url, "x", Vec::new()).build();
    let output = PartOutput {
        since: generation(since),
        resources: &[resource.unwrap()],
        consumers: Types::default(),
        places: Some(Vec::new()),
    };
    reply(tracker, output, &Translator::new(true))
}

/// The reply to a part whose value is in one piece.
fn reply_to_value(tracker: &Tracker, piece: Piece, since: u64) -> String {
    let since = generation(since);
    let output = PartOutput {
        since,
        resources: &[],
        consumers: Types::of(&piece.type_url),
        places: Some(vec![Place { piece, since }]),
    };
    reply(tracker, output, &Translator::new(true))
}

/// The reply to a part whose value can be in each route configuration, in a group without named pieces.
fn reply_to_any_route(tracker: &Tracker, since: u64) -> String {
    let output = PartOutput {
        since: generation(since),
        resources: &[],
        consumers: Types::of(&ROUTE),
        places: None,
    };
    reply(tracker, output, &Translator::new(false))
}

#[test]
fn a_nack_with_another_message_replaces_the_first_and_notifies_all_watches() {
    let tracker = settled_with(&[CLUSTER]);
    let changes = tracker.subscribe();
    report(&tracker, 5, &rejecting(CLUSTER, Blame::Invalid, "port"));
    let after_first_nack = *changes.borrow();

    report(&tracker, 6, &rejecting(CLUSTER, Blame::Invalid, "port"));
    assert_eq!(*changes.borrow(), after_first_nack);

    report(&tracker, 7, &rejecting(CLUSTER, Blame::Invalid, "name"));
    assert_eq!(*changes.borrow(), after_first_nack + 1);
    assert_eq!(reply_to_resource(&tracker, CLUSTER, 7), "NACKed: name");
    // The client still runs the cluster of publication 4, so it lacks the value of 5 too.
    let cluster = Piece::whole(&CLUSTER, "x");
    assert_eq!(reply_to_value(&tracker, cluster, 5), "NACKed: name");
}

#[test]
fn a_message_that_may_concern_another_resource_does_not_replace_the_first() {
    let tracker = settled_with(&[CLUSTER]);
    report(&tracker, 5, &rejecting(CLUSTER, Blame::Invalid, "port"));
    report(&tracker, 6, &rejecting(CLUSTER, Blame::Suspect, "name"));
    assert_eq!(reply_to_resource(&tracker, CLUSTER, 5), "NACKed: port");
}

/// Whether a verdict would count the NACK of `x` for a change of this publication.
fn is_final_nack(tracker: &Tracker, since: u64) -> bool {
    let translator = Translator {
        has_names: true,
        counted_nacks: CountedNacks::Final,
    };
    let since = generation(since);
    let mut piece = Piece::whole(&ROUTE, "x");
    piece.member = Some("shop".into());
    let output = PartOutput {
        since,
        resources: &[],
        consumers: Types::of(&ROUTE),
        places: Some(vec![Place { piece, since }]),
    };
    reply(tracker, output, &translator).starts_with("NACKed")
}

#[test]
fn the_equal_nack_of_another_resource_is_no_verdict_on_a_correction() {
    let tracker = settled_with(&[ROUTE]);
    report(&tracker, 5, &rejecting(ROUTE, Blame::Invalid, "regex"));
    assert!(is_final_nack(&tracker, 5));
    let mut other = unanswered(ROUTE, rejecting(ROUTE, Blame::Invalid, "regex"));
    other.rejected[0].name = "y".into();
    report(&tracker, 6, &other);
    assert!(!is_final_nack(&tracker, 6));
}

#[test]
fn a_suspect_that_becomes_invalid_through_a_later_change_does_not_blame_the_earlier_one() {
    for (invalid_in, is_blamed) in [(5, true), (9, false)] {
        let tracker = settled_with(&[ROUTE]);
        report(&tracker, 5, &rejecting(ROUTE, Blame::Suspect, "regex"));
        report(
            &tracker,
            invalid_in,
            &rejecting(ROUTE, Blame::Invalid, "regex"),
        );
        assert_eq!(is_final_nack(&tracker, 5), is_blamed);
    }
}

#[test]
fn the_nack_of_an_older_snapshot_is_no_verdict_on_a_correction_that_waits_for_the_store() {
    let tracker = settled_with(&[ROUTE]);
    let nack = rejecting(ROUTE, Blame::Invalid, "regex");
    report(&tracker, 5, &nack);
    report_without_model(&tracker, 6, &nack);
    assert!(!is_final_nack(&tracker, 6));
    report(&tracker, 6, &nack);
    assert!(is_final_nack(&tracker, 6));
}

#[test]
fn a_correction_that_is_a_mere_suspect_has_no_verdict() {
    let tracker = settled_with(&[ROUTE]);
    report(&tracker, 5, &rejecting(ROUTE, Blame::Invalid, "regex"));
    report(&tracker, 6, &rejecting(ROUTE, Blame::Suspect, "regex"));
    assert!(is_final_nack(&tracker, 5) && !is_final_nack(&tracker, 6));
    report(&tracker, 6, &rejecting(ROUTE, Blame::Invalid, "regex"));
    assert!(is_final_nack(&tracker, 6));
}

#[test]
fn an_applied_resource_ends_its_nack_unless_steering_withholds_the_model() {
    let tracker = settled_with(&[CLUSTER]);
    report(&tracker, 5, &rejecting(CLUSTER, Blame::Invalid, "port"));
    let applied = unanswered(CLUSTER, rejecting(CLUSTER, Blame::Applied, "other"));
    report_without_model(&tracker, 5, &applied);
    assert_eq!(reply_to_resource(&tracker, CLUSTER, 5), "NACKed: port");
    report(&tracker, 6, &applied);
    // The other snapshot may have taken the cluster, so the client must answer it again.
    assert_eq!(reply_to_resource(&tracker, CLUSTER, 5), "pending");
    report(&tracker, 6, &rejecting(CLUSTER, Blame::Applied, "other"));
    assert_eq!(reply_to_resource(&tracker, CLUSTER, 5), "ACKed");
}

#[test]
fn a_nack_does_not_count_for_a_version_that_the_client_has_not_answered() {
    let tracker = settled_with(&[CLUSTER]);
    let record = rejecting(CLUSTER, Blame::Invalid, "port");
    report(&tracker, 5, &record);
    report(&tracker, 6, &unanswered(CLUSTER, record.clone()));
    assert_eq!(reply_to_resource(&tracker, CLUSTER, 6), "pending");
    report(&tracker, 6, &record);
    assert_eq!(reply_to_resource(&tracker, CLUSTER, 6), "NACKed: port");
}

#[test]
fn a_nack_lasts_until_the_client_answers_the_next_version() {
    let tracker = settled_with(&[CLUSTER]);
    report(&tracker, 5, &rejecting(CLUSTER, Blame::Invalid, "port"));
    report(&tracker, 6, &unanswered(CLUSTER, DeliveryRecord::default()));
    assert_eq!(reply_to_resource(&tracker, CLUSTER, 5), "NACKed: port");
    report(&tracker, 6, &DeliveryRecord::default());
    assert_eq!(reply_to_resource(&tracker, CLUSTER, 5), "ACKed");
}

#[test]
fn a_delayed_resource_is_pending_until_the_client_answers_its_type() {
    let tracker = settled_with(&[ROUTE]);
    let mut delaying = DeliveryRecord::default();
    delaying.delayed_updates.push((ROUTE, "x".into()));
    report(&tracker, 5, &delaying);
    assert_eq!(reply_to_resource(&tracker, ROUTE, 5), "pending");
    report(&tracker, 6, &unanswered(ROUTE, DeliveryRecord::default()));
    assert_eq!(reply_to_resource(&tracker, ROUTE, 5), "pending");
    report(&tracker, 6, &DeliveryRecord::default());
    assert_eq!(reply_to_resource(&tracker, ROUTE, 5), "ACKed");
}

/// A record in which only the virtual host `web` of the route configuration `x` waits.
fn with_waiting_host(mut record: DeliveryRecord) -> DeliveryRecord {
    record.delayed_updates.push((ROUTE, "x".into()));
    record.waiting_hosts.push(WaitingHost {
        route_configuration: "x".into(),
        name: "web".into(),
        cluster: "slow".into(),
    });
    record
}

#[test]
fn a_waiting_host_is_pending_until_the_client_answers_its_new_version() {
    let tracker = settled_with(&[ROUTE]);
    let replies = || {
        let host = |name| reply_to_value(&tracker, Piece::whole(&ROUTE, "x").with_member(name), 5);
        [
            host("web"),
            host("shop"),
            reply_to_resource(&tracker, ROUTE, 5),
            reply_to_any_route(&tracker, 5),
        ]
    };
    report(&tracker, 5, &with_waiting_host(DeliveryRecord::default()));
    assert_eq!(replies(), ["pending", "ACKed", "pending", "pending"]);
    report(&tracker, 5, &unanswered(ROUTE, DeliveryRecord::default()));
    assert_eq!(replies(), ["pending", "ACKed", "pending", "pending"]);
    report(&tracker, 5, &DeliveryRecord::default());
    assert_eq!(replies(), ["ACKed"; 4]);
}

#[test]
fn a_host_whose_wait_ends_in_a_nacked_response_is_a_suspect_beside_its_changed_neighbour() {
    let tracker = settled_with(&[ROUTE]);
    report(&tracker, 5, &with_waiting_host(DeliveryRecord::default()));
    nack(&tracker, 6, &ROUTE, "regex");
    report(&tracker, 6, &rejecting(ROUTE, Blame::Invalid, "regex"));
    let host = |name| Piece::whole(&ROUTE, "x").with_member(name);
    assert_eq!(reply_to_value(&tracker, host("web"), 5), "withheld");
    assert_eq!(reply_to_value(&tracker, host("shop"), 6), "withheld");
    assert_eq!(reply_to_value(&tracker, host("blog"), 5), "ACKed");
}

#[test]
fn a_starting_client_has_not_acked_a_type_that_it_has_not_requested() {
    let tracker = settled_with(&[]);
    report(&tracker, 5, &unanswered(CLUSTER, DeliveryRecord::default()));
    assert_eq!(reply_to_resource(&tracker, ROUTE, 5), "pending");
    deliver(&tracker, 1, &ROUTE, DeliveryOutcome::Acked);
    assert_eq!(reply_to_resource(&tracker, ROUTE, 5), "ACKed");
}

#[test]
fn a_nacked_virtual_host_blocks_only_the_hosts_that_changed_since_the_last_ack() {
    let tracker = settled_with(&[ROUTE]);
    nack(&tracker, 5, &ROUTE, "regex");
    report(&tracker, 5, &rejecting(ROUTE, Blame::Invalid, "regex"));
    let host = |name| Piece::whole(&ROUTE, "x").with_member(name);
    assert_eq!(reply_to_value(&tracker, host("shop"), 5), "NACKed: regex");
    assert_eq!(reply_to_value(&tracker, host("blog"), 6), "withheld");
    assert_eq!(reply_to_value(&tracker, host("blog"), 4), "ACKed");
}

#[test]
fn a_nack_without_a_known_cause_has_its_message_only_in_groups_without_named_pieces() {
    let tracker = settled_with(&[ROUTE]);
    report(&tracker, 5, &rejecting(ROUTE, Blame::Suspect, "regex"));
    assert_eq!(reply_to_resource(&tracker, ROUTE, 5), "withheld");
    assert_eq!(reply_to_any_route(&tracker, 5), "NACKed: regex");
}

#[test]
fn all_results_are_pending_while_a_stream_rejects_an_unknown_resource() {
    let tracker = settled_with(&[CLUSTER]);
    assert_eq!(reply_to_resource(&tracker, CLUSTER, 4), "ACKed");
    settle(&tracker, 1, 5, true);
    assert_eq!(reply_to_resource(&tracker, CLUSTER, 4), "pending");
}

/// Whether the part with the resource `x` counts a node that has settled, then NACKs clusters and disconnects without a record.
fn is_missed_after_last_nacks(messages: &[&str], type_url: TypeUrl) -> bool {
    let tracker = settled_with(&[CLUSTER, ROUTE]);
    for message in messages {
        nack(&tracker, 4, &CLUSTER, message);
    }
    assert_eq!(reply_to_resource(&tracker, type_url.clone(), 4), "ACKed");
    close(&tracker, 1);
    reply_to_resource(&tracker, type_url, 4) == "disconnected"
}

#[test]
fn a_node_that_nacks_and_disconnects_lacks_the_results_that_can_be_invalid() {
    let lists_x = "Error adding/updating cluster(s) x: port";
    let lists_y = "Error adding/updating cluster(s) y: port";
    assert!(is_missed_after_last_nacks(&["port"], CLUSTER));
    assert!(is_missed_after_last_nacks(&[lists_x], CLUSTER));
    assert!(is_missed_after_last_nacks(&[lists_x, lists_y], CLUSTER));
    assert!(!is_missed_after_last_nacks(&[lists_y], CLUSTER));
    assert!(!is_missed_after_last_nacks(&["port"], ROUTE));
}

#[test]
fn a_record_decides_which_results_a_disconnected_node_has_nacked() {
    let tracker = settled_with(&[CLUSTER]);
    nack(&tracker, 5, &CLUSTER, "port");
    let mut record = rejecting(CLUSTER, Blame::Invalid, "port");
    record.rejected[0].name = "y".into();
    report(&tracker, 5, &record);
    close(&tracker, 1);
    assert_ne!(reply_to_resource(&tracker, CLUSTER, 4), "disconnected");
}

#[test]
fn unaffecting_publications_count_only_after_a_settlement_that_the_tracker_has_seen() {
    let tracker = settled_with(&[CLUSTER]);
    set_unaffected(&tracker, 5, 6);
    assert_eq!(reply_to_resource(&tracker, CLUSTER, 6), "pending");
    set_unaffected(&tracker, 4, 6);
    assert_eq!(reply_to_resource(&tracker, CLUSTER, 6), "ACKed");
    assert_eq!(reply_to_resource(&tracker, CLUSTER, 7), "pending");
}

#[test]
fn a_wait_for_an_unaffected_stream_ends_with_the_announcement_of_its_publication() {
    let tracker = settled_with(&[CLUSTER]);
    let wait = begin(&tracker, 6);
    set_unaffected(&tracker, 4, 6);
    tracker.announced(&"g", generation(5));
    assert!(!is_over(&wait));
    tracker.announced(&"g", generation(6));
    assert!(is_over(&wait));
}

#[test]
fn a_disconnected_node_counts_only_for_the_results_that_it_lacks() {
    let tracker = settled_with(&[CLUSTER]);
    set_unaffected(&tracker, 4, 6);
    close(&tracker, 1);
    assert_ne!(reply_to_resource(&tracker, CLUSTER, 6), "disconnected");
    assert_eq!(reply_to_resource(&tracker, CLUSTER, 7), "disconnected");
}
