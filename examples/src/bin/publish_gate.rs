//! A publish gate: denies a snapshot with missing references. Only the affected group keeps its previous snapshot, and
//! the errors are in terms of the model.
//!
//! ```text
//! cargo run -p portolan-examples --bin publish_gate
//! ```
//!
//! There are two regions. A new model removes a service in one region but keeps its route, and moves a service in the
//! other. A dry run reports the error without publishing. When the model is published anyway, the gate denies the
//! first region, whose proxies keep their configuration, and the second region is updated. Finally, the route is
//! removed too, and a misspelt region shows what happens to an unknown group.

use std::collections::BTreeMap;
use std::net::SocketAddr;

use portolan::consistency::{Checks, Finding, FindingKind, Policy, Report};
use portolan::core::Snapshot;
use portolan::core::well_known::CLUSTER;
use portolan::prelude::*;
use portolan::translator::{NoSuchGroup, Outcome, PublishError};
use portolan_examples::{DemoClient, node};
use tonic::Status;

/// The model: the configuration of each region.
type Fleet = BTreeMap<String, Region>;

#[derive(Clone, Debug, Default)]
struct Region {
    /// The address of each service.
    services: BTreeMap<&'static str, SocketAddr>,
    /// The service for each path prefix.
    routes: BTreeMap<&'static str, &'static str>,
}

/// Translates one region. The group key is the node id, which is the name of the region here.
fn translate(fleet: &Fleet, name: &String, out: &mut SnapshotBuilder) -> Result<(), BoxError> {
    // For a mislabelled proxy, `Ok` would publish an empty snapshot, and any other error would fail every `publish`.
    // `NoSuchGroup` bypasses the mass deletion guard, so publish only completely loaded models.
    let region = fleet.get(name).ok_or(NoSuchGroup)?;
    for (service, address) in &region.services {
        out.add(&build::static_cluster(*service, [*address]))?;
    }
    // Envoy takes the first route that matches, so `/cart` must come before `/`.
    let routes = region.routes.iter().rev();
    let routes = routes
        .map(|(prefix, service)| build::prefix_route("/", *service).with_path_segments(*prefix));
    let all = build::virtual_host("all", ["*"], routes);
    let everywhere = ([0, 0, 0, 0], 8080).into();
    out.add(&build::route_configuration("routes", [all]))?
        .add(&build::http_listener("ingress", everywhere, "routes"))?;
    Ok(())
}

/// Also denies the removal of a cluster that a route still uses, of which the default checks only warn.
fn checks() -> Checks {
    Checks::default().with_policy(FindingKind::Missing, Policy::Deny)
}

#[tokio::main]
async fn main() -> Result<(), BoxError> {
    let plane = ControlPlane::builder(NodeId::default(), translate)
        .with_checks(checks())
        .start();
    let incoming = Incoming::bind("127.0.0.1:0")?;
    let address = incoming.local_addr()?;
    tokio::spawn(plane.serve(incoming).until(shutdown_signal()));

    let mut eu = Region {
        services: [
            ("cart", "10.0.0.1:80".parse()?),
            ("search", "10.0.0.2:80".parse()?),
        ]
        .into(),
        routes: [("/", "search"), ("/cart", "cart")].into(),
    };
    let mut us = eu.clone();
    let fleet = |eu: &Region, us: &Region| -> Fleet {
        [("eu", eu), ("us", us)]
            .map(|(name, region)| (name.to_owned(), region.clone()))
            .into()
    };
    for region in ["eu", "us"] {
        // Translate the region even if its first proxy has not connected yet.
        plane.publisher().serve_group(&region.to_owned());
    }
    let [mut in_eu, mut in_us] = [proxy(address, "eu").await?, proxy(address, "us").await?];
    publish(&plane, fleet(&eu, &us)).await?;
    print_next("eu", &mut in_eu).await?;
    print_next("us", &mut in_us).await?;

    println!("dry run: remove cart in eu, move it in us");
    eu.services.remove("cart");
    us.services.insert("cart", "10.0.0.3:80".parse()?);
    dry_run(&fleet(&eu, &us))?;

    println!("publish anyway");
    publish(&plane, fleet(&eu, &us)).await?;
    print_next("us", &mut in_us).await?;

    println!("remove the route too");
    eu.routes.remove("/cart");
    publish(&plane, fleet(&eu, &us)).await?;
    print_next("eu", &mut in_eu).await?;

    // `publish` succeeds, so only the report reveals the typo.
    println!("register a misspelt region");
    plane.publisher().serve_group(&"ue".to_owned());
    for (name, report) in plane.publish(fleet(&eu, &us)).await?.iter() {
        println!("  {name}: {}", report.outcome);
    }
    Ok(())
}

/// Prints the findings without publishing.
fn dry_run(fleet: &Fleet) -> Result<(), BoxError> {
    for (name, region) in fleet {
        let mut snapshot = Snapshot::builder();
        translate(fleet, name, &mut snapshot)?;
        let report = checks().check(&snapshot.build());
        let verdict = match report.is_denied() {
            true => "would be denied",
            false => "would be published",
        };
        println!("  {name}: {verdict}");
        print_findings(&report, region);
    }
    Ok(())
}

/// Publishes a model and prints the result for each region.
async fn publish(plane: &ControlPlane<Fleet, String>, fleet: Fleet) -> Result<(), BoxError> {
    let reports = match plane.publish(fleet.clone()).await {
        Ok(reports) | Err(PublishError::NotPublished(reports)) => reports,
        Err(error) => return Err(error.into()),
    };
    for (name, report) in reports.iter() {
        match &report.outcome {
            Outcome::Denied(_) => println!("  {name}: denied, proxies keep their configuration"),
            outcome => println!("  {name}: {outcome}"),
        }
        if let (Some(findings), Some(region)) = (&report.findings, fleet.get(name)) {
            print_findings(findings, region);
        }
    }
    Ok(())
}

fn print_findings(report: &Report, region: &Region) {
    for finding in report.findings() {
        println!("    {}", in_model_terms(finding, region));
    }
}

/// Describes a finding in terms of services and routes, since users of the model do not know clusters.
fn in_model_terms(finding: &Finding, region: &Region) -> String {
    if (finding.kind(), finding.target()) != (FindingKind::Missing, Some(&CLUSTER)) {
        return finding.to_string();
    }
    let routes = region.routes.iter();
    let broken = routes.filter(|(_, service)| **service == finding.value());
    let prefixes: Vec<_> = broken.map(|(prefix, _)| *prefix).collect();
    let services: Vec<_> = region.services.keys().copied().collect();
    format!(
        "route {} refers to service {}, which does not exist (services: {})",
        prefixes.join(", "),
        finding.value(),
        services.join(", ")
    )
}

async fn proxy(server: SocketAddr, id: &str) -> Result<DemoClient, Status> {
    let mut client = DemoClient::connect(server, node(id)).await?;
    client.subscribe(&CLUSTER, &["*"]).await;
    Ok(client)
}

async fn print_next(region: &str, client: &mut DemoClient) -> Result<(), BoxError> {
    if let Some(response) = client.next().await? {
        let sent: Vec<_> = response.resources.iter().map(|r| &*r.name).collect();
        let removed = response.removed_resources.join(" ");
        println!(
            "  proxy in {region} received [{}], removed [{removed}]",
            sent.join(" ")
        );
        client.accept(&response).await;
    }
    Ok(())
}
