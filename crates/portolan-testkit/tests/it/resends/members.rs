//! LEDS members are re-sent after an assignment, except to Envoy versions that this would crash.

use portolan_core::well_known::{CLUSTER, ENDPOINT, LOCALITY_ENDPOINT};
use portolan_core::{Node, Resource};
use portolan_testkit::fixture::{self, Fixture};
use portolan_testkit::{Pair, PlainClient, Setup, TestSource};

const COLLECTION: &str = "xdstp://x/envoy.config.endpoint.v3.LbEndpoint/a/*";
const MEMBER: &str = "xdstp://x/envoy.config.endpoint.v3.LbEndpoint/a/1";

/// A user agent, its version, and how often it is re-sent the member.
const CLIENTS: [(&str, &str, usize); 7] = [
    ("envoy", "1.9.0", 0),
    ("envoy", "1.37.6", 0),
    ("envoy", "1.38.0", 1),
    ("envoy", "1.100.0", 1),
    ("envoy", "2.0.0", 1),
    ("envoy", "", 1),
    ("other", "1.0.0", 1),
];

fn member() -> Fixture {
    Fixture::new(LOCALITY_ENDPOINT, MEMBER)
}

/// Returns a client that has received a cluster and its assignment, but has not requested LEDS yet.
fn client_with_assignment(agent: &str, version: &str) -> (TestSource, Pair<PlainClient>) {
    let source = TestSource::new();
    let assignment = Resource::builder(ENDPOINT, "a", format!("leds={COLLECTION}"));
    source.put([fixture::cluster("a").into(), assignment, member().into()]);
    let setup = Setup::default().with_node(Node::new("proxy").with_user_agent(agent, version));
    let mut pair = Pair::open(PlainClient::delta(), &source, setup);
    pair.client.subscribe(&CLUSTER, ["*"]);
    pair.client.subscribe(&ENDPOINT, ["a"]);
    pair.drive();
    (source, pair)
}

fn members_received(pair: &Pair<PlainClient>) -> usize {
    let responses = pair.client.received().iter();
    responses
        .filter(|response| response.type_url == LOCALITY_ENDPOINT)
        .map(|response| response.resources.len())
        .sum()
}

#[test]
fn cluster_edit_resends_members_except_to_old_envoy() {
    for (agent, version, resends) in CLIENTS {
        let (source, mut pair) = client_with_assignment(agent, version);
        pair.client.subscribe(&LOCALITY_ENDPOINT, [COLLECTION]);
        pair.drive();
        source.put([fixture::cluster("a").revision(2)]);
        pair.drive();
        assert_eq!(members_received(&pair), 1 + resends, "{agent} {version}");
    }
}

#[test]
fn reconnect_resends_members_except_to_old_envoy() {
    let member = member().build();
    for (agent, version, resends) in CLIENTS {
        let (_source, mut pair) = client_with_assignment(agent, version);
        let claims = [(MEMBER, member.version().as_str())];
        pair.client.resume(&LOCALITY_ENDPOINT, [COLLECTION], claims);
        pair.drive();
        assert_eq!(members_received(&pair), resends, "{agent} {version}");
    }
}
