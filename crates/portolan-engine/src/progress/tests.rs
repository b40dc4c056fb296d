//! The progress after a sequence of records. The tests of `Publisher::wait` cover responses in flight.

use alloc::vec;
use core::iter::successors;

use portolan_core::internal::{
    Blame, Checkpoint, ForeignTypes, NackedResource, TypeProgress, ViewKey, WaitingHost,
};
use portolan_core::well_known::{CLUSTER, ENDPOINT, ROUTE};
use portolan_core::{
    Generation, Name, Publication, RejectedResource, Resource, ResourceTypes, Snapshot, View,
};

use super::*;
use crate::client::Client;
use crate::config::Scope;
use crate::transition::Planner;
use crate::{SessionConfig, Variant};

#[derive(Debug)]
struct Unused;

impl View for Unused {
    fn load(&self) -> Option<Publication> {
        None
    }
}

/// A client of route configurations that has settled on publication 4.
struct Bed {
    client: Client,
    planner: Planner,
    histories: Histories,
    origin: Origin,
    snapshot: Snapshot,
    progress: Vec<Arc<ClientProgress>>,
}

impl Bed {
    fn new() -> Self {
        let config = Arc::new(SessionConfig::default());
        let mut bed = Self {
            planner: Planner::new(&config, &Scope::Aggregated),
            client: Client::new(Variant::Delta, Scope::Aggregated, config),
            histories: Histories::default(),
            origin: Origin {
                view: ViewKey::unique(),
                generation: Generation::default(),
                kind: SnapshotKind::Model,
                has_sinks: true,
                foreign_types: None,
            },
            snapshot: Snapshot::empty(),
            progress: Vec::new(),
        };
        let routes = ResourceTypes::well_known().get(ROUTE);
        bed.client.request_type(routes).unwrap();
        bed.client.types[0].activity.acked();
        bed.end_turn(4, Some(&DeliveryRecord::default()), true);
        bed
    }

    fn end_turn(&mut self, number: u64, record: Option<&DeliveryRecord>, is_settled: bool) {
        self.origin.generation = generation(number);
        let turn = EndedTurn {
            client: &self.client,
            planner: &self.planner,
            view: &Unused,
            generation: self.origin.generation,
            origins: &Origins::from_iter([self.origin.clone()]),
            published: &self.snapshot,
            permitted: &self.snapshot,
            nonce_at_load: Nonce::new(0),
            incomplete: &[],
            expected: &[],
            nacked: is_settled.then_some(&[]),
            is_steady: true,
            is_settled,
        };
        let histories = &mut self.histories;
        self.progress = histories.turn_ended(&turn, record);
    }

    fn turn(&mut self, number: u64, record: DeliveryRecord) {
        self.end_turn(number, Some(&record), false);
    }

    fn turn_without_model(&mut self, number: u64, record: DeliveryRecord) {
        self.origin.kind = SnapshotKind::Substitute;
        self.turn(number, record);
        self.origin.kind = SnapshotKind::Model;
    }

    fn routes(&self) -> &TypeProgress {
        self.progress[0].of_type(&ROUTE).unwrap()
    }

    fn nack(&self) -> Option<&NackedResource> {
        self.routes().nacked.get(&x())
    }

    /// The message of the NACK, and the publications of its kept, first and newest version.
    fn versions(&self) -> (&str, [u64; 3]) {
        let nack = self.nack().unwrap();
        let versions = [nack.acked, Some(nack.first.generation), nack.newest];
        let versions = versions.map(|version| version.unwrap().get());
        (nack.message.as_deref().unwrap(), versions)
    }

    /// The last publication in which the client has answered `x`, or one of its hosts.
    fn answered(&self, host: Option<&str>) -> Option<u64> {
        let host = host.map(Name::from);
        let turn: Checkpoint = self.routes().answered_piece(&x(), host.as_ref())?;
        Some(turn.generation.get())
    }
}

fn generation(number: u64) -> Generation {
    let mut all = successors(Some(Generation::default()), |last| Some(last.next()));
    all.nth(number as usize).unwrap()
}

fn x() -> Name {
    "x".into()
}

fn answered() -> DeliveryRecord {
    DeliveryRecord::default()
}

/// A record in which the route configuration `x` is in a NACKed response.
fn rejecting(blame: Blame, message: &str) -> DeliveryRecord {
    let resource = RejectedResource::new(ROUTE, x(), blame, Some(message.into()));
    DeliveryRecord {
        rejected: vec![resource],
        ..answered()
    }
}

fn open(mut record: DeliveryRecord) -> DeliveryRecord {
    record.unanswered.push(ROUTE);
    record
}

fn delaying() -> DeliveryRecord {
    let mut record = answered();
    record.delayed_updates.push((ROUTE, x()));
    record
}

/// A record in which only the virtual host `web` of `x` waits.
fn with_waiting_host() -> DeliveryRecord {
    let mut record = delaying();
    record.waiting_hosts.push(WaitingHost {
        route_configuration: x(),
        name: "web".into(),
        cluster: "slow".into(),
    });
    record
}

#[test]
fn a_plain_change_and_its_ack_need_no_progress() {
    let mut bed = Bed::new();
    bed.end_turn(5, None, false);
    assert!(bed.progress.is_empty());
    bed.end_turn(5, Some(&answered()), true);
    assert!(bed.progress.is_empty());
    assert_eq!(bed.histories.open.capacity(), 0);
}

#[test]
fn an_origin_without_sinks_has_no_progress() {
    let mut bed = Bed::new();
    bed.origin.has_sinks = false;
    bed.turn(5, open(rejecting(Blame::Invalid, "port")));
    assert!(bed.progress.is_empty() && bed.histories.open.is_empty());
}

#[test]
fn the_nacks_of_another_source_are_omitted() {
    let mut bed = Bed::new();
    bed.origin.foreign_types = Some(Arc::new(ForeignTypes {
        by_default: false,
        exceptions: vec![CLUSTER, ROUTE],
    }));
    bed.turn(5, rejecting(Blame::Invalid, "port"));
    assert!(bed.routes().is_foreign && bed.nack().is_none());
}

#[test]
fn a_nack_with_another_message_replaces_the_first_as_a_new_setback() {
    let mut bed = Bed::new();
    bed.turn(5, rejecting(Blame::Invalid, "port"));
    bed.turn(6, rejecting(Blame::Invalid, "port"));
    assert_eq!(bed.versions(), ("port", [4, 5, 6]));
    assert_eq!(bed.progress[0].setbacks, 1);
    bed.turn(7, rejecting(Blame::Invalid, "name"));
    assert_eq!(bed.versions(), ("name", [4, 7, 7]));
    assert_eq!(bed.progress[0].setbacks, 2);
}

#[test]
fn a_mere_suspect_keeps_its_first_message_and_doubts_the_later_versions() {
    let mut bed = Bed::new();
    bed.turn(5, rejecting(Blame::Invalid, "port"));
    bed.turn(6, rejecting(Blame::Suspect, "name"));
    assert_eq!(bed.versions(), ("port", [4, 5, 6]));
    assert_eq!(bed.nack().unwrap().doubted_after, Some(generation(5)));
    bed.turn(6, rejecting(Blame::Invalid, "port"));
    assert_eq!(bed.nack().unwrap().doubted_after, None);
}

#[test]
fn a_suspect_that_turns_out_invalid_can_have_got_its_mistake_since() {
    let mut bed = Bed::new();
    bed.turn(5, rejecting(Blame::Suspect, "regex"));
    bed.turn(9, rejecting(Blame::Invalid, "regex"));
    assert_eq!(bed.versions(), ("regex", [4, 9, 9]));
}

#[test]
fn the_nack_of_a_substitute_keeps_that_snapshot_until_the_model_is_nacked() {
    let mut bed = Bed::new();
    bed.turn(5, rejecting(Blame::Invalid, "regex"));
    bed.turn_without_model(6, rejecting(Blame::Invalid, "regex"));
    assert!(bed.nack().unwrap().substitute.is_some());
    assert_eq!(bed.progress[0].loaded(), None);
    bed.turn(6, rejecting(Blame::Invalid, "regex"));
    assert!(bed.nack().unwrap().substitute.is_none());
    assert_eq!(bed.progress[0].loaded(), Some(generation(6)));
}

#[test]
fn an_applied_resource_ends_its_nack_unless_steering_withholds_the_model() {
    let mut bed = Bed::new();
    bed.turn(5, rejecting(Blame::Invalid, "port"));
    bed.turn_without_model(5, open(rejecting(Blame::Applied, "other")));
    assert!(bed.nack().is_some());
    bed.turn(6, open(rejecting(Blame::Applied, "other")));
    assert!(bed.nack().is_none());
    assert!(bed.progress[0].substitute.is_some(), "the type is open");
    bed.turn(6, rejecting(Blame::Applied, "other"));
    assert!(bed.progress[0].substitute.is_none());
}

#[test]
fn a_nack_does_not_cover_a_version_that_the_client_has_not_answered() {
    let mut bed = Bed::new();
    bed.turn(5, rejecting(Blame::Invalid, "port"));
    bed.turn(6, open(rejecting(Blame::Invalid, "port")));
    assert_eq!(bed.versions(), ("port", [4, 5, 5]));
    bed.turn(6, rejecting(Blame::Invalid, "port"));
    assert_eq!(bed.versions(), ("port", [4, 5, 6]));
}

#[test]
fn a_nack_lasts_until_the_client_answers_the_next_version() {
    let mut bed = Bed::new();
    bed.turn(5, rejecting(Blame::Invalid, "port"));
    for unanswered in [delaying(), open(answered())] {
        bed.turn(6, unanswered);
        assert_eq!(bed.versions(), ("port", [4, 5, 5]));
    }
    bed.turn(6, answered());
    assert!(bed.nack().is_none());
}

#[test]
fn a_delayed_resource_is_behind_until_the_client_answers_its_type() {
    let mut bed = Bed::new();
    bed.turn(5, delaying());
    assert_eq!(bed.answered(None), Some(4));
    bed.turn(6, open(answered()));
    assert_eq!(bed.answered(None), Some(4));
    bed.turn(6, answered());
    assert_eq!(bed.answered(None), Some(6));
}

#[test]
fn a_waiting_host_is_behind_until_the_client_answers_its_new_version() {
    let mut bed = Bed::new();
    let pieces = [Some("web"), Some("shop"), None];
    for record in [with_waiting_host(), open(answered())] {
        bed.turn(5, record);
        assert_eq!(pieces.map(|host| bed.answered(host)), [4, 5, 4].map(Some));
    }
    bed.turn(5, answered());
    assert_eq!(pieces.map(|host| bed.answered(host)), [Some(5); 3]);
}

#[test]
fn a_host_whose_wait_ends_in_a_nacked_response_is_a_suspect() {
    let mut bed = Bed::new();
    bed.turn(5, with_waiting_host());
    bed.turn(6, rejecting(Blame::Invalid, "regex"));
    assert_eq!(bed.nack().unwrap().released_hosts, [Name::from("web")]);
    assert_eq!(bed.versions(), ("regex", [4, 6, 6]));
}

#[test]
fn the_first_and_the_newest_substitutes_are_kept_with_their_last_turns() {
    let mut bed = Bed::new();
    for revision in 0..20 {
        let mut snapshot = Snapshot::builder();
        let routes = Resource::builder(ROUTE, "x", vec![revision]);
        snapshot.insert(routes).unwrap();
        bed.snapshot = snapshot.build();
        bed.turn_without_model(5, open(answered()));
        bed.turn_without_model(5, open(answered()));
    }
    let turns = &bed.progress[0].substitute.as_ref().unwrap().turns;
    let has_routes = |at: usize| turns[at].snapshot.lookup(&ROUTE, "x").present().is_some();
    assert_eq!(
        [0, 1, 2].map(has_routes),
        [true, false, true],
        "one stands for the forgotten ones"
    );
    let turns = Vec::from_iter(turns.iter().map(|of| of.turn));
    assert_eq!(turns, [2, 28, 30, 32, 34, 36, 38, 40]);
}

#[test]
fn changes_of_endpoints_do_not_fill_the_list_of_substitutes() {
    let mut bed = Bed::new();
    for revision in 0..20 {
        let mut snapshot = Snapshot::builder();
        snapshot
            .insert(Resource::builder(ENDPOINT, "e", vec![revision]))
            .unwrap();
        bed.snapshot = snapshot.build();
        bed.turn_without_model(5, open(answered()));
    }
    let turns = &bed.progress[0].substitute.as_ref().unwrap().turns;
    assert_eq!(Vec::from_iter(turns.iter().map(|of| of.turn)), [1, 20]);
}
