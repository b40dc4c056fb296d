//! While a cluster warms, Envoy's legacy SotW mux joins its answers into one request, which keeps the last error.

use std::assert_matches;
use std::time::Duration;

use portolan_core::well_known::{CLUSTER, ROUTE};
use portolan_core::{Node, Snapshot};
use portolan_engine::Event;
use portolan_testkit::fixture::{self, Fixture};
use portolan_testkit::{EnvoyClient, EnvoyMux, Pair, PlainClient, Setup, TestSource};

/// An Envoy that has ACKed the label `start`, and withholds its further answers for a minute.
struct Warming {
    source: TestSource,
    pair: Pair<EnvoyClient>,
}

impl Warming {
    fn new() -> Self {
        let source = TestSource::new();
        source.publish(labelled("start", [cache()]));
        let envoy = EnvoyClient::new(EnvoyMux::Legacy)
            .with_named_errors(true)
            .with_fetch_timeout(Duration::from_mins(1));
        let mut pair = Pair::new(envoy, &source);
        pair.drive();
        pair.take_events();
        Self { source, pair }
    }

    /// Publishes the clusters beside one without an assignment.
    fn publish(&mut self, label: &str, clusters: impl IntoIterator<Item = Fixture>) {
        let all = clusters.into_iter().chain([fixture::cluster("slow")]);
        self.source.publish(labelled(label, all));
        self.pair.advance(Duration::from_secs(10));
    }

    /// Lets the warming end, and asserts the answers to clusters and the settlement.
    #[track_caller]
    fn expect(mut self, expected: &[&str]) {
        self.pair.advance(Duration::from_mins(1));
        let mut answers = Vec::new();
        for event in self.pair.take_events() {
            answers.push(match event {
                Event::Acked {
                    type_url, version, ..
                } if type_url == CLUSTER => format!("ACK {version}"),
                Event::Nacked { version, .. } => format!("NACK {version}"),
                Event::Settled { rejecting, .. } => format!("rejecting: {rejecting}"),
                _ => continue,
            });
        }
        assert_eq!(answers, expected, "{}", self.pair.transcript());
    }
}

fn labelled(label: &str, clusters: impl IntoIterator<Item = Fixture>) -> Snapshot {
    let mut snapshot = Snapshot::builder();
    for cluster in clusters {
        snapshot
            .insert(cluster.into())
            .expect("the names are distinct");
    }
    snapshot.set_label(CLUSTER, label);
    snapshot.build()
}

fn cache() -> Fixture {
    fixture::static_cluster("cache")
}

#[test]
fn a_repair_is_acked_and_the_mistake_before_it_is_nacked() {
    for repair in ["good", "newer"] {
        let mut envoy = Warming::new();
        envoy.publish("good", [cache()]);
        envoy.publish("mistake", [cache().bad()]);
        envoy.publish(repair, [cache()]);
        envoy.expect(&["NACK mistake", &format!("ACK {repair}"), "rejecting: false"]);
    }
}

#[test]
fn a_late_nack_skips_the_valid_responses_after_the_mistake() {
    let mut envoy = Warming::new();
    envoy.publish("mistake", [cache().bad()]);
    envoy.publish("repair", [cache()]);
    envoy.publish("other", [cache(), fixture::static_cluster("other")]);
    envoy.expect(&["NACK mistake", "ACK other", "rejecting: false"]);
}

#[test]
fn a_mistake_after_a_valid_response_is_nacked_even_with_the_same_label() {
    for mistake in ["good", "newer"] {
        let mut envoy = Warming::new();
        envoy.publish("first", [cache()]);
        envoy.publish("good", [cache().revision(2)]);
        envoy.publish(mistake, [cache().bad()]);
        envoy.expect(&[&format!("NACK {mistake}"), "rejecting: true"]);
    }
}

#[test]
fn a_rejected_return_to_the_acked_version_is_nacked() {
    let mut envoy = Warming::new();
    envoy.publish("mistake", [cache().bad()]);
    envoy.publish("start", [cache(), fixture::static_cluster("other").bad()]);
    envoy.expect(&["NACK start", "rejecting: true"]);
}

/// A client that has not answered these changes of single routes, and then sends an error with the newest nonce and version.
fn late_error_without_a_name(agent: &str, changed: &[&str]) -> Pair<PlainClient> {
    let source = TestSource::new();
    source.put(changed.iter().map(|name| fixture::route(*name, ["old"])));
    let setup = Setup::default().with_node(Node::new("n").with_user_agent(agent, "1.40.0"));
    let mut pair = Pair::open(PlainClient::sotw().without_acks(), &source, setup);
    pair.client.subscribe(&ROUTE, changed.iter().copied());
    pair.drive();
    pair.client.ack(&ROUTE);
    pair.drive();
    for name in changed {
        source.put([fixture::route(*name, ["new"])]);
        pair.advance(Duration::from_secs(10));
    }
    pair.take_events();
    pair.client.nack(&ROUTE);
    pair.drive();
    pair
}

#[test]
fn an_error_that_names_no_resource_is_late_only_from_envoy() {
    for (agent, is_late) in [("envoy", true), ("other", false)] {
        let events = late_error_without_a_name(agent, &["a", "b"]).take_events();
        let has_ack = events
            .iter()
            .any(|event| matches!(event, Event::Acked { .. }));
        assert_eq!(has_ack, is_late, "{events:?}");
        assert_matches!(
            events.last(),
            Some(Event::Settled {
                rejecting: true,
                ..
            }),
            "{events:?}"
        );
    }
}

#[test]
fn a_late_nack_of_routes_makes_suspects_of_all_earlier_responses() {
    let mut pair = late_error_without_a_name("envoy", &["a", "b", "c"]);
    pair.client.ack(&ROUTE);
    pair.drive();
    let resent = pair.client.received()[4..]
        .iter()
        .flat_map(|response| response.resources.iter());
    let names = Vec::from_iter(resent.map(|resource| resource.name().as_str()));
    assert_eq!(names, ["a", "b"], "{}", pair.transcript());
}
