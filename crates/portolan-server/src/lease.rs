//! Tracks whether anything can still serve a client, so that the publish loop lives exactly that long.
//!
//! The reference count of the server's shared state cannot tell. The fleet page, the metrics task and load reports
//! also hold that state, and some of them live until the loop ends.

use tokio::sync::watch;

/// Issues the leases of one server.
#[derive(Clone, Debug, Default)]
pub(crate) struct Leases(watch::Sender<()>);

/// Held by each `XdsServer` and discovery service. An open connection owns a clone of its service.
#[derive(Clone, Debug)]
pub(crate) struct Lease {
    _receiver: watch::Receiver<()>,
}

impl Leases {
    pub(crate) fn issue(&self) -> Lease {
        Lease {
            _receiver: self.0.subscribe(),
        }
    }

    pub(crate) async fn all_dropped(self) {
        self.0.closed().await;
    }
}
