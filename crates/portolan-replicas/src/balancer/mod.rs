mod plan;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::net::SocketAddr;
use std::time::Duration;

use portolan_core::{Node, StreamError};
use portolan_server::transport::Connections;
use portolan_server::{StreamInfo, XdsServer};
use tokio::time::{Instant, sleep};

use self::plan::{Client, Plan, Policy};
use crate::Replica;

/// The time between the last response on a connection and its end.
const ACK_TIME: Duration = Duration::from_millis(500);

type GroupOf = dyn Fn(&Node) -> String + Send + Sync;

/// Moves clients of this replica to other replicas, a few at a time.
///
/// A server cannot redirect an xDS client. The balancer closes the connection, and the client keeps its configuration
/// and reconnects. If the client reconnects to this replica, it is not moved again for a minute. All streams of a
/// connection move together, so do not use a balancer behind a proxy that multiplexes clients.
///
/// A client has half a second to ACK its last responses before the connection closes. Steps need a Tokio runtime.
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
            xds: xds.detached(),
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
        if peers.is_empty() {
            return;
        }
        let peers = BTreeSet::from_iter(peers.iter().copied());
        tracing::info!(
            connections = peers.len(),
            "moving clients to other replicas"
        );
        // The connection closes first, so that the client does not open its next stream on it.
        let error = StreamError::unavailable("the client moves to another replica");
        let moves = |stream: &StreamInfo| {
            let address = stream.peer().address();
            address.is_some_and(|peer| peers.contains(&peer))
        };
        self.xds.close_streams_after(2 * ACK_TIME, &error, moves);
        let connections = self.connections.clone();
        tokio::spawn(async move {
            sleep(ACK_TIME).await;
            for peer in peers {
                connections.close_peer(peer);
            }
        });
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
                group: group_of
                    .map(|group_of| group_of(node.node()))
                    .unwrap_or_default(),
                streams: 0,
            });
            client.streams += 1;
        }
    }
    clients.into_values().collect()
}
