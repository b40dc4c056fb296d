//! Faults in delta.

use std::time::Duration;

use portolan_core::ResourceError;
use portolan_core::well_known::{CLUSTER, ENDPOINT, EXTENSION_CONFIG, ROUTE, SECRET, VIRTUAL_HOST};
use portolan_engine::Event;
use portolan_testkit::{EnvoyClient, EnvoyMux, PlainClient, Setup, fixture};

use crate::faults::bed::{Bed, both, snapshot};

fn clusters<const N: usize>(names: [&'static str; N]) -> Bed {
    Bed::with(names.map(fixture::static_cluster))
}

fn endpoints<const N: usize>(names: [&'static str; N]) -> Bed {
    Bed::with(names.map(|name| fixture::endpoints(name, "1")))
}

/// Fault: a resource was sent once and never updated, or each change was sent many times.
#[test]
fn b34_every_change_is_sent_once() {
    let bed = Bed::with([fixture::extension_config("f")]);
    let mut pair = bed.pair(PlainClient::delta());
    pair.client.subscribe(&EXTENSION_CONFIG, ["f"]);
    pair.drive();
    pair.skip();
    for revision in 2..7 {
        bed.put([fixture::extension_config("f").revision(revision)]);
        pair.drive();
        pair.expect([
            format!("< ECDS n{revision} [f@{revision}]"),
            format!("> ACK ECDS n{revision}"),
        ]);
    }
    assert_eq!(bed.writer.streams(&bed.group), 1);
}

/// Fault: a subscription ended with the removal of its resource, or if the resource did not exist yet.
#[test]
fn b35_removed_and_missing_resources_stay_subscribed() {
    let bed = endpoints(["a"]);
    let mut pair = bed.pair(PlainClient::delta());
    pair.client.subscribe(&ENDPOINT, ["a", "later"]);
    pair.drive();
    bed.remove(&ENDPOINT, ["a"]);
    pair.drive();
    bed.put(["a", "later"].map(|name| fixture::endpoints(name, "1")));
    pair.drive();
    pair.expect([
        "> EDS +[a later]",
        "< EDS n1 [a] -[later]",
        "> ACK EDS n1",
        "< EDS n2 [] -[a]",
        "> ACK EDS n2",
        "< EDS n3 [a later]",
        "> ACK EDS n3",
    ]);
}

/// Fault: a subscription to a missing resource was not answered, and the client waited for its timeout.
#[test]
fn b36_missing_names_are_reported_once_unless_that_would_fail_requests() {
    let bed = Bed::with([]);
    let mut pair = bed.pair(PlainClient::delta());
    pair.client.subscribe(&CLUSTER, ["x"]);
    // Envoy fails requests once a secret is reported missing, so the server does not report it.
    pair.client.subscribe(&SECRET, ["s"]);
    pair.advance(Duration::from_mins(1));
    pair.expect([
        "> CDS +[x]",
        "< CDS n1 [] -[x]",
        "> SDS +[s]",
        "> ACK CDS n1",
    ]);
    bed.put([fixture::static_cluster("x"), fixture::secret("s")]);
    pair.drive();
    let counts = [CLUSTER, SECRET].map(|url| pair.client.resources(&url).len());
    assert_eq!(counts, [1, 1]);
}

/// Fault: the first name that a client added to a wildcard ended the wildcard.
#[test]
fn b38_only_unsubscribing_from_the_star_ends_a_wildcard() {
    let bed = clusters(["a", "b"]);
    let mut pair = bed.pair(PlainClient::delta());
    pair.client.subscribe(&CLUSTER, []);
    pair.drive();
    pair.client.subscribe(&CLUSTER, ["a"]);
    pair.drive();
    bed.put([fixture::static_cluster("b").revision(2)]);
    pair.drive();
    pair.expect([
        "> CDS",
        "< CDS n1 [a b]",
        "> ACK CDS n1",
        "> CDS +[a]",
        "< CDS n2 [a]",
        "> ACK CDS n2",
        "< CDS n3 [b@2]",
        "> ACK CDS n3",
    ]);
    pair.client.unsubscribe(&CLUSTER, ["*"]);
    pair.drive();
    bed.put([fixture::static_cluster("b").revision(3)]);
    pair.drive();
    pair.expect(["> CDS -[*]"]);
    bed.put([fixture::static_cluster("a").revision(2)]);
    pair.drive();
    pair.expect(["< CDS n4 [a@2]", "> ACK CDS n4"]);
    pair.client.unsubscribe(&CLUSTER, ["a"]);
    pair.client.subscribe(&CLUSTER, []);
    pair.drive();
    bed.put([fixture::static_cluster("a").revision(3)]);
    pair.drive();
    pair.expect(["> CDS -[a]", "> CDS"]);
}

/// Fault: replicas gave equal content different versions. A proxy that reconnected to another replica was sent
/// everything again, or kept outdated resources.
#[test]
fn b41_replicas_give_equal_content_equal_versions() {
    let names = ["a", "b", "c", "d"];
    let one = clusters(names);
    let mut reversed = names;
    reversed.reverse();
    let two = Bed::new();
    for name in reversed {
        two.put([fixture::static_cluster(name)]);
    }
    let versions = |bed: &Bed| {
        let snapshot = bed.snapshot();
        let set = snapshot.set(&CLUSTER).expect("there are clusters").clone();
        let versions = set.iter().map(|c| (c.name().clone(), c.version().clone()));
        (versions.collect::<Vec<_>>(), set.version().to_string())
    };
    assert_eq!(versions(&one), versions(&two));
    for kind in EnvoyMux::ALL {
        let mut pair = one.pair(EnvoyClient::new(kind));
        pair.drive();
        pair.note("moved");
        pair.connect_to(&two.reader);
        pair.drive();
        let transcript = pair.transcript().to_string();
        let (_, transcript) = transcript.split_once("-- moved").expect("it moved");
        assert!(!transcript.contains("< CDS"), "{kind:?}{transcript}");
        two.put([fixture::static_cluster("a").revision(2)]);
        pair.drive();
        assert_eq!(pair.client.clusters()["a"], "rev=2", "{kind:?}");
        two.put([fixture::static_cluster("a")]);
    }
}

/// Fault: an update of one resource was treated as the complete set, and clients deleted the others.
#[test]
fn b43_an_update_keeps_the_other_resources() {
    for client in both() {
        let bed = endpoints(["a", "b", "c"]);
        let mut pair = bed.pair(client);
        pair.client.subscribe(&ENDPOINT, ["a", "b", "c"]);
        pair.drive();
        let updated = bed.writer.update(&bed.group, |snapshot| {
            snapshot.upsert(fixture::endpoints("a", "2").into())?;
            Ok::<_, ResourceError>(())
        });
        assert!(updated.is_ok());
        pair.drive();
        let responses = &pair.client.received()[1];
        assert_eq!((responses.resources.len(), responses.removed.len()), (1, 0));
        assert_eq!(pair.client.resources(&ENDPOINT).len(), 3);
    }
}

/// Fault: unsubscribing caused a response, and the resource was still updated.
#[test]
fn b44_unsubscribing_is_not_answered() {
    let bed = endpoints(["a", "b"]);
    let mut pair = bed.pair(PlainClient::delta());
    pair.client.subscribe(&ENDPOINT, ["a", "b"]);
    pair.drive();
    pair.skip();
    pair.client.unsubscribe(&ENDPOINT, ["a"]);
    pair.drive();
    bed.put([fixture::endpoints("a", "2")]);
    pair.drive();
    pair.expect(["> EDS -[a]"]);
    bed.put([fixture::endpoints("b", "2")]);
    pair.drive();
    pair.expect(["< EDS n2 [b@2]", "> ACK EDS n2"]);
}

/// Fault: the valid resources of a NACKed response were considered delivered, and the client never got them.
#[test]
fn b46_the_resources_of_a_nacked_response_are_re_sent() {
    for accepted in [false, true] {
        let bed = endpoints(["a", "b"]);
        let mut pair = bed.pair(PlainClient::delta().without_acks());
        pair.client.subscribe(&ENDPOINT, ["a", "b"]);
        pair.drive();
        match accepted {
            true => pair.client.ack(&ENDPOINT),
            false => pair.client.nack(&ENDPOINT),
        }
        pair.skip();
        pair.drive();
        match accepted {
            true => pair.expect(["> ACK EDS n1"]),
            false => pair.expect(["> NACK EDS n1", "< EDS n2 [a]", "< EDS n3 [b]"]),
        }
        pair.advance(Duration::from_mins(1));
        bed.put([fixture::endpoints("b", "2")]);
        pair.drive();
        match accepted {
            true => pair.expect(["-- 60s", "< EDS n2 [b@2]"]),
            false => pair.expect(["-- 60s", "< EDS n4 [b@2]"]),
        }
    }
}

/// Fault: nonces were derived from versions, so the ACK of one response counted for another.
#[test]
fn b48_each_response_has_its_own_nonce() {
    let bed = endpoints(["a", "b"]);
    let mut pair = bed.pair(PlainClient::delta().without_acks());
    pair.client.subscribe(&ENDPOINT, ["a"]);
    pair.client.subscribe(&ENDPOINT, ["b"]);
    pair.drive();
    let nonces = pair.client.received().iter().map(|r| r.nonce);
    let nonces: Vec<_> = nonces.collect();
    assert!(nonces.len() == 2 && nonces[0] != nonces[1], "{nonces:?}");
    let first = nonces[0].to_string();
    pair.client.answer(&ENDPOINT, &first, None);
    pair.drive();
    let events = pair.take_events().into_iter();
    let acked = events.filter_map(|event| match event {
        Event::Acked { nonce, .. } => Some(nonce),
        _ => None,
    });
    assert_eq!(acked.collect::<Vec<_>>(), nonces[..1]);
}

/// Fault: an empty first request for virtual hosts was treated as a wildcard over all of them.
///
/// Virtual hosts are on demand by default, and wildcards do not cover on-demand resources (C-220).
#[test]
fn b51_an_empty_first_request_does_not_subscribe_to_all_virtual_hosts() {
    let bed = Bed::with(["rc/foo.com", "rc/bar.com"].map(fixture::virtual_host));
    bed.put([fixture::route("rc", [""; 0]).discovers_hosts()]);
    let mut pair = bed.pair(PlainClient::delta());
    pair.client.subscribe(&VIRTUAL_HOST, []);
    pair.drive();
    assert!(pair.client.resources(&VIRTUAL_HOST).is_empty());
    pair.client.subscribe(&VIRTUAL_HOST, ["rc/foo.com"]);
    pair.drive();
    assert_eq!(
        pair.client.resource_names(&VIRTUAL_HOST),
        ["rc/foo.com".into()]
    );
    pair.skip();
    bed.put([fixture::virtual_host("rc/bar.com").revision(2)]);
    pair.drive();
    pair.expect_quiet();
}

/// Fault: only the first on-demand subscription was answered, because later requests had no nonce or an old one.
#[test]
fn b52_every_on_demand_subscription_is_answered_without_acks() {
    let bed = Bed::with(["a", "b", "c"].map(|name| fixture::static_cluster(name).on_demand(true)));
    let mut pair = bed.pair(PlainClient::delta().without_acks());
    for name in ["a", "b", "c"] {
        pair.client.subscribe(&CLUSTER, [name]);
        pair.drive();
    }
    pair.expect([
        "> CDS +[a]",
        "< CDS n1 [a]",
        "> CDS +[b]",
        "< CDS n2 [b]",
        "> CDS +[c]",
        "< CDS n3 [c]",
    ]);
    for nonce in ["3", "2", "1"] {
        pair.client.answer(&CLUSTER, nonce, None);
    }
    pair.drive();
    pair.expect(["> ACK CDS n3", "> ACK CDS n2", "> ACK CDS n1"]);
    bed.remove(&CLUSTER, ["b"]);
    pair.drive();
    pair.expect(["< CDS n4 [] -[b]"]);
    // Without an ACK the next change is paced, but replies are not.
    pair.client.subscribe(&CLUSTER, ["a"]);
    pair.drive();
    pair.expect(["> CDS +[a]", "< CDS n5 [a]"]);
}

/// Fault: a response with many resources exceeded the size that gRPC clients accept. The stream was closed and reopened
/// forever.
#[test]
fn b53_a_large_response_is_split() {
    const MAX: usize = 3 << 20;
    let text = "x".repeat(500);
    let hosts = (0..40_000).map(|number| {
        let name = format!("rc/{number:05}.example.com");
        fixture::virtual_host(name)
            .uses_secret(&text)
            .on_demand(false)
    });
    let bed = Bed::new();
    bed.set(snapshot(hosts));
    let config = Setup::default_config().with_max_response(MAX);
    let mut pair = bed.pair_set_up(PlainClient::delta(), Setup::default().with_config(config));
    pair.client.subscribe(&VIRTUAL_HOST, ["*"]);
    pair.drive();
    let received = pair.client.received();
    assert!(received.len() >= 7, "{} responses", received.len());
    for response in received {
        let len: usize = response.parts().iter().map(bytes::Bytes::len).sum();
        assert!(len <= MAX, "{len} bytes");
    }
    assert_eq!(pair.client.resources(&VIRTUAL_HOST).len(), 40_000);
    let parts = received.len();
    let acked = |e: &Event| matches!(e, Event::Acked { .. });
    let acked = pair.take_events().iter().filter(|e| acked(e)).count();
    assert_eq!(acked, parts);
    bed.put([fixture::route("r", ["c"])]);
    pair.client.subscribe(&ROUTE, ["r"]);
    pair.drive();
    assert_eq!(
        pair.client.received().len(),
        parts + 1,
        "no resource is re-sent"
    );
}
