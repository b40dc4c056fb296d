//! The steps of delta clients that have resources from an earlier stream.

use bytes::Bytes;
use portolan_benches::{Client, Collection, Stream};
use portolan_core::well_known::{CLUSTER, ENDPOINT, ROUTE};
use portolan_core::{Resource, TypeUrl};
use portolan_engine::Variant;
use portolan_engine::internal::{DeltaRequest, Request};

use crate::{Growth, count};

/// The largest measured size. Callgrind would be slow with more.
const MAX_SIZE: usize = 10_000;

pub(crate) fn run(size: usize) {
    if size > MAX_SIZE {
        return;
    }
    let mut collection = Collection::new(size);
    let mut stream = Stream::open(&collection, Variant::Delta);
    let current = request(&CLUSTER, &[], versions(&collection, &CLUSTER));
    count("reconnect: current versions", Growth::Versions, || {
        stream.ask(current)
    });
    invented_versions(size);
    before_clusters(&mut collection);
}

/// A client claims far more clusters than were ever published.
fn invented_versions(size: usize) {
    let mut collection = Collection::new(100);
    (0..8).for_each(|index| collection.change(&CLUSTER, [index]));
    let names = (0..5_000 + size).map(|index| Bytes::from(format!("invented-{index}")));
    let versions = names.map(|name| (name.clone(), name)).collect();
    let invented = request(&CLUSTER, &[], versions);
    let mut stream = Stream::open(&collection, Variant::Delta);
    count("reconnect: invented versions", Growth::Versions, || {
        stream.ask(invented)
    });
}

/// An Envoy with a warming cluster requests its endpoints first. Each cluster has a route that it has not requested.
fn before_clusters(collection: &mut Collection) {
    collection.change(&ROUTE, 0..collection.size());
    let mut stream = Stream::open(collection, Variant::Delta);
    let mut client = Client::new(Variant::Delta);
    let versions = versions(collection, &ENDPOINT);
    let response = stream.ask(request(&ENDPOINT, collection.names(), versions));
    stream.tell(client.acknowledge(&response));
    collection.change(&ENDPOINT, [collection.size() / 2]);
    let what = |step| format!("reconnect, before the request for clusters: {step}");
    let response = count(&what("push"), Growth::Chunks, || stream.push());
    let ack = client.acknowledge(&response);
    count(&what("ACK"), Growth::Flat, || stream.tell(ack));
}

fn versions(collection: &Collection, url: &TypeUrl) -> Vec<(Bytes, Bytes)> {
    let snapshot = collection.snapshot();
    let set = snapshot.set(url).expect("the snapshot covers all types");
    let entry = |r: &Resource| (r.name().to_string().into(), r.version().to_string().into());
    set.iter().map(entry).collect()
}

fn request(url: &TypeUrl, names: &[Bytes], mut versions: Vec<(Bytes, Bytes)>) -> Request {
    // The entries of a protobuf map are not sorted by name.
    versions.sort_by(|a, b| a.1.iter().rev().cmp(b.1.iter().rev()));
    let mut request = DeltaRequest::default();
    request.type_url = url.to_string();
    request.subscribe = names.to_vec();
    request.initial_versions = versions;
    request.into()
}
