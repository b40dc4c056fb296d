use std::sync::Arc;
use std::thread;

use portolan::cache::SnapshotCacheWriter;
use portolan::prelude::*;
use tokio::runtime::Handle;
use tokio::task::spawn_blocking;

use crate::mesh::{self, EDITED, Layout};
use crate::{Error, assignment};

/// Fills a cache by hand, like `benches/peers/go/sidecars`: each shared resource and each virtual host is encoded once, and all cores
/// build snapshots.
#[derive(Clone)]
pub(super) struct CachedMesh {
    writer: SnapshotCacheWriter<String>,
    layout: Layout,
    groups: Vec<usize>,
    route_revision: usize,
    route_edits: usize,
    service_count: usize,
}

impl CachedMesh {
    pub(super) fn new(writer: SnapshotCacheWriter<String>, layout: Layout) -> Self {
        Self {
            writer,
            layout,
            groups: Vec::new(),
            route_revision: 0,
            route_edits: 0,
            service_count: 0,
        }
    }

    pub(super) fn execute(&mut self, command: &str) -> Result<(), Error> {
        match command.split(' ').collect::<Vec<_>>()[..] {
            [
                "load",
                sidecars,
                size,
                services,
                endpoints,
                routes,
                ref edits @ ..,
            ] => {
                self.groups = (0..sidecars.parse()?).step_by(size.parse()?).collect();
                self.service_count = services.parse()?;
                self.route_revision = routes.parse()?;
                if let [edits] = edits {
                    self.route_edits = edits.parse()?;
                }
                self.load(endpoints.parse()?)
            }
            ["endpoints", revision] => self.publish_endpoints(revision.parse()?),
            ["routes", revision, ..] => {
                self.route_revision = revision.parse()?;
                // Endpoint edits do not wait for this change.
                let mesh = self.clone();
                spawn_blocking(move || {
                    let published = mesh.publish_routes(Vec::new());
                    published.expect("the routes are valid");
                });
                Ok(())
            }
            ["route", edits] => {
                self.route_edits = edits.parse()?;
                self.publish_routes(Vec::new())
            }
            ["add"] => {
                let added = service(self.service_count, 0)?;
                self.service_count += 1;
                self.publish_routes(added.into())
            }
            _ => Err(format!("unknown command: {command}").into()),
        }
    }

    fn load(&self, endpoint_revision: usize) -> Result<(), Error> {
        let mut services = Vec::new();
        for index in 0..self.service_count {
            let revision = if index <= EDITED {
                endpoint_revision
            } else {
                0
            };
            services.push(service(index, revision)?);
        }
        let listener = mesh::listener().to_resource().build()?;
        let hosts = mesh::shared_hosts(self.service_count, self.route_revision, self.route_edits);
        let layout = self.layout;
        let writer = self.writer.clone();
        in_parallel(&self.groups, move |group| {
            let mut snapshot = Snapshot::builder();
            let own = layout
                .services_of(group, services.len())
                .flat_map(|index| &services[index]);
            for resource in own.chain([&listener]) {
                snapshot.insert_shared(resource.clone())?;
            }
            snapshot.insert(mesh::routes_of(layout, group, &hosts))?;
            let _ = writer.set(&format!("g{group}"), snapshot.build());
            Ok(())
        })
    }

    fn publish_endpoints(&self, revision: usize) -> Result<(), Error> {
        let endpoints = assignment(EDITED, revision).to_resource().build()?;
        let subscribers = self
            .groups
            .partition_point(|&group| self.layout.has_edited(group));
        let writer = self.writer.clone();
        in_parallel(&self.groups[..subscribers], move |group| {
            update(&writer, group, &endpoints, &[])
        })
    }

    /// Publishes the current routes of each group, together with the `added` resources.
    fn publish_routes(&self, added: Vec<Resource>) -> Result<(), Error> {
        let hosts = mesh::shared_hosts(self.service_count, self.route_revision, self.route_edits);
        let layout = self.layout;
        let writer = self.writer.clone();
        in_parallel(&self.groups, move |group| {
            let routes = mesh::routes_of(layout, group, &hosts).build()?;
            update(&writer, group, &routes, &added)
        })
    }
}

fn update(
    writer: &SnapshotCacheWriter<String>,
    group: usize,
    changed: &Resource,
    added: &[Resource],
) -> Result<(), Error> {
    let _ = writer.update(&format!("g{group}"), |snapshot| {
        snapshot.remove(changed.type_url(), changed.name());
        for resource in added.iter().chain([changed]) {
            snapshot.insert_shared(resource.clone())?;
        }
        Ok::<_, Error>(())
    })?;
    Ok(())
}

/// The cluster and the endpoints of a service.
fn service(index: usize, revision: usize) -> Result<[Resource; 2], ResourceError> {
    Ok([
        mesh::service(index).to_resource().build()?,
        assignment(index, revision).to_resource().build()?,
    ])
}

/// Uses Tokio's blocking pool, because the [CPU time](crate::CpuTime) of a thread is only exact while the thread exists.
fn in_parallel(
    groups: &[usize],
    publish: impl Fn(usize) -> Result<(), Error> + Send + Sync + 'static,
) -> Result<(), Error> {
    let cores = thread::available_parallelism()?.get();
    let publish = Arc::new(publish);
    let mut tasks = Vec::new();
    for share in groups.chunks(groups.len().div_ceil(cores).max(1)) {
        let share = share.to_vec();
        let publish = Arc::clone(&publish);
        tasks.push(spawn_blocking(move || {
            share.into_iter().try_for_each(&*publish)
        }));
    }
    for task in tasks {
        Handle::current().block_on(task)??;
    }
    Ok(())
}
