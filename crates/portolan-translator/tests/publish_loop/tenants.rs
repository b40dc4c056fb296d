//! A loop with one group for each tenant, and either a plain or a tracked translator.

use std::sync::Arc;
use std::time::Duration;

use portolan_core::well_known::CLUSTER;
use portolan_core::{
    DeliverySink, GroupObserver, Node, Peer, Resource, SnapshotBuilder, SnapshotWriter, ViewId,
};
use portolan_translator::internal::{DeliveryTracker, GroupWatch, PublishLoop};
use portolan_translator::tracked::{Reader, Table, Tables, Tracked};
use portolan_translator::{BoxError, Change, PublishError, Publisher, Reports};
use tokio::task::JoinHandle;

use crate::bed::{Latch, Opener, message};
use crate::memory_cache::MemoryCache;

pub(crate) const LINGER: Duration = Duration::from_mins(1);
pub(crate) const TENANTS: Table<Tenant> = Table::new("tenants");
/// Has one row, with the empty key.
pub(crate) const SHARED: Table<Tenant> = Table::new("shared");

/// The behaviour of the translator for a group.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Tenant {
    /// Builds this many clusters. The guard denies a change to zero.
    Clusters(usize),
    /// Like `Clusters`, but blocks until the latch is opened.
    Slow(usize),
    Failing,
    /// Follows the row of [`SHARED`].
    Shared,
}

#[derive(Clone, Copy, Debug)]
pub(crate) enum Kind {
    Plain,
    Tracked,
}

impl Kind {
    pub(crate) const ALL: [Self; 2] = [Self::Plain, Self::Tracked];
}

pub(crate) type CallResult = Result<Reports<String>, PublishError<String>>;

pub(crate) struct Tenants {
    pub(crate) publisher: Publisher<Tables, String>,
    pub(crate) tracker: Arc<DeliveryTracker<String>>,
    pub(crate) latch: Opener,
    pub(crate) task: JoinHandle<()>,
    cache: Arc<MemoryCache>,
    watch: GroupWatch<String>,
}

impl Tenants {
    /// Has no groups and no model.
    pub(crate) fn new(kind: Kind) -> Self {
        let (watch, groups) = GroupWatch::channel();
        let cache = Arc::new(MemoryCache::default());
        let tracker = Arc::new(DeliveryTracker::new());
        let opener = Opener::default();
        let latch = opener.latch();
        let builder = match kind {
            Kind::Plain => {
                let plain = move |model: &Tables, group: &String, out: &mut SnapshotBuilder| {
                    build(
                        |table, key| model.get(table, key).copied(),
                        group,
                        &latch,
                        out,
                    )
                };
                PublishLoop::builder(plain, cache.clone(), groups)
            }
            Kind::Tracked => {
                let root = move |group: &String, model: &Reader, out: &mut SnapshotBuilder| {
                    build(
                        |table, key| model.get(table, key).copied(),
                        group,
                        &latch,
                        out,
                    )
                };
                PublishLoop::builder(Tracked::new(root), cache.clone(), groups)
            }
        };
        let (publisher, publish_loop) = builder
            .with_tracker(Arc::clone(&tracker))
            .with_linger(LINGER)
            .with_deadline(Duration::from_hours(1))
            .build();
        Self {
            publisher,
            tracker,
            latch: opener,
            task: publish_loop.spawn(),
            cache,
            watch,
        }
    }

    /// Has published one cluster for each of these groups. The stream of a group's node has the group's position as its ID.
    pub(crate) async fn start(kind: Kind, groups: &[&str]) -> Self {
        let tenants = Self::new(kind);
        let mut model = Tables::new();
        model.insert(SHARED, "", Tenant::Clusters(1));
        for (view, group) in (0..).zip(groups) {
            tenants.connect(group);
            let node = Node::new(format!("proxy of {group}"));
            let key = group.to_string();
            tenants.tracker.opened(&key, ViewId::new(view), &node);
            model.insert(TENANTS, group, Tenant::Clusters(1));
        }
        tenants.publisher.publish(model).await.unwrap();
        tenants
    }

    pub(crate) fn connect(&self, group: &str) {
        let node = Node::new("node");
        self.watch
            .first_node(&group.to_owned(), &node, &Peer::unknown());
    }

    pub(crate) fn leave(&self, group: &str) {
        self.watch.last_node_left(&group.to_owned());
    }

    /// The newest model, with these tenants replaced.
    pub(crate) fn model_with(&self, tenants: &[(&str, Tenant)]) -> Tables {
        let mut model = self.publisher.tables().unwrap_or_default();
        for (group, tenant) in tenants {
            model.insert(TENANTS, group, *tenant);
        }
        model
    }

    /// Changes one tenant without waiting.
    pub(crate) fn update(&self, group: &str, tenant: Tenant) {
        let model = self.model_with(&[(group, tenant)]);
        self.publisher.update_with(model, only(&[group])).unwrap();
    }

    /// Changes these tenants, and names their groups.
    pub(crate) async fn publish_named(&self, tenants: &[(&str, Tenant)]) -> CallResult {
        let groups = Vec::from_iter(tenants.iter().map(|(group, _)| *group));
        let model = self.model_with(tenants);
        self.publisher.publish_with(model, only(&groups)).await
    }

    /// Changes these tenants, and names no group.
    pub(crate) async fn publish(&self, tenants: &[(&str, Tenant)]) -> CallResult {
        self.publisher.publish(self.model_with(tenants)).await
    }

    /// The number of clusters in the cache.
    pub(crate) fn served(&self, group: &str) -> Option<usize> {
        let snapshot = self.cache.get(&group.to_owned())?;
        Some(snapshot.set(&CLUSTER).map_or(0, |clusters| clusters.len()))
    }
}

fn build(
    read: impl Fn(Table<Tenant>, &str) -> Option<Tenant>,
    group: &str,
    latch: &Latch,
    out: &mut SnapshotBuilder,
) -> Result<(), BoxError> {
    let mut tenant = read(TENANTS, group);
    if tenant == Some(Tenant::Shared) {
        tenant = read(SHARED, "");
    }
    let clusters = match tenant {
        Some(Tenant::Clusters(clusters)) => clusters,
        Some(Tenant::Slow(clusters)) => {
            latch.hold();
            clusters
        }
        _ => return Err("invalid tenant".into()),
    };
    for number in 0..clusters {
        let name = format!("c{number}");
        out.insert(Resource::builder(CLUSTER, &name, message(&name)))?;
    }
    Ok(())
}

pub(crate) fn only(groups: &[&str]) -> Change<String> {
    Change::config().in_groups(groups.iter().map(|&group| group.to_owned()))
}

/// The groups with a report. Panics if the call has failed.
#[track_caller]
pub(crate) fn reported(outcome: CallResult) -> Vec<String> {
    let reports = outcome.unwrap();
    reports.iter().map(|(group, _)| group.clone()).collect()
}

/// The groups that have failed the call. Panics if it has succeeded.
#[track_caller]
pub(crate) fn failed(outcome: CallResult) -> Vec<String> {
    let Err(PublishError::NotPublished(reports)) = outcome else {
        panic!("no group has failed: {outcome:?}");
    };
    reports.failed().map(|(group, _)| group.clone()).collect()
}
