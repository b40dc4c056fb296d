//! The model, the translator and the settings of the gateway.

use std::net::SocketAddr;
use std::path::Path;

use portolan::consistency::schema::RegexLimit;
use portolan::prelude::*;
use portolan::steering::{DiskStore, Steering};
use portolan::tracked::{Part, Reader, Table, Tables, Tracked};

#[derive(PartialEq)]
pub struct Site {
    pub domain: String,
    pub service: String,
}

pub const SITES: Table<Site> = Table::new("sites");
/// The endpoints of each service.
pub const SERVICES: Table<Vec<SocketAddr>> = Table::new("services");

pub const SITE: Part = Part::new("site", site);
const SERVICE: Part = Part::new("service", service);

const ROUTES: &str = "routes";

/// Starts a control plane whose proxies listen on `listen`.
pub fn start(listen: SocketAddr, store: &Path) -> Result<ControlPlane<Tables, String>, BoxError> {
    let translator = Tracked::new(move |_group: &String, model, out| {
        out.add(&build::http_listener("ingress", listen, ROUTES))?
            .add(&build::vhds_route_configuration(ROUTES))?;
        // Only the keys are read here, so the edit of a site does not run this function again.
        for name in model.keys(SITES, "") {
            model.include(SITE, name);
        }
        Ok(())
    });
    Ok(ControlPlane::builder(NodeCluster::default(), translator)
        .with_all_checks(RegexLimit::RAISED)
        .with_steering(Steering::builder().with_disk(DiskStore::open(store)?))
        .start())
}

fn site(name: &str, model: &Reader, out: &mut SnapshotBuilder) -> Result<(), BoxError> {
    let site = model.get(SITES, name).ok_or("there is no such site")?;
    model.include(SERVICE, &site.service);
    let routes = [build::prefix_route("/", &site.service)];
    let host = build::virtual_host(name, [&site.domain], routes);
    out.insert(build::vhds_host(ROUTES, host))?;
    Ok(())
}

fn service(name: &str, model: &Reader, out: &mut SnapshotBuilder) -> Result<(), BoxError> {
    let endpoints = model
        .get(SERVICES, name)
        .ok_or("there is no such service")?;
    out.add(&build::eds_cluster(name))?
        .add(&build::assignment(name, endpoints.iter().copied()))?;
    Ok(())
}
