//! Checks of further types and of dependencies between types, each with an Envoy of its own.

mod config_source;
mod extension;
mod late_endpoints;
mod load_report;
mod neighbour;
mod never_warm;
mod on_demand_cluster;
mod on_demand_secret;
mod port_taken;
mod resolved;
mod rest;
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
    Backend, Bootstrap, Envoy, Recorded, TestControlPlane, TestError, eventually,
};

pub(crate) type Check =
    for<'a> fn(&'a mut Stage) -> Pin<Box<dyn Future<Output = Result<(), TestError>> + Send + 'a>>;

pub(crate) const ALL: [(&str, Bootstrap, Check); 20] = [
    ("RTDS over ADS sotw", RUNTIME.0, |s| {
        Box::pin(runtime::check(s))
    }),
    ("RTDS over ADS delta", RUNTIME.1, |s| {
        Box::pin(runtime::check(s))
    }),
    ("ECDS over ADS sotw", Bootstrap::SOTW, |s| {
        Box::pin(extension::check(s))
    }),
    ("ECDS over ADS delta", Bootstrap::DELTA, |s| {
        Box::pin(extension::check(s))
    }),
    ("SRDS over ADS sotw", Bootstrap::SOTW, |s| {
        Box::pin(scoped_route::check(s))
    }),
    ("SRDS over ADS delta", Bootstrap::DELTA, |s| {
        Box::pin(scoped_route::check(s))
    }),
    ("SRDS on demand over ADS sotw", Bootstrap::SOTW, |s| {
        Box::pin(scoped_route::check_on_demand(s))
    }),
    ("SRDS on demand over ADS delta", Bootstrap::DELTA, |s| {
        Box::pin(scoped_route::check_on_demand(s))
    }),
    ("VHDS over ADS delta", Bootstrap::DELTA, |s| {
        Box::pin(virtual_host::check(s))
    }),
    (
        "VHDS over ADS delta, unified mux",
        Bootstrap::DELTA.unified_mux(),
        |s| Box::pin(virtual_host::check(s)),
    ),
    (
        "VHDS over per type delta",
        Bootstrap::DELTA.per_type(),
        |s| Box::pin(virtual_host::check(s)),
    ),
    ("VHDS by alias over ADS delta", Bootstrap::DELTA, |s| {
        Box::pin(virtual_host::check_aliases(s))
    }),
    (
        "VHDS by alias over ADS delta, unified mux",
        Bootstrap::DELTA.unified_mux(),
        |s| Box::pin(virtual_host::check_aliases(s)),
    ),
    ("ODCDS over ADS delta", Bootstrap::DELTA, |s| {
        Box::pin(on_demand_cluster::check(s))
    }),
    (
        "ODCDS over ADS delta, unified mux",
        Bootstrap::DELTA.unified_mux(),
        |s| Box::pin(on_demand_cluster::check(s)),
    ),
    (
        "ODCDS over per type delta",
        Bootstrap::DELTA.per_type(),
        |s| Box::pin(on_demand_cluster::check(s)),
    ),
    ("VHDS resolved over ADS delta", Bootstrap::DELTA, |s| {
        Box::pin(virtual_host::check_resolved(s))
    }),
    (
        "VHDS resolved over ADS delta, unified mux",
        Bootstrap::DELTA.unified_mux(),
        |s| Box::pin(virtual_host::check_resolved(s)),
    ),
    ("ODCDS resolved over ADS delta", Bootstrap::DELTA, |s| {
        Box::pin(on_demand_cluster::check_resolved(s))
    }),
    (
        "ODCDS resolved over ADS delta, unified mux",
        Bootstrap::DELTA.unified_mux(),
        |s| Box::pin(on_demand_cluster::check_resolved(s)),
    ),
];

/// Checks that run in both variants with both of Envoy's muxes. The longest ones begin.
pub(crate) const IN_EACH_MUX: [(&str, Check); 7] = [
    ("endpoints later than the default fetch timeout", |s| {
        Box::pin(late_endpoints::check_default_timeout(s))
    }),
    ("endpoints later than a short fetch timeout", |s| {
        Box::pin(late_endpoints::check_short_timeout(s))
    }),
    ("one bad resource among six", |s| {
        Box::pin(neighbour::check(s))
    }),
    ("secrets that rotate in turn", |s| {
        Box::pin(secret::check(s))
    }),
    ("children whose ConfigSource changes", |s| {
        Box::pin(config_source::check(s))
    }),
    ("changes beside a cluster that never warms", |s| {
        Box::pin(never_warm::check(s))
    }),
    ("a listener whose port was taken", |s| {
        Box::pin(port_taken::check(s))
    }),
];

/// Checks that take seconds. They are independent of each other, and run concurrently.
pub(crate) const LASTING: [(&str, Bootstrap, Check); 9] = [
    ("secrets on demand over ADS delta", Bootstrap::DELTA, |s| {
        Box::pin(on_demand_secret::check(s))
    }),
    ("secrets on demand over ADS sotw", Bootstrap::SOTW, |s| {
        Box::pin(on_demand_secret::check(s))
    }),
    ("REST", Bootstrap::REST, |s| Box::pin(rest::check(s))),
    ("load reports", Bootstrap::DELTA.with_load_reports(), |s| {
        Box::pin(load_report::check(s))
    }),
    ("TTL over ADS sotw", RUNTIME.0, |s| {
        Box::pin(time_to_live::check(s))
    }),
    ("TTL over ADS delta", RUNTIME.1, |s| {
        Box::pin(time_to_live::check(s))
    }),
    (
        "TTL over ADS sotw, unified mux",
        RUNTIME.0.unified_mux(),
        |s| Box::pin(time_to_live::check(s)),
    ),
    (
        "TTL over ADS delta, unified mux",
        RUNTIME.1.unified_mux(),
        |s| Box::pin(time_to_live::check(s)),
    ),
    ("TTL of virtual hosts", Bootstrap::DELTA, |s| {
        Box::pin(virtual_host::check_lives(s))
    }),
];

const RUNTIME: (Bootstrap, Bootstrap) = (
    Bootstrap::SOTW.with_runtime_layer(runtime::LAYER),
    Bootstrap::DELTA.with_runtime_layer(runtime::LAYER),
);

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

/// Runs a check with a stage of its own.
pub(crate) async fn run(
    program: &Path,
    bootstrap: Bootstrap,
    check: Check,
) -> Result<(), TestError> {
    let mut stage = Stage::set(program, bootstrap).await?;
    let result = check(&mut stage).await;
    if result.is_err() {
        eprintln!("{}", stage.plane.recorder().trace());
    }
    result
}

/// A control plane, the Envoy program, and a backend.
pub(crate) struct Stage {
    program: std::path::PathBuf,
    bootstrap: Bootstrap,
    plane: TestControlPlane,
    backend: Backend,
}

impl Stage {
    async fn set(program: &Path, bootstrap: Bootstrap) -> Result<Self, TestError> {
        Ok(Self {
            program: program.to_owned(),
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
        match recorder.since(mark).iter().any(opened) {
            true => Ok(()),
            false => Err("none".into()),
        }
    })
    .await
}
