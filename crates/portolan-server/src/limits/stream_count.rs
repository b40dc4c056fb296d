//! Limits the number of open streams.

use std::sync::Arc;

use tokio::sync::watch;

use crate::closer::ConnectionUse;

/// The number of open streams of a server.
#[derive(Debug, Default)]
pub(crate) struct StreamCount(Arc<watch::Sender<usize>>);

/// Counts a stream until it is dropped.
#[derive(Debug)]
pub(crate) struct Place {
    streams: Arc<watch::Sender<usize>>,
    _connection: Option<ConnectionUse>,
}

impl StreamCount {
    /// Counts a new stream if there are fewer than `max`, or if `make_room` closes another one. The closed stream counts until its
    /// task ends, so the number can briefly exceed `max`.
    pub(crate) fn take(&self, max: usize, make_room: impl FnOnce() -> bool) -> Option<Place> {
        let taken = self.0.send_if_modified(|streams| {
            let free = *streams < max || make_room();
            *streams += usize::from(free);
            free
        });
        if taken {
            Some(Place {
                streams: Arc::clone(&self.0),
                _connection: None,
            })
        } else {
            None
        }
    }

    pub(crate) fn get(&self) -> usize {
        *self.0.borrow()
    }

    /// Waits until no stream is open.
    pub(crate) async fn zero(&self) {
        // This cannot fail, because `self` contains the sender.
        let _ = self.0.subscribe().wait_for(|streams| *streams == 0).await;
    }
}

impl Place {
    /// Also counts the stream on its connection.
    pub(crate) fn with_connection(mut self, connection: Option<ConnectionUse>) -> Self {
        self._connection = connection;
        self
    }
}

impl Drop for Place {
    fn drop(&mut self) {
        self.streams.send_modify(|streams| *streams -= 1);
    }
}
