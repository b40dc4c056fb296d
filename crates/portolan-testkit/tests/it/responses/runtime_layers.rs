//! SotW cannot remove a runtime layer, so Envoy gets an empty one.

use portolan_core::Node;
use portolan_core::well_known::RUNTIME;
use portolan_testkit::{Pair, PlainClient, Setup, TestSource, fixture};

/// The layer `flags` without values.
const EMPTY: &[u8] = b"\x0a\x05flags\x12\x00";

fn subscribed(
    client: PlainClient,
    user_agent: &str,
    source: &TestSource,
    names: &[&str],
) -> Pair<PlainClient> {
    let node = Node::new("proxy").with_user_agent(user_agent, "1.40.0");
    let mut pair = Pair::open(client, source, Setup::default().with_node(node));
    pair.client.subscribe(&RUNTIME, names.iter().copied());
    pair.drive();
    pair
}

fn flags(pair: &mut Pair<PlainClient>) -> Option<Vec<u8>> {
    pair.drive();
    Some(
        pair.client
            .resources(&RUNTIME)
            .get("flags")?
            .body()
            .to_vec(),
    )
}

fn without_layers() -> TestSource {
    let source = TestSource::new();
    source.put([fixture::static_cluster("a")]);
    source
}

#[test]
fn a_missing_or_deleted_layer_is_sent_empty_once() {
    let source = without_layers();
    let mut pair = subscribed(PlainClient::sotw(), "envoy", &source, &["flags"]);
    assert_eq!(flags(&mut pair).as_deref(), Some(EMPTY));

    source.put([fixture::runtime("flags").revision(1)]);
    assert_ne!(flags(&mut pair).as_deref(), Some(EMPTY));
    source.remove(&RUNTIME, ["flags"]);
    assert_eq!(flags(&mut pair).as_deref(), Some(EMPTY));

    source.put([fixture::runtime("other")]);
    pair.drive();
    assert_eq!(pair.client.received().len(), 3, "{}", pair.transcript());
}

#[test]
fn delta_and_other_clients_get_no_empty_layer() {
    for (client, user_agent) in [
        (PlainClient::delta(), "envoy"),
        (PlainClient::sotw(), "other"),
    ] {
        let mut pair = subscribed(client, user_agent, &without_layers(), &["flags"]);
        assert_eq!(flags(&mut pair), None);
    }
}

#[test]
fn the_number_of_empty_layers_is_limited() {
    let names = Vec::from_iter((0..1000).map(|number| number.to_string()));
    let names = Vec::from_iter(names.iter().map(String::as_str));
    let pair = subscribed(PlainClient::sotw(), "envoy", &without_layers(), &names);
    assert_eq!(pair.client.resources(&RUNTIME).len(), 64);
    assert_eq!(pair.client.received().len(), 1);
}
