//! Random histories of a gRPC client: no response deletes a cluster that its routes still use.

use std::collections::BTreeSet;
use std::time::Duration;

use portolan_testkit::fixture::{self, Fixture};
use portolan_testkit::{GrpcClient, Pair, TestSource};
use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::select;

use crate::transitions::harness::*;

const CLUSTERS: usize = 4;
const ROUTES: usize = 3;

/// A listener, its route configuration, and the clusters of each route configuration. The listener may contain its own.
///
/// With several listeners, a client may unsubscribe from a cluster and subscribe again before it receives a response
/// without this cluster. It then deletes a cluster that exists, and no server can prevent that.
#[derive(Clone, Debug)]
struct Config {
    listener: usize,
    routes: Vec<Vec<usize>>,
    is_inline: bool,
}

impl Config {
    fn clusters(&self) -> BTreeSet<usize> {
        self.routes[self.listener].iter().copied().collect()
    }

    fn resources(&self) -> Vec<Fixture> {
        let route = format!("r{}", self.listener);
        let names = self.clusters().into_iter().map(|n| format!("c{n}"));
        let names: Vec<_> = names.collect();
        let clusters = names
            .iter()
            .flat_map(|name| [fixture::cluster(&**name), fixture::endpoints(&**name, 1)]);
        let routes = match self.is_inline {
            true => {
                let listener = fixture::tcp_listener("l");
                vec![names.iter().fold(listener, Fixture::routes_to)]
            }
            false => vec![
                fixture::listener("l", &route),
                fixture::route(&*route, &names),
            ],
        };
        clusters.chain(routes).collect()
    }
}

#[derive(Clone, Debug)]
enum Op {
    /// Publishes, and then waits for some milliseconds.
    Publish(Config, u64),
    /// Publishes while the client is disconnected; perhaps on a server that was restarted.
    Reconnect(Config, u64, bool),
}

fn configs() -> impl Strategy<Value = Config> {
    let routes = vec(vec(0..CLUSTERS, 1..3), ROUTES);
    let all = (0..ROUTES, routes, proptest::bool::weighted(0.2));
    all.prop_map(|(listener, routes, is_inline)| Config {
        listener,
        routes,
        is_inline,
    })
}

fn ops() -> impl Strategy<Value = Vec<Op>> {
    let pass = || select(vec![0, 5, 30, 300, 3_000]);
    let op = prop_oneof![
        3 => (configs(), pass()).prop_map(|(config, ms)| Op::Publish(config, ms)),
        1 => (configs(), pass(), any::<bool>())
            .prop_map(|(config, ms, restarted)| Op::Reconnect(config, ms, restarted)),
    ];
    vec(op, 1..12)
}

fn run(
    latency: u64,
    clusters_first: bool,
    first: &Config,
    ops: Vec<Op>,
) -> Result<(), TestCaseError> {
    let mut source = TestSource::new();
    publish(&source, first.resources());
    let client = GrpcClient::new(["l"]).with_clusters_first(clusters_first);
    let setup = setup().with_latency(Duration::from_millis(latency));
    let mut pair = Pair::open(client, &source, setup);
    pair.advance(secs(1));
    let mut current = first.clone();
    for op in ops {
        let ms = match op {
            Op::Publish(config, ms) => {
                publish(&source, config.resources());
                current = config;
                ms
            }
            Op::Reconnect(config, ms, restarted) => {
                pair.disconnect();
                if restarted {
                    source = TestSource::new();
                }
                publish(&source, config.resources());
                match restarted {
                    true => pair.connect_to(&source),
                    false => pair.connect(),
                }
                current = config;
                ms
            }
        };
        pair.advance(Duration::from_millis(ms));
        prop_assert_eq!(pair.client.lost_clusters(), [], "{}", pair.transcript());
    }
    pair.advance(secs(60));
    prop_assert_eq!(pair.client.lost_clusters(), [], "{}", pair.transcript());
    let actual = pair.client.clusters().keys().map(ToString::to_string);
    let expected = current.clusters().into_iter().map(|n| format!("c{n}"));
    let (actual, expected): (Vec<_>, Vec<_>) = (actual.collect(), expected.collect());
    prop_assert_eq!(actual, expected, "{}", pair.transcript());
    Ok(())
}

proptest! {
    #![proptest_config(histories(256))]

    #[test]
    fn a_grpc_client_loses_no_cluster_of_its_routes(
        latency in select(vec![0, 10, 40]),
        clusters_first in any::<bool>(),
        first in configs(),
        ops in ops(),
    ) {
        run(latency, clusters_first, &first, ops)?;
    }
}
