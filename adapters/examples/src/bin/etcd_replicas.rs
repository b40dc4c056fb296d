//! Starts etcd, two [replicas](portolan_adapter_examples::replica) and 60 simulated nodes. Kills a replica, changes the
//! model and restarts the replica. The nodes fail over, receive only the change, and move back to the owner of their group.

use std::process::Stdio;

use clap::Parser;
use portolan::prelude::*;
use portolan::translator::BoxError;
use portolan_adapter_examples::local::{EtcdCluster, SimulatedNode, free_ports, until};
use portolan_adapter_examples::replica::{self, Options};
use portolan_adapter_examples::services::{PREFIX, Service};
use portolan_replicas::{Replica, rank};

const GROUPS: usize = 20;

/// Two replicas on one etcd. To run a single replica on your own etcd, see `etcd_replicas replica --help`.
#[derive(Debug, Parser)]
struct Args {
    /// Exit after the demonstration instead of waiting for Ctrl-C.
    #[arg(long)]
    exit: bool,
}

#[tokio::main]
async fn main() -> Result<(), BoxError> {
    if replica::run_if_requested().await? {
        return Ok(());
    }
    let args = Args::parse();
    let etcd = EtcdCluster::start(1).await?;
    for number in 0..GROUPS {
        etcd.put(&group(number), &[Service::local("web", "/", 9001)])
            .await?;
    }
    let options = [free_ports(), free_ports()].map(|port| Options {
        etcd: etcd.urls(),
        port,
    });
    let replicas = options.each_ref().map(Options::replica);
    let _first = options[0].spawn(Stdio::null())?;
    let mut second = options[1].spawn(Stdio::null())?;
    println!(
        "the fleet page is at http://127.0.0.1:{}",
        options[0].port + 1
    );

    let node = |number| SimulatedNode::start(&format!("proxy-{number}"), &group(number), &replicas);
    let nodes: Vec<_> = (0..3 * GROUPS).map(node).collect();
    show("started", &nodes, &replicas).await?;

    second.kill().await?;
    show("killed a replica", &nodes, &replicas[..1]).await?;

    etcd.put(&group(0), &[Service::local("web", "/", 9002)])
        .await?;
    for node in nodes.iter().step_by(GROUPS) {
        node.routes_to("web", 9002).await?;
    }
    show("changed an endpoint", &nodes, &replicas[..1]).await?;

    let _second = options[1].spawn(Stdio::null())?;
    show("restarted the replica", &nodes, &replicas).await?;

    if !args.exit {
        let url = etcd.urls().join(",");
        println!("to see the model: etcdctl --endpoints {url} get --prefix {PREFIX}");
        shutdown_signal().await;
    }
    Ok(())
}

fn group(node: usize) -> String {
    format!("group-{}", node % GROUPS)
}

/// Waits until each node is configured and connected to the owner of its group, and prints the distribution.
async fn show(step: &str, nodes: &[SimulatedNode], running: &[Replica]) -> Result<(), BoxError> {
    let is_on =
        |node: &SimulatedNode, replica: &Replica| node.holdings().replica == Some(replica.port());
    for (number, node) in nodes.iter().enumerate() {
        let owner = rank(running, &group(number))[0];
        until(step, || {
            is_on(node, owner) && !node.holdings().routed.is_empty()
        })
        .await?;
    }
    let count = |replica| nodes.iter().filter(|node| is_on(node, replica)).count();
    let counts: Vec<_> = running.iter().map(count).collect();
    let received: usize = nodes.iter().map(|node| node.holdings().received).sum();
    println!("{step}: {received} resources received so far, nodes per replica: {counts:?}");
    Ok(())
}
