//! A client reconnects to a cache whose lookups fail.

use std::time::Duration;

use portolan_core::well_known::{LISTENER, VIRTUAL_HOST};
use portolan_core::{Name, Resource};
use portolan_testkit::{GrpcClient, Pair, PlainClient, TestSource, fixture};

use super::plane::{Plane, resolution};

fn miss_deadline(plane: &mut Plane, pair: &mut Pair<PlainClient>) {
    pair.drive();
    plane.take_steps(|_| None);
    plane.now += Duration::from_secs(4);
    plane.take_steps(|_| None);
    pair.advance(Duration::from_mins(1));
}

/// Answers the retry of one name.
fn retry(plane: &mut Plane, pair: &mut Pair<PlainClient>, name: &str, found: Option<&Resource>) {
    plane.now = Duration::from_secs(14);
    plane.take_steps(|_| None);
    for (ticket, lookup) in &plane.running {
        if lookup.name.as_str() == name {
            plane
                .resolutions
                .answer(*ticket, resolution(found.cloned()), plane.now);
        }
    }
    pair.advance(Duration::from_mins(1));
}

fn is_removed(pair: &Pair<PlainClient>, name: &str) -> bool {
    let mut responses = pair.client.received().iter();
    responses.any(|response| response.removed.contains(&Name::from(name)))
}

/// The client has the virtual host `r/shop`, and the lookups of its two domains have failed.
fn with_claimed_host() -> (Plane, Pair<PlainClient>) {
    let mut plane = Plane::new();
    let mut pair = Pair::new(PlainClient::delta(), &plane.reader);
    pair.client.resume(
        &VIRTUAL_HOST,
        ["*", "r/a.com", "r/b.com"],
        [("r/shop", "1")],
    );
    miss_deadline(&mut plane, &mut pair);
    assert!(!is_removed(&pair, "r/shop"));
    (plane, pair)
}

#[test]
fn a_claimed_virtual_host_stays_until_no_alias_can_find_it() {
    let shop = fixture::virtual_host("r/shop").alias("r/b.com").build();
    for found in [Some(&shop), None] {
        let (mut plane, mut pair) = with_claimed_host();
        retry(&mut plane, &mut pair, "r/a.com", None);
        assert!(!is_removed(&pair, "r/shop"));
        retry(&mut plane, &mut pair, "r/b.com", found);
        assert_eq!(is_removed(&pair, "r/shop"), found.is_none());
    }
}

#[test]
fn a_claimed_virtual_host_is_removed_with_a_new_one_that_may_have_its_domain() {
    let (mut plane, mut pair) = with_claimed_host();
    let renamed = fixture::virtual_host("r/store").alias("r/a.com").build();
    retry(&mut plane, &mut pair, "r/a.com", Some(&renamed));
    assert!(is_removed(&pair, "r/shop"));
}

#[test]
fn an_unavailable_name_does_not_stop_the_wildcard_of_a_sotw_client() {
    let mut plane = Plane::new();
    let mut pair = Pair::new(PlainClient::sotw(), &plane.reader);
    let mut request = pair.client.sotw_request(&LISTENER, ["*", "slow"]);
    request.version = "earlier".to_owned();
    pair.client.send(request);
    miss_deadline(&mut plane, &mut pair);
    assert_eq!(pair.client.received().len(), 1);
}

/// gRPC applies the valid resources of a response that it NACKs, and keeps its version. So even the version of this server's last
/// response does not prove that the client lacks a resource.
#[test]
fn a_client_keeps_an_unavailable_listener_that_it_got_from_another_replica() {
    let mut plane = Plane::new();
    let mut pair = Pair::new(GrpcClient::new(["reports", "typo"]), &plane.reader);
    // This client keeps the failed lookups alive.
    let mut neighbour = Pair::new(PlainClient::sotw(), &plane.reader);
    neighbour.client.subscribe(&LISTENER, ["reports", "typo"]);
    miss_deadline(&mut plane, &mut neighbour);
    pair.drive();
    assert!(pair.client.listeners().is_empty());
    let memory = pair.session().expect("a stream").unacked();

    let other = TestSource::new();
    other.put([
        fixture::tcp_listener("reports"),
        fixture::tcp_listener("typo").bad(),
    ]);
    pair.connect_to(&other);
    pair.drive();

    pair.connect_remembering(&plane.reader, memory);
    pair.advance(Duration::from_mins(1));
    assert!(
        pair.client.listeners().contains_key("reports"),
        "{}",
        pair.transcript()
    );
}
