//! Measures the time to publish one changed resource: in a plain cache, with steering, and with the disk.
//!
//! ```text
//! cargo run --release -p portolan-steering --example publishing_cost
//! ```

use std::error::Error;
use std::net::SocketAddr;
use std::time::{Duration, Instant};

use portolan_cache::SnapshotCache;
use portolan_core::{NodeId, ResourceBuilder, Snapshot, SnapshotWriter};
use portolan_resources::{TypedResource, build};
use portolan_steering::{DiskStore, Steering};

/// So many changes of clusters cause two rewrites of the log on the disk. Most changes of endpoints do not reach the log.
const CHANGES: u16 = 2100;

fn endpoints(number: usize, port: u16) -> ResourceBuilder {
    build::assignment(
        format!("c{number}"),
        [SocketAddr::from(([10, 0, 0, 1], port))],
    )
    .to_resource()
}

fn cluster(number: usize, port: u16) -> ResourceBuilder {
    build::strict_dns_cluster(format!("c{number}"), "example.org", port).to_resource()
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn Error>> {
    println!("| clusters | cache | change | median | mean | maximum |\n|---|---|---|---|---|---|");
    for (size, name) in [100, 10_000]
        .into_iter()
        .flat_map(|size| ["plain", "steering", "disk"].map(|name| (size, name)))
    {
        let directory = tempfile::tempdir()?;
        let (writer, reader) = SnapshotCache::new(NodeId::default()).split();
        let cache: Box<dyn SnapshotWriter<String>> = match name {
            "plain" => Box::new(writer),
            "steering" => Box::new(Steering::builder().start(writer, reader)),
            _ => Box::new(
                Steering::builder()
                    .with_disk(DiskStore::open(directory.path().join("db"))?)
                    .start(writer, reader),
            ),
        };
        let mut first = Snapshot::builder();
        for number in 0..size {
            first
                .insert(cluster(number, 0))?
                .insert(endpoints(number, 0))?;
        }
        let (group, mut snapshot) = ("edge".to_owned(), first.build());
        let _ = cache.set(&group, snapshot.clone());
        for (change, resource) in [
            ("endpoints", endpoints as fn(_, _) -> _),
            ("cluster", cluster),
        ] {
            let mut times = Vec::new();
            for port in 1..=CHANGES {
                let mut next = snapshot.edit();
                next.upsert(resource(usize::from(port) % size, port))?;
                snapshot = next.build();
                let began = Instant::now();
                let _ = cache.set(&group, snapshot.clone());
                times.push(began.elapsed());
                tokio::time::sleep(Duration::from_micros(100)).await;
            }
            times.sort();
            let mean = times.iter().sum::<Duration>() / CHANGES.into();
            let (median, maximum) = (times[times.len() / 2], times[times.len() - 1]);
            println!("| {size} | {name} | {change} | {median:.0?} | {mean:.0?} | {maximum:.0?} |");
        }
    }
    Ok(())
}
