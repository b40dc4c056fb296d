//! Only a listener without a socket counts as internal while a client reconnects. The judge's own listeners have no real addresses.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use portolan_core::well_known::{CLUSTER, ENDPOINT, LISTENER, ROUTE};
use portolan_core::{Facts, References, Resource, ResourceBuilder, Selection, TypeUrl};
use portolan_engine::StepAsideReason::{self, ClusterReplaced};
use portolan_engine::{Request, Response, Variant};
use portolan_testkit::{Client, EnvoyClient, EnvoyMux, Pair, Setup, TestSource, fixture};

use super::encoding::{JudgeReferences, encode};
use crate::protobuf::field;
use crate::transitions::harness::{secs, steps_aside};

const MOMENT: Duration = Duration::from_millis(200);

/// Reads the addresses of listeners as for Envoy.
#[derive(Debug, Default)]
struct RealSockets(JudgeReferences);

impl References for RealSockets {
    fn facts(&self, url: &TypeUrl, body: &Bytes) -> Facts {
        self.0.facts(url, body)
    }

    fn addresses(&self, url: &TypeUrl, body: &Bytes) -> Option<Vec<String>> {
        match *url == LISTENER {
            true => self.0.envoy.references().addresses(url, body),
            false => self.0.addresses(url, body),
        }
    }
}

/// An Envoy that reads only the text in encoded messages.
#[derive(Debug)]
struct TextEnvoy(EnvoyClient);

impl Client for TextEnvoy {
    fn variant(&self) -> Variant {
        self.0.variant()
    }

    fn handle_connected(&mut self, now: Duration) {
        self.0.handle_connected(now);
    }

    fn handle_response(&mut self, now: Duration, response: &Response) {
        let decode = |of: &Resource| {
            let text = String::from_utf8_lossy(&of.body()).replace(char::is_control, " ");
            let words = Resource::builder(&response.type_url, of.name().clone(), text);
            words.version(of.version().clone()).build().expect("a name")
        };
        let mut decoded = response.clone();
        decoded.resources = Selection::of(response.resources.iter().map(decode));
        self.0.handle_response(now, &decoded);
    }

    fn handle_timeout(&mut self, now: Duration) {
        self.0.handle_timeout(now);
    }

    fn poll_request(&mut self) -> Option<Request> {
        self.0.poll_request()
    }

    fn poll_timeout(&self) -> Option<Duration> {
        self.0.poll_timeout()
    }
}

/// Envoy's message, with the words of a fixture in the field `name`. Without a port, it is an internal listener.
fn listener(name: &str, (host, port): (&str, Option<u8>), words: &str) -> ResourceBuilder {
    let mut body = field(1, format!(" {words} "));
    if let Some(port) = port {
        // address { socket_address { address, port_value } }
        body.extend(field(
            2,
            field(1, [field(2, host), vec![24, port]].concat()),
        ));
    }
    Resource::builder(LISTENER, name, body)
}

/// In `r0`, each cluster has a virtual host of its own.
fn routes(name: &str, words: &str) -> ResourceBuilder {
    let body = encode(&(ROUTE, name.into()), &format!("{name} {words}"));
    Resource::builder(ROUTE, name, body)
}

/// Right after a restart, a tenant leaves one listener, and a tenant of another one moves. Then its neighbour replaces its only
/// endpoint, and the move must wait or step aside as `expected`.
#[track_caller]
fn expect(ports: [Option<u8>; 2], expected: &[(StepAsideReason, Option<&str>)]) {
    let https = |words: &str| listener("https", ("127.0.0.2", ports[1]), words);
    let started = || {
        let source = TestSource::new();
        let backend = |name| [fixture::cluster(name), fixture::endpoints(name, 1)];
        source.put(["a", "b", "s", "t"].into_iter().flat_map(backend));
        let http = listener("http", ("127.0.0.1", ports[0]), "rds=r0");
        source.put([http, routes("r0", "to=a to=b")]);
        source.put([
            https("rds=s rds=t"),
            routes("s", "to=s"),
            routes("t", "to=t"),
        ]);
        source
    };
    for kind in EnvoyMux::ALL {
        for is_one_change in [false, true] {
            let config = Setup::default_config().with_references(Arc::new(RealSockets::default()));
            let (first, source) = (started(), started());
            let setup = Setup::default().with_config(config);
            let mut pair = Pair::open(TextEnvoy(EnvoyClient::new(kind)), &first, setup);
            pair.advance(secs(5));
            pair.connect_to(&source);
            pair.advance(MOMENT);

            source.put([https("rds=s")]);
            for url in [ROUTE, CLUSTER, ENDPOINT] {
                source.remove(&url, ["t"]);
            }
            if !is_one_change {
                pair.advance(MOMENT);
            }
            source.put([
                fixture::cluster("late").into(),
                routes("r0", "to=late to=b"),
            ]);
            // The reconnect ends during the wait.
            pair.advance(secs(1));
            source.put([fixture::endpoints("b", 2)]);
            pair.advance(MOMENT);

            let has_moved = |pair: &Pair<TextEnvoy>| pair.client.0.routes()["r0"].contains("late");
            let events = pair.take_events();
            let case = format!("{kind:?} {is_one_change}\n{}", pair.transcript());
            assert_eq!(steps_aside(&events), expected, "{case}");
            assert_eq!(has_moved(&pair), !expected.is_empty(), "{case}");
            source.put([fixture::endpoints("late", 1)]);
            pair.advance(MOMENT);
            assert!(has_moved(&pair), "{case}");
        }
    }
}

#[test]
fn a_move_after_a_restart_outlasts_a_neighbours_new_endpoint() {
    expect([Some(80), Some(81)], &[]);
}

#[test]
fn a_listener_on_port_0_is_not_internal() {
    expect([Some(0), Some(0)], &[]);
}

#[test]
fn each_replaced_backend_matters_after_a_restart_if_the_listener_is_internal() {
    expect([None, Some(81)], &[(ClusterReplaced, Some("b"))]);
}
