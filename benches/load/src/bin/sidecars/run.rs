//! The phases of one setup.

use std::cell::Cell;
use std::path::Path;
use std::time::{Duration, Instant};

use portolan::server::Variant;
use portolan_harness::Envoy;
use portolan_load::mesh::{ADDED, COMMON, EDITED, SERVICES, SUBSCRIBERS};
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
/// No re-send is pending after this time without a response. Each of Portolan's streams tries to re-send at least every 10 s.
const SILENCE: Duration = Duration::from_secs(11);
/// More than the 16 versions that steering keeps.
const VERSIONS: usize = 20;

/// The time until the last ACK, and the server's CPU time and bytes including its work afterwards.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Cost {
    pub(crate) time: Duration,
    pub(crate) cpu: Duration,
    pub(crate) bytes: usize,
}

/// The resident memory of the server and the size of its store, in MiB.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Size {
    pub(crate) memory: u64,
    pub(crate) store: u64,
}

#[derive(Debug)]
pub(crate) struct Figures {
    pub(crate) start: Cost,
    /// The CPU time per second without changes.
    pub(crate) idle: Duration,
    /// The median time, and the mean CPU time and bytes.
    pub(crate) edit: Cost,
    pub(crate) routes: Cost,
    /// The sorted times of the edits during a second change of all routes.
    pub(crate) busy_edits: Vec<Duration>,
    pub(crate) new_service: Cost,
    /// Includes the re-send.
    pub(crate) restart: Cost,
    /// The time of the restart until all sidecars have ACKed the changed endpoints.
    pub(crate) reconnect: Duration,
    pub(crate) after_3_versions: Size,
    pub(crate) after_20_versions: Option<Size>,
    /// The peaks of the memory before and after the restart, in MiB.
    pub(crate) peaks: [u64; 2],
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
        sidecars: Sidecars::start(address, numbers, setup.group_size(), variant, tls),
        envoy,
        endpoints: Cell::new(0),
        routes: Cell::new(0),
        services: Cell::new(SERVICES),
    };

    let began = Instant::now();
    let operator = mesh.load("start", &server).await?;
    let start = mesh
        .cost(&server, began.elapsed(), Duration::ZERO, 0)
        .await?;
    let idle = mesh.idle(&server).await?;
    let edit = mesh.edit_quiet_fleet(&server).await?;
    let routes = mesh
        .phase("routes", &server, mesh.change_routes(&server, ""))
        .await?;
    let busy_edits = mesh.edit_during_change(&server).await?;
    let after_3_versions = size(&server, state.path())?;
    let new_service = mesh
        .phase("service", &server, mesh.add_service(&server))
        .await?;
    let mut after_20_versions = None;
    if !args.skip_versions {
        mesh.publish_further_versions(&server).await?;
        after_20_versions = Some(size(&server, state.path())?);
    }
    let peak = server.peak_memory()?;
    operator.stop()?;
    server.kill().await?;

    // The endpoints of all sidecars change meanwhile, so a sidecar is served when it has ACKed them.
    mesh.endpoints.update(|revision| revision + 1);
    let (killed, bytes) = (Instant::now(), mesh.sidecars.received().bytes);
    let server = Server::start_with(program, address.port(), &arguments).await?;
    let operator = mesh.load("restart", &server).await?;
    let reconnect = killed.elapsed();
    let restart = mesh.finish_restart(&server, killed, bytes).await?;
    operator.stop()?;
    Ok(Figures {
        start,
        idle,
        edit,
        routes,
        busy_edits,
        new_service,
        restart,
        reconnect,
        after_3_versions,
        after_20_versions,
        peaks: [peak, server.peak_memory()?],
    })
}

fn size(server: &Server, state: &Path) -> Result<Size, Error> {
    let mut store = 0;
    for file in std::fs::read_dir(state)? {
        store += file?.metadata()?.len();
    }
    Ok(Size {
        memory: server.memory()?,
        store: store >> 20,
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
    /// The current number of services.
    services: Cell<usize>,
}

impl Mesh<'_> {
    /// Gives a new server its model.
    async fn load(&self, phase: &str, server: &Server) -> Result<Operator, Error> {
        self.log(phase);
        let (endpoints, routes) = (self.endpoints.get(), self.routes.get());
        let (sidecars, size, services) = (
            self.args.sidecars,
            self.setup.group_size(),
            self.services.get(),
        );
        let command = format!("load {sidecars} {size} {services} {endpoints} {routes}");
        let served = self.change(
            server,
            &command,
            MeshChange::Endpoints(COMMON, endpoints),
            self.all,
        );
        let operator = Operator::start(self.setup, server).await?;
        served.await?;
        self.acked(MeshChange::Routes(routes), self.all).await?;
        Ok(operator)
    }

    /// Waits for the end of the re-send. The cost includes the server's pause before the re-send, but not the silence after it.
    async fn finish_restart(
        &self,
        server: &Server,
        killed: Instant,
        bytes: usize,
    ) -> Result<Cost, Error> {
        self.log("re-send");
        let (mut received, mut cpu) = (self.sidecars.received(), until_quiet(server).await?);
        while self.sidecars.received() != received || received.last_ack.elapsed() < SILENCE {
            if self.sidecars.received() == received {
                sleep(Duration::from_millis(100)).await;
            } else {
                received = self.sidecars.received();
                cpu = until_quiet(server).await?;
            }
        }
        self.confirm_envoy().await?;
        Ok(Cost {
            time: received.last_ack - killed,
            cpu,
            bytes: received.bytes - bytes,
        })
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
        let edits = async {
            let mut times = Vec::new();
            for _ in 0..self.args.edits {
                times.push(self.edit(server).await?);
                sleep(PAUSE).await;
            }
            times.sort_unstable();
            Ok(times[times.len() / 2])
        };
        let all = self.phase("edits", server, edits).await?;
        Ok(Cost {
            time: all.time,
            cpu: all.cpu / u32::from(self.args.edits),
            bytes: all.bytes / usize::from(self.args.edits),
        })
    }

    async fn add_service(&self, server: &Server) -> Result<Duration, Error> {
        self.services.set(ADDED + 1);
        let began = Instant::now();
        self.change(server, "add", MeshChange::AddedHost, self.all)
            .await?;
        self.acked(MeshChange::Endpoints(ADDED, 0), self.all)
            .await?;
        Ok(began.elapsed())
    }

    /// The changes are urgent, so that they wait for no rollout.
    async fn publish_further_versions(&self, server: &Server) -> Result<(), Error> {
        self.log("versions");
        // The first start, two changes of the routes and the new service have made a version each.
        for _ in 4..VERSIONS {
            self.change_routes(server, " urgent").await?;
        }
        until_quiet(server).await?;
        self.confirm_envoy().await
    }

    async fn edit_during_change(&self, server: &Server) -> Result<Vec<Duration>, Error> {
        self.log("both");
        let is_done = Cell::new(false);
        let change = async {
            self.change_routes(server, "").await?;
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
        until_quiet(server).await?;
        self.confirm_envoy().await?;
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

    async fn change_routes(&self, server: &Server, suffix: &str) -> Result<Duration, Error> {
        self.routes.update(|revision| revision + 1);
        let revision = self.routes.get();
        let (command, change) = (
            format!("routes {revision}{suffix}"),
            MeshChange::Routes(revision),
        );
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

    /// Runs `work`, which returns the time to the last ACK.
    async fn phase(
        &self,
        name: &str,
        server: &Server,
        work: impl Future<Output = Result<Duration, Error>>,
    ) -> Result<Cost, Error> {
        self.log(name);
        let (cpu, bytes) = (server.cpu()?, self.sidecars.received().bytes);
        self.cost(server, work.await?, cpu, bytes).await
    }

    /// Ends a phase. `cpu` and `bytes` are the totals at its start.
    async fn cost(
        &self,
        server: &Server,
        time: Duration,
        cpu: Duration,
        bytes: usize,
    ) -> Result<Cost, Error> {
        let cpu = until_quiet(server).await?.saturating_sub(cpu);
        let bytes = self.sidecars.received().bytes - bytes;
        self.confirm_envoy().await?;
        Ok(Cost { time, cpu, bytes })
    }

    async fn confirm_envoy(&self) -> Result<(), Error> {
        match &self.envoy {
            Some(envoy) => {
                envoy::confirm(
                    envoy,
                    self.endpoints.get(),
                    self.routes.get(),
                    self.services.get(),
                )
                .await
            }
            None => Ok(()),
        }
    }

    fn log(&self, phase: &str) {
        if self.args.verbose {
            eprintln!("{}: {phase}", self.setup.name());
        }
    }
}

/// Waits until the server uses less than a quarter of a core, for at most 10 s. Returns its CPU time.
async fn until_quiet(server: &Server) -> Result<Duration, Error> {
    let (interval, mut cpu) = (Duration::from_millis(500), server.cpu()?);
    for _ in 0..20 {
        sleep(interval).await;
        let before = std::mem::replace(&mut cpu, server.cpu()?);
        if cpu.saturating_sub(before) < interval / 4 {
            break;
        }
    }
    Ok(cpu)
}
