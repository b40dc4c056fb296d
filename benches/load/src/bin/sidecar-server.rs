//! The control plane for the program `sidecars`, which describes its commands. It has a tracked translator and the defaults.

use std::io::stdin;

use portolan::prelude::*;
use portolan::tracked::{Part, Reader, Table, Tables, Tracked};
use portolan_load::{Error, assignment, cluster, resource_name, sidecar_services};
use tokio::runtime::Runtime;

/// The number and the revision of each service.
const SERVICES: Table<(usize, usize)> = Table::new("services");

const SERVICE: Part = Part::new("service", |name, model, out| {
    let &(index, revision) = model.get(SERVICES, name).ok_or("unknown service")?;
    out.add(&cluster(index, 0))?
        .add(&assignment(index, revision))?;
    Ok(())
});

#[expect(clippy::ptr_arg, reason = "the key of a group is a `String`")]
fn sidecar(group: &String, model: &Reader, out: &mut SnapshotBuilder) -> Result<(), BoxError> {
    let mut hosts = Vec::new();
    for name in sidecar_services(group.trim_start_matches('g').parse()?).map(resource_name) {
        model.include(SERVICE, &name);
        hosts.push(build::virtual_host(
            &name,
            [&name],
            [build::prefix_route("/", &name)],
        ));
    }
    out.add(&build::http_listener(
        "outbound",
        ([127, 0, 0, 1], 15001).into(),
        "routes",
    ))?
    .add(&build::route_configuration("routes", hosts))?;
    Ok(())
}

fn main() -> Result<(), Error> {
    let runtime = Runtime::new()?;
    let _context = runtime.enter();
    let incoming = Incoming::bind(std::env::args().nth(1).ok_or("no address")?)?;
    println!("{}", incoming.local_addr()?);
    let plane = ControlPlane::builder(NodeCluster::default(), Tracked::new(sidecar)).start();
    runtime.spawn(plane.serve(incoming).until(std::future::pending::<()>()));
    for line in stdin().lines() {
        let line = line?;
        let (services, revision) = match line.split(' ').collect::<Vec<_>>()[..] {
            ["load", _, services] => (0..=services.parse::<usize>()? - 1, 0),
            ["endpoints", service, revision] => {
                (service.parse()?..=service.parse()?, revision.parse()?)
            }
            _ => return Err(format!("unknown command: {line}").into()),
        };
        let edit = |model: &mut Tables| {
            services
                .for_each(|index| model.insert(SERVICES, resource_name(index), (index, revision)));
        };
        runtime.block_on(plane.edit(edit))?;
        println!("ok");
    }
    Ok(())
}
