//! The phases of one setup.

use std::cell::Cell;
use std::path::Path;
use std::time::{Duration, Instant};

use portolan::server::Variant;
use portolan_harness::Envoy;
use portolan_load::mesh::{COMMON, EDITED, SUBSCRIBERS};
use portolan_load::{Certificates, Error, MeshChange, Server, Sidecars};
use tempfile::TempDir;
use tokio::time::{sleep, timeout};

use crate::operator::Operator;
use crate::setup::Setup;
use crate::{Args, envoy};

/// Only reached if a server fails.
const TIMEOUT: Duration = Duration::from_secs(600);
/// The time between the last ACK of an edit and the next edit.
const PAUSE: Duration = Duration::from_millis(300);

/// The time until the last ACK, and the server's CPU time including its work afterwards.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Cost {
    pub(crate) time: Duration,
    pub(crate) cpu: Duration,
}

#[derive(Debug)]
pub(crate) struct Figures {
    pub(crate) start: Cost,
    /// The CPU time per second without changes.
    pub(crate) idle: Duration,
    /// The median time, and the mean CPU time.
    pub(crate) edit: Cost,
    pub(crate) routes: Cost,
    /// The sorted times of the edits during a second change of all routes.
    pub(crate) busy_edits: Vec<Duration>,
    pub(crate) restart: Cost,
    /// The peaks before and after the restart, in MiB.
    pub(crate) memory: [u64; 2],
    /// The size of the store, in MiB.
    pub(crate) disk: u64,
}

pub(crate) async fn measure(setup: Setup, program: &Path, args: &Args) -> Result<Figures, Error> {
    let (certificates, state) = (Certificates::new()?, TempDir::new()?);
    let arguments = setup.arguments(certificates.directory(), state.path());
    let server = Server::start_with(program, 0, &arguments).await?;
    let (address, tls) = (server.address(), setup.has_tls().then_some(&certificates));
    let mut envoy = None;
    if let Some(program) = &args.envoy {
        let directory = tls.map(Certificates::directory);
        envoy = Some(envoy::start(program, address, args.sotw, directory).await?);
    }
    let variant = match args.sotw {
        true => Variant::Sotw,
        false => Variant::Delta,
    };
    let numbers = usize::from(envoy.is_some())..args.sidecars as usize;
    let mesh = Mesh {
        args,
        setup,
        all: numbers.len(),
        subscribers: numbers.end.min(SUBSCRIBERS) - numbers.start,
        sidecars: Sidecars::start(address, numbers, variant, tls),
        envoy,
        endpoints: Cell::new(0),
        routes: Cell::new(0),
    };

    let (start, operator) = mesh.load("start", &server, Instant::now()).await?;
    let idle = mesh.idle(&server).await?;
    let edit = mesh.edit_quiet_fleet(&server).await?;
    let routes = mesh.change_routes_alone(&server).await?;
    let busy_edits = mesh.edit_during_change(&server).await?;
    let memory = server.peak_memory()?;
    operator.stop()?;
    server.kill().await?;
    let mut disk = 0;
    for file in std::fs::read_dir(state.path())? {
        disk += file?.metadata()?.len();
    }

    // The endpoints of all sidecars change meanwhile, so a sidecar is served when it has ACKed them.
    mesh.endpoints.update(|revision| revision + 1);
    let killed = Instant::now();
    let server = Server::start_with(program, address.port(), &arguments).await?;
    let (restart, operator) = mesh.load("restart", &server, killed).await?;
    operator.stop()?;
    Ok(Figures {
        start,
        idle,
        edit,
        routes,
        busy_edits,
        restart,
        memory: [memory, server.peak_memory()?],
        disk: disk >> 20,
    })
}

struct Mesh<'a> {
    args: &'a Args,
    setup: Setup,
    sidecars: Sidecars,
    envoy: Option<Envoy>,
    /// The numbers of all simulated sidecars, and of those with the edited service.
    all: usize,
    subscribers: usize,
    /// The current revisions.
    endpoints: Cell<usize>,
    routes: Cell<usize>,
}

impl Mesh<'_> {
    /// Gives a new server its model.
    async fn load(
        &self,
        phase: &str,
        server: &Server,
        began: Instant,
    ) -> Result<(Cost, Operator), Error> {
        self.log(phase);
        let (endpoints, routes) = (self.endpoints.get(), self.routes.get());
        let command = format!("load {} {endpoints} {routes}", self.args.sidecars);
        let served = self.change(
            server,
            &command,
            MeshChange::Endpoints(COMMON, endpoints),
            self.all,
        );
        let operator = Operator::start(self.setup, server).await?;
        served.await?;
        self.acked(MeshChange::Routes(routes), self.all).await?;
        let time = began.elapsed();
        let cpu = self.settle(server).await?;
        Ok((Cost { time, cpu }, operator))
    }

    async fn idle(&self, server: &Server) -> Result<Duration, Error> {
        self.log("idle");
        // A small fleet is only a test of this program.
        let seconds = if self.all < 100 { 1 } else { 5 };
        let before = server.cpu()?;
        sleep(Duration::from_secs(seconds.into())).await;
        Ok(server.cpu()?.saturating_sub(before) / seconds)
    }

    async fn edit_quiet_fleet(&self, server: &Server) -> Result<Cost, Error> {
        self.log("edits");
        let (before, mut times) = (server.cpu()?, Vec::new());
        for _ in 0..self.args.edits {
            times.push(self.edit(server).await?);
            sleep(PAUSE).await;
        }
        let cpu = self.settle(server).await?.saturating_sub(before);
        times.sort_unstable();
        Ok(Cost {
            time: times[times.len() / 2],
            cpu: cpu / u32::from(self.args.edits),
        })
    }

    async fn change_routes_alone(&self, server: &Server) -> Result<Cost, Error> {
        self.log("routes");
        let before = server.cpu()?;
        let time = self.change_routes(server).await?;
        let cpu = self.settle(server).await?.saturating_sub(before);
        Ok(Cost { time, cpu })
    }

    async fn edit_during_change(&self, server: &Server) -> Result<Vec<Duration>, Error> {
        self.log("both");
        let is_done = Cell::new(false);
        let change = async {
            self.change_routes(server).await?;
            is_done.set(true);
            Ok::<_, Error>(())
        };
        let edits = async {
            let mut times = Vec::new();
            sleep(PAUSE / 3).await;
            while times.is_empty() || !is_done.get() {
                times.push(self.edit(server).await?);
                sleep(PAUSE).await;
            }
            Ok(times)
        };
        let ((), mut times) = tokio::try_join!(change, edits)?;
        self.settle(server).await?;
        times.sort_unstable();
        Ok(times)
    }

    async fn edit(&self, server: &Server) -> Result<Duration, Error> {
        self.endpoints.update(|revision| revision + 1);
        let revision = self.endpoints.get();
        let (command, change) = (
            format!("endpoints {revision}"),
            MeshChange::Endpoints(EDITED, revision),
        );
        self.change(server, &command, change, self.subscribers)
            .await
    }

    async fn change_routes(&self, server: &Server) -> Result<Duration, Error> {
        self.routes.update(|revision| revision + 1);
        let revision = self.routes.get();
        let (command, change) = (format!("routes {revision}"), MeshChange::Routes(revision));
        self.change(server, &command, change, self.all).await
    }

    /// Returns the time from a command to the last ACK of its change.
    async fn change(
        &self,
        server: &Server,
        command: &str,
        change: MeshChange,
        sidecars: usize,
    ) -> Result<Duration, Error> {
        let began = Instant::now();
        let acked = async { self.acked(change, sidecars).await.map(|()| began.elapsed()) };
        Ok(tokio::try_join!(server.command(command), acked)?.1)
    }

    async fn acked(&self, change: MeshChange, sidecars: usize) -> Result<(), Error> {
        let acked = timeout(TIMEOUT, self.sidecars.until_acked(change, sidecars)).await;
        Ok(acked.map_err(|_| format!("not all sidecars have ACKed {change:?}"))?)
    }

    /// Waits until the server uses less than a quarter of a core, for at most 10 s, and checks the Envoy. Returns the CPU time of the
    /// server before the check.
    async fn settle(&self, server: &Server) -> Result<Duration, Error> {
        let (interval, mut cpu) = (Duration::from_millis(500), server.cpu()?);
        for _ in 0..20 {
            sleep(interval).await;
            let before = std::mem::replace(&mut cpu, server.cpu()?);
            if cpu.saturating_sub(before) < interval / 4 {
                break;
            }
        }
        if let Some(envoy) = &self.envoy {
            envoy::confirm(envoy, self.endpoints.get(), self.routes.get()).await?;
        }
        Ok(cpu)
    }

    fn log(&self, phase: &str) {
        if self.args.verbose {
            eprintln!("{}: {phase}", self.setup.name());
        }
    }
}
