//! The example `edge_gateway` under load.

use std::future::pending;
use std::net::{Ipv4Addr, SocketAddr};
use std::time::Duration;

use portolan::core::node_hash::NodeLocality;
use portolan::prelude::*;
use portolan::server::{SafeTimes, Transitions};
use portolan_examples::edge_gateway::services::{Certificate, DOMAIN, Endpoints, Gateway, ZONES};
use portolan_examples::edge_gateway::translate::translate;
use portolan_tests::load::{Answer, Load, Mix, Server, request};
use portolan_tests::{Backend, Bootstrap, Envoy, TestError, eventually, free_address, trusting};
use tokio::time::sleep;

use crate::Bench;
use crate::lab::Counts;
use crate::mode::{DRAIN_SECONDS, GRACE};
use crate::tally::Tally;

/// The name in reports.
pub(crate) const NAME: &str = "edge_gateway";

/// The service with a canary, and the one that is removed.
const CHECKOUT: &str = "/checkout";
const REVIEWS: &str = "/reviews";

/// How long there is load before the first change, and after the last one.
const STEADY: Duration = Duration::from_millis(400);

/// The time limit for each change.
const TIMEOUT: Duration = Duration::from_secs(40);

/// Counts the lost requests while all requests move to the canary, the certificate is renewed, and a service is removed.
pub(crate) async fn run(bench: &Bench, bootstrap: Bootstrap) -> Result<Tally, TestError> {
    let stable = Backend::start("stable").await?;
    let canary = Backend::start("canary").await?;
    let mut gateway = Gateway::new()?;
    gateway.address = free_address().await?;
    for service in gateway.services.values_mut() {
        service.endpoints = local(stable.address());
        // There is no issuer of JWTs.
        service.is_public = true;
        if let Some((_, endpoints)) = &mut service.canary {
            *endpoints = local(canary.address());
        }
    }
    let renewed = Certificate::new()?;
    let server = |trusted: &[&Certificate]| server(gateway.address, trusted);
    let (always, after_renewal) = (
        server(&[&gateway.certificate, &renewed])?,
        server(&[&renewed])?,
    );

    let plane = start();
    let incoming = Incoming::bind((Ipv4Addr::LOCALHOST, 0))?;
    let address = incoming.local_addr()?;
    let serving = tokio::spawn(plane.serve(incoming).until(pending::<()>()));
    plane.publish(gateway.clone()).await?;
    let bootstrap = bootstrap.with_workers(4, DRAIN_SECONDS).with_zone(ZONES[0]);
    let envoy = Envoy::start(&bench.envoy, bootstrap, "edge-1", "edge", address).await?;
    answers(&always, REVIEWS, 200, "stable").await?;

    let paths: Vec<_> = gateway
        .services
        .keys()
        .map(|name| format!("/{name}"))
        .collect();
    let paths: Vec<_> = paths.iter().map(String::as_str).collect();
    // The slow requests need filters and routes that the example does not have.
    let mix = Mix {
        slow: false,
        ..bench.mix
    };
    let load = Load::start(&always, &paths, mix);
    sleep(STEADY).await;

    if let Some(checkout) = gateway.services.get_mut("checkout")
        && let Some((percent, _)) = &mut checkout.canary
    {
        *percent = 100;
    }
    plane.publish(gateway.clone()).await?;
    answers(&always, CHECKOUT, 200, "canary").await?;

    gateway.certificate = renewed;
    plane.publish(gateway.clone()).await?;
    answers(&after_renewal, CHECKOUT, 200, "canary").await?;

    gateway.services.remove("reviews");
    plane.publish(gateway).await?;
    // Only the routes of public services need no JWT.
    answers(&always, REVIEWS, 401, "Jwt is missing").await?;
    eventually("the removal of the cluster", TIMEOUT, || async {
        match envoy.resources().await?.active.contains("reviews") {
            true => Err("it is active"),
            false => Ok(()),
        }
        .map_err(TestError::from)
    })
    .await?;

    sleep(STEADY).await;
    let outcome = load.stop().await;
    serving.abort();
    Ok(Tally::of(&[(outcome, Counts::All)]))
}

/// The control plane of the example, for an Envoy that drains connections fast.
fn start() -> ControlPlane<Gateway, portolan::core::Locality> {
    let times = SafeTimes::default()
        .with_grace_period(GRACE)
        .with_drain_time(Duration::from_secs(DRAIN_SECONDS.into()));
    ControlPlane::builder(NodeLocality::zone(), translate)
        .with_session(|session| session.with_transitions(Transitions::Safe(times)))
        .start()
}

fn local(upstream: SocketAddr) -> Endpoints {
    Endpoints::from([(ZONES[0], vec![upstream])])
}

/// The gateway, for clients that trust these certificates.
fn server(address: SocketAddr, trusted: &[&Certificate]) -> Result<Server, TestError> {
    let trusted: Vec<_> = trusted.iter().map(|one| &*one.chain).collect();
    Ok(Server {
        address,
        host: DOMAIN.to_owned(),
        tls: Some(trusting(&trusted)?),
    })
}

/// Waits until requests receive this response.
async fn answers(server: &Server, path: &str, status: u16, body: &str) -> Result<(), TestError> {
    let expected = Answer::Response(status, body.to_owned());
    eventually(path, TIMEOUT, || async {
        match request(server, path).await.answer {
            answer if answer == expected => Ok(()),
            answer => Err(TestError::from(format!("{answer:?}"))),
        }
    })
    .await?;
    Ok(())
}
