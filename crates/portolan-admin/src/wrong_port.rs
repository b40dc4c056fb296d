//! Logs a client that sends xDS to a port beside that of xDS. It gets an HTTP error, and no node appears in the status.

use std::net::SocketAddr;
use std::sync::Mutex;

use portolan_core::internal::{LogLimit, lock};
use tokio::time::Instant;

const REMEDY: &str = "this port serves the fleet page or the metrics; put the port of xDS into the client's bootstrap, which is that of --listen for `portolan serve`";

/// The warnings of one port.
#[derive(Debug)]
pub(crate) struct WrongPortLog {
    start: Instant,
    limit: Mutex<LogLimit>,
}

impl WrongPortLog {
    pub(crate) fn new() -> Self {
        Self {
            start: Instant::now(),
            limit: Mutex::default(),
        }
    }

    /// Warns if the path belongs to xDS, once per minute for each address.
    pub(crate) fn note_request(&self, peer: SocketAddr, path: &str) {
        if !is_xds(path) {
            return;
        }
        let suppressed = lock(&self.limit).next_line_for(peer.ip(), self.start.elapsed());
        if let Some(suppressed) = suppressed {
            tracing::warn!(%peer, remedy = REMEDY, suppressed, "client sends xDS to the wrong port");
        }
    }
}

/// Whether this is the path of a discovery service of Envoy, in gRPC or in REST. CSDS does belong to the port of the fleet page.
fn is_xds(path: &str) -> bool {
    if let Some(resources) = path.strip_prefix("/v3/discovery:") {
        return resources != "client_status";
    }
    let is_discovery = path.starts_with("/envoy.") && path.contains("DiscoveryService/");
    is_discovery && !path.starts_with("/envoy.service.status.")
}
