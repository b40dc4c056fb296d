use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use portolan::cache::{MuxCache, SnapshotCache};
use portolan::core::node_hash::NodeCluster;
use portolan::core::{Node, Snapshot, SnapshotBuilder, SnapshotWriter, Source, TypeUrl};
use portolan::server::{
    ClientFeatures, LoadReports, SafeTimes, SessionConfig, Transitions, XdsServer,
};
use portolan::steering::{DiskStore, Steering};
use tempfile::TempDir;
use tokio::net::TcpListener;
use tokio::sync::oneshot;
use tokio::task::JoinHandle;
use tonic::transport::Server;
use tonic::transport::server::TcpIncoming;

use crate::{ClosedPort, Recorder, TestError};

const GRACE: Duration = Duration::from_millis(200);
const DRAIN: Duration = Duration::from_secs(1);
/// No write takes this long, so a client gets a snapshot only when the store has it. By default, a slow disk is overtaken, and a
/// restart could then find an empty store.
const WRITE_WAIT: Duration = Duration::from_mins(2);

/// A control plane in this process that serves one node group and records its events.
#[derive(Debug)]
pub struct TestControlPlane {
    group: String,
    session: SessionConfig,
    features: Features,
    writer: Writer,
    /// The directory of the store.
    disk: Option<TempDir>,
    beside: Option<Beside>,
    recorder: Arc<Recorder>,
    address: SocketAddr,
    running: Option<Running>,
    /// Holds the port while the server is stopped. The system would otherwise give it to a concurrent case.
    reservation: Option<ClosedPort>,
}

type Features = fn(&Node) -> ClientFeatures;
type Writer = Box<dyn SnapshotWriter<String>>;

/// An additional source for one type.
#[derive(Debug)]
struct Beside {
    type_url: TypeUrl,
    source: Arc<dyn Source>,
}

#[derive(Debug)]
struct Running {
    xds: XdsServer,
    loads: LoadReports,
    stop: oneshot::Sender<()>,
    task: JoinHandle<Result<(), tonic::transport::Error>>,
}

impl TestControlPlane {
    /// Starts on a free port. Nodes of the cluster `group` are served the published snapshots. The delays of removals
    /// are short, because no filter delays requests, and Envoys start with a short drain time.
    ///
    /// # Errors
    /// There is no free port.
    pub async fn start(group: &str) -> Result<Self, TestError> {
        Self::start_with(group, session()).await
    }

    /// Like [`start`](Self::start), with an additional source for one type.
    ///
    /// # Errors
    /// As [`start`](Self::start).
    pub async fn start_beside(
        group: &str,
        type_url: TypeUrl,
        source: Arc<dyn Source>,
    ) -> Result<Self, TestError> {
        Self::start_of(group, session(), Some(Beside { type_url, source }), None).await
    }

    /// Like [`start`](Self::start), with a configuration of sessions.
    ///
    /// # Errors
    /// As [`start`](Self::start).
    pub async fn start_with(group: &str, session: SessionConfig) -> Result<Self, TestError> {
        Self::start_of(group, session, None, None).await
    }

    /// Like [`start_with`](Self::start_with), with a store on the disk that survives a restart.
    ///
    /// # Errors
    /// There is no free port, or no temporary directory.
    pub async fn start_stored(group: &str, session: SessionConfig) -> Result<Self, TestError> {
        Self::start_of(group, session, None, Some(TempDir::new()?)).await
    }

    async fn start_of(
        group: &str,
        session: SessionConfig,
        beside: Option<Beside>,
        disk: Option<TempDir>,
    ) -> Result<Self, TestError> {
        let (writer, reader) = cache(disk.as_ref())?;
        let recorder = Arc::new(Recorder::default());
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await?;
        let address = listener.local_addr()?;
        let source = put_together(reader, beside.as_ref());
        let running = Some(serve(
            listener,
            source,
            session.clone(),
            ClientFeatures::of,
            &recorder,
        ));
        Ok(Self {
            group: group.to_owned(),
            session,
            features: ClientFeatures::of,
            writer,
            disk,
            beside,
            recorder,
            address,
            running,
            reservation: None,
        })
    }

    /// After its next restart, the claims of all clients count as subscriptions.
    pub fn count_claims_as_subscriptions(&mut self) {
        self.features = |node| ClientFeatures::of(node).with_claims_as_subscriptions(true);
    }

    /// Its address.
    #[must_use]
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// The events of its streams, including those before a restart.
    #[must_use]
    pub fn recorder(&self) -> &Recorder {
        &self.recorder
    }

    /// Number of open streams.
    #[must_use]
    pub fn streams(&self) -> usize {
        self.running
            .as_ref()
            .map_or(0, |running| running.xds.streams())
    }

    /// The load that its clients report each second.
    #[must_use]
    pub fn loads(&self) -> Option<&LoadReports> {
        self.running.as_ref().map(|running| &running.loads)
    }

    /// Publishes a new snapshot.
    ///
    /// # Errors
    /// The error of `fill`.
    pub fn publish<E>(
        &self,
        fill: impl FnOnce(&mut SnapshotBuilder) -> Result<(), E>,
    ) -> Result<(), E> {
        let mut builder = match self.writer.get(&self.group) {
            Some(previous) => Snapshot::builder_from(&previous),
            None => Snapshot::builder(),
        };
        fill(&mut builder)?;
        let _ = self.writer.set(&self.group, builder.build());
        Ok(())
    }

    /// Changes the current snapshot.
    ///
    /// # Errors
    /// The error of `change`.
    pub fn edit<E>(
        &self,
        change: impl FnOnce(&mut SnapshotBuilder) -> Result<(), E>,
    ) -> Result<(), E> {
        if let Some(mut builder) = self.writer.get(&self.group).as_ref().map(Snapshot::edit) {
            change(&mut builder)?;
            let _ = self.writer.set(&self.group, builder.build());
        }
        Ok(())
    }

    /// The published version of a type.
    #[must_use]
    pub fn version(&self, type_url: &TypeUrl) -> Option<String> {
        let snapshot = self.writer.get(&self.group)?;
        Some(snapshot.version_info(type_url).to_string())
    }

    /// Ends all streams and connections, waits briefly, and starts again; see [`resume`](Self::resume).
    ///
    /// # Errors
    /// The port is in use.
    pub async fn restart(
        &mut self,
        pause: Duration,
        fill: impl FnOnce(&mut SnapshotBuilder) -> Result<(), TestError>,
    ) -> Result<(), TestError> {
        self.stop().await?;
        tokio::time::sleep(pause).await;
        self.resume(fill).await
    }

    /// Ends all streams and connections, and accepts no new ones.
    ///
    /// # Errors
    /// The server failed.
    pub async fn stop(&mut self) -> Result<(), TestError> {
        if let Some(running) = self.running.take() {
            let _ = running.stop.send(());
            running.task.await??;
            self.reservation = Some(ClosedPort::reserve(self.address).await?);
        }
        Ok(())
    }

    /// Starts again after a [`stop`](Self::stop), like a new process: with a new cache and newly built resources.
    ///
    /// # Errors
    /// The port is in use.
    pub async fn resume(
        &mut self,
        fill: impl FnOnce(&mut SnapshotBuilder) -> Result<(), TestError>,
    ) -> Result<(), TestError> {
        let (writer, reader) = cache(self.disk.as_ref())?;
        let mut builder = Snapshot::builder();
        fill(&mut builder)?;
        let _ = writer.set(&self.group, builder.build());
        self.writer = writer;
        self.reservation = None;
        let listener = TcpListener::bind(self.address).await?;
        let session = self.session.clone();
        let source = put_together(reader, self.beside.as_ref());
        self.running = Some(serve(
            listener,
            source,
            session,
            self.features,
            &self.recorder,
        ));
        Ok(())
    }
}

impl Drop for TestControlPlane {
    fn drop(&mut self) {
        if let Some(running) = &self.running {
            running.task.abort();
        }
    }
}

fn session() -> SessionConfig {
    let times = SafeTimes::default()
        .with_grace_period(GRACE)
        .with_drain_time(DRAIN);
    SessionConfig::default().with_transitions(Transitions::Safe(times))
}

fn cache(disk: Option<&TempDir>) -> Result<(Writer, Arc<dyn Source>), TestError> {
    let (writer, reader) = SnapshotCache::new(NodeCluster::default()).split();
    let Some(directory) = disk else {
        return Ok((Box::new(writer), Arc::new(reader)));
    };
    let disk = DiskStore::open(directory.path().join("state.db"))?.with_write_wait(WRITE_WAIT);
    let cache = Steering::builder().with_disk(disk).start(writer, reader);
    Ok((Box::new(cache.clone()), Arc::new(cache)))
}

/// Combines the published snapshots with the additional source.
fn put_together(published: Arc<dyn Source>, beside: Option<&Beside>) -> Arc<dyn Source> {
    let Some(Beside { type_url, source }) = beside else {
        return published;
    };
    let mut mux = MuxCache::builder();
    let published = mux.part("published", published);
    let beside = mux.part("beside", Arc::clone(source));
    mux.otherwise([published])
        .route(type_url.clone(), [published, beside]);
    Arc::new(mux.build())
}

fn serve(
    listener: TcpListener,
    source: Arc<dyn Source>,
    session: SessionConfig,
    features: Features,
    recorder: &Arc<Recorder>,
) -> Running {
    let xds = XdsServer::builder(source)
        .with_session(|_| session)
        .with_client_features(features)
        .with_callbacks(Arc::<Recorder>::clone(recorder))
        .build();
    let incoming = TcpIncoming::from(listener).with_nodelay(Some(true));
    let (stop, stopped) = oneshot::channel();
    let shutdown = xds.drain_after(async { drop(stopped.await) });
    let loads = xds.load_reports(Duration::from_secs(1));
    let routes = xds.routes().add_service(loads.service());
    let routes = routes
        .into_axum_router()
        .merge(portolan::rest::routes(&xds));
    let router = Server::builder().add_routes(routes.into());
    let task = tokio::spawn(router.serve_with_incoming_shutdown(incoming, shutdown));
    Running {
        xds,
        loads,
        stop,
        task,
    }
}
