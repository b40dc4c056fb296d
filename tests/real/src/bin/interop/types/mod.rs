//! Checks of further types and of dependencies between types, each with an Envoy of its own.

mod config_source;
mod extension;
mod load_report;
mod locality_endpoints;
mod mixed_nack;
mod neighbour;
mod never_warm;
mod older;
mod on_demand_cluster;
mod on_demand_secret;
mod own_data_plane;
mod port_taken;
mod resolved;
mod rest;
mod route_source;
mod runtime;
mod scoped_route;
mod secret;
mod time_to_live;
mod virtual_host;

use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::path::Path;
use std::pin::Pin;
use std::sync::Arc;
use std::time::{Duration, Instant};

use portolan::core::{SnapshotBuilder, Source, TypeUrl};
use portolan_tests::{
    Backend, Bootstrap, Envoy, EnvoyVersion, Recorded, Runner, TestControlPlane, TestError, ensure,
    eventually,
};

use self::older::Need;

type Check = for<'a> fn(&'a mut Stage) -> Pin<Box<dyn Future<Output = Result<(), TestError>> + 'a>>;

/// A check with its name, and the Envoys with which it runs.
type Row = (&'static str, &'static [Bootstrap], Check);

const SOTW: Bootstrap = Bootstrap::SOTW;
const DELTA: Bootstrap = Bootstrap::DELTA;
const BOTH: &[Bootstrap] = &[SOTW, DELTA];
const MUXES: &[Bootstrap] = &[SOTW, DELTA, SOTW.unified_mux(), DELTA.unified_mux()];
const DELTA_MUXES: &[Bootstrap] = &[DELTA, DELTA.unified_mux()];
const ALL_DELTA: &[Bootstrap] = &[DELTA, DELTA.unified_mux(), DELTA.per_type()];
const RUNTIME: &[Bootstrap] = &[
    SOTW.with_runtime_layer(runtime::LAYER),
    DELTA.with_runtime_layer(runtime::LAYER),
];
const RUNTIME_MUXES: &[Bootstrap] = &[
    RUNTIME[0],
    RUNTIME[1],
    RUNTIME[0].unified_mux(),
    RUNTIME[1].unified_mux(),
];

/// Checks that expect some responses without a wait.
#[rustfmt::skip]
pub(crate) const PROMPT_CHECKS: &[Row] = &[
    ("RTDS", RUNTIME, |s| Box::pin(runtime::check(s))),
    ("ECDS", BOTH, |s| Box::pin(extension::check(s))),
    ("SRDS", BOTH, |s| Box::pin(scoped_route::check(s))),
    ("SRDS on demand", BOTH, |s| Box::pin(scoped_route::check_on_demand(s))),
    ("VHDS", ALL_DELTA, |s| Box::pin(virtual_host::check(s))),
    ("VHDS by alias", DELTA_MUXES, |s| Box::pin(virtual_host::check_aliases(s))),
    ("VHDS resolved", DELTA_MUXES, |s| Box::pin(virtual_host::check_resolved(s))),
    ("LEDS", ALL_DELTA, |s| Box::pin(locality_endpoints::check(s))),
    ("ODCDS", ALL_DELTA, |s| Box::pin(on_demand_cluster::check(s))),
    ("ODCDS with claims as subscriptions", ALL_DELTA, |s| Box::pin(on_demand_cluster::check(s.with_claims_as_subscriptions()))),
    ("VHDS with claims as subscriptions", ALL_DELTA, |s| Box::pin(virtual_host::check(s.with_claims_as_subscriptions()))),
    ("the example own_data_plane", DELTA_MUXES, |s| Box::pin(own_data_plane::check(s))),
    ("ODCDS resolved", DELTA_MUXES, |s| Box::pin(on_demand_cluster::check_resolved(s))),
];

/// Checks that wait for seconds, and can run concurrently. The longest ones begin.
#[rustfmt::skip]
pub(crate) const LASTING_CHECKS: &[Row] = &[
    ("one bad resource among six", MUXES, |s| Box::pin(neighbour::check(s))),
    ("secrets that rotate in turn", MUXES, |s| Box::pin(secret::check(s))),
    ("children whose ConfigSource changes", MUXES, |s| Box::pin(config_source::check(s))),
    ("changes beside a cluster that never warms", MUXES, |s| Box::pin(never_warm::check(s))),
    ("a listener whose port was taken", MUXES, |s| Box::pin(port_taken::check(s))),
    ("a mixed NACK that a restart reverts", ALL_DELTA, |s| Box::pin(mixed_nack::check(s))),
    ("routes whose ConfigSource changes", MUXES, |s| Box::pin(route_source::check(s))),
    ("secrets on demand", BOTH, |s| Box::pin(on_demand_secret::check(s))),
    ("polling", &[Bootstrap::REST], |s| Box::pin(rest::check(s))),
    ("load reports", &[DELTA.with_load_reports()], |s| Box::pin(load_report::check(s))),
    ("TTL", RUNTIME_MUXES, |s| Box::pin(time_to_live::check(s))),
    ("TTL of virtual hosts", &[DELTA], |s| Box::pin(virtual_host::check_lives(s))),
];

const GROUP: &str = "types";

/// The address of listeners whose port Envoy chooses.
const LOOPBACK: SocketAddr = loopback(1);

/// The loopback address that ends with this number, with port 0.
const fn loopback(number: u8) -> SocketAddr {
    SocketAddr::new(IpAddr::V4(Ipv4Addr::new(127, 0, 0, number)), 0)
}

const SOON: Duration = Duration::from_secs(3);

/// Well below any timeout of Envoy.
const PROMPT: Duration = Duration::from_secs(1);

/// The number of refreshes to wait for. Each comes after half of the TTL.
const REFRESHES: usize = 3;

/// Adds each check once for each of its Envoys, with a stage of its own.
pub(crate) fn add(
    runner: &mut Runner,
    program: &'static Path,
    version: EnvoyVersion,
    checks: &[Row],
) {
    for &(name, bootstraps, check) in checks {
        for &bootstrap in bootstraps {
            let run = async move || -> Result<(), TestError> {
                let mut stage = Stage::set(program, version, bootstrap).await?;
                let result = check(&mut stage).await;
                result
                    .map_err(|error| format!("{error}\n{}", stage.plane.recorder().trace()).into())
            };
            let case = format!("{name} over {}", bootstrap.name());
            match Need::of(name, bootstrap).filter(|need| version < need.0) {
                None => runner.add(case, run),
                Some(need) => {
                    let case = format!("{case} fails before {}", need.0);
                    runner.add(case, async move || need.is_unmet(run().await));
                }
            }
        }
    }
}

/// A control plane, the Envoy program, and a backend.
pub(crate) struct Stage {
    program: std::path::PathBuf,
    version: EnvoyVersion,
    bootstrap: Bootstrap,
    plane: TestControlPlane,
    backend: Backend,
}

impl Stage {
    async fn set(
        program: &Path,
        version: EnvoyVersion,
        bootstrap: Bootstrap,
    ) -> Result<Self, TestError> {
        Ok(Self {
            program: program.to_owned(),
            version,
            bootstrap,
            plane: TestControlPlane::start(GROUP).await?,
            backend: Backend::start("backend").await?,
        })
    }

    /// Restarts the control plane with an additional source for one type.
    async fn serve_beside(
        &mut self,
        type_url: TypeUrl,
        source: Arc<dyn Source>,
    ) -> Result<(), TestError> {
        self.plane = TestControlPlane::start_beside(GROUP, type_url, source).await?;
        Ok(())
    }

    fn with_claims_as_subscriptions(&mut self) -> &mut Self {
        self.plane.count_claims_as_subscriptions();
        self
    }

    /// Starts the Envoy.
    async fn envoy(&self) -> Result<Envoy, TestError> {
        let server = self.plane.address();
        Envoy::start(&self.program, self.bootstrap, "envoy-1", GROUP, server).await
    }

    fn publish(
        &self,
        fill: impl FnOnce(&mut SnapshotBuilder) -> Result<(), TestError>,
    ) -> Result<(), TestError> {
        self.plane.publish(fill)
    }

    /// The number of NACKs since a mark.
    fn nacks(&self, mark: usize) -> usize {
        let is_nack = |e: &&Recorded| matches!(e, Recorded::Nacked { .. });
        self.plane
            .recorder()
            .since(mark)
            .iter()
            .filter(is_nack)
            .count()
    }

    /// Waits until every response was answered, and checks that there was no NACK.
    async fn accepted(&self) -> Result<(), TestError> {
        let recorder = self.plane.recorder();
        eventually("everything accepted", SOON, || async {
            recorder
                .all_accepted()
                .map_err(|problem| -> TestError { problem.into() })
        })
        .await?;
        Ok(())
    }
}

/// Waits for `check`, with the common timeout of all checks.
async fn soon<F: Future<Output = Result<(), TestError>>>(
    what: &str,
    check: impl FnMut() -> F,
) -> Result<(), TestError> {
    eventually(what, SOON, check).await?;
    Ok(())
}

/// A condition that must hold the first time, without a wait.
async fn promptly(
    what: &str,
    check: impl Future<Output = Result<(), TestError>>,
) -> Result<(), TestError> {
    match tokio::time::timeout(PROMPT, check).await {
        Ok(result) => result.map_err(|error| format!("{what}: {error}").into()),
        Err(_) => Err(format!("{what}: nothing within {PROMPT:?}").into()),
    }
}

/// Waits for more refreshes of each of these types than fit into a TTL, and verifies that `check` holds all the time.
async fn remains_refreshed<F: Future<Output = Result<(), TestError>>>(
    stage: &Stage,
    types: &[&str],
    ttl: Duration,
    mut check: impl FnMut() -> F,
) -> Result<(), TestError> {
    let recorder = stage.plane.recorder();
    let mark = recorder.mark();
    let deadline = Instant::now() + ttl * 4;
    loop {
        check().await?;
        let counts: Vec<_> = types.iter().map(|t| recorder.refreshes(t, mark)).collect();
        if counts.iter().all(|count| *count >= REFRESHES) {
            return Ok(());
        }
        if Instant::now() > deadline {
            return Err(format!("{types:?} were refreshed {counts:?} times").into());
        }
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}

/// Waits until the Envoy has opened a stream since `mark`.
async fn back(stage: &Stage, mark: usize) -> Result<(), TestError> {
    let recorder = stage.plane.recorder();
    let opened = |e: &Recorded| matches!(e, Recorded::Opened { .. });
    soon("a new stream", || async {
        ensure(recorder.since(mark).iter().any(opened), "none")
    })
    .await
}
