//! Faults that affect the embedding program: unbounded work for slow proxies, and custom types.

use std::time::Duration;

use portolan_core::well_known::CLUSTER;
use portolan_core::{Resource, ResourceType, ResourceTypes, SotwMode, TypeUrl};
use portolan_testkit::{Pair, PlainClient, Setup, fixture};

use crate::faults::bed::{Bed, both};

/// Fault: every change was queued for a proxy that had not ACKed the previous one.
///
/// The server waits five seconds for an ACK; this client answers earlier.
#[test]
fn b87_a_client_that_does_not_ack_has_one_response_in_flight() {
    const HALF: u32 = 500;

    for client in both() {
        let bed = Bed::with([fixture::static_cluster("a")]);
        let mut pair = bed.pair(client);
        pair.client.subscribe(&CLUSTER, []);
        pair.drive();
        pair.client.set_acks(false);
        let publish = |pair: &mut Pair<PlainClient>, revisions: std::ops::Range<u32>| {
            for revision in revisions {
                bed.put([fixture::static_cluster("a").revision(revision)]);
                pair.advance(Duration::from_millis(1));
            }
        };
        publish(&mut pair, 1_000..1_000 + HALF);
        let more = allocation_counter::measure(|| {
            publish(&mut pair, 1_000 + HALF..1_000 + 2 * HALF);
        });
        assert_eq!(pair.client.received().len(), 2, "the first change");
        assert!(more.count_total > 0, "allocations are counted");
        assert_eq!(more.bytes_current, 0, "memory grows with each publication");

        pair.client.ack(&CLUSTER);
        pair.drive();
        assert_eq!(pair.client.received().len(), 3);
        assert_eq!(pair.client.resources(&CLUSTER)["a"].body(), "rev=1999");
        pair.client.ack(&CLUSTER);
        pair.advance(Duration::from_mins(1));
        assert_eq!(pair.client.received().len(), 3, "no other response follows");
    }
}

/// A custom type.
const WIDGET: &str = "type.googleapis.com/acme.v1.Widget";

/// A client that subscribes to three widgets by name, or to all of them.
fn widgets(
    client: PlainClient,
    widget: Option<&ResourceType>,
    all: bool,
) -> (Bed, Pair<PlainClient>) {
    let bed = Bed::new();
    put(&bed, ["a", "b", "c"], "1");
    let types = ResourceTypes::well_known();
    let types = match widget {
        Some(widget) => types.with(widget.clone()),
        None => types,
    };
    let setup = Setup::default().with_config(Setup::default_config().with_types(types));
    let mut pair = bed.pair_set_up(client, setup);
    let named = ["a", "b", "c"];
    let url = TypeUrl::from(WIDGET);
    pair.client
        .subscribe(&url, if all { &["*"][..] } else { &named }.iter().copied());
    pair.drive();
    (bed, pair)
}

fn put<const N: usize>(bed: &Bed, names: [&'static str; N], body: &'static str) {
    let mut edit = bed.snapshot().edit();
    for name in names {
        let put = edit.upsert(Resource::builder(WIDGET, name, body));
        put.expect("it has a name");
    }
    bed.set(edit.build());
}

/// The names in each response after the first.
fn names_after_first(pair: &Pair<PlainClient>) -> Vec<Vec<String>> {
    let names = |response: &portolan_engine::internal::Response| {
        let names = response.resources.iter().map(|r| r.name().to_string());
        names.collect()
    };
    pair.client.received()[1..].iter().map(names).collect()
}

/// Fault: caches supported a fixed list of types, and users had to copy a cache to add one.
#[test]
fn b89_a_custom_type_needs_no_configuration() {
    let url = TypeUrl::from(WIDGET);
    for all in [false, true] {
        for client in both() {
            let (bed, mut pair) = widgets(client, None, all);
            assert_eq!(pair.client.resources(&url).len(), 3);
            put(&bed, ["b"], "2");
            pair.drive();
            assert_eq!(names_after_first(&pair), [["b"]], "only the change is sent");
            assert_eq!(pair.client.resources(&url)["b"].body(), "2");
        }
    }
}

/// Fault: the list of full-state types was fixed too.
#[test]
fn b89_a_custom_type_may_be_full_state() {
    let full = ResourceType::new(WIDGET, "WDS").with_sotw_mode(SotwMode::FullState);
    let url = TypeUrl::from(WIDGET);
    for all in [false, true] {
        let (bed, mut pair) = widgets(PlainClient::sotw(), Some(&full), all);
        put(&bed, ["b"], "2");
        pair.drive();
        bed.remove(&url, ["a"]);
        pair.drive();
        bed.remove(&url, ["b", "c"]);
        pair.drive();
        assert_eq!(
            names_after_first(&pair),
            [&["a", "b", "c"][..], &["b", "c"], &[]]
        );

        let (bed, mut pair) = widgets(PlainClient::delta(), Some(&full), all);
        put(&bed, ["b"], "2");
        pair.drive();
        bed.remove(&url, ["a"]);
        pair.drive();
        assert_eq!(names_after_first(&pair), [&["b"][..], &[]]);
        assert_eq!(pair.client.resource_names(&url), ["b".into(), "c".into()]);
    }
}
