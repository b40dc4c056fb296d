//! Portolan with its default limits. [`portolan_load::Server`] describes the commands.

use std::io::stdin;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use portolan::cache::{SnapshotCache, SnapshotCacheWriter};
use portolan::core::node_hash::NodeCluster;
use portolan::core::{ResourceError, Snapshot, SnapshotBuilder};
use portolan::resources::{AddTyped, TypedResource};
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
            ["bystander", revision] => plane.publish("bystander", 1, revision.parse()?)?,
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
        (0..groups).try_for_each(|group| self.publish(&format!("g{group}"), size, 0))
    }

    fn publish(&self, group: &str, size: usize, revision: usize) -> Result<(), Error> {
        let mut snapshot = Snapshot::builder();
        for index in 0..size {
            snapshot.add(&cluster(index, revision))?;
        }
        let _ = self.writer.set(&group.to_owned(), snapshot.build());
        Ok(())
    }

    fn change(&self, revision: usize) -> Result<(), Error> {
        self.update(|snapshot| {
            let changed = cluster(revision * 7919 % self.size, revision);
            snapshot.upsert(changed.to_resource()).map(drop)
        })
    }

    fn change_endpoints(&self, revision: usize) -> Result<(), Error> {
        let at = revision * 7919 % self.size;
        let changed = if revision == 0 {
            0..self.size
        } else {
            at..at + 1
        };
        self.update(|snapshot| {
            let upsert = |index| {
                snapshot
                    .upsert(assignment(index, revision).to_resource())
                    .map(drop)
            };
            changed.clone().try_for_each(upsert)
        })
    }

    fn update(
        &self,
        change: impl Fn(&mut SnapshotBuilder) -> Result<(), ResourceError>,
    ) -> Result<(), Error> {
        for group in 0..self.groups {
            let _ = self.writer.update(&format!("g{group}"), &change)?;
        }
        Ok(())
    }
}
