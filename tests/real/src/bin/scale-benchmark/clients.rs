//! The simulated streams. Each subscribes to ten clusters and their endpoints, and reports when it receives a change.

use std::collections::HashMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::SystemTime;

use portolan::core::well_known::{CLUSTER, ENDPOINT};
use portolan::types::envoy::config::core::v3::address::Address;
use portolan::types::envoy::config::core::v3::socket_address::PortSpecifier;
use portolan::types::envoy::config::endpoint::v3::ClusterLoadAssignment;
use portolan::types::envoy::config::endpoint::v3::lb_endpoint::HostIdentifier;
use portolan::types::envoy::service::discovery::v3::Resource;
use portolan_load::{Proxy, ProxyStream, Sparse};
use portolan_tests::TestError;
use prost::Message;
use tokio::sync::{Semaphore, mpsc};
use tokio::task::JoinSet;

use crate::schedule::Order;

const STREAMS_PER_CONNECTION: usize = 10;

/// The number of connections that wait for their first responses at a time.
const CONNECTING: usize = 50;

/// A change and the time of its receipt by one stream, or the reason why a connection ended.
pub(crate) type Receipt = Result<(usize, SystemTime), TestError>;

pub(crate) struct Clients {
    pub(crate) receipts: mpsc::UnboundedReceiver<Receipt>,
    /// The number of streams with a subscription to each assignment.
    pub(crate) subscribers: Vec<usize>,
    _connections: JoinSet<()>,
}

impl Clients {
    /// Returns when all streams have their first resources.
    pub(crate) async fn connect(
        server: SocketAddr,
        streams: usize,
        order: &Arc<Order>,
    ) -> Result<Self, TestError> {
        let (names, connections) = (
            Sparse::among(order.len()),
            streams.div_ceil(STREAMS_PER_CONNECTION),
        );
        let proxy = Proxy::sparse(names, &[CLUSTER, ENDPOINT], STREAMS_PER_CONNECTION);
        let (mut starts, places) = (JoinSet::new(), Arc::new(Semaphore::new(CONNECTING)));
        for number in 0..connections {
            let (proxy, places) = (proxy.clone(), Arc::clone(&places));
            starts.spawn(async move {
                let _place = places.acquire().await?;
                let mut connection = proxy.connect(server, number, "g").await?;
                let mut resources = 0;
                while resources < 2 * Sparse::NAMES * STREAMS_PER_CONNECTION {
                    resources += connection.next().await?.resources;
                }
                Ok::<_, TestError>(connection)
            });
        }
        let (mut following, (sender, receipts)) = (JoinSet::new(), mpsc::unbounded_channel());
        while let Some(connection) = starts.join_next().await {
            let (connection, order, sender) = (connection??, Arc::clone(order), sender.clone());
            following.spawn(async move {
                let Err(error) = follow(connection, &order, &sender).await;
                let _ = sender.send(Err(error));
            });
        }
        Ok(Self {
            receipts,
            subscribers: names.subscribers(connections * STREAMS_PER_CONNECTION),
            _connections: following,
        })
    }
}

async fn follow(
    mut connection: ProxyStream,
    order: &Order,
    receipts: &mpsc::UnboundedSender<Receipt>,
) -> Result<std::convert::Infallible, TestError> {
    connection.keep_bodies();
    let mut revisions = HashMap::new();
    loop {
        let (response, now) = (connection.next().await?, SystemTime::now());
        for body in &response.bodies {
            let (index, revision) = read(body).ok_or("a response has no assignment")?;
            let before = revisions
                .insert((response.stream, index), revision)
                .unwrap_or(0);
            if revision <= before {
                return Err(format!("revision {revision} followed {before}").into());
            }
            // A revision also brings the earlier ones that the stream skipped.
            for revision in before + 1..=revision {
                let _ = receipts.send(Ok((order.change(index, revision), now)));
            }
        }
    }
}

/// The index and the revision of a [`portolan_load::assignment`].
fn read(body: &[u8]) -> Option<(usize, usize)> {
    let assignment: ClusterLoadAssignment = Resource::decode(body).ok()?.resource?.unpack().ok()?;
    let (_, rest) = assignment.cluster_name.split_once("service-")?;
    let first = assignment.endpoints.first()?.lb_endpoints.first()?;
    let HostIdentifier::Endpoint(endpoint) = first.host_identifier.as_ref()? else {
        return None;
    };
    let Address::SocketAddress(address) = endpoint.address.as_ref()?.address.as_ref()? else {
        return None;
    };
    let PortSpecifier::PortValue(port) = address.port_specifier.as_ref()? else {
        return None;
    };
    Some((
        rest.split('.').next()?.parse().ok()?,
        port.checked_sub(8080)? as usize,
    ))
}
