//! A loop with a group for each pod. The first letter of a pod's name is its tenant.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use portolan_core::well_known::{CLUSTER, ENDPOINT, LISTENER};
use portolan_core::{Resource, SnapshotBuilder, SnapshotWriter};
use portolan_translator::internal::{PublishLoop, WatchedGroups};
use portolan_translator::{BoxError, Change, Outcome, PublishReport, Publisher};

use crate::memory_cache::MemoryCache;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Tenant {
    Clusters(u8),
    /// Twelve clusters, of which this one is malformed.
    Malformed(u8),
    /// A listener, and no clusters.
    OnlyListener,
    Error,
    Panic,
}

/// A version, and the tenants `a` and `b`. The version changes cluster 0, and the endpoints of another cluster.
#[derive(Clone, Copy, Debug)]
pub(super) struct Model(pub(super) u8, pub(super) [Tenant; 2]);

impl Model {
    pub(super) fn tenant_of(&self, pod: &str) -> Tenant {
        self.1[usize::from(pod.starts_with('b'))]
    }

    fn translate(&self, pod: &str, out: &mut SnapshotBuilder) -> Result<(), BoxError> {
        let (clusters, malformed) = match self.tenant_of(pod) {
            Tenant::Clusters(clusters) => (clusters, None),
            Tenant::Malformed(number) => (12, Some(number)),
            Tenant::OnlyListener => {
                out.insert(Resource::builder(LISTENER, "own", Vec::new()))?;
                (0, None)
            }
            Tenant::Error => return Err("no such workload".into()),
            Tenant::Panic => panic!("no such workload"),
        };
        for number in 0..clusters {
            // Field 6 is `lb_policy`.
            let mut body = vec![6 << 3, if number == 0 { self.0 } else { 0 }];
            if malformed == Some(number) {
                body.pop();
            }
            out.insert(Resource::builder(CLUSTER, format!("c{number}"), body))?;
        }
        // One locality with one endpoint, whose priority is the version.
        let assignment = vec![0x12, 4, 0x12, 0, 5 << 3, self.0];
        out.insert(Resource::builder(ENDPOINT, "web", assignment))?;
        Ok(())
    }
}

/// Everything that distinguishes two published snapshots.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Served {
    pub(super) clusters: usize,
    pub(super) config: Option<u8>,
    pub(super) endpoints: Option<u8>,
}

pub(super) struct Fleet {
    pub(super) publisher: Publisher<Model, String>,
    cache: Arc<MemoryCache>,
    translations: Arc<AtomicUsize>,
}

impl Fleet {
    pub(super) fn new() -> Self {
        let cache = Arc::new(MemoryCache::default());
        let translations = Arc::new(AtomicUsize::new(0));
        let count = Arc::clone(&translations);
        let translate = move |model: &Model, pod: &String, out: &mut SnapshotBuilder| {
            count.fetch_add(1, Ordering::Relaxed);
            model.translate(pod, out)
        };
        let builder = PublishLoop::builder(translate, cache.clone(), WatchedGroups::none());
        let (publisher, publish_loop) = builder.with_linger(Duration::from_secs(1)).build();
        publish_loop.spawn();
        Self {
            publisher,
            cache,
            translations,
        }
    }

    /// A fleet whose pods were connected for all these models.
    pub(super) async fn after(pods: &[&str], models: &[Model]) -> Self {
        let fleet = Self::new();
        for pod in pods {
            fleet.join(pod).await;
        }
        for model in models {
            fleet.publish(*model).await;
        }
        fleet
    }

    pub(super) async fn publish(&self, model: impl Into<Arc<Model>>) {
        self.publish_with(model, Change::config()).await;
    }

    pub(super) async fn publish_with(&self, model: impl Into<Arc<Model>>, change: Change<String>) {
        self.publisher.update_with(model, change).unwrap();
        self.publisher.flush().await.unwrap();
    }

    pub(super) async fn join(&self, pod: &str) -> Option<Served> {
        self.publisher.serve_group(&pod.to_owned());
        self.publisher.flush().await.unwrap();
        self.served(pod)
    }

    pub(super) async fn leave(&self, pod: &str) {
        self.publisher.release_group(&pod.to_owned());
        rest().await;
    }

    pub(super) async fn confirm(&self, pod: &str) -> bool {
        self.publisher
            .confirm_deletion(&pod.to_owned())
            .await
            .is_ok()
    }

    pub(super) fn served(&self, pod: &str) -> Option<Served> {
        let snapshot = self.cache.get(&pod.to_owned())?;
        let version = |url, name| {
            snapshot
                .lookup(&url, name)
                .present()?
                .body()
                .last()
                .copied()
        };
        Some(Served {
            clusters: snapshot.set(&CLUSTER).unwrap().len(),
            config: version(CLUSTER, "c0"),
            endpoints: version(ENDPOINT, "web"),
        })
    }

    pub(super) fn report(&self, pod: &str) -> Arc<PublishReport> {
        self.publisher.last_report(&pod.to_owned()).unwrap()
    }

    pub(super) fn denial(&self, pod: &str) -> Option<String> {
        let report = self.report(pod);
        match (&report.outcome, report.deletion) {
            (_, Some(id)) => Some(id.to_string()),
            (Outcome::Denied(error), None) => Some(error.to_string()),
            _ => None,
        }
    }

    /// The number of translations since the last call.
    pub(super) fn translations(&self) -> usize {
        self.translations.swap(0, Ordering::Relaxed)
    }
}

/// Advances the paused clock past the debounce and the linger time.
pub(super) async fn rest() {
    tokio::time::sleep(Duration::from_secs(5)).await;
}
