//! Well-behaved clients beside an attack.

use std::net::SocketAddr;
use std::time::{Duration, Instant};

use portolan::core::TypeUrl;
use portolan::core::well_known::{ENDPOINT, LISTENER, VIRTUAL_HOST};
use portolan::types::envoy::config::core::v3::Node;
use portolan::types::envoy::service::discovery::v3::DeltaDiscoveryRequest;
use portolan_tests::{Delta, TestError, connect};
use tokio::runtime::Builder;
use tokio::sync::oneshot;
use tokio::task::{JoinHandle, spawn_blocking};
use tokio::time::{sleep, timeout};

use crate::server::{Server, Source};

/// Only reached if the client is locked out, even on a busy machine.
const PATIENCE: Duration = Duration::from_secs(30);

/// The number of endpoints to which the open stream subscribes, as in a large mesh.
const NAMES: usize = 3_000;

/// The size of Envoy's node. It needs several HTTP/2 frames.
const NODE: usize = 60_000;

/// The clients have their own thread, so that they do not wait for the attackers in this process.
pub(crate) struct Bystanders {
    running: oneshot::Receiver<()>,
    thread: JoinHandle<Result<Answers, TestError>>,
}

/// The times until the responses, in ascending order.
pub(crate) struct Answers {
    /// Each new node has its own connection and group.
    pub(crate) new_nodes: Vec<Duration>,
    pub(crate) open_stream: Vec<Duration>,
}

impl Bystanders {
    /// Returns after the open stream has its resources. Each client pauses for `pause` between its requests.
    pub(crate) async fn start(
        server: &Server,
        source: Source,
        pause: Duration,
    ) -> Result<Self, TestError> {
        let address = server.address(source);
        let (stop, running) = oneshot::channel();
        let (opened, is_open) = oneshot::channel();
        let clients = async move || {
            let mut stream = Delta::open(connect(address).await?, "", &[]).await?;
            let names = (0..NAMES).map(|index| format!("service-{index}"));
            subscribe(&mut stream, "bystander", &ENDPOINT, names.collect()).await?;
            let _ = opened.send(());
            let again = async |_| {
                let names = vec!["service-0".to_owned()];
                subscribe(&mut stream, "bystander", &ENDPOINT, names).await
            };
            let (new_nodes, open_stream) = tokio::try_join!(
                repeat(&stop, pause, async |number| new_node(
                    address, source, number
                )
                .await),
                repeat(&stop, pause, again),
            )?;
            Ok(Answers {
                new_nodes,
                open_stream,
            })
        };
        let runtime = Builder::new_current_thread().enable_all().build()?;
        let thread = spawn_blocking(move || runtime.block_on(clients()));
        // `finish` returns the error.
        let _ = is_open.await;
        Ok(Self { running, thread })
    }

    /// Fails if a client was not answered.
    pub(crate) async fn finish(self) -> Result<Answers, TestError> {
        drop(self.running);
        let answers = self.thread.await?;
        answers.map_err(|error| format!("a well-behaved client failed: {error}").into())
    }
}

/// The median and the maximum of sorted times.
pub(crate) fn summary(times: &[Duration]) -> String {
    let millis = |at: usize| times[at].as_millis();
    format!(
        "{:>4} ms {:>5} ms",
        millis(times.len() / 2),
        millis(times.len() - 1)
    )
}

/// Measures `request` at least once.
async fn repeat(
    stop: &oneshot::Sender<()>,
    pause: Duration,
    mut request: impl AsyncFnMut(usize) -> Result<(), TestError>,
) -> Result<Vec<Duration>, TestError> {
    let mut times = Vec::new();
    while times.is_empty() || !stop.is_closed() {
        let start = Instant::now();
        timeout(PATIENCE, request(times.len())).await??;
        times.push(start.elapsed());
        sleep(pause).await;
    }
    times.sort_unstable();
    Ok(times)
}

/// Waits for a resource that has to be translated or looked up.
async fn new_node(address: SocketAddr, source: Source, number: usize) -> Result<(), TestError> {
    let mut stream = Delta::open(connect(address).await?, "", &[]).await?;
    let (type_url, name) = match source {
        Source::Translator => (LISTENER, "ingress".to_owned()),
        Source::OnDemand => (VIRTUAL_HOST, format!("r/{number}")),
    };
    subscribe(
        &mut stream,
        &format!("small-{number}"),
        &type_url,
        vec![name],
    )
    .await
}

async fn subscribe(
    stream: &mut Delta,
    node: &str,
    type_url: &TypeUrl,
    names: Vec<String>,
) -> Result<(), TestError> {
    stream.requests.send(DeltaDiscoveryRequest {
        node: Some(Node {
            id: node.to_owned(),
            cluster: node.to_owned(),
            client_features: vec!["x".repeat(NODE)],
            ..Node::default()
        }),
        type_url: type_url.to_string(),
        resource_names_subscribe: names,
        ..DeltaDiscoveryRequest::default()
    })?;
    let response = stream.next().await?;
    stream.ack(&response);
    Ok(())
}
