//! The proofs of soundness, with the search of links as their oracle.

use bytes::Bytes;
use portolan_core::well_known::{ENDPOINT, ROUTE, SECRET};
use portolan_core::{Facts, ReadyWhen, References, ResourceBuilder, ResourceFailure};
use proptest::collection::vec;
use proptest::prelude::*;
use proptest::strategy::ValueTree;
use proptest::test_runner::TestRunner;

use super::*;

const TYPES: [TypeUrl; 5] = [CLUSTER, ENDPOINT, ROUTE, SECRET, LISTENER];
const NAMES: [&str; 4] = ["b", "a", "ab", "c"];
const HISTORIES: u32 = 3000;

/// A position in [`TYPES`] and one in [`NAMES`].
type Place = (u8, u8);

/// Reads a body that has a revision, and then three bytes for each reference: its [`Place`] and its flavor.
#[derive(Debug)]
struct Triples;

const PLAIN: u8 = 0;
const MEMBER: u8 = 1;
const OWN_STREAM: u8 = 2;

impl References for Triples {
    fn facts(&self, _: &TypeUrl, body: &Bytes) -> Facts {
        let references = body[1..].chunks(3).map(|triple| {
            let (target, name) = named((triple[0], triple[1]));
            let path = match triple[2] {
                MEMBER => "cluster_type.clusters",
                _ => "field",
            };
            Reference::new(target, name, path).with_own_stream(triple[2] == OWN_STREAM)
        });
        Facts::new(Vec::from_iter(references), ReadyWhen::Acked)
    }
}

fn named((type_at, name_at): Place) -> (TypeUrl, &'static str) {
    (
        TYPES[usize::from(type_at)].clone(),
        NAMES[usize::from(name_at)],
    )
}

fn resource(place: Place, body: Vec<u8>, aliases: &[&str]) -> ResourceBuilder {
    let (type_url, name) = named(place);
    let mut builder = Resource::builder(type_url, name, body);
    for alias in aliases {
        builder = builder.alias(*alias);
    }
    builder
}

#[derive(Clone, Debug)]
enum Edit {
    /// Adds a reference, and both resources if they are absent. This alone leaves few findings.
    Link(Place, Place, u8),
    /// Changes the body, and keeps the references.
    Revise(Place),
    /// Puts a resource without references.
    Reset(Place),
    Alias(Place),
    Remove(Place),
    Pending(Place),
    Fail(Place),
}

fn any_edit() -> impl Strategy<Value = Edit> {
    let place = || (0..5_u8, 0..4_u8);
    let cluster = || (0..1_u8, 0..4_u8);
    let flavor = prop_oneof![4 => Just(PLAIN), 1 => Just(OWN_STREAM)];
    prop_oneof![
        12 => (cluster(), place(), flavor).prop_map(|(from, to, flavor)| Edit::Link(from, to, flavor)),
        2 => (place(), place()).prop_map(|(from, to)| Edit::Link(from, to, PLAIN)),
        1 => (cluster(), cluster()).prop_map(|(from, to)| Edit::Link(from, to, MEMBER)),
        8 => cluster().prop_map(Edit::Revise),
        2 => place().prop_map(Edit::Reset),
        2 => place().prop_map(Edit::Alias),
        3 => place().prop_map(Edit::Remove),
        1 => place().prop_map(Edit::Pending),
        1 => place().prop_map(Edit::Fail),
    ]
}

fn apply(edit: &Edit, snapshot: &Snapshot) -> Snapshot {
    let body_at = |place: Place| {
        let (type_url, name) = named(place);
        let present = snapshot.lookup(&type_url, name).present();
        present.map_or_else(|| vec![0], |resource| resource.body().to_vec())
    };
    let mut next = snapshot.edit();
    match *edit {
        Edit::Link(from, to, flavor) => {
            next.upsert(resource(to, body_at(to), &[])).unwrap();
            let mut body = body_at(from);
            body.extend([to.0, to.1, flavor]);
            next.upsert(resource(from, body, &[])).unwrap();
        }
        Edit::Revise(place) => {
            let mut body = body_at(place);
            body[0] += 1;
            next.upsert(resource(place, body, &[])).unwrap();
        }
        Edit::Reset(place) => {
            next.upsert(resource(place, vec![0], &[])).unwrap();
        }
        Edit::Alias(place) => {
            next.upsert(resource(place, body_at(place), &["a"]))
                .unwrap();
        }
        Edit::Remove(place) => {
            let (type_url, name) = named(place);
            next.remove(&type_url, name);
        }
        Edit::Pending(place) => {
            let (type_url, name) = named(place);
            next.upsert_pending(&type_url, name).unwrap();
        }
        Edit::Fail(place) => {
            let (type_url, name) = named(place);
            let failure = ResourceFailure::unavailable("no source");
            next.upsert_failure(&type_url, name, failure).unwrap();
        }
    }
    next.build()
}

fn checks_for(history: usize) -> Checks {
    let checks = Checks::new(Triples);
    match history % 4 {
        0 => checks.with_external(ENDPOINT, ["a"]),
        1 => checks.with_external_type(LISTENER),
        _ => checks,
    }
}

#[test]
fn a_checker_with_proofs_finds_the_same_as_one_that_always_searches() {
    let count = portolan_cases::count(HISTORIES) as usize;
    let mut runner = TestRunner::deterministic();
    let histories = (vec(any_edit(), 0..12), vec(any_edit(), 0..4));
    let mut first_proofs = 0;
    let mut later_proofs = 0;
    let mut kinds = BTreeSet::new();
    for number in 0..count {
        let history = histories.new_tree(&mut runner).unwrap().current();
        let (before_first_check, later) = &history;
        let checks = Arc::new(checks_for(number));
        let mut proving = Checker::new(Arc::clone(&checks));
        let mut searching = Checker::new(checks);
        searching.is_proven_sound = false;
        let mut compare = |snapshot: &Snapshot| {
            let expected = searching.check(snapshot);
            assert_eq!(proving.check(snapshot), expected, "{number}: {history:?}");
            kinds.extend(expected.findings().iter().map(Finding::kind));
            usize::from(proving.is_proven_sound)
        };

        let mut snapshot = Snapshot::empty();
        for edit in before_first_check {
            snapshot = apply(edit, &snapshot);
        }
        first_proofs += compare(&snapshot);
        for edit in later {
            snapshot = apply(edit, &snapshot);
            later_proofs += compare(&snapshot);
        }
    }
    assert!(first_proofs > count / 4, "{first_proofs}");
    assert!(later_proofs > count / 30, "{later_proofs}");
    for kind in [
        FindingKind::Missing,
        FindingKind::Unreferenced,
        FindingKind::DuplicateName,
        FindingKind::Cycle,
    ] {
        assert!(kinds.contains(&kind), "no history has {kind:?}");
    }
}

#[test]
fn sound_additions_leave_nothing_for_the_search_to_find() {
    let count = portolan_cases::count(HISTORIES) as usize;
    let mut runner = TestRunner::deterministic();
    let histories = (vec(any_edit(), 0..6), vec(any_edit(), 1..4));
    let mut proofs = 0;
    for number in 0..count {
        let history = histories.new_tree(&mut runner).unwrap().current();
        let (earlier, together) = &history;
        let checks = Arc::new(checks_for(number));
        let mut before = Snapshot::empty();
        for edit in earlier {
            before = apply(edit, &before);
        }
        let mut after = before.clone();
        for edit in together {
            after = apply(edit, &after);
        }

        let changes = changes(Some(&before), &after);
        if proves_sound(&before, &checks) && adds_soundly(&changes, &after, &checks) {
            proofs += 1;
            let mut searching = Checker::new(checks);
            searching.is_proven_sound = false;
            let report = searching.check(&after);
            let mut kinds = report.findings().iter().map(Finding::kind);
            let is_sound = kinds.all(|kind| kind == FindingKind::ServedElsewhere);
            assert!(is_sound, "{number}: {history:?}: {report:?}");
        }
    }
    assert!(proofs > count / 10, "{proofs}");
}

#[test]
fn a_reference_that_leaves_its_own_stream_needs_a_target() {
    let checks = Checks::new(Triples);
    let with_flavor = |flavor| {
        let mut snapshot = Snapshot::builder();
        let cluster = resource((0, 0), vec![0, 1, 0, flavor], &[]);
        snapshot.insert(cluster).unwrap();
        snapshot.build()
    };
    let (before, after) = (with_flavor(OWN_STREAM), with_flavor(PLAIN));
    assert!(proves_sound(&before, &checks));
    let changes = changes(Some(&before), &after);
    assert!(!adds_soundly(&changes, &after, &checks));
}
