//! Nothing published, an empty snapshot, and a withdrawn publication are different.

use bytes::Bytes;
use portolan_core::well_known::{CLUSTER, ENDPOINT, LISTENER, ROUTE};
use portolan_core::{Publication, Resource, Snapshot};
use portolan_engine::internal::Response;
use portolan_testkit::{EnvoyClient, EnvoyMux, Pair, PlainClient, TestSource, fixture};

fn clients() -> [PlainClient; 2] {
    [PlainClient::sotw(), PlainClient::delta()]
}

#[test]
fn an_empty_snapshot_lets_envoy_start() {
    for kind in EnvoyMux::ALL {
        let source = TestSource::new();
        source.publish(Snapshot::empty());
        let mut pair = Pair::new(EnvoyClient::new(kind), &source);
        pair.drive();
        let lines = pair.transcript().lines();
        assert!(lines.iter().any(|l| l.starts_with("> ACK LDS")), "{kind:?}");
        assert_eq!(pair.client.fetch_timeouts(), 0);
    }
}

#[test]
fn publishing_the_same_snapshot_after_clearing_it_sends_nothing() {
    for client in clients() {
        let source = TestSource::new();
        source.put([fixture::static_cluster("a")]);
        let mut pair = Pair::new(client, &source);
        pair.client.subscribe(&CLUSTER, []);
        pair.drive();
        source.clear();
        pair.drive();
        source.put([fixture::static_cluster("a")]);
        pair.drive();
        assert_eq!(pair.client.received().len(), 1);
    }
}

#[test]
fn c083_b18_requests_before_the_first_publication_are_answered_after_it() {
    for client in clients() {
        let source = TestSource::new();
        let mut pair = Pair::new(client, &source);
        pair.client.subscribe(&ENDPOINT, ["a"]);
        pair.drive();
        source.put([fixture::endpoints("a", "1")]);
        pair.drive();
        assert_eq!(pair.client.resource_names(&ENDPOINT), ["a".into()]);
    }
}

#[test]
fn a_snapshot_changes_only_the_types_that_it_covers() {
    for client in clients() {
        let source = TestSource::new();
        source.put([fixture::static_cluster("a"), fixture::endpoints("e", "1")]);
        let mut pair = Pair::new(client, &source);
        pair.client.subscribe(&CLUSTER, []);
        pair.client.subscribe(&LISTENER, []);
        pair.drive();
        let before = pair.client.received().len();
        let mut only = Snapshot::builder();
        only.cover_only([ENDPOINT]);
        source.publish(only.build());
        pair.client.subscribe(&ROUTE, ["r"]);
        pair.drive();
        assert_eq!(
            pair.client.received().len(),
            before,
            "clusters are not removed"
        );
        source.put([fixture::static_cluster("b")]);
        pair.drive();
        assert_eq!(pair.client.resource_names(&CLUSTER), ["b".into()]);
    }
}

#[test]
fn c123_a_type_that_the_snapshot_does_not_cover_delays_no_other() {
    for client in clients() {
        let source = TestSource::new();
        let clusters = |revision| {
            let mut only = Snapshot::builder();
            let cluster = fixture::static_cluster("a").revision(revision);
            only.insert(cluster.into()).unwrap();
            only.cover_only([CLUSTER]);
            only.build()
        };
        source.publish(clusters(1));
        let mut pair = Pair::new(client, &source);
        pair.client.subscribe(&ROUTE, ["r"]);
        pair.client.subscribe(&CLUSTER, []);
        pair.drive();
        source.publish(clusters(2));
        pair.drive();
        let received = pair.client.received();
        assert_eq!(received.len(), 2, "{}", pair.transcript());
        assert!(received.iter().all(|r| r.type_url == CLUSTER));
        assert!(pair.error().is_none());
        source.put([fixture::static_cluster("a"), fixture::route("r", ["a"])]);
        pair.drive();
        assert_eq!(pair.client.resource_names(&ROUTE), ["r".into()]);
    }
}

#[test]
fn c093_a_new_label_alone_sends_nothing_and_does_not_hide_a_change() {
    for client in clients() {
        let source = TestSource::new();
        let publish = |label: &str, revision| {
            source.edit(|snapshot| {
                let a = fixture::static_cluster("a").revision(revision);
                snapshot.upsert(a.into()).unwrap();
                snapshot.set_label(CLUSTER, label);
            });
        };
        publish("7", 1);
        let mut pair = Pair::new(client, &source);
        pair.client.subscribe(&CLUSTER, []);
        pair.drive();
        publish("8", 1);
        pair.drive();
        assert_eq!(
            pair.client.received().len(),
            1,
            "a new label alone is no change"
        );
        publish("8", 2);
        pair.drive();
        let versions: Vec<_> = pair
            .client
            .received()
            .iter()
            .map(|r| r.version.as_str())
            .collect();
        assert_eq!(
            versions,
            ["7", "8"],
            "a label that is used again does not hide a change"
        );
    }
}

#[test]
fn c092_a_change_of_one_type_is_sent_without_the_others() {
    let source = TestSource::new();
    source.put([fixture::static_cluster("a"), fixture::endpoints("e", "1")]);
    let mut pair = Pair::new(PlainClient::sotw(), &source);
    pair.client.subscribe(&CLUSTER, []);
    pair.client.subscribe(&ENDPOINT, ["e"]);
    pair.drive();
    pair.skip();
    source.put([fixture::endpoints("e", "2")]);
    pair.drive();
    pair.expect(["< EDS v2 n3 [e@2]", "> ACK EDS n3"]);
}

#[test]
fn c095_publishing_an_older_snapshot_again_is_a_change() {
    for client in clients() {
        let source = TestSource::new();
        source.put([fixture::static_cluster("a")]);
        let first = source.snapshot().unwrap();
        let mut pair = Pair::new(client, &source);
        pair.client.subscribe(&CLUSTER, []);
        pair.drive();
        source.put([fixture::static_cluster("b")]);
        pair.drive();
        source.publish(first);
        pair.drive();
        assert_eq!(pair.client.resource_names(&CLUSTER), ["a".into()]);
        let generations: Vec<_> = pair
            .client
            .received()
            .iter()
            .map(|r| r.generation.get())
            .collect();
        assert_eq!(generations, [1, 2, 3]);
    }
}

#[test]
fn c142_c143_responses_contain_the_encoded_resources_unchanged() {
    let source = TestSource::new();
    source.put((0..300).map(|i| fixture::static_cluster(format!("c{i:03}"))));
    let snapshot = source.snapshot().unwrap();
    let publication = Publication::first(snapshot.clone());
    assert_eq!(publication.generation().get(), 1);
    for (client, form) in clients().into_iter().zip([
        portolan_core::internal::EntryForm::Sotw,
        portolan_core::internal::EntryForm::Delta,
    ]) {
        let mut pair = Pair::new(client, &source);
        pair.client.subscribe(&CLUSTER, []);
        pair.drive();
        let entries = snapshot
            .set(&CLUSTER)
            .unwrap()
            .iter()
            .flat_map(|r: &Resource| r.entry(form));
        let sent: Vec<u8> = pair.client.received()[0].parts().concat();
        assert_eq!(sent, entries.collect::<Vec<u8>>());
    }
}

#[test]
fn streams_with_equal_responses_share_their_encoding() {
    for client in [PlainClient::sotw, PlainClient::delta] {
        let source = TestSource::new();
        source.put((0..300).map(|i| fixture::endpoints(format!("e{i:03}"), "1")));
        let mut pairs = [(); 3].map(|()| Pair::new(client(), &source));
        for pair in &mut pairs {
            pair.client.subscribe(&ENDPOINT, ["*"]);
            pair.drive();
        }
        source.put(["e007", "e123"].map(|name| fixture::endpoints(name, "2")));
        pairs.iter_mut().for_each(Pair::drive);
        let [_first_reader, one, other] = pairs.each_ref().map(|pair| {
            let parts = pair.client.received().iter().map(Response::parts);
            parts.collect::<Vec<_>>()
        });
        assert_eq!(one.len(), 2);
        let places = |responses: &[Vec<Bytes>]| {
            let parts = responses.iter().flatten();
            parts.map(|part| part.as_ptr()).collect::<Vec<_>>()
        };
        assert_eq!(places(&one), places(&other));
    }
}

#[test]
fn c086_the_version_of_an_empty_response_is_trusted_without_an_ack() {
    let source = TestSource::new();
    source.publish(Snapshot::empty());
    let mut pair = Pair::new(PlainClient::sotw().without_acks(), &source);
    pair.client.subscribe(&CLUSTER, []);
    pair.drive();
    let version = pair.client.received()[0].version.clone();
    pair.connect();
    let mut request = pair.client.sotw_request(&CLUSTER, [""; 0]);
    request.nonce = String::new();
    request.version = version.to_string();
    pair.client.send(request);
    pair.drive();
    assert_eq!(pair.client.received().len(), 1, "it has that version");
}
