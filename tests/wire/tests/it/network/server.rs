use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use portolan::cache::{SnapshotCache, SnapshotCacheWriter};
use portolan::core::node_hash::NodeCluster;
use portolan::core::{Snapshot, StreamError};
use portolan::server::{Admission, AdmissionRequest, StartStatus, XdsServer};

use crate::network::link;
use crate::network::model::Model;
use crate::network::world::CLIENTS;

pub(crate) const GROUP: &str = "fleet";

/// The published resources, and the servers that serve them, one after the other, each like a new process.
#[derive(Clone, Debug, Default)]
pub(crate) struct Servers(Arc<Mutex<State>>, Arc<SlowAdmission>);

/// An admission check that takes time, and fails for every fifth stream.
#[derive(Debug, Default)]
struct SlowAdmission(AtomicU64);

impl Admission for SlowAdmission {
    async fn admit(&self, _: AdmissionRequest<'_>) -> Result<(), StreamError> {
        let number = self.0.fetch_add(1, Ordering::Relaxed);
        tokio::time::sleep(Duration::from_millis(number % 3 * 100)).await;
        match number % 5 {
            4 => Err(StreamError::unavailable("try again")),
            _ => Ok(()),
        }
    }
}

#[derive(Debug, Default)]
struct State {
    model: Model,
    started: Vec<Started>,
}

#[derive(Debug)]
struct Started {
    xds: XdsServer,
    writer: SnapshotCacheWriter<String>,
}

impl Servers {
    /// Changes the published resources on the current server and all later ones.
    pub(crate) fn publish(&self, change: impl FnOnce(&mut Model)) {
        let mut state = self.lock();
        let State { model, started } = &mut *state;
        change(model);
        if let Some(Started { writer, .. }) = started.last() {
            let group = GROUP.to_owned();
            let previous = writer.get(&group).unwrap_or_else(Snapshot::empty);
            let mut snapshot = Snapshot::builder_from(&previous);
            model.fill(&mut snapshot);
            let _ = writer.set(&group, snapshot.build());
        }
    }

    pub(crate) fn model(&self) -> Model {
        self.lock().model.clone()
    }

    /// Ends all streams of the current server, which accepts no new ones.
    pub(crate) fn drain(&self) {
        if let Some(started) = self.lock().started.last() {
            started.xds.drain();
        }
    }

    /// The number of streams of the current server.
    pub(crate) fn streams(&self) -> usize {
        let state = self.lock();
        state
            .started
            .last()
            .map_or(0, |started| started.xds.streams())
    }

    /// Whether a stream waits for its start.
    pub(crate) fn has_waiting_streams(&self) -> bool {
        self.lock()
            .started
            .last()
            .is_some_and(|started| started.xds.starts().waiting > 0)
    }

    /// Asserts that no server has any state except for the published resources.
    pub(crate) fn check_idle(&self) -> Result<(), String> {
        for (number, Started { xds, writer }) in self.lock().started.iter().enumerate() {
            let (streams, views) = (xds.streams(), writer.total_streams());
            let nodes = xds.status().nodes().count();
            let starts = xds.starts();
            if (streams, views, nodes, starts) != (0, 0, 0, StartStatus::default()) {
                return Err(format!(
                    "server {number} has {streams} streams, {views} views, {nodes} nodes and {starts:?}"
                ));
            }
        }
        Ok(())
    }

    /// The program of the server's host.
    pub(crate) async fn serve(self) -> turmoil::Result {
        let (writer, reader) = SnapshotCache::new(NodeCluster::default()).split();
        // The limits are so low that the few clients reach them.
        let xds = XdsServer::builder(Arc::new(reader))
            .with_admission(self.1.clone())
            .with_max_streams(CLIENTS as usize + 1)
            .with_max_starting_streams(2)
            .with_max_starting_bytes(16 << 10)
            .with_max_start_rate(2)
            .build();
        {
            let mut state = self.lock();
            let _ = writer.set(&GROUP.to_owned(), state.model.snapshot());
            let xds = xds.clone();
            state.started.push(Started { xds, writer });
        }
        let router = xds.transport().add_routes(xds.routes());
        router.serve_with_incoming(link::incoming().await?).await?;
        Ok(())
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
