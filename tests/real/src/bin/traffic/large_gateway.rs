//! The example `large_gateway` under load: 2,000 virtual hosts from VHDS.

use std::future::pending;
use std::net::SocketAddr;
use std::path::Path;
use std::time::Duration;

use portolan::prelude::*;
use portolan::steering::Until;
use portolan::tracked::Tables;
use portolan_examples::large_gateway::{self, SERVICES, SITE, SITES, Site};
use portolan_tests::load::{Answer, Load, Mix, Server, request};
use portolan_tests::{
    Backend, Bootstrap, Envoy, TestError, ensure, eventually, free_address, note,
};
use tokio::runtime::Runtime;

use crate::Bench;

const HOSTS: usize = 2_000;
const GROUP: &str = "edge";

/// The domain that has the load.
const SHOP: &str = "shop.example";

/// The edit of one route must send fewer bytes, including the frames of HTTP/2.
const EDIT_BYTES: u64 = 2_000;
const RECEIVED_BYTES: &str = "cluster.control_plane.upstream_cx_rx_bytes_total";

/// The time limit for each change.
const TIMEOUT: Duration = Duration::from_mins(1);

type Plane = ControlPlane<Tables, String>;

/// The parts that outlive a control plane.
struct Stage {
    envoy: Envoy,
    listen: SocketAddr,
    xds: SocketAddr,
    blue: Backend,
    green: Backend,
    /// The backend of all other sites, which must get no request for the shop.
    other: Backend,
}

/// Fails if a request for the shop is lost in a move, a rollback, a second claim of its domain, a restart, or a move of its domain.
pub(crate) fn run(bench: &Bench, bootstrap: Bootstrap) -> Result<(), TestError> {
    let state = tempfile::tempdir()?;
    let store = state.path().join("state.db");
    let outside = Runtime::new()?;
    let stage = outside.block_on(Stage::start(bench, bootstrap))?;

    // Each control plane has a runtime of its own, so only the store remains of it.
    let first = Runtime::new()?;
    let plane = first.block_on(async {
        let plane = stage.serve(&store)?;
        plane.edit(|model| stage.fill(model)).await?;
        stage.answers(SHOP, "blue").await?;
        Ok::<_, TestError>(plane)
    })?;
    // The slow requests need filters and routes that the example does not have.
    let mix = Mix {
        slow: false,
        ..bench.mix
    };
    let load = outside.block_on(async { Load::start(&stage.site(SHOP), &["/"], mix) });
    let edit_bytes = first.block_on(stage.edit_one_route(&plane))?;
    first.block_on(stage.move_and_roll_back(&plane))?;
    first.block_on(stage.claim_domain(&plane))?;
    let model = plane.publisher().tables().ok_or("there is no model")?;
    drop(plane);
    drop(first);
    Runtime::new()?.block_on(stage.restart(&store, model))?;

    let records = outside.block_on(load.stop()).records;
    let expected = ["blue", "green"].map(|backend| Answer::Response(200, backend.to_owned()));
    let lost = Vec::from_iter(
        records
            .iter()
            .filter(|record| !expected.contains(&record.answer)),
    );
    note(format!(
        "large_gateway {}: lost {} of {}; an edit sent {edit_bytes} bytes",
        bootstrap.name(),
        lost.len(),
        records.len(),
    ));
    ensure(!records.is_empty(), "there was no load")?;
    ensure(
        lost.is_empty(),
        format!("the first lost request: {:?}", lost.first()),
    )?;
    ensure(
        edit_bytes < EDIT_BYTES,
        format!("an edit sent {edit_bytes} bytes"),
    )
}

impl Stage {
    async fn start(bench: &Bench, bootstrap: Bootstrap) -> Result<Self, TestError> {
        let xds = free_address().await?;
        Ok(Self {
            envoy: Envoy::start(&bench.envoy, bootstrap, "edge-1", GROUP, xds).await?,
            listen: free_address().await?,
            xds,
            blue: Backend::start("blue").await?,
            green: Backend::start("green").await?,
            other: Backend::start("other").await?,
        })
    }

    fn serve(&self, store: &Path) -> Result<Plane, TestError> {
        let plane = large_gateway::start(self.listen, store)?;
        tokio::spawn(
            plane
                .serve(Incoming::bind(self.xds)?)
                .until(pending::<()>()),
        );
        Ok(plane)
    }

    fn fill(&self, model: &mut Tables) {
        model.insert(SERVICES, "blue", vec![self.blue.address()]);
        model.insert(SERVICES, "green", vec![self.green.address()]);
        model.insert(SERVICES, "other", vec![self.other.address()]);
        model.insert(SERVICES, "spare", vec![self.green.address()]);
        set_site(model, "team/shop", SHOP, "blue");
        set_site(model, "spare", "spare.example", "spare");
        for number in 2..HOSTS {
            let name = format!("site-{number}");
            set_site(model, &name, &format!("{name}.example"), "other");
        }
    }

    /// Returns the bytes that Envoy has received for the edit.
    async fn edit_one_route(&self, plane: &Plane) -> Result<u64, TestError> {
        let before = self.envoy.stat(RECEIVED_BYTES).await?;
        plane
            .edit(|model| set_site(model, "site-7", "site-7.example", "spare"))
            .await?;
        self.answers("site-7.example", "green").await?;
        Ok(self.envoy.stat(RECEIVED_BYTES).await? - before)
    }

    /// Only the shop uses its cluster, so each step adds one cluster and removes another.
    async fn move_and_roll_back(&self, plane: &Plane) -> Result<(), TestError> {
        plane
            .edit(|model| set_site(model, "team/shop", SHOP, "green"))
            .await?;
        self.answers(SHOP, "green").await?;
        eventually("the removal of the old cluster", TIMEOUT, || async {
            let clusters = self.envoy.resources().await?.active;
            ensure(!clusters.contains("blue"), "it is active")
        })
        .await?;

        let steering = plane.steering().ok_or("steering is off")?;
        let status = steering.status(GROUP).ok_or("the group has no snapshot")?;
        let previous = status.history.get(1).ok_or("there is no history")?;
        steering
            .rollback(GROUP, previous.id, Until::ModelChanges)
            .await?;
        self.answers(SHOP, "blue").await?;
        steering.release(GROUP).await?;
        self.answers(SHOP, "green").await
    }

    async fn claim_domain(&self, plane: &Plane) -> Result<(), TestError> {
        plane
            .edit(|model| set_site(model, "blog", SHOP, "other"))
            .await?;
        newcomer_fails(plane)
    }

    async fn restart(&self, store: &Path, model: Tables) -> Result<(), TestError> {
        let plane = self.serve(store)?;
        // Envoy meets the stored snapshot before the model arrives.
        eventually("the reconnect", TIMEOUT, || async {
            ensure(
                plane.xds().status().node("edge-1").is_some(),
                "there is no node",
            )
        })
        .await?;
        plane.publish(model).await?;
        newcomer_fails(&plane)?;

        let move_domain = |model: &mut Tables| {
            model.remove(SITES, "blog");
            model.remove(SITES, "team/shop");
            set_site(model, "successor", SHOP, "blue");
        };
        plane.edit(move_domain).await?;
        self.answers(SHOP, "blue").await
    }

    fn site(&self, domain: &str) -> Server {
        Server {
            address: self.listen,
            host: domain.to_owned(),
            tls: None,
        }
    }

    /// Waits until this backend answers the requests for a domain.
    async fn answers(&self, domain: &str, backend: &str) -> Result<(), TestError> {
        let expected = Answer::Response(200, backend.to_owned());
        eventually(&format!("{backend} for {domain}"), TIMEOUT, || async {
            let answer = request(&self.site(domain), "/").await.answer;
            ensure(answer == expected, format!("{answer:?}"))
        })
        .await?;
        Ok(())
    }
}

fn newcomer_fails(plane: &Plane) -> Result<(), TestError> {
    let status = plane.part_status(SITE, "blog");
    ensure(
        status.error.is_some(),
        format!("the second claim of the domain is {status}"),
    )
}

fn set_site(model: &mut Tables, name: &str, domain: &str, service: &str) {
    let site = Site {
        domain: domain.to_owned(),
        service: service.to_owned(),
    };
    model.insert(SITES, name, site);
}
