//! The memory of a stream must not depend on the number of resources. The tests measure the memory that the end of a
//! stream frees. This includes old sets that only this stream uses.
//!
//! The names and delivered resources of a stream are a reference to a shared set, plus exceptions. The session moves this reference
//! with each publication; otherwise a stream would keep all resources of its first set in memory.

use portolan_core::TypeUrl;
use portolan_core::well_known::{CLUSTER, ENDPOINT, LOCALITY_ENDPOINT};
use portolan_engine::Variant;
use portolan_engine::internal::DeltaRequest;

use crate::{Client, Collection, Gateway, Layout, Stream, Wants};

const SIZES: [u32; 2] = [1_000, 10_000];

const KIB: usize = 1024;

/// The subscriptions of a kind of stream, in order.
type Shape = &'static [(TypeUrl, Wants)];

const WILDCARD: Shape = &[(CLUSTER, Wants::Wildcard)];

/// Like Envoy: all clusters, and the endpoints of each.
const ENVOY: Shape = &[(CLUSTER, Wants::Wildcard), (ENDPOINT, Wants::Named)];

/// All endpoints of a locality.
const GLOB: Shape = &[(LOCALITY_ENDPOINT, Wants::Glob)];

fn open(collection: &Collection, variant: Variant, shape: Shape) -> (Stream, Client) {
    let mut stream = Stream::open(collection, variant);
    let mut client = Client::new(variant);
    for (url, wants) in shape {
        let answered = client.subscribe(&mut stream, url, wants.names(collection));
        assert_eq!(answered, collection.size());
    }
    (stream, client)
}

/// Size in bytes, including the value itself.
fn freed_by_end_of(stream: Stream) -> usize {
    let info = allocation_counter::measure(|| drop(stream));
    let heap = usize::try_from(-info.bytes_current).expect("an end gives back");
    heap + size_of::<Stream>()
}

/// The memory of a stream that has just settled, and after the given number of further publications.
fn kept(variant: Variant, shape: Shape, size: usize) -> [usize; 2] {
    let mut collection = Collection::new(size);
    let settled = open(&collection, variant, shape).0;
    let (mut follower, mut client) = open(&collection, variant, shape);
    let settled = freed_by_end_of(settled);
    for at in 0..4 {
        for (url, _) in shape {
            collection.change(url, (0..size).filter(|index| index % 4 == at));
            assert!(client.follow(&mut follower) > 0);
        }
    }
    [settled, freed_by_end_of(follower)]
}

fn assert_flat(variant: Variant, shape: Shape, max: usize) {
    let sizes = SIZES.map(|size| portolan_cases::count(size) as usize);
    let kept = sizes.map(|size| kept(variant, shape, size));
    let all = kept.as_flattened();
    let (least, most) = (all.iter().min(), all.iter().max());
    let (least, most) = (*least.expect("sizes"), *most.expect("sizes"));
    let table = format!("{variant:?} {shape:?} at {sizes:?}: {kept:?} bytes");
    println!("{table}");
    assert!(most <= max, "{table}");
    assert!(most - least <= KIB, "{table}");
}

#[test]
fn the_memory_of_a_delta_wildcard_does_not_depend_on_the_number_of_resources() {
    assert_flat(Variant::Delta, WILDCARD, 5 * KIB);
}

#[test]
fn the_memory_of_a_delta_stream_like_that_of_envoy_does_not_depend_on_the_number_of_resources() {
    assert_flat(Variant::Delta, ENVOY, 8 * KIB);
}

#[test]
fn the_memory_of_a_delta_glob_does_not_depend_on_the_number_of_members() {
    assert_flat(Variant::Delta, GLOB, 8 * KIB);
}

#[test]
fn the_memory_of_a_sotw_wildcard_does_not_depend_on_the_number_of_resources() {
    assert_flat(Variant::Sotw, WILDCARD, 5 * KIB);
}

#[test]
fn the_memory_of_a_sotw_stream_like_that_of_envoy_does_not_depend_on_the_number_of_resources() {
    assert_flat(Variant::Sotw, ENVOY, 8 * KIB);
}

/// Connects a client that claims resources which the server does not know, and disconnects it after the first response.
fn claim_unknown(collection: &Collection, count: usize) {
    let mut request = DeltaRequest::default();
    request.type_url = CLUSTER.to_string();
    let claims = (0..count).map(|index| (format!("unknown-{index}").into(), "1".into()));
    request.initial_versions = claims.collect();
    let response = Stream::open(collection, Variant::Delta).ask(request.into());
    assert_eq!(response.resources.len(), collection.size());
}

#[test]
fn the_published_set_does_not_retain_claims_of_former_clients() {
    let collection = Collection::new(100);
    claim_unknown(&collection, 1);
    let info = allocation_counter::measure(|| claim_unknown(&collection, 20_000));
    let retained = info.bytes_current;
    assert!(retained < 64 * KIB as i64, "{retained} bytes");
}

/// The route with `cluster_header` makes each move store all kinds of comparisons.
#[test]
fn the_memory_of_a_gateway_stays_level_over_2000_moves() {
    const MOVES: i64 = 2000;
    let mut gateway = Gateway::new(Layout::HostsAndHeader, 2);
    let mut run = |moves| {
        for _ in 0..moves {
            gateway.publish(|services| services[0].backend += 1);
            gateway.run_first(Gateway::WHOLE_TRANSITION);
            gateway.run_further();
        }
    };
    // The first moves fill the history of the cache.
    run(100);
    let grown = allocation_counter::measure(|| run(MOVES)).bytes_current;
    assert!(gateway.is_up_to_date());
    assert!(grown < MOVES, "the moves have kept {grown} bytes");
}
