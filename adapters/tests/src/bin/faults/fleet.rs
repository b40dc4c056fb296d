//! The Envoys and the simulated nodes. Their owners alternate.

use portolan_adapter_examples::local::{Holdings, SimulatedNode, until};
use portolan_harness::{Bootstrap, Envoy, TestError};
use portolan_replicas::{Replica, bootstrap_cluster};

use crate::Args;
use crate::proxy::Proxy;

pub(crate) struct Fleet {
    proxies: Vec<Proxy>,
    /// Each node with the index of its group.
    nodes: Vec<(usize, SimulatedNode)>,
    replicas: Vec<Replica>,
}

impl Fleet {
    pub(crate) async fn start(
        args: &Args,
        replicas: &[Replica],
        groups: &[String],
    ) -> Result<Self, TestError> {
        let mut proxies = Vec::new();
        for number in 0..args.envoys {
            let mut bootstrap = Bootstrap::DELTA;
            bootstrap.delta = number >= args.sotw;
            bootstrap.unified_mux = number % 4 >= 2;
            let (id, group) = (format!("envoy-{number}"), &groups[number % 2]);
            let server = bootstrap_cluster("control_plane", replicas, group);
            let envoy = Envoy::start_with(&args.envoy, bootstrap, &id, group, server).await?;
            let name = format!("{id} ({})", bootstrap.name());
            proxies.push(Proxy::load(name, envoy, args.rate).await?);
        }
        // A reconnect storm of the nodes must not stall the network to etcd, the backends or the load.
        let runtime = Box::leak(Box::new(tokio::runtime::Runtime::new()?));
        let _entered = runtime.enter();
        let node = |number| {
            let group: usize = number % groups.len();
            (
                group,
                SimulatedNode::start(&format!("node-{number}"), &groups[group], replicas),
            )
        };
        Ok(Self {
            proxies,
            nodes: (0..args.nodes).map(node).collect(),
            replicas: replicas.to_vec(),
        })
    }

    /// Waits until each client is connected to the owner of its group.
    pub(crate) async fn on_owners(&self) -> Result<(), TestError> {
        for (group, node) in &self.nodes {
            let owner = Some(self.replicas[group % 2].port());
            until("a node on its owner", || node.holdings().replica == owner).await?;
        }
        for (proxy, owner) in self.proxies.iter().zip(self.replicas.iter().cycle()) {
            proxy.connected_to(owner.port()).await?;
        }
        Ok(())
    }

    /// Waits until each client has the routes and endpoints of this generation of its group, or of a later one.
    pub(crate) async fn reached(&self, generations: &[usize]) -> Result<(), TestError> {
        for (group, node) in &self.nodes {
            let has_reached = || generation(&node.holdings()) >= Some(generations[*group]);
            let reached = until("the latest version", has_reached).await;
            reached.map_err(|error| format!("{error}: {:?}", node.holdings()))?;
        }
        for proxy in &self.proxies {
            let oldest = || proxy.tally.borrow().generations.into_iter().min();
            until(&proxy.name, || oldest() >= Some(generations[0])).await?;
        }
        Ok(())
    }

    pub(crate) fn summary(&self) -> String {
        let tallies = || self.proxies.iter().map(|proxy| proxy.tally.borrow());
        let sum = |count: fn(&Holdings) -> usize| -> usize {
            self.nodes
                .iter()
                .map(|(_, node)| count(&node.holdings()))
                .sum()
        };
        format!(
            "{} of {} requests lost, {} of {} resources re-sent on {} streams, {} broken routes",
            tallies()
                .map(|tally| tally.lost.values().sum::<usize>())
                .sum::<usize>(),
            tallies().map(|tally| tally.requests).sum::<usize>(),
            sum(|node| node.resent.len()),
            sum(|node| node.received),
            sum(|node| node.streams),
            sum(|node| node.broken.len()),
        )
    }

    /// Prints the first clients with a failure.
    pub(crate) fn verdict(&self) -> Result<(), TestError> {
        let proxies = self.proxies.iter().filter_map(|proxy| {
            let lost = &proxy.tally.borrow().lost;
            (!lost.is_empty()).then(|| format!("{} lost {lost:?}", proxy.name))
        });
        let nodes = self.nodes.iter().map(|(_, node)| node.holdings());
        let nodes = nodes
            .filter(|node| node.broken.len() + node.resent.len() > 0)
            .take(5);
        let nodes =
            nodes.map(|node| format!("broken {:?}, re-sent {:?}", node.broken, node.resent));
        match proxies
            .chain(nodes)
            .inspect(|line| eprintln!("{line}"))
            .count()
        {
            0 => Ok(()),
            _ => Err(self.summary().into()),
        }
    }
}

/// The generation of a connected node whose route and endpoints have the same one.
fn generation(holdings: &Holdings) -> Option<usize> {
    let (_, web) = holdings.replica.zip(holdings.routed.first())?;
    let generation = web.strip_prefix("web-")?.parse().ok()?;
    (holdings.ports.get(web) == holdings.ports.get("api")).then_some(generation)
}
