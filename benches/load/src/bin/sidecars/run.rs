//! The phases of one row, from a start to the end of its restarts.

use std::cell::Cell;
use std::path::Path;
use std::time::{Duration, Instant};

use portolan::server::Variant;
use portolan_harness::Envoy;
use portolan_load::mesh::{COMMON, EDITED, SERVICES, target_of_move};
use portolan_load::{Certificates, Error, MeshChange, Server, Sidecars};
use tempfile::TempDir;
use tokio::time::{sleep, timeout};

use crate::constant::Schedule;
use crate::figures::{Cost, Phase, Row, Run, Size};
use crate::meter::{Measure, Reading, until_at_rest};
use crate::operator::Operator;
use crate::{Args, envoy};

/// Only reached if a server fails.
const TIMEOUT: Duration = Duration::from_mins(10);
/// During a change of all routes, the time between the last ACK of an edit and the next edit.
const PAUSE: Duration = Duration::from_millis(300);
/// A re-send begins at most this long after a reconnect, unless the server is busy.
const LATEST_RESEND: Duration = Duration::from_secs(10);
/// The store writes the index of a group at most this long after an endpoint edit.
const LATEST_INDEX_WRITE: Duration = Duration::from_mins(10);
/// The store writes the first ACK of a configuration at most this long afterwards.
const LATEST_WRITE_OF_ACKS: Duration = Duration::from_mins(1);

pub(crate) async fn measure(row: &Row, measure: Measure, args: &Args) -> Result<Run, Error> {
    let certificates = Certificates::new()?;
    let state = TempDir::new()?;
    let program = row.program(measure);
    let mut arguments = row.setup.arguments(certificates.directory(), state.path());
    if args.gateway {
        arguments.push("--gateway".to_owned());
    }
    if args.vhds {
        arguments.push("--vhds".to_owned());
    }
    if args.no_resend && !row.setup.is_go() {
        arguments.push("--no-resend".to_owned());
    }
    let mut run = Run::default();

    let before = Reading::before_start(0)?;
    let server = Server::start_with(&program, 0, &arguments).await?;
    let mesh = Mesh::connect(row, measure, args, &server, &certificates).await?;
    let began = Instant::now();
    let operator = mesh.load(&server).await?;
    let time = began.elapsed();
    mesh.settle(&server, &operator).await?;
    run.costs
        .push(mesh.cost(Phase::Start, &server, &before, time).await?);
    run.after_start = size(&server, state.path())?;

    if !args.skip_versions {
        mesh.fill_history(&server).await?;
        mesh.settle(&server, &operator).await?;
    }
    mesh.measure_changes(&server, &operator, &mut run).await?;
    if args.constant_seconds > 0 && measure == Measure::CpuTime {
        mesh.change_constantly(&server, &operator, &mut run).await?;
    }
    if args.extras && measure == Measure::CpuTime {
        run.busy_edits = mesh.edit_during_change(&server).await?;
        mesh.settle(&server, &operator).await?;
        mesh.confirm_envoy().await?;
        run.idle = Some(mesh.idle(&server).await?);
    }
    run.after_changes = size(&server, state.path())?;
    operator.stop()?;
    if args.skip_restart {
        return Ok(run);
    }

    // Each phase has ended at rest, so the kill interrupts no rollout and no write.
    let port = server.address().port();
    server.kill().await?;
    let next = || Server::start_with(&program, port, &arguments);
    let server = mesh.restart(Phase::Restart, next(), &mut run).await?;
    run.after_restart = Some(size(&server, state.path())?);
    if row.setup.has_rollouts() {
        let began = Instant::now();
        server.stop().await?;
        run.stop = Some(began.elapsed());
        mesh.restart(Phase::OrderlyRestart, next(), &mut run)
            .await?;
    }
    Ok(run)
}

/// The response that a restarted server sends last, if it follows the changes after a pause.
fn end_of_restart(phase: Phase, row: &Row, args: &Args) -> Option<MeshChange> {
    if row.setup.is_go() {
        return None;
    }
    let resends_by_default = args.sotw || (row.setup.has_rollouts() && phase == Phase::Restart);
    if resends_by_default && !args.no_resend {
        return Some(MeshChange::ResentListener);
    }
    (!args.sotw).then_some(MeshChange::UnchangedListeners)
}

fn size(server: &Server, state: &Path) -> Result<Size, Error> {
    let mut store = 0;
    for file in std::fs::read_dir(state)? {
        store += file?.metadata()?.len();
    }
    Ok(Size {
        memory: server.memory()?,
        peak_memory: server.peak_memory()?,
        store: store >> 20,
    })
}

struct Mesh<'a> {
    args: &'a Args,
    row: &'a Row,
    measure: Measure,
    sidecars: Sidecars,
    envoy: Option<Envoy>,
    /// The numbers of all simulated sidecars, and of those with the edited service.
    all: usize,
    subscribers: usize,
    /// The current revisions.
    endpoints: Cell<usize>,
    routes: Cell<usize>,
    route_edits: Cell<usize>,
    moves: Cell<usize>,
    /// The current number of services.
    services: Cell<usize>,
}

impl<'a> Mesh<'a> {
    /// Starts the sidecars.
    async fn connect(
        row: &'a Row,
        measure: Measure,
        args: &'a Args,
        server: &Server,
        certificates: &Certificates,
    ) -> Result<Self, Error> {
        let address = server.address();
        let mut envoy = None;
        if let Some(program) = &args.envoy {
            let directory = certificates.directory();
            envoy = Some(envoy::start(program, address, args.sotw, directory).await?);
        }
        let variant = if args.sotw {
            Variant::Sotw
        } else {
            Variant::Delta
        };
        let numbers = usize::from(envoy.is_some())..args.sidecars as usize;
        let group_size = args.group_size(row.setup);
        Ok(Self {
            args,
            row,
            measure,
            all: numbers.len(),
            subscribers: args.subscribers(row.setup) - numbers.start,
            sidecars: Sidecars::start(
                address,
                numbers,
                group_size,
                args.layout(),
                variant,
                Some(certificates),
            ),
            envoy,
            endpoints: Cell::new(0),
            routes: Cell::new(0),
            route_edits: Cell::new(0),
            moves: Cell::new(0),
            services: Cell::new(SERVICES),
        })
    }

    /// Gives a new server its model, and waits until all sidecars have ACKed it.
    async fn load(&self, server: &Server) -> Result<Operator, Error> {
        let sidecars = self.args.sidecars;
        let size = self.args.group_size(self.row.setup);
        let services = self.services.get();
        let endpoints = self.endpoints.get();
        let routes = self.routes.get();
        let operator = Operator::start(self.row.setup, server).await?;
        let mut command = format!("load {sidecars} {size} {services} {endpoints} {routes}");
        if self.args.gateway {
            command += &format!(" {}", self.route_edits.get());
        }
        if self.moves.get() > 0 {
            command += &format!(" {}", self.moves.get());
        }
        let change = MeshChange::Endpoints(COMMON, endpoints);
        self.change(server, &command, change, self.all).await?;
        self.acked(MeshChange::Routes(routes), self.all).await?;
        Ok(operator)
    }

    /// Starts the next server right after the end of the last one, and measures until it has sent all that it will send.
    async fn restart(
        &self,
        phase: Phase,
        start: impl Future<Output = Result<Server, Error>>,
        run: &mut Run,
    ) -> Result<Server, Error> {
        // The endpoints of all sidecars change meanwhile, so a sidecar is served when it has ACKed them.
        self.endpoints.update(|revision| revision + 1);
        self.sidecars.forget_restart();
        let ended = Instant::now();
        let before = Reading::before_start(self.sidecars.received().bytes)?;
        let server = start.await?;
        let operator = self.load(&server).await?;
        run.reconnect.get_or_insert_with(|| ended.elapsed());
        let last_response = end_of_restart(phase, self.row, self.args);
        if let Some(last_response) = last_response {
            self.acked(last_response, self.all).await?;
        }
        if phase == Phase::OrderlyRestart && last_response == Some(MeshChange::UnchangedListeners) {
            // No re-send is expected, but the figures must show one.
            sleep(LATEST_RESEND).await;
        }
        self.settle(&server, &operator).await?;
        let time = self.sidecars.received().last_ack - ended;
        run.costs
            .push(self.cost(phase, &server, &before, time).await?);
        operator.stop()?;
        Ok(server)
    }

    /// The changes are urgent, so that they wait for no rollout.
    async fn fill_history(&self, server: &Server) -> Result<(), Error> {
        for _ in 0..self.row.setup.history() {
            self.change_routes(server, " urgent").await?;
        }
        Ok(())
    }

    async fn measure_changes(
        &self,
        server: &Server,
        operator: &Operator,
        run: &mut Run,
    ) -> Result<(), Error> {
        if self.args.late_writes {
            // The write for the last ACKs would otherwise include the edits.
            sleep(LATEST_WRITE_OF_ACKS).await;
            self.settle(server, operator).await?;
        }
        for number in 0..self.args.edits {
            if number > 0 {
                sleep(self.row.setup.pause_between_edits()).await;
            }
            let edit = self.phase(Phase::Edit, server, operator, self.edit(server));
            run.costs.push(edit.await?);
        }
        if self.args.late_writes {
            let wait = async {
                sleep(LATEST_INDEX_WRITE).await;
                Ok(LATEST_INDEX_WRITE)
            };
            let late_writes = self.phase(Phase::LateWrites, server, operator, wait);
            run.costs.push(late_writes.await?);
        }
        for _ in 0..self.args.route_changes {
            let change = self.change_routes(server, "");
            let routes = self.phase(Phase::Routes, server, operator, change);
            run.costs.push(routes.await?);
        }
        for _ in 0..self.args.new_services {
            let change = self.add_service(server);
            let service = self.phase(Phase::NewService, server, operator, change);
            run.costs.push(service.await?);
        }
        if self.args.gateway {
            for _ in 0..self.args.route_edits {
                let edit = self.phase(Phase::RouteEdit, server, operator, self.edit_route(server));
                run.costs.push(edit.await?);
            }
            for _ in 0..self.args.moves {
                let moved = self.phase(Phase::Move, server, operator, self.move_route(server));
                run.costs.push(moved.await?);
                self.confirm_move_in_envoy().await?;
                // In a rollout, only the canaries would wait.
                if !self.row.setup.has_rollouts() {
                    run.costs.push(self.edit_in_move(server, operator).await?);
                    self.confirm_move_in_envoy().await?;
                }
            }
        }
        Ok(())
    }

    async fn move_route(&self, server: &Server) -> Result<Duration, Error> {
        self.moves.update(|moves| moves + 1);
        self.complete_move(server, "move").await
    }

    /// Measures an endpoint edit while a move waits for the endpoints of its cluster. Go sends that route at once.
    ///
    /// The wait ends after 20 s, so each edit has a move of its own.
    async fn edit_in_move(&self, server: &Server, operator: &Operator) -> Result<Cost, Error> {
        self.moves.update(|moves| moves + 1);
        let target = target_of_move(self.moves.get());
        let command = format!("move-to-empty {}", self.moves.get());
        self.change(server, &command, MeshChange::NoEndpoints(target), self.all)
            .await?;
        if self.row.setup.is_go() {
            self.acked(MeshChange::MovedTo(target), self.all).await?;
        }
        self.settle(server, operator).await?;
        let cost = self
            .phase(Phase::EditInMove, server, operator, self.edit(server))
            .await?;
        if !self.row.setup.is_go() && self.sidecars.has_ack_of(MeshChange::MovedTo(target)) {
            return Err(
                "the move did not wait until the end of the endpoint edit; use fewer proxies"
                    .into(),
            );
        }
        self.complete_move(server, "fill").await?;
        self.settle(server, operator).await?;
        Ok(cost)
    }

    /// Waits until the old cluster is removed. Returns the time until the new route works, because the removal has a grace period.
    async fn complete_move(&self, server: &Server, command: &str) -> Result<Duration, Error> {
        let moves = self.moves.get();
        let target = target_of_move(moves);
        let command = format!("{command} {moves}");
        let began = Instant::now();
        self.change(server, &command, MeshChange::MovedTo(target), self.all)
            .await?;
        self.acked(MeshChange::Endpoints(target, 0), self.all)
            .await?;
        let time = began.elapsed();
        let removal = MeshChange::RemovedCluster(target_of_move(moves - 1));
        self.acked(removal, self.all).await?;
        Ok(time)
    }

    async fn change_constantly(
        &self,
        server: &Server,
        operator: &Operator,
        run: &mut Run,
    ) -> Result<(), Error> {
        let first = self.endpoints.get() + 1;
        let last = self.endpoints.get() + self.args.constant_edits() as usize;
        self.endpoints.set(last);
        let before = self.read(server).await?;
        let began = Instant::now();
        let schedule = Schedule::new(first..=last, self.args.rate);
        let services = usize::from(self.args.constant_services);
        schedule.send_to(server, services).await?;
        self.acked(MeshChange::Endpoints(EDITED, last), self.subscribers)
            .await?;
        let time = began.elapsed();
        // Up to 0.1.7, the cost thus includes all postponed writes.
        sleep(self.row.setup.pause_between_edits()).await;
        self.settle(server, operator).await?;
        run.costs
            .push(self.cost(Phase::Constant, server, &before, time).await?);
        if services == 1 {
            run.constant = schedule.delays(&self.sidecars);
        }
        Ok(())
    }

    async fn idle(&self, server: &Server) -> Result<Duration, Error> {
        // A small fleet is only a test of this program. The page reads a large one once in up to 10 s.
        let seconds = if self.all < 100 { 1 } else { 30 };
        let before = server.cpu_time()?;
        sleep(Duration::from_secs(seconds.into())).await;
        Ok(server.cpu_time()?.since(&before) / seconds)
    }

    async fn edit_during_change(&self, server: &Server) -> Result<Vec<Duration>, Error> {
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
        let ((), times) = tokio::try_join!(change, edits)?;
        Ok(times)
    }

    async fn edit(&self, server: &Server) -> Result<Duration, Error> {
        self.endpoints.update(|revision| revision + 1);
        let revision = self.endpoints.get();
        let command = format!("endpoints {revision}");
        let change = MeshChange::Endpoints(EDITED, revision);
        self.change(server, &command, change, self.subscribers)
            .await
    }

    async fn change_routes(&self, server: &Server, suffix: &str) -> Result<Duration, Error> {
        self.routes.update(|revision| revision + 1);
        let revision = self.routes.get();
        let command = format!("routes {revision}{suffix}");
        self.change(server, &command, MeshChange::Routes(revision), self.all)
            .await
    }

    async fn edit_route(&self, server: &Server) -> Result<Duration, Error> {
        self.route_edits.update(|edits| edits + 1);
        let edits = self.route_edits.get();
        let command = format!("route {edits}");
        self.change(server, &command, MeshChange::RouteEdits(edits), self.all)
            .await
    }

    async fn add_service(&self, server: &Server) -> Result<Duration, Error> {
        let added = self.services.get();
        self.services.set(added + 1);
        let began = Instant::now();
        self.change(server, "add", MeshChange::AddedHost(added), self.all)
            .await?;
        self.acked(MeshChange::Endpoints(added, 0), self.all)
            .await?;
        Ok(began.elapsed())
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

    /// Measures `work`, which returns the time to the last ACK.
    async fn phase(
        &self,
        phase: Phase,
        server: &Server,
        operator: &Operator,
        work: impl Future<Output = Result<Duration, Error>>,
    ) -> Result<Cost, Error> {
        let before = self.read(server).await?;
        let time = work.await?;
        self.settle(server, operator).await?;
        self.cost(phase, server, &before, time).await
    }

    /// After the last ACK, waits until the rollout has concluded and the server is at rest.
    async fn settle(&self, server: &Server, operator: &Operator) -> Result<(), Error> {
        let last_sidecar = self.args.sidecars as usize - 1;
        let last_group = last_sidecar - last_sidecar % self.args.group_size(self.row.setup);
        let group = format!("g{last_group}");
        let concluded = timeout(TIMEOUT, operator.until_concluded(&group)).await;
        concluded.map_err(|_| "the rollout has not concluded")??;
        until_at_rest(server, self.row.setup.rest()).await
    }

    /// Ends a phase that began with the reading `before`.
    async fn cost(
        &self,
        phase: Phase,
        server: &Server,
        before: &Reading,
        time: Duration,
    ) -> Result<Cost, Error> {
        let after = self.read(server).await?;
        let cost = Cost {
            phase,
            time,
            cpu: after.cpu.since(&before.cpu),
            bytes: after.bytes - before.bytes,
            written: after.written - before.written,
            allocations: after.allocations - before.allocations,
        };
        if self.args.verbose {
            let figure = match self.measure {
                Measure::CpuTime => format!("{:.1?} of CPU time", cost.cpu),
                Measure::Allocations => format!("{} allocations", cost.allocations),
            };
            eprintln!(
                "{}: {}: {figure}; --pid {} --time {:.2},{:.2}",
                self.row.name,
                phase.name(),
                server.id()?,
                before.uptime,
                after.uptime
            );
        }
        self.confirm_envoy().await?;
        Ok(cost)
    }

    async fn read(&self, server: &Server) -> Result<Reading, Error> {
        Reading::of(server, self.measure, self.sidecars.received().bytes).await
    }

    async fn confirm_move_in_envoy(&self) -> Result<(), Error> {
        match &self.envoy {
            Some(envoy) => envoy::confirm_move(envoy, target_of_move(self.moves.get())).await,
            None => Ok(()),
        }
    }

    async fn confirm_envoy(&self) -> Result<(), Error> {
        let Some(envoy) = &self.envoy else {
            return Ok(());
        };
        let services = self.services.get();
        envoy::confirm(
            envoy,
            self.endpoints.get(),
            self.routes.get(),
            self.route_edits.get(),
            services,
        )
        .await
    }
}
