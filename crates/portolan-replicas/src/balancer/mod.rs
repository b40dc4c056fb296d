mod plan;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::fmt;
use std::net::SocketAddr;

use portolan_core::Node;
use portolan_server::XdsServer;
use portolan_server::transport::Connections;
use tokio::time::Instant;

use self::plan::{Client, Plan, Policy};
use crate::Replica;

type GroupOf = dyn Fn(&Node) -> String + Send + Sync;

/// Moves clients of this replica to other replicas, a few at a time.
///
/// A server cannot redirect an xDS client. The balancer closes the connection, and the client keeps its configuration
/// and reconnects. If the client reconnects to this replica, it is not moved again for a minute. All streams of a
/// connection move together, so do not use a balancer behind a proxy that multiplexes clients.
pub struct Balancer {
    xds: XdsServer,
    connections: Connections,
    group_of: Option<Box<GroupOf>>,
    plan: Plan,
}

impl Balancer {
    /// Creates a balancer that moves clients if this replica has 10 % more streams than its share by weight.
    #[must_use]
    pub fn new(xds: &XdsServer, connections: Connections) -> Self {
        Self {
            xds: xds.clone(),
            connections,
            group_of: None,
            plan: Plan::new(),
        }
    }

    /// Moves the clients whose node group another replica [owns](crate::rank), whatever the load. `group_of` returns the
    /// group as in the node's [bootstrap](crate::bootstrap_cluster).
    #[must_use]
    pub fn with_owners(
        mut self,
        group_of: impl Fn(&Node) -> String + Send + Sync + 'static,
    ) -> Self {
        self.group_of = Some(Box::new(group_of));
        self.plan.policy = Policy::Owners;
        self
    }

    /// Sets how many connections one [step](Self::balance) closes at most. Default: 50.
    #[must_use]
    pub fn with_max_moves(mut self, connections: usize) -> Self {
        self.plan.max_moves = connections;
        self
    }

    /// Takes one step; call it once per second. `others` are the other replicas that accept clients, with their numbers of
    /// streams. A replica receives clients after it has been in this list for 10 s, so that health checks have found it.
    pub fn balance(&mut self, own: &Replica, others: &[(Replica, usize)]) {
        let list = || clients(&self.xds, self.group_of.as_deref());
        let moves = self.plan.balance(Instant::now(), own, others, list);
        self.close(&moves);
    }

    /// Takes one step to move all clients, which takes at most five steps. Call it instead of [`balance`](Self::balance)
    /// while the server is [not ready](XdsServer::set_ready).
    pub fn hand_over(&mut self) {
        let moves = self.plan.hand_over(&clients(&self.xds, None));
        self.close(&moves);
    }

    fn close(&self, peers: &[SocketAddr]) {
        for peer in peers {
            self.connections.close_peer(*peer);
        }
        if !peers.is_empty() {
            tracing::info!(
                connections = peers.len(),
                "moving clients to other replicas"
            );
        }
    }
}

impl fmt::Debug for Balancer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Balancer")
            .field("policy", &self.plan.policy)
            .finish_non_exhaustive()
    }
}

fn clients(xds: &XdsServer, group_of: Option<&GroupOf>) -> Vec<Client> {
    let mut clients = BTreeMap::new();
    for node in xds.status().nodes() {
        let streams = node.streams().iter();
        for address in streams.filter_map(|stream| stream.info().peer().address()) {
            let client = clients.entry(address).or_insert_with(|| Client {
                address,
                node: node.id().to_owned(),
                group: group_of.map(|of| of(node.node())).unwrap_or_default(),
                streams: 0,
            });
            client.streams += 1;
        }
    }
    clients.into_values().collect()
}
