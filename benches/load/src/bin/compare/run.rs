//! One run of one server.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::path::Path;
use std::time::{Duration, Instant};

use portolan::core::well_known::ENDPOINT;
use portolan_load::{Certificates, Error, Fleet, Proxy, Server, Sparse, floor_response};
use tokio::time::{sleep, timeout};

use crate::scenario::{Contender, Kind, Scenario};

const TIMEOUT: Duration = Duration::from_mins(2);

pub(crate) struct Sample {
    /// Processor time per client, including its first responses and their ACKs.
    pub(crate) connect: Duration,
    /// Processor time per change, including the publication and the ACKs.
    pub(crate) change: Duration,
    /// The same per response.
    pub(crate) push: Duration,
    /// The times from a command to the last response, sorted.
    pub(crate) delays: Vec<Duration>,
    /// The largest resident memory in MiB.
    pub(crate) memory: u64,
}

pub(crate) async fn measure(
    scenario: &Scenario,
    contender: Contender,
    program: &Path,
    changes: usize,
) -> Result<Sample, Error> {
    let Scenario {
        clients, clusters, ..
    } = *scenario;
    let certificates = (scenario.kind == Kind::Tls)
        .then(Certificates::new)
        .transpose()?;
    let server = Server::start_with(program, 0, &options(contender, certificates.as_ref())).await?;
    server
        .command(&format!("load {} {clusters}", scenario.groups()))
        .await?;
    let (mut proxy, sparse) = (Proxy::new(scenario.variant), Sparse::among(clusters));
    if let Some(certificates) = &certificates {
        proxy = proxy.with_tls(certificates);
    }
    let (proxy, types, names, change) = match scenario.kind {
        Kind::Endpoints => (proxy.with_endpoints(clusters), 2, clusters, "endpoints"),
        Kind::Sparse => (
            Proxy::sparse(sparse, &[ENDPOINT], 1),
            1,
            Sparse::NAMES,
            "endpoints",
        ),
        _ => (proxy, 1, clusters, "cluster"),
    };
    if change == "endpoints" {
        server.command("endpoints 0").await?;
    }
    let subscribers = match scenario.kind {
        Kind::Sparse => sparse.subscribers(clients),
        _ => vec![clients; clusters],
    };
    let mut clock = Clock::default();
    let loaded = clock.when_idle(&server).await?;

    let fleet = match contender {
        Contender::Tcp => {
            Fleet::start_raw(server.address(), clients, floor_response(clusters).len())
        }
        _ => Fleet::start(&proxy, &[server.address()], clients, scenario.groups()),
    };
    receive(&fleet, types * clients).await?;
    let connected = clock.when_idle(&server).await?;
    let first = fleet.progress();
    if contender != Contender::Tcp && first.resources != types * clients * names {
        return Err(format!("unexpected first responses: {first:?}").into());
    }

    let (mut delays, mut pushes) = (Vec::new(), 0);
    for revision in 1..=changes {
        fleet.reset();
        // The servers choose the same resource.
        let responses = subscribers[revision * 7919 % clusters];
        let (command, start) = (format!("{change} {revision}"), Instant::now());
        let ((), end) = tokio::try_join!(server.command(&command), receive(&fleet, responses))?;
        pushes += responses;
        delays.push(end - start);
        match scenario.kind {
            Kind::Latency | Kind::Publish => sleep(Duration::from_millis(2)).await,
            _ => drop(clock.when_idle(&server).await?),
        }
    }
    delays.sort_unstable();
    let used = clock.when_idle(&server).await? - connected;
    Ok(Sample {
        connect: (connected - loaded) / clients as u32,
        change: used / changes as u32,
        push: used / pushes.max(1) as u32,
        delays,
        memory: server.peak_memory()?,
    })
}

fn options(contender: Contender, certificates: Option<&Certificates>) -> Vec<String> {
    let tls = certificates.map(|of| format!("--tls={}", of.directory().display()));
    let linear = (contender == Contender::GoLinear).then(|| "--linear".to_owned());
    tls.into_iter().chain(linear).collect()
}

/// Returns the time of the last response.
async fn receive(fleet: &Fleet, responses: usize) -> Result<Instant, Error> {
    match timeout(
        TIMEOUT,
        fleet.until(|progress| progress.responses >= responses),
    )
    .await
    {
        Ok(()) => Ok(Instant::now()),
        Err(_) => Err(format!("fewer than {responses} responses: {:?}", fleet.progress()).into()),
    }
}

/// The processor time of a server. A thread that has ended counts with its last known time.
#[derive(Default)]
struct Clock(BTreeMap<OsString, Duration>);

impl Clock {
    /// Waits until the server has processed all ACKs.
    async fn when_idle(&mut self, server: &Server) -> Result<Duration, Error> {
        const INTERVAL: Duration = Duration::from_millis(10);
        loop {
            let before: Duration = self.0.values().sum();
            sleep(INTERVAL).await;
            self.0.extend(server.thread_times()?);
            let now: Duration = self.0.values().sum();
            if now.saturating_sub(before) < INTERVAL / 20 {
                return Ok(now);
            }
        }
    }
}
