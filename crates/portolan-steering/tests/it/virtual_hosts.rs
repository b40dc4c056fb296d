//! The search for an invalid virtual host on a node that has not ACKed a configuration yet.

use std::time::Duration;

use portolan_core::Snapshot;
use portolan_core::well_known::ROUTE;
use portolan_resources::{AddTyped, build};
use portolan_steering::Steering;
use portolan_testkit::{Pair, PlainClient, Setup};

use crate::bed::Replica;
use crate::subscriptions::pass;

const HOSTS: [&str; 3] = ["one", "two", "three"];
const INVALID: &str = "/invalid";

fn routes(prefix: &str, invalid: &str) -> Snapshot {
    let hosts = HOSTS.map(|name| {
        let prefix = if name == invalid { INVALID } else { prefix };
        build::virtual_host(name, [name], [build::https_redirect(prefix)])
    });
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
