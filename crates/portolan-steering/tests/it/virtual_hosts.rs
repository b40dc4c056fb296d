//! The search for an invalid virtual host on a new node, and beside neighbours that change.

use std::time::Duration;

use portolan_core::well_known::ROUTE;
use portolan_core::{Snapshot, SnapshotWriter};
use portolan_resources::{AddTyped, build};
use portolan_steering::Steering;
use portolan_testkit::{Pair, PlainClient, Setup};

use crate::bed::{GROUP, Replica};
use crate::subscriptions::pass;

const HOSTS: [&str; 3] = ["one", "two", "three"];
const INVALID: &str = "/invalid";

fn routes(prefix: &str, invalid: &str) -> Snapshot {
    with_prefixes(HOSTS.map(|name| if name == invalid { INVALID } else { prefix }))
}

fn with_prefixes(prefixes: [&str; 3]) -> Snapshot {
    let hosts = HOSTS
        .into_iter()
        .zip(prefixes)
        .map(|(name, prefix)| build::virtual_host(name, [name], [build::https_redirect(prefix)]));
    let mut out = Snapshot::builder();
    out.add(&build::route_configuration("r", hosts)).unwrap();
    out.build()
}

fn start(model: &Snapshot) -> (Replica, [Pair<PlainClient>; 1]) {
    let replica = Replica::start(Steering::builder().with_quarantine().with_quorum(1));
    replica.publish(model);
    let setup = Setup::default().with_latency(Duration::from_millis(700));
    let mut pair = Pair::open(PlainClient::delta(), &replica.0, setup);
    pair.client
        .reject_when(|it| String::from_utf8_lossy(&it.body()).contains(INVALID));
    pair.client.subscribe(&ROUTE, ["r"]);
    (replica, [pair])
}

#[tokio::test(start_paused = true)]
async fn a_new_node_finds_the_invalid_virtual_host_of_its_first_configuration() {
    for invalid in HOSTS {
        let (replica, mut clients) = start(&routes("/", invalid));
        pass(&mut clients, 30).await;
        let hosts = replica.status().quarantine.into_iter();
        let hosts: Vec<_> = hosts.filter_map(|it| it.virtual_host).collect();
        assert_eq!(hosts, [invalid]);
    }
}

#[tokio::test(start_paused = true)]
async fn a_node_keeps_its_virtual_hosts_if_an_invalid_change_overtakes_its_first_ack() {
    let (replica, mut clients) = start(&routes("/", ""));
    pass(&mut clients, 1).await;
    replica.publish(&routes("/next", "one"));
    pass(&mut clients, 30).await;
    assert!(replica.status().quarantine.is_empty());
    assert_eq!(clients[0].client.received().len(), 2, "the node got probes");
}

/// A round trip takes 1.4 s, so a change overtakes each probe.
#[tokio::test(start_paused = true)]
async fn neighbours_that_change_constantly_do_not_prolong_the_search_or_lose_an_acked_version() {
    for (invalid, in_turns) in (0..3).flat_map(|at| [(at, false), (at, true)]) {
        let (replica, mut clients) = start(&routes("/v00", ""));
        pass(&mut clients, 5).await;
        let mut prefixes = HOSTS.map(|_| "/v00".to_owned());
        INVALID.clone_into(&mut prefixes[invalid]);
        for round in 1..=8 {
            let neighbour = invalid + 1 + usize::from(in_turns) * (round % 2);
            prefixes[neighbour % 3] = format!("/v{round:02}");
            replica.publish(&with_prefixes(prefixes.each_ref().map(String::as_str)));
            pass(&mut clients, 2).await;
        }
        let hosts = replica.status().quarantine.into_iter();
        let hosts: Vec<_> = hosts.filter_map(|it| it.virtual_host).collect();
        assert_eq!(hosts, [HOSTS[invalid]], "in turns: {in_turns}");

        let responses = clients[0].client.received().iter();
        let bodies = responses.flat_map(|it| it.resources.iter());
        let bodies = bodies.map(|it| String::from_utf8_lossy(&it.body()).into_owned());
        let acked: Vec<_> = bodies.filter(|it| !it.contains(INVALID)).collect();
        for host in HOSTS {
            let versions = acked.iter().map(|body| {
                let (_, rest) = body.split_once(host).unwrap();
                rest.split_once("/v").unwrap().1[..2].to_owned()
            });
            let versions = Vec::from_iter(versions);
            assert!(versions.is_sorted(), "{host}: {versions:?}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn the_error_of_hosts_that_exchange_a_domain_is_given_to_neither() {
    let model = |hosts: &[(&str, &str, &str)]| {
        let hosts = hosts.iter().map(|(name, domain, prefix)| {
            build::virtual_host(*name, [*domain], [build::https_redirect(*prefix)])
        });
        let mut out = Snapshot::builder();
        out.add(&build::route_configuration("r", hosts)).unwrap();
        out.build()
    };
    for (next, blamed) in [
        (&[("one", "c", INVALID), ("two", "a", "/")][..], None),
        (&[("one", "c", "/"), ("two", "a", INVALID)], None),
        // A deleted host has no error.
        (&[("two", "a", INVALID)], Some("two")),
    ] {
        let (replica, mut clients) = start(&model(&[("one", "a", "/"), ("two", "b", "/")]));
        pass(&mut clients, 5).await;
        replica.publish(&model(next));
        pass(&mut clients, 30).await;
        let withheld = replica.0.withheld(&GROUP.to_owned()).unwrap();
        let [(.., host, text)] = &withheld.quarantined[..] else {
            panic!("{withheld:?}");
        };
        assert_eq!(host.as_deref(), blamed, "{text}");
        assert_eq!(text.contains("can be the cause instead"), blamed.is_none());
    }
}
