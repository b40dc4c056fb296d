//! Closes one connection from outside of its task, and finds the connection of a call.

mod silence;

use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, LazyLock};
use std::task::Waker;
use std::time::Duration;

use dashmap::DashMap;
use futures_util::task::AtomicWaker;
use http::Extensions;
use tokio::time::sleep;
use tonic::transport::server::TcpConnectInfo;

use self::silence::Silence;
use crate::peer::tcp_info;

/// The time in which the status of a refused stream reaches its client.
const STATUS_TIME: Duration = Duration::from_millis(200);

/// The open TCP connections of each [`Incoming`](super::Incoming), by remote address and oldest first.
///
/// This belongs to the process, because nothing links an `Incoming` to the services on the user's tonic server. A call carries
/// only a `TcpConnectInfo`, which has no room for a handle.
static BY_PEER: LazyLock<DashMap<SocketAddr, Vec<Arc<Closer>>>> = LazyLock::new(DashMap::new);

/// Both ends of a TCP connection, which identify it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Addresses {
    local: SocketAddr,
    remote: SocketAddr,
}

impl Addresses {
    fn of(info: &TcpConnectInfo) -> Option<Self> {
        Some(Self {
            local: info.local_addr()?,
            remote: info.remote_addr()?,
        })
    }
}

/// The handle of one connection.
#[derive(Debug, Default)]
pub(crate) struct Closer {
    closed: AtomicBool,
    task: AtomicWaker,
    /// `None` on a Unix socket.
    addresses: Option<Addresses>,
    discovery_streams: AtomicUsize,
    /// Set while a refusal waits for [`STATUS_TIME`], so that any number of refusals on a connection needs only one task.
    has_refusal: AtomicBool,
    pub(crate) silence: Silence,
}

impl Closer {
    /// Creates the handle of a new connection. [`of_call`](Self::of_call) finds it until [`unregister`](Self::unregister).
    pub(crate) fn register(info: &TcpConnectInfo) -> Arc<Self> {
        let closer = Arc::new(Self {
            addresses: Addresses::of(info),
            ..Self::default()
        });
        if let Some(addresses) = closer.addresses {
            let mut closers = BY_PEER.entry(addresses.remote).or_default();
            closers.push(Arc::clone(&closer));
        }
        closer
    }

    pub(crate) fn unregister(self: &Arc<Self>) {
        if let Some(addresses) = &self.addresses {
            BY_PEER.remove_if_mut(&addresses.remote, |_, closers| {
                closers.retain(|closer| !Arc::ptr_eq(closer, self));
                closers.is_empty()
            });
        }
    }

    /// The connection of a call, if an [`Incoming`](super::Incoming) has accepted it on TCP.
    pub(crate) fn of_call(call: &Extensions) -> Option<Arc<Self>> {
        let addresses = Addresses::of(tcp_info(call)?)?;
        let closers = BY_PEER.get(&addresses.remote)?;
        // After a reset, a new connection can have the same addresses before the old one is dropped.
        let newest = closers
            .iter()
            .rfind(|closer| closer.addresses == Some(addresses));
        newest.cloned()
    }

    /// The connection from this address, if there is exactly one.
    pub(crate) fn of_peer(address: SocketAddr) -> Option<Arc<Self>> {
        match BY_PEER.get(&address)?.as_slice() {
            [only] => Some(Arc::clone(only)),
            _ => None,
        }
    }

    /// For a call that has just lost its client: whether the client had stopped answering. Only the record of the ended stream uses it.
    pub(crate) fn has_timed_out(&self) -> bool {
        !self.closed.load(Ordering::Acquire) && self.silence.is_long()
    }

    pub(crate) fn close(&self) {
        self.closed.store(true, Ordering::Release);
        self.task.wake();
    }

    /// Whether the connection was closed. If not, closing it wakes `task`.
    pub(crate) fn is_closed(&self, task: &Waker) -> bool {
        // The waker is registered before the check, so a `close` in between is not missed.
        self.task.register(task);
        self.closed.load(Ordering::Acquire)
    }

    /// Closes the connection after [`STATUS_TIME`], unless it has a discovery stream by then. The client would otherwise retry on
    /// this connection, and never reach another replica behind the same address.
    pub(crate) fn close_after_refusal(self: Arc<Self>) {
        if self.has_refusal.swap(true, Ordering::AcqRel) {
            return;
        }
        tokio::spawn(async move {
            sleep(STATUS_TIME).await;
            self.has_refusal.store(false, Ordering::Release);
            if self.discovery_streams.load(Ordering::Acquire) == 0 {
                self.close();
            }
        });
    }
}

/// A discovery stream on a connection. Until it is dropped, no refusal closes that connection.
#[derive(Debug)]
pub(crate) struct ConnectionUse(Arc<Closer>);

impl ConnectionUse {
    /// Returns `None` if [`Closer::of_call`] does.
    pub(crate) fn of_call(call: &Extensions) -> Option<Self> {
        let closer = Closer::of_call(call)?;
        closer.discovery_streams.fetch_add(1, Ordering::AcqRel);
        Some(Self(closer))
    }
}

impl Drop for ConnectionUse {
    fn drop(&mut self) {
        self.0.discovery_streams.fetch_sub(1, Ordering::AcqRel);
    }
}

#[cfg(test)]
mod tests {
    use tokio::net::TcpStream;
    use tonic::transport::server::Connected;

    use super::*;
    use crate::transport::Incoming;

    fn call_on(info: TcpConnectInfo) -> Extensions {
        let mut call = Extensions::new();
        call.insert(info);
        call
    }

    /// Addresses without a socket, which no other test can have.
    fn addresses(local_port: u16) -> TcpConnectInfo {
        TcpConnectInfo {
            local_addr: Some(([127, 0, 0, 1], local_port).into()),
            remote_addr: Some(([127, 0, 0, 1], 0).into()),
        }
    }

    #[tokio::test]
    async fn a_dropped_connection_frees_its_handle() {
        let mut incoming = Incoming::bind("127.0.0.1:0").unwrap();
        let _client = TcpStream::connect(incoming.local_addr().unwrap()).await;
        let connection = incoming.accept().await;
        let closer = Closer::of_call(&call_on(connection.connect_info())).unwrap();
        drop(connection);
        assert_eq!(Arc::strong_count(&closer), 1);
    }

    #[test]
    fn a_call_finds_the_newest_connection_with_both_of_its_addresses() {
        let [old, new, other_port] = [1, 1, 2].map(|port| Closer::register(&addresses(port)));
        old.unregister();
        let found = Closer::of_call(&call_on(addresses(1))).unwrap();
        assert!(Arc::ptr_eq(&found, &new));
        new.unregister();
        assert!(Closer::of_call(&call_on(addresses(1))).is_none());
        other_port.unregister();
    }

    #[tokio::test(start_paused = true)]
    async fn many_refusals_on_a_connection_share_one_task() {
        let closer = Arc::<Closer>::default();
        for _ in 0..100 {
            Arc::clone(&closer).close_after_refusal();
        }
        let runtime = tokio::runtime::Handle::current();
        assert_eq!(runtime.metrics().num_alive_tasks(), 1);
        sleep(2 * STATUS_TIME).await;
        assert!(closer.is_closed(Waker::noop()));
    }
}
