//! The reply of one node to the result of a part, for a given progress of its stream.

use portolan_analysis::pieces::Piece;
use portolan_core::Snapshot;
use portolan_core::internal::{Checkpoint, NackedResource, Substitute, SubstituteTurn};
use portolan_core::well_known::ROUTE;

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
    fn answer_before_removals(&self) -> Option<Settlement> {
        None
    }

    fn settled(&self) -> Option<(Generation, Settlement)> {
        let through = Settlement::new(generation(self.through), false);
        Some((generation(self.settled), through))
    }
}

fn set_unaffected(tracker: &Tracker, settled: u64, through: u64) {
    let unaffected: Arc<dyn IdleProgress> = Arc::new(Unaffected { settled, through });
    tracker.woken_selectively(&"g", VIEW, &unaffected);
}

/// A tracker whose only node has settled on publication 4.
fn settled() -> Tracker {
    let tracker = Tracker::new();
    open(&tracker, 1, "a");
    settle(&tracker, 1, 4, false);
    tracker
}

/// Each publication has one turn.
fn turn(number: u64) -> Checkpoint {
    Checkpoint {
        turn: number,
        generation: generation(number),
    }
}

/// A type that the client has answered through this publication.
fn answered(url: TypeUrl, number: u64) -> TypeProgress {
    let mut progress = TypeProgress::new(url, Some(turn(number)));
    progress.has_acked = true;
    progress
}

/// A client has the resource of publication 4, and has NACKed its versions from `first` through `newest`.
fn invalid(first: u64, newest: u64, message: &str) -> NackedResource {
    NackedResource {
        kept: Some(turn(4)),
        first: turn(first),
        acked: Some(generation(4)),
        newest: Some(generation(newest)),
        substitute: None,
        waiting_hosts: BTreeMap::new(),
        released_hosts: Vec::new(),
        message: Some(message.into()),
        is_cause: true,
        doubted_after: None,
        may_be_retried: false,
    }
}

/// The progress after the turn of a publication.
fn client(number: u64, types: Vec<TypeProgress>) -> ClientProgress {
    ClientProgress {
        model_turn: Some(turn(number)),
        types,
        has_own_nack: true,
        ..ClientProgress::default()
    }
}

/// The progress of a client that has answered a publication, and rejects the resource `x`.
fn with_nack(number: u64, url: TypeUrl, nack: NackedResource) -> ClientProgress {
    let mut progress = answered(url, number);
    progress.nacked.insert("x".into(), nack);
    client(number, vec![progress])
}

fn report(tracker: &Tracker, client: ClientProgress) {
    let progress = GroupProgress {
        client: Some(&Arc::new(client)),
        ..GroupProgress::default()
    };
    tracker.turn_ended(&"g", VIEW, &progress);
}

/// A tracker whose only node has settled on publication 4, and has then reported this progress.
fn reporting(client: ClientProgress) -> Tracker {
    let tracker = settled();
    report(&tracker, client);
    tracker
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

fn host(name: &str) -> Piece {
    Piece::whole(&ROUTE, "x").with_member(name)
}

#[test]
fn only_a_setback_makes_the_watches_read_the_live_parts_again() {
    let tracker = settled();
    let changes = tracker.subscribe();
    let before = *changes.borrow();
    for (setbacks, expected) in [(0, 0), (1, 1), (1, 1), (2, 2)] {
        let mut progress = client(5, Vec::new());
        progress.setbacks = setbacks;
        report(&tracker, progress);
        assert_eq!(*changes.borrow() - before, expected);
    }
}

#[test]
fn a_nack_concerns_the_changes_between_the_kept_and_the_newest_nacked_version() {
    let tracker = reporting(with_nack(7, CLUSTER, invalid(6, 6, "name")));
    let reply = |since| reply_to_value(&tracker, Piece::whole(&CLUSTER, "x"), since);
    assert_eq!(
        [4, 5, 6].map(reply),
        ["ACKed", "NACKed: name", "NACKed: name"]
    );
}

#[test]
fn a_nack_does_not_count_for_a_version_that_the_client_has_not_answered() {
    let mut progress = with_nack(5, CLUSTER, invalid(5, 5, "port"));
    progress.model_turn = Some(turn(6));
    progress.types[0].is_open = true;
    let tracker = reporting(progress);
    assert_eq!(reply_to_resource(&tracker, CLUSTER, 5), "NACKed: port");
    assert_eq!(reply_to_resource(&tracker, CLUSTER, 6), "pending");
}

#[test]
fn the_equal_nack_of_another_resource_is_no_verdict_on_a_correction() {
    let mut progress = with_nack(6, ROUTE, invalid(5, 5, "regex"));
    let other = invalid(6, 6, "regex");
    progress.types[0].nacked.insert("y".into(), other);
    let tracker = reporting(progress);
    assert!(is_final_nack(&tracker, 5) && !is_final_nack(&tracker, 6));
}

#[test]
fn a_later_reason_of_a_nack_does_not_blame_the_culprit_of_the_earlier_one() {
    let tracker = reporting(with_nack(5, ROUTE, invalid(5, 5, "regex")));
    assert!(is_final_nack(&tracker, 5));
    report(&tracker, with_nack(9, ROUTE, invalid(9, 9, "regex")));
    assert!(!is_final_nack(&tracker, 5));
}

#[test]
fn a_nack_is_no_verdict_on_a_version_that_may_still_be_valid() {
    let nack = invalid(5, 6, "regex");
    let is_final = |nack| is_final_nack(&reporting(with_nack(6, ROUTE, nack)), 6);
    assert!(is_final(nack.clone()));
    let waits_for_the_store = NackedResource {
        substitute: Some(Snapshot::empty()),
        ..nack.clone()
    };
    let is_mere_suspect = NackedResource {
        doubted_after: Some(generation(5)),
        ..nack.clone()
    };
    let is_retried = NackedResource {
        may_be_retried: true,
        ..nack
    };
    let doubtful = [waits_for_the_store, is_mere_suspect, is_retried];
    assert_eq!(doubtful.map(is_final), [false; 3]);
}

#[test]
fn the_nack_of_a_suspect_does_not_restore_a_result_that_steering_has_taken() {
    for (kept, expected) in [(5, "pending"), (7, "ACKed")] {
        let suspect = NackedResource {
            kept: Some(turn(kept)),
            is_cause: false,
            ..invalid(8, 8, "another cluster")
        };
        let mut progress = with_nack(8, CLUSTER, suspect);
        progress.substitute = Some(Substitute {
            turns: vec![SubstituteTurn {
                turn: 6,
                snapshot: Snapshot::empty(),
            }],
            is_current: false,
            is_acked: false,
        });
        let tracker = reporting(progress);
        assert_eq!(reply_to_resource(&tracker, CLUSTER, 4), expected);
    }
}

#[test]
fn a_result_that_steering_has_taken_needs_an_answer_after_that_turn() {
    for (answered_in, expected) in [(5, "pending"), (7, "ACKed")] {
        let mut progress = client(7, vec![answered(CLUSTER, answered_in)]);
        progress.substitute = Some(Substitute {
            turns: vec![SubstituteTurn {
                turn: 6,
                snapshot: Snapshot::empty(),
            }],
            is_current: false,
            is_acked: false,
        });
        let tracker = reporting(progress);
        assert_eq!(reply_to_resource(&tracker, CLUSTER, 4), expected);
    }
}

#[test]
fn a_delayed_or_requested_resource_is_behind_its_type() {
    for (last, expected) in [(Some(turn(4)), "ACKed"), (None, "pending")] {
        let mut routes = answered(ROUTE, 5);
        routes.behind.insert("x".into(), last);
        let tracker = reporting(client(5, vec![routes]));
        assert_eq!(reply_to_resource(&tracker, ROUTE, 4), expected);
        assert_eq!(reply_to_resource(&tracker, ROUTE, 5), "pending");
    }
}

#[test]
fn a_waiting_host_keeps_its_whole_resource_pending_but_no_neighbour() {
    let mut routes = answered(ROUTE, 5);
    let hosts = [("web".into(), Some(turn(4)))];
    routes.waiting_hosts.insert("x".into(), hosts.into());
    let tracker = reporting(client(5, vec![routes]));
    assert_eq!(reply_to_value(&tracker, host("web"), 5), "pending");
    assert_eq!(reply_to_value(&tracker, host("shop"), 5), "ACKed");
    assert_eq!(reply_to_resource(&tracker, ROUTE, 5), "pending");
    assert_eq!(reply_to_any_route(&tracker, 5), "pending");
}

#[test]
fn a_host_whose_wait_ends_in_a_nacked_response_is_a_suspect_beside_its_changed_neighbour() {
    let nack = NackedResource {
        kept: Some(turn(5)),
        waiting_hosts: [("web".into(), Some(turn(4)))].into(),
        released_hosts: vec!["web".into()],
        ..invalid(6, 6, "regex")
    };
    let tracker = reporting(with_nack(6, ROUTE, nack));
    assert_eq!(reply_to_value(&tracker, host("web"), 5), "withheld");
    assert_eq!(reply_to_value(&tracker, host("shop"), 6), "withheld");
    assert_eq!(reply_to_value(&tracker, host("blog"), 5), "ACKed");
}

#[test]
fn a_starting_client_has_not_acked_a_type_that_it_has_not_requested() {
    let mut clusters = answered(CLUSTER, 4);
    clusters.is_open = true;
    let tracker = reporting(client(5, vec![clusters.clone()]));
    assert_eq!(reply_to_resource(&tracker, ROUTE, 5), "pending");
    report(&tracker, client(5, vec![clusters, answered(ROUTE, 5)]));
    assert_eq!(reply_to_resource(&tracker, ROUTE, 5), "ACKed");
}

#[test]
fn a_nacked_virtual_host_blocks_only_the_hosts_that_changed_since_the_last_ack() {
    let tracker = reporting(with_nack(5, ROUTE, invalid(5, 5, "regex")));
    assert_eq!(reply_to_value(&tracker, host("shop"), 5), "NACKed: regex");
    assert_eq!(reply_to_value(&tracker, host("blog"), 6), "withheld");
    assert_eq!(reply_to_value(&tracker, host("blog"), 4), "ACKed");
}

#[test]
fn a_nack_without_a_known_cause_has_its_message_only_in_groups_without_named_pieces() {
    let suspect = NackedResource {
        is_cause: false,
        ..invalid(5, 5, "regex")
    };
    let tracker = reporting(with_nack(5, ROUTE, suspect));
    assert_eq!(reply_to_resource(&tracker, ROUTE, 5), "withheld");
    assert_eq!(reply_to_any_route(&tracker, 5), "NACKed: regex");
}

#[test]
fn all_results_are_pending_while_a_stream_rejects_an_unknown_resource() {
    let tracker = settled();
    assert_eq!(reply_to_resource(&tracker, CLUSTER, 4), "ACKed");
    settle(&tracker, 1, 5, true);
    assert_eq!(reply_to_resource(&tracker, CLUSTER, 4), "pending");

    let mut resumed = with_nack(5, ROUTE, invalid(5, 5, "regex"));
    report(&tracker, resumed.clone());
    assert_eq!(reply_to_resource(&tracker, CLUSTER, 4), "ACKed");
    resumed.has_own_nack = false;
    report(&tracker, resumed);
    assert_eq!(reply_to_resource(&tracker, CLUSTER, 4), "pending");
}

/// Whether the part with the resource `x` counts a node that has settled, then NACKs clusters and disconnects without a turn.
fn is_missed_after_final_nack(message: Option<&str>, type_url: TypeUrl) -> bool {
    let tracker = settled();
    let nack = FinalNack {
        type_url: CLUSTER,
        message: message.map(Arc::from),
    };
    tracker.nacked_before_close(&"g", VIEW, &[nack]);
    close(&tracker, 1);
    reply_to_resource(&tracker, type_url, 4) == "disconnected"
}

#[test]
fn a_node_that_nacks_and_disconnects_lacks_the_results_that_can_be_invalid() {
    let lists_x = "Error adding/updating cluster(s) x: port";
    let lists_y = "Error adding/updating cluster(s) y: port";
    assert!(is_missed_after_final_nack(Some("port"), CLUSTER));
    assert!(is_missed_after_final_nack(Some(lists_x), CLUSTER));
    assert!(is_missed_after_final_nack(None, CLUSTER));
    assert!(!is_missed_after_final_nack(Some(lists_y), CLUSTER));
    assert!(!is_missed_after_final_nack(Some("port"), ROUTE));
}

#[test]
fn unaffecting_publications_count_only_after_a_settlement_that_the_tracker_has_seen() {
    let tracker = settled();
    set_unaffected(&tracker, 5, 6);
    assert_eq!(reply_to_resource(&tracker, CLUSTER, 6), "pending");
    set_unaffected(&tracker, 4, 6);
    assert_eq!(reply_to_resource(&tracker, CLUSTER, 6), "ACKed");
    assert_eq!(reply_to_resource(&tracker, CLUSTER, 7), "pending");
}

#[test]
fn a_wait_for_an_unaffected_stream_ends_with_the_announcement_of_its_publication() {
    let tracker = settled();
    let wait = begin(&tracker, 6);
    set_unaffected(&tracker, 4, 6);
    tracker.announced(&"g", generation(5));
    assert!(!is_over(&wait));
    tracker.announced(&"g", generation(6));
    assert!(is_over(&wait));
}

#[test]
fn a_disconnected_node_counts_only_for_the_results_that_it_lacks() {
    let tracker = settled();
    set_unaffected(&tracker, 4, 6);
    close(&tracker, 1);
    assert_ne!(reply_to_resource(&tracker, CLUSTER, 6), "disconnected");
    assert_eq!(reply_to_resource(&tracker, CLUSTER, 7), "disconnected");
}
