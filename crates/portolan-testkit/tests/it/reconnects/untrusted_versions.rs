//! Reconnecting clients that name versions which they may not have, because their last stream ended with a NACK or an
//! unanswered response.

use portolan_core::well_known::{CLUSTER, LISTENER};
use portolan_engine::Variant;
use portolan_engine::internal::{Response, UnackedResources};
use portolan_testkit::{Client, Pair, PlainClient, TestSource, fixture};

/// A client that ACKed version 1 of cluster `a`, and has not answered version 2.
fn second_version_unanswered(client: PlainClient) -> (TestSource, Pair<PlainClient>) {
    let source = TestSource::new();
    source.put([fixture::static_cluster("a")]);
    let mut pair = Pair::new(client, &source);
    pair.client.subscribe(&CLUSTER, []);
    pair.drive();
    pair.client.set_acks(false);
    source.put([fixture::static_cluster("a").revision(2)]);
    pair.drive();
    (source, pair)
}

/// A client that accepted version 1 of cluster `a` and NACKed version 2, of which it may have applied parts. Then its
/// stream ended, and the server went back to version 1.
fn rolled_back_after_nack(client: PlainClient) -> (TestSource, Pair<PlainClient>) {
    let (source, mut pair) = second_version_unanswered(client);
    pair.client.nack(&CLUSTER);
    pair.drive();
    pair.disconnect();
    source.put([
        fixture::static_cluster("a"),
        fixture::listener("l", "route"),
    ]);
    pair.client.set_acks(true);
    (source, pair)
}

/// Reconnects a client that names the version of its first response. Returns the responses.
fn resume_with_first_response(pair: &mut Pair<PlainClient>) -> Vec<Response> {
    let first = pair.client.received()[0].clone();
    resume_with_response(pair, &first)
}

/// Reconnects a client that names the version of a response. Returns the responses.
fn resume_with_response(pair: &mut Pair<PlainClient>, accepted: &Response) -> Vec<Response> {
    pair.connect();
    let before = pair.client.received().len();
    match pair.client.variant() {
        Variant::Sotw => {
            let mut request = pair.client.sotw_request(&CLUSTER, [""; 0]);
            request.version = accepted.version.as_str().to_owned();
            pair.client.send(request);
        }
        _ => {
            let named = accepted.resources.iter();
            let named = named.map(|r| (r.name().as_str(), r.version().as_str()));
            pair.client.resume(&CLUSTER, [], named);
        }
    }
    pair.drive();
    pair.client.received()[before..].to_vec()
}

/// The number of responses, except for the empty one that confirms the claims of a delta wildcard.
fn with_effect(responses: &[Response]) -> usize {
    let has_effect = |response: &&Response| {
        response.variant == Variant::Sotw
            || !response.resources.is_empty()
            || !response.removed.is_empty()
    };
    responses.iter().filter(has_effect).count()
}

#[test]
fn after_a_nack_the_version_of_a_reconnecting_client_is_not_trusted() {
    for client in [PlainClient::sotw(), PlainClient::delta()] {
        let (_, mut pair) = rolled_back_after_nack(client);
        let again = resume_with_first_response(&mut pair);
        let sent: Vec<_> = again.iter().map(|r| r.resources.len()).collect();
        assert_eq!(sent, [1], "{}", pair.transcript());
        // The client accepted this response, so the server trusts its version the next time.
        let again = resume_with_first_response(&mut pair);
        assert_eq!(with_effect(&again), 0, "{}", pair.transcript());
    }
}

#[test]
fn a_version_stays_untrusted_if_the_next_stream_ends_without_a_response() {
    for client in [PlainClient::sotw(), PlainClient::delta()] {
        let (_, mut pair) = rolled_back_after_nack(client);
        pair.set_window(0);
        assert!(resume_with_first_response(&mut pair).is_empty());
        pair.set_window(1);
        let again = resume_with_first_response(&mut pair);
        assert_eq!(again.len(), 1, "{}", pair.transcript());
    }
}

#[test]
fn untrusted_versions_are_remembered_by_type() {
    for client in [PlainClient::sotw(), PlainClient::delta()] {
        let (_, mut pair) = rolled_back_after_nack(client);
        pair.connect();
        pair.client.set_acks(false);
        pair.client.subscribe(&LISTENER, []);
        pair.drive();
        let unsettled = pair.session().unwrap().unacked();
        let urls: Vec<_> = unsettled.iter().map(UnackedResources::type_url).collect();
        assert_eq!(urls, [&LISTENER, &CLUSTER]);
        let again = resume_with_first_response(&mut pair);
        assert_eq!(again.len(), 1, "{}", pair.transcript());
    }
}

/// Reconnects a delta client that names the current versions of these clusters. Returns the names of the resources that
/// it is sent.
fn resume_with_current(
    source: &TestSource,
    pair: &mut Pair<PlainClient>,
    names: &[&str],
) -> Vec<String> {
    let snapshot = source.snapshot().expect("something is published");
    let set = snapshot.set(&CLUSTER).expect("clusters are published");
    let named = names
        .iter()
        .map(|name| set.get(name).expect("it is published"));
    pair.connect();
    let before = pair.client.received().len();
    let named = named.map(|r| (r.name().as_str(), r.version().as_str()));
    pair.client.resume(&CLUSTER, [], named);
    pair.drive();
    let sent = pair.client.received()[before..].iter();
    let sent = sent.flat_map(|response| response.resources.iter());
    sent.map(|r| r.name().to_string()).collect()
}

/// Makes a cluster pending.
fn make_pending(source: &TestSource, name: &str) {
    source.edit(|snapshot| {
        snapshot.upsert_pending(CLUSTER, name).expect("a name");
    });
}

#[test]
fn the_version_of_a_pending_resource_stays_untrusted() {
    let (source, mut pair) = rolled_back_after_nack(PlainClient::delta());
    let before = source.snapshot().unwrap();
    make_pending(&source, "a");
    let again = resume_with_first_response(&mut pair);
    assert!(again.iter().all(|response| response.resources.is_empty()));
    pair.disconnect();
    source.publish(before);
    let sent = resume_with_current(&source, &mut pair, &["a"]);
    assert_eq!(sent, ["a"], "{}", pair.transcript());
    assert!(resume_with_current(&source, &mut pair, &["a"]).is_empty());
}

#[test]
fn untrusted_versions_of_several_streams_are_remembered_together() {
    let (source, mut pair) = rolled_back_after_nack(PlainClient::delta());
    source.put([fixture::static_cluster("b"), fixture::static_cluster("c")]);
    let before = source.snapshot().unwrap();
    make_pending(&source, "a");
    pair.client.set_acks(false);
    assert_eq!(resume_with_current(&source, &mut pair, &["c"]), ["b"]);
    pair.client.nack(&CLUSTER);
    pair.drive();
    pair.disconnect();
    source.publish(before);
    pair.client.set_acks(true);
    let sent = resume_with_current(&source, &mut pair, &["a", "b", "c"]);
    assert_eq!(sent, ["a", "b"], "{}", pair.transcript());
}

/// Sends a second version of cluster `a`, and ends the stream before the client's ACK arrives. Then one of the two
/// versions is published, and the client names it on its next stream. Returns the number of responses.
fn responses_to_a_client_that_names(client: PlainClient, second: bool) -> usize {
    let (source, mut pair) = second_version_unanswered(client);
    pair.disconnect();
    pair.client.set_acks(true);
    if !second {
        source.put([fixture::static_cluster("a")]);
    }
    let named = pair.client.received()[usize::from(second)].clone();
    with_effect(&resume_with_response(&mut pair, &named))
}

#[test]
fn c170_the_newest_version_in_flight_is_trusted() {
    for client in [PlainClient::sotw(), PlainClient::delta()] {
        assert_eq!(responses_to_a_client_that_names(client, true), 0);
    }
}

#[test]
fn after_a_rollback_an_older_version_is_not_trusted() {
    for client in [PlainClient::sotw(), PlainClient::delta()] {
        assert_eq!(responses_to_a_client_that_names(client, false), 1);
    }
}
