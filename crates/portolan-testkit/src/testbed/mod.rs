//! A control plane for conformance harnesses: the library behind the binary `testbed`.
//!
//! It serves xDS with the defaults of [`portolan_server`]. Harnesses change the served resources by a gRPC service,
//! `adapter.Adapter`, or by [text commands](HELP). Both share one state.
//!
//! ```
//! use portolan_testkit::testbed::Testbed;
//!
//! # #[tokio::main(flavor = "current_thread")]
//! # async fn main() -> std::io::Result<()> {
//! let any_port = "127.0.0.1:0".parse().expect("an address");
//! let testbed = Testbed::start(any_port, any_port)?;
//! println!("xDS at {}, the adapter at {}", testbed.xds_address(), testbed.adapter_address());
//!
//! assert_eq!(testbed.answer("set edge-1 v1 CDS=a CDS=b").line(), "ok");
//! assert_eq!(testbed.answer("update edge-1 CDS b v2").line(), "ok");
//! let unknown = testbed.answer("update edge-1 CDS c v3");
//! assert_eq!(unknown.line(), r#"error NOT_FOUND node "edge-1" has no CDS resource "c""#);
//! testbed.stop().await
//! # }
//! ```
//!
//! # Served resources
//!
//! The testbed serves all discovery services in SotW and delta, over HTTP/2 without TLS. Each node ID has its own
//! state. The testbed can create listeners, clusters, route configurations and endpoints. It serves encoded resources
//! of a harness unchanged, valid or not. Versions that a harness sets are labels: responses show them in `version_info`
//! and `system_version_info`, but they neither cause nor prevent a response.
//!
//! # The command `status`
//!
//! The status is JSON. Without a node, `status` prints `{"nodes": [...]}` with one such object for each node that has a state or a
//! stream:
//!
//! | field | value |
//! |---|---|
//! | `node` | the node id |
//! | `served` | for each type, its label, or the version of its content if it has no label; `null` if the node has no state |
//! | `streams[].id`, `.service`, `.variant` | the stream, its service (`envoy.service.…`), `sotw` or `delta` |
//! | `streams[].settled` | whether the client has received the current state and answered all responses with an ACK or a NACK |
//! | `streams[].types[].type` | `LDS`, `CDS`, `RDS`, `EDS`, or the type URL of another subscribed type |
//! | `.wildcard`, `.names` | whether the subscription has a wildcard, and its number of names |
//! | `.sent`, `.accepted` | the version of the last response, and of the last ACKed response, or `null` |
//! | `.pending` | whether the last response has no ACK or NACK yet |
//! | `.rejected` | `null`, or `version`, `code` and `message` of the NACK |

mod adapter;
mod error;
#[rustfmt::skip]
#[allow(
    missing_docs,
    unreachable_pub,
    unused_qualifications,
    clippy::all,
    clippy::exhaustive_structs,
    clippy::too_many_lines,
    clippy::use_self,
    reason = "generated as is"
)]
mod generated;
mod kind;
mod lines;
mod state;

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use portolan_cache::SnapshotCache;
use portolan_core::NodeId;
use portolan_engine::SessionConfig;
use portolan_server::XdsServer;
use portolan_server::transport::{Incoming, Serve};
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tonic::service::Routes;

use self::adapter::AdapterService;
use self::generated::adapter::adapter_server::AdapterServer;
use self::state::State;

pub use self::lines::{Answer, HELP};

/// How long connections stay open after the testbed stops. Short, because the clients are tests.
const GRACE: Duration = Duration::from_secs(1);

/// A running testbed. Dropping it stops it as [`stop`](Self::stop) does, but without waiting.
#[derive(Debug)]
pub struct Testbed {
    state: State,
    xds: XdsServer,
    xds_address: SocketAddr,
    adapter_address: SocketAddr,
    stop: watch::Sender<bool>,
    servers: [JoinHandle<Result<(), tonic::transport::Error>>; 2],
}

impl Testbed {
    /// Serves xDS at one address and the adapter at another. Port 0 takes a free one.
    ///
    /// # Errors
    /// An address cannot be bound. The error names it.
    ///
    /// # Panics
    /// Outside a Tokio runtime.
    pub fn start(xds: SocketAddr, adapter: SocketAddr) -> io::Result<Self> {
        Self::start_with(xds, adapter, SessionConfig::default())
    }

    /// Like [`start`](Self::start), with another configuration of sessions.
    ///
    /// # Errors
    /// An address cannot be bound. The error names it.
    ///
    /// # Panics
    /// Outside a Tokio runtime.
    pub fn start_with(
        xds: SocketAddr,
        adapter: SocketAddr,
        session: SessionConfig,
    ) -> io::Result<Self> {
        let xds_incoming = listen(xds)?;
        let adapter_incoming = listen(adapter)?;
        let xds_address = xds_incoming.local_addr()?;
        let adapter_address = adapter_incoming.local_addr()?;

        let (writer, reader) = SnapshotCache::new(NodeId::default()).split();
        let state = State::new(writer);
        let xds = XdsServer::builder(Arc::new(reader))
            .with_drain_window(Duration::ZERO)
            .with_session(|_| session)
            .build();

        let (stop, stopped) = watch::channel(false);
        let adapter = AdapterServer::new(AdapterService::new(state.clone()));
        let adapter = xds
            .serve(adapter_incoming)
            .with_routes(Routes::new(adapter));
        let servers = [xds.serve(xds_incoming), adapter].map(|server| serve(server, &stopped));
        Ok(Self {
            state,
            xds,
            xds_address,
            adapter_address,
            stop,
            servers,
        })
    }

    /// The address of the xDS services.
    #[must_use]
    pub fn xds_address(&self) -> SocketAddr {
        self.xds_address
    }

    /// The address of the adapter.
    #[must_use]
    pub fn adapter_address(&self) -> SocketAddr {
        self.adapter_address
    }

    /// Executes one of the [text commands](HELP). After `quit` the caller must [`stop`](Self::stop) the testbed.
    #[must_use]
    pub fn answer(&self, line: &str) -> Answer {
        lines::answer(&self.state, &self.xds, line)
    }

    /// Ends all streams, and returns when all connections are closed, or after a second.
    ///
    /// # Errors
    /// A server failed.
    pub async fn stop(self) -> io::Result<()> {
        self.stop.send_replace(true);
        for server in self.servers {
            server.await?.map_err(io::Error::other)?;
        }
        Ok(())
    }
}

fn listen(address: SocketAddr) -> io::Result<Incoming> {
    let because = |error: io::Error| {
        io::Error::new(error.kind(), format!("cannot listen at {address}: {error}"))
    };
    Incoming::bind(address).map_err(because)
}

fn serve(
    server: Serve,
    stopped: &watch::Receiver<bool>,
) -> JoinHandle<Result<(), tonic::transport::Error>> {
    let mut stopped = stopped.clone();
    let server = server.with_grace(GRACE).until(async move {
        // The receiver fails if the testbed was dropped.
        let _ = stopped.wait_for(|stopped| *stopped).await;
    });
    tokio::spawn(server)
}
