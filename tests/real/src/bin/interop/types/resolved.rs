//! Resources that an Envoy requests on demand are resolved late, not found, failed, or never.

use std::collections::BTreeSet;
use std::future::pending;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use portolan::TokioClock;
use portolan::cache::{
    OnDemandCache, OnDemandLimits, RequestedName, Resolution, Resolver, SnapshotCache,
};
use portolan::core::node_hash::NodeCluster;
use portolan::core::{
    Resource, ResourceBuilder, ResourceError, ResourceFailure, Snapshot, SnapshotBuilder, TypeUrl,
};
use portolan_tests::{Envoy, TestError, ensure};
use tokio::time::sleep;

use super::{GROUP, Stage, promptly, soon};

/// The time after which a lookup fails.
const DEADLINE: Duration = Duration::from_millis(500);

/// How long a late resolution takes.
const LATE: Duration = Duration::from_millis(200);

/// A type that Envoy requests on demand, for the first request that needs a resource.
pub(super) trait OnDemand: Clone + Send + Sync + 'static {
    const TYPE: TypeUrl;

    /// The status of requests that need a missing resource.
    const MISSING: u16;

    /// The resource that routes requests for a name to the backend.
    fn resource(&self, name: &str) -> ResourceBuilder;

    fn gets(
        envoy: &Envoy,
        name: &str,
        status: u16,
    ) -> impl Future<Output = Result<(), TestError>> + Send;

    /// Whether the Envoy has removed the resource of a name.
    fn is_removed(envoy: &Envoy, name: &str) -> impl Future<Output = Result<(), TestError>> + Send;
}

/// Other resources come from a snapshot cache beside the resolving cache, whose base is empty.
pub(super) async fn check<K: OnDemand>(
    stage: &mut Stage,
    kind: K,
    fill: impl FnOnce(&mut SnapshotBuilder) -> Result<(), TestError>,
) -> Result<(), TestError> {
    let cache = OnDemandCache::new(SnapshotCache::new(NodeCluster::default()), [K::TYPE])
        .with_base(Snapshot::empty())
        .with_limits(OnDemandLimits::default().with_deadline(DEADLINE));
    let (writer, reader, resolutions) = cache.split();
    let registry = Registry::new(kind);
    let resolving = tokio::spawn(resolutions.run(registry.clone(), TokioClock::new()));
    stage.serve_beside(K::TYPE, Arc::new(reader)).await?;
    stage.publish(fill)?;
    let envoy = stage.envoy().await?;
    soon("an answer", || K::gets(&envoy, "none", K::MISSING)).await?;

    for name in ["found", "late", "found", "late"] {
        promptly(name, K::gets(&envoy, name, 200)).await?;
    }
    // Only one request for each: Envoy does not request a missing cluster again, so later requests wait until their
    // timeout.
    for name in ["absent", "failed"] {
        promptly(name, K::gets(&envoy, name, K::MISSING)).await?;
    }
    // These names are unavailable, so a request for a cluster ends by Envoy's timeout.
    tokio::try_join!(
        K::gets(&envoy, "broken", K::MISSING),
        K::gets(&envoy, "hangs", K::MISSING)
    )?;
    registry.expect_each_once()?;

    // A missing resource is created, and an existing one is removed.
    let _ = writer.revise(&registry.requested("absent")?, registry.found("absent")?);
    soon("a resource that was missing", || {
        K::gets(&envoy, "absent", 200)
    })
    .await?;
    let _ = writer.revise(&registry.requested("found")?, Resolution::absent());
    soon("a removed resource", || K::is_removed(&envoy, "found")).await?;
    stage.accepted().await?;

    // The Envoy disconnects while it waits for a resolution.
    tokio::select! {
        answered = K::gets(&envoy, "hangs-on", 200) => answered?,
        begun = soon("a resolution", || async { registry.expect_running(true) }) => begun?,
    }
    drop(envoy);
    soon("all is let go", || async {
        registry.expect_running(false)?;
        registry.expect_all_released()
    })
    .await?;
    if writer.revise(&registry.requested("absent")?, registry.found("absent")?) {
        return Err("a name without subscribers was not released".into());
    }
    resolving.abort();
    Ok(())
}

/// Resolves a name in the way that the name describes.
#[derive(Clone)]
struct Registry<K> {
    kind: K,
    state: Arc<Mutex<State>>,
}

#[derive(Default)]
struct State {
    resolved: Vec<String>,
    running: usize,
    /// Names that were resolved and not released.
    unreleased: BTreeSet<String>,
}

impl<K: OnDemand> Registry<K> {
    fn new(kind: K) -> Self {
        let state = Arc::default();
        Self { kind, state }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn resource(&self, name: &str) -> Result<Resource, ResourceError> {
        self.kind.resource(name).build()
    }

    fn found(&self, name: &str) -> Result<Resolution, ResourceError> {
        self.resource(name).map(Resolution::found)
    }

    fn requested(&self, name: &str) -> Result<RequestedName<String>, ResourceError> {
        let name = self.resource(name)?.name().clone();
        Ok(RequestedName::new(GROUP.to_owned(), K::TYPE, name))
    }

    fn expect_each_once(&self) -> Result<(), TestError> {
        let resolved = self.state().resolved.clone();
        let distinct: BTreeSet<_> = resolved.iter().collect();
        ensure(
            distinct.len() == resolved.len(),
            format!("some names were resolved again: {resolved:?}"),
        )
    }

    fn expect_running(&self, expected: bool) -> Result<(), TestError> {
        match self.state().running {
            running if (running > 0) == expected => Ok(()),
            running => Err(format!("{running} resolutions run").into()),
        }
    }

    fn expect_all_released(&self) -> Result<(), TestError> {
        let unreleased = self.state().unreleased.clone();
        ensure(
            unreleased.is_empty(),
            format!("not released: {unreleased:?}"),
        )
    }
}

impl<K: OnDemand> Resolver<String> for Registry<K> {
    async fn resolve(&self, requested: &RequestedName<String>) -> Resolution {
        let _running = Running::begin(&self.state, requested);
        let name = requested.name.rsplit('/').next().unwrap_or_default();
        let name = name.split('.').next().unwrap_or_default();
        match name {
            "found" => {}
            "late" => sleep(LATE).await,
            "failed" => return Resolution::failed(ResourceFailure::not_found("no such name")),
            // Like a panic, without the output.
            "broken" => std::panic::resume_unwind(Box::new("broken")),
            "hangs" | "hangs-on" => pending().await,
            _ => return Resolution::absent(),
        }
        self.found(name).unwrap_or_else(|_| Resolution::absent())
    }

    fn released(&self, requested: &RequestedName<String>) {
        self.state().unreleased.remove(requested.name.as_str());
    }
}

/// A running resolution, until it ends or is cancelled.
struct Running(Arc<Mutex<State>>);

impl Running {
    fn begin(state: &Arc<Mutex<State>>, requested: &RequestedName<String>) -> Self {
        let running = Self(Arc::clone(state));
        let mut state = state.lock().unwrap_or_else(PoisonError::into_inner);
        state.running += 1;
        state.resolved.push(requested.name.to_string());
        state.unreleased.insert(requested.name.to_string());
        running
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        let mut state = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        state.running -= 1;
    }
}
