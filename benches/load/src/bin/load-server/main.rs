//! Portolan with its default limits. [`portolan_load::Server`] describes the commands.

use std::io::stdin;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use portolan::cache::{SnapshotCache, SnapshotCacheWriter};
use portolan::core::node_hash::NodeCluster;
use portolan::core::{Resource, ResourceError, Snapshot};
use portolan::resources::TypedResource;
use portolan::server::XdsServer;
use portolan::server::transport::{Incoming, TlsFiles};
use portolan_load::{Error, assignment, cluster};
use tokio::runtime::Runtime;
use tokio::sync::Notify;

fn main() -> Result<(), Error> {
    let runtime = Runtime::new()?;
    let _context = runtime.enter();
    let incoming = Incoming::bind(std::env::args().nth(1).ok_or("no address")?)?;
    println!("{}", incoming.local_addr()?);
    let (writer, reader) = SnapshotCache::new(NodeCluster::default()).split();
    let xds = XdsServer::builder(Arc::new(reader))
        .with_drain_window(Duration::from_secs(5))
        .build();
    let drain = Arc::new(Notify::new());
    let signal = Arc::clone(&drain);
    let mut serve = xds.serve(incoming);
    if let Some(option) = std::env::args().nth(2) {
        let directory = Path::new(option.strip_prefix("--tls=").ok_or("unknown option")?);
        let files = TlsFiles::new(directory.join("server.pem"), directory.join("server.key"));
        serve = serve.with_tls(files.with_client_ca(directory.join("ca.pem")).load()?);
    }
    runtime.spawn(async move { answer(serve.until(signal.notified()).await) });

    let mut plane = Plane {
        writer,
        groups: 0,
        size: 0,
    };
    for line in stdin().lines() {
        let line = line?;
        match line.split(' ').collect::<Vec<_>>()[..] {
            ["load", groups, size] => answer(plane.load(groups.parse()?, size.parse()?)),
            ["cluster", revision] => {
                let (plane, revision) = (plane.clone(), revision.parse()?);
                runtime.spawn_blocking(move || answer(plane.change(revision)));
            }
            ["endpoints", revision] => answer(plane.change_endpoints(revision.parse()?)),
            ["bystander", revision] => plane.publish(
                "bystander",
                &[cluster(0, revision.parse()?).to_resource().build()?],
            ),
            ["drain"] => drain.notify_one(),
            _ => return Err(format!("unknown command: {line}").into()),
        }
    }
    Ok(())
}

fn answer(result: Result<(), impl Into<Error>>) {
    match result {
        Ok(()) => println!("ok"),
        Err(error) => println!("{}", error.into()),
    }
}

/// Like the Go program, it encodes each resource once, and gives each group a snapshot of its own.
#[derive(Clone)]
struct Plane {
    writer: SnapshotCacheWriter<String>,
    groups: usize,
    /// The number of clusters in each group.
    size: usize,
}

impl Plane {
    fn load(&mut self, groups: usize, size: usize) -> Result<(), Error> {
        (self.groups, self.size) = (groups, size);
        let clusters = (0..size).map(|index| cluster(index, 0).to_resource().build());
        let clusters = clusters.collect::<Result<Vec<_>, _>>()?;
        (0..groups).for_each(|group| self.publish(&format!("g{group}"), &clusters));
        Ok(())
    }

    fn publish(&self, group: &str, resources: &[Resource]) {
        let mut snapshot = Snapshot::builder();
        for resource in resources {
            snapshot.put_entry(resource.clone());
        }
        let _ = self.writer.set(&group.to_owned(), snapshot.build());
    }

    fn change(&self, revision: usize) -> Result<(), Error> {
        let changed = cluster(revision * 7919 % self.size, revision);
        self.update(&[changed.to_resource().build()?])
    }

    fn change_endpoints(&self, revision: usize) -> Result<(), Error> {
        let at = revision * 7919 % self.size;
        let changed = if revision == 0 {
            0..self.size
        } else {
            at..at + 1
        };
        let changed = changed.map(|index| assignment(index, revision).to_resource().build());
        self.update(&changed.collect::<Result<Vec<_>, _>>()?)
    }

    fn update(&self, resources: &[Resource]) -> Result<(), Error> {
        for group in 0..self.groups {
            let _ = self.writer.update(&format!("g{group}"), |snapshot| {
                for resource in resources {
                    snapshot.put_entry(resource.clone());
                }
                Ok::<_, ResourceError>(())
            })?;
        }
        Ok(())
    }
}
