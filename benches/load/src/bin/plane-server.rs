//! A whole control plane without a debounce, which translates and checks each model. It has the commands `load` and
//! `cluster` of a [`portolan_load::Server`].

use std::io::stdin;
use std::time::Duration;

use portolan::ControlPlane;
use portolan::core::node_hash::NodeCluster;
use portolan::core::{ResourceError, SnapshotBuilder};
use portolan::resources::AddTyped;
use portolan::server::transport::Incoming;
use portolan::translator::DebounceConfig;
use portolan_load::{Error, assignment, cluster};
use tokio::runtime::Runtime;

fn main() -> Result<(), Error> {
    let runtime = Runtime::new()?;
    let _context = runtime.enter();
    let incoming = Incoming::bind(std::env::args().nth(1).ok_or("no address")?)?;
    println!("{}", incoming.local_addr()?);
    let translate = |revisions: &Vec<usize>, _: &String, snapshot: &mut SnapshotBuilder| {
        for (index, revision) in revisions.iter().enumerate() {
            snapshot.add(&cluster(index, *revision))?;
            snapshot.add(&assignment(index, 0))?;
        }
        Ok::<_, ResourceError>(())
    };
    let debounce = DebounceConfig::default().with_quiet(Duration::ZERO);
    let plane = ControlPlane::builder(NodeCluster::default(), translate)
        .with_publish_loop(move |publish| publish.with_debounce(debounce))
        .start();
    runtime.spawn(plane.serve(incoming).until(std::future::pending::<()>()));
    let mut revisions = Vec::new();
    for line in stdin().lines() {
        let line = line?;
        match line.split(' ').collect::<Vec<_>>()[..] {
            ["load", _, size] => revisions = vec![0; size.parse()?],
            ["cluster", revision] => {
                *revisions.first_mut().ok_or("no clusters")? = revision.parse()?
            }
            _ => return Err(format!("unknown command: {line}").into()),
        }
        runtime.block_on(plane.publish(revisions.clone()))?;
        println!("ok");
    }
    Ok(())
}
