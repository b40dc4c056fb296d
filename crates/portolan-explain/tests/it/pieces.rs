//! The evaluator as the judge of mixed snapshots, in which some pieces keep their old version.

use fastrand::Rng;
use portolan_analysis::EnvoyReferences;
use portolan_analysis::pieces::{DECIDING, Piece, Pieces, STAND_IN};
use portolan_core::Snapshot;
use portolan_explain::{Evaluator, HttpRequest};
use serde_json::{Value, json};

use crate::fixtures::*;

const NAMES: [&str; 4] = ["a.test", "b.test", "*.test", "x.a.test"];

/// The owner of each name among the chains and among the hosts of two route configurations, and their contents.
#[derive(Clone)]
struct Gateway(Vec<u8>);

impl Gateway {
    const CHAIN_OF_NAME: usize = 0;
    const HOST_OF_NAME: usize = 4;
    const CHAIN: usize = 12;
    const HOST: usize = 15;
    const TABLE: usize = 21;
    const LEN: usize = 23;

    fn names(&self, start: usize, owner: usize) -> Vec<&str> {
        let owned = NAMES
            .iter()
            .zip(&self.0[start..])
            .filter(|(_, value)| usize::from(**value) == owner);
        owned.map(|(name, _)| *name).collect()
    }

    fn snapshot(&self) -> Snapshot {
        let off = |is_off: bool| match is_off {
            true => {
                json!({"auth": typed("config.route.v3.FilterConfig", json!({"disabled": true}))})
            }
            false => json!({}),
        };
        let chains = (0..3).filter_map(|at| {
            let (value, names) = (
                self.0[Self::CHAIN + at],
                self.names(Self::CHAIN_OF_NAME, at),
            );
            let auth = Vec::from_iter((value >= 2).then(|| rbac("auth")));
            let mut chain = chain(&format!("t{}", value % 2), &auth);
            let tls = typed(
                "extensions.transport_sockets.tls.v3.DownstreamTlsContext",
                json!({}),
            );
            chain["name"] = format!("c{at}").into();
            chain["filter_chain_match"] = json!({"server_names": names});
            chain["transport_socket"] = json!({"name": "tls", "typed_config": tls});
            (!names.is_empty()).then_some(chain)
        });
        let mut listener = listener(&chains.collect::<Vec<_>>());
        let inspector = typed(
            "extensions.filters.listener.tls_inspector.v3.TlsInspector",
            json!({}),
        );
        listener["listener_filters"] = json!([{"name": "inspector", "typed_config": inspector}]);
        let tables = [0, 1].map(|number| {
            let hosts = (0..3).filter_map(|at| {
                let (value, names) = (self.0[Self::HOST + number * 3 + at], self.names(Self::HOST_OF_NAME + number * 4, at));
                let routes = [to(["a", "b"][usize::from(value % 2)], "/")];
                let host = json!({"name": format!("h{at}"), "domains": names, "routes": routes, "typed_per_filter_config": off(value == 3)});
                (!names.is_empty()).then_some(host)
            });
            let mut table = table(&format!("t{number}"), &hosts.collect::<Vec<_>>());
            table["typed_per_filter_config"] = off(self.0[Self::TABLE + number] == 0);
            table
        });
        snapshot(&[&[listener], &tables[..]].concat())
    }
}

/// `None` if Envoy does not serve the request.
fn result(evaluator: &Evaluator, request: &HttpRequest) -> Option<Value> {
    let explanation = evaluator.explain(request);
    assert_ne!(
        explanation.outcome(),
        portolan_explain::RequestOutcome::Unknown,
        "{explanation}"
    );
    (!explanation.clusters().is_empty())
        .then(|| json!([explanation.clusters(), explanation.filters()]))
}

#[test]
fn each_request_has_its_old_or_its_new_outcome_in_a_mixed_snapshot() {
    let names = ["a.test", "b.test", "c.test", "x.a.test"];
    let request = |server, host| {
        HttpRequest::new(&format!("https://{server}:80/"))?.with_header("host", host)
    };
    let requests: Vec<_> = names
        .iter()
        .flat_map(|server| names.map(|host| request(server, host).unwrap()))
        .collect();
    let default = portolan_cases::count(300).into();
    let seeds =
        std::env::var("PORTOLAN_PIECES_CASES").map_or(default, |count| count.parse().unwrap());
    let (mut faults, mut true_mixtures) = (Vec::new(), 0);
    for seed in 0..seeds {
        let mut rng = Rng::with_seed(seed);
        let old = Gateway((0..Gateway::LEN).map(|_| rng.u8(..4)).collect());
        let mut new = old.clone();
        for _ in 0..rng.u8(2..7) {
            new.0[rng.usize(..Gateway::LEN)] = rng.u8(..4);
        }
        let (old, new, references) = (old.snapshot(), new.snapshot(), EnvoyReferences::default());
        let pieces = Pieces::new(&old, &new, &references);
        let changed: Vec<Piece> = DECIDING
            .iter()
            .flat_map(|url| pieces.changed(url))
            .map(|it| it.0)
            .collect();
        let evaluators = [&old, &new].map(Evaluator::new);
        let ends: Vec<_> = requests
            .iter()
            .map(|request| evaluators.each_ref().map(|it| result(it, request)))
            .collect();
        for piece in changed {
            let held = pieces.waiting_with([piece.clone()]);
            let mixed = Evaluator::new(&pieces.mix(held.keys()));
            let mut sides = [false; 2];
            for (request, ends) in requests.iter().zip(&ends) {
                let way = mixed.explain(request);
                let is_closed = [way.filter_chain(), way.virtual_host()]
                    .iter()
                    .flatten()
                    .any(|it| it.starts_with(STAND_IN));
                let mixed = result(&mixed, request);
                match ends.iter().position(|it| *it == mixed) {
                    Some(side) => sides[side] |= ends[0] != ends[1],
                    // A stand-in closes a name that a withheld piece claims, because a wildcard could lack its filters.
                    None if is_closed => {}
                    None => faults.push(format!(
                        "seed {seed}, {piece}: {request}: {ends:?}, mixed {mixed:?}"
                    )),
                }
            }
            true_mixtures += usize::from(sides == [true; 2]);
        }
    }
    assert!(
        faults.is_empty(),
        "{} faults: {:#?}",
        faults.len(),
        &faults[..faults.len().min(8)]
    );
    assert!(
        true_mixtures > portolan_cases::count(10) as usize,
        "{true_mixtures}"
    );
}
