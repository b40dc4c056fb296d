//! Envoy NACKs inline routes, and routes with `validate_clusters`, while one of their clusters is unknown. Each history ends with a
//! publication that only corrects the clusters.

use portolan_testkit::fixture::{self, Fixture};
use portolan_testkit::{EnvoyClient, EnvoyMux};
use proptest::array::{uniform3, uniform4};
use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::select;

use super::restarted_server::{LINKS, Link, Run};
use crate::record;
use crate::transitions::harness::{nacks, secs};

const CLUSTERS: [&str; 4] = ["a", "b", "c", "d"];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Cluster {
    Absent,
    Invalid,
    Static,
    Eds,
    /// It warms until its fetch timeout.
    WithoutEndpoints,
}

#[derive(Clone, Copy, Debug)]
struct Publication {
    clusters: [Cluster; 4],
    /// The clusters of an inline route and of two route configurations.
    targets: [usize; 3],
}

#[derive(Clone, Debug)]
struct History {
    mux: EnvoyMux,
    steps: Vec<(Link, Publication)>,
}

impl Publication {
    const FIRST: Self = Self {
        clusters: [
            Cluster::Static,
            Cluster::Absent,
            Cluster::Absent,
            Cluster::Absent,
        ],
        targets: [0; 3],
    };

    fn resources(self) -> Vec<Fixture> {
        let [inline, first, second] = self.targets.map(|at| CLUSTERS[at]);
        let listener = fixture::tcp_listener("inline").port(1).routes_to(inline);
        let mut resources = vec![
            listener.validates_clusters(),
            fixture::listener("rds", "r1").uses_routes("r2").port(2),
            fixture::route("r1", [first]).validates_clusters(),
            fixture::route("r2", [second]).validates_clusters(),
        ];
        for (name, cluster) in CLUSTERS.into_iter().zip(self.clusters) {
            match cluster {
                Cluster::Absent => {}
                Cluster::Invalid => resources.push(fixture::static_cluster(name).bad()),
                Cluster::Static => resources.push(fixture::static_cluster(name)),
                Cluster::Eds => {
                    resources.extend([fixture::cluster(name), fixture::endpoints(name, "1")]);
                }
                Cluster::WithoutEndpoints => resources.push(fixture::cluster(name)),
            }
        }
        resources
    }

    fn corrected(self) -> Self {
        let correct = |cluster| match cluster {
            Cluster::Absent | Cluster::Invalid => Cluster::Static,
            valid => valid,
        };
        Self {
            clusters: self.clusters.map(correct),
            ..self
        }
    }

    /// Whether Envoy lacks a route whose cluster is valid.
    fn is_missing_in(self, envoy: &EnvoyClient) -> bool {
        let mut bodies = envoy.routes();
        bodies.extend(envoy.listeners());
        let mut users = ["inline", "r1", "r2"].into_iter().zip(self.targets);
        users.any(|(user, target)| {
            let is_valid = ![Cluster::Absent, Cluster::Invalid].contains(&self.clusters[target]);
            let route = format!("to={}", CLUSTERS[target]);
            is_valid && bodies.get(user).is_none_or(|body| !body.contains(&route))
        })
    }
}

fn histories() -> impl Strategy<Value = History> {
    use Cluster::{Absent, Eds, Invalid, Static, WithoutEndpoints};
    let cluster = select(vec![Absent, Invalid, Static, Eds, WithoutEndpoints]);
    let publication = (uniform4(cluster), uniform3(0..CLUSTERS.len()))
        .prop_map(|(clusters, targets)| Publication { clusters, targets });
    let steps = vec((select(LINKS), publication), 1..4);
    (select(EnvoyMux::ALL.to_vec()), steps).prop_map(|(mux, steps)| History { mux, steps })
}

/// Returns the run, and its last publication.
fn play(history: &History) -> (Run, Publication) {
    let mut run = Run::start(history.mux, Publication::FIRST.resources());
    let (_, last) = history.steps.last().expect("a history has a step");
    let last = last.corrected();
    for &(link, publication) in history.steps.iter().chain([&(Link::Stays, last)]) {
        run.step(link, publication.resources(), |envoy| {
            publication.is_missing_in(envoy)
        });
    }
    (run, last)
}

#[test]
fn the_record_of_unknown_clusters_is_unchanged() {
    record::compare("unknown_clusters", 100, &histories(), |history| {
        play(history).0.behaviour()
    });
}

proptest! {
    #![proptest_config(crate::seeded::config(300))]

    #[test]
    fn each_route_arrives_after_its_cluster_and_no_nack_follows(history in histories()) {
        let (mut run, last) = play(&history);
        prop_assert!(!last.is_missing_in(&run.pair.client), "{}", run.pair.transcript());
        run.pair.take_events();
        run.pair.advance(secs(600));
        prop_assert_eq!(nacks(&run.pair.take_events()), 0);
    }
}
