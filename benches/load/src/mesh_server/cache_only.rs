use std::sync::Arc;
use std::thread;

use portolan::cache::SnapshotCacheWriter;
use portolan::prelude::*;
use tokio::runtime::Handle;
use tokio::task::spawn_blocking;

use crate::mesh::{self, COMMON, EDITED, Layout, MOVED, NAMES, RouteChanges};
use crate::{Error, assignment};

/// Fills a cache by hand, like `benches/peers/go/sidecars`: each shared resource and each virtual host is encoded once, and all cores
/// build snapshots.
#[derive(Clone)]
pub(super) struct CachedMesh {
    writer: SnapshotCacheWriter<String>,
    layout: Layout,
    groups: Vec<usize>,
    routes: RouteChanges,
    service_count: usize,
}

impl CachedMesh {
    pub(super) fn new(writer: SnapshotCacheWriter<String>, layout: Layout) -> Self {
        Self {
            writer,
            layout,
            groups: Vec::new(),
            routes: RouteChanges::default(),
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
                ref of_gateway @ ..,
            ] => {
                self.groups = (0..sidecars.parse()?).step_by(size.parse()?).collect();
                self.service_count = services.parse()?;
                self.routes.revision = routes.parse()?;
                if let [edits, ..] = of_gateway {
                    self.routes.edits = edits.parse()?;
                }
                if let [_, moves] = of_gateway {
                    self.routes.moves = moves.parse()?;
                }
                self.load(endpoints.parse()?)
            }
            ["endpoints", revision] => self.publish_endpoints(EDITED, revision.parse()?),
            ["routes", revision, ..] => {
                self.routes.revision = revision.parse()?;
                // Endpoint edits do not wait for this change.
                let mesh = self.clone();
                spawn_blocking(move || {
                    let published = mesh.publish_routes(0..mesh.service_count, Vec::new(), None);
                    published.expect("the routes are valid");
                });
                Ok(())
            }
            ["route", edits] => {
                self.routes.edits = edits.parse()?;
                self.publish_routes([COMMON], Vec::new(), None)
            }
            ["add"] => {
                let added = self.service_count;
                self.service_count += 1;
                self.publish_routes([added], service(added, Some(0))?.into(), None)
            }
            ["move", moves] => self.move_route(moves.parse()?, Some(0)),
            ["move-to-empty", moves] => self.move_route(moves.parse()?, None),
            ["fill", moves] => self.publish_endpoints(mesh::target_of_move(moves.parse()?), 0),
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
            services.push(service(self.routes.cluster_of(index), Some(revision))?);
        }
        let mut shared = vec![mesh::listener().to_resource().build()?];
        let mut inline_hosts = None;
        if self.layout == Layout::Vhds {
            shared.push(
                build::vhds_route_configuration(mesh::ROUTES)
                    .to_resource()
                    .build()?,
            );
            shared.extend(self.discovered_hosts(0..self.service_count)?);
        } else {
            inline_hosts = Some(self.routes.shared_hosts(self.service_count));
        }
        let layout = self.layout;
        let writer = self.writer.clone();
        in_parallel(&self.groups, move |group| {
            let mut snapshot = Snapshot::builder();
            let own = layout
                .services_of(group, services.len())
                .flat_map(|index| &services[index]);
            for resource in own.chain(&shared) {
                snapshot.insert_shared(resource.clone())?;
            }
            if let Some(hosts) = &inline_hosts {
                snapshot.insert(mesh::routes_of(layout, group, hosts))?;
            }
            let _ = writer.set(&format!("g{group}"), snapshot.build());
            Ok(())
        })
    }

    /// Publishes to the groups that have [`EDITED`], which are all groups of a gateway.
    fn publish_endpoints(&self, index: usize, revision: usize) -> Result<(), Error> {
        let endpoints = assignment(index, revision).to_resource().build()?;
        let subscribers = self
            .groups
            .partition_point(|&group| self.layout.has_edited(group));
        let writer = self.writer.clone();
        in_parallel(&self.groups[..subscribers], move |group| {
            update(&writer, group, [&endpoints], None)
        })
    }

    fn move_route(&mut self, moves: usize, endpoint_revision: Option<usize>) -> Result<(), Error> {
        let previous = mesh::target_of_move(self.routes.moves);
        self.routes.moves = moves;
        let target = service(mesh::target_of_move(moves), endpoint_revision)?;
        self.publish_routes([MOVED], target.into(), Some(previous))
    }

    /// Publishes the current routes of each group, together with further `resources`.
    fn publish_routes(
        &self,
        changed_hosts: impl IntoIterator<Item = usize>,
        mut resources: Vec<Resource>,
        removed_service: Option<usize>,
    ) -> Result<(), Error> {
        let layout = self.layout;
        let writer = self.writer.clone();
        if layout == Layout::Vhds {
            resources.extend(self.discovered_hosts(changed_hosts)?);
            return in_parallel(&self.groups, move |group| {
                update(&writer, group, resources.iter(), removed_service)
            });
        }
        let hosts = self.routes.shared_hosts(self.service_count);
        in_parallel(&self.groups, move |group| {
            let routes = mesh::routes_of(layout, group, &hosts).build()?;
            update(
                &writer,
                group,
                resources.iter().chain([&routes]),
                removed_service,
            )
        })
    }

    fn discovered_hosts(
        &self,
        services: impl IntoIterator<Item = usize>,
    ) -> Result<Vec<Resource>, ResourceError> {
        let hosts = services
            .into_iter()
            .map(|index| self.routes.virtual_host(index));
        hosts
            .map(|host| build::vhds_host(mesh::ROUTES, host).build())
            .collect()
    }
}

fn update<'a>(
    writer: &SnapshotCacheWriter<String>,
    group: usize,
    resources: impl IntoIterator<Item = &'a Resource> + Clone,
    removed_service: Option<usize>,
) -> Result<(), Error> {
    let _ = writer.update(&format!("g{group}"), |snapshot| {
        if let Some(index) = removed_service {
            snapshot.remove(&well_known::CLUSTER, NAMES[index].as_str());
            snapshot.remove(&well_known::ENDPOINT, NAMES[index].as_str());
        }
        for resource in resources.clone() {
            snapshot.remove(resource.type_url(), resource.name());
            snapshot.insert_shared(resource.clone())?;
        }
        Ok::<_, Error>(())
    })?;
    Ok(())
}

/// The cluster and the endpoints of a service.
fn service(index: usize, revision: Option<usize>) -> Result<[Resource; 2], ResourceError> {
    Ok([
        mesh::service(index).to_resource().build()?,
        mesh::endpoints(index, revision).to_resource().build()?,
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
