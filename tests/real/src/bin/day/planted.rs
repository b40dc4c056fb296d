//! Tests the judge: a fault of each property is planted between it and the control plane, and must fail the day.

use std::sync::PoisonError;

use fastrand::Rng;
use portolan_tests::{TestError, ensure, free_address};
use serde_json::{Value, json};

use crate::Args;
use crate::findings::Kind;
use crate::gateway::Setting;
use crate::tenant::Mistake;
use crate::world::{Edit, World};

/// A false statement in place of the control plane's.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Lie {
    /// Each host is ACKed by all nodes, and the fleet has no problem.
    AllIsWell,
    /// Each host is NACKed by all nodes.
    AllIsNacked,
    /// A command reports success, and does nothing.
    Command,
}

pub(crate) async fn run(args: Args) -> Result<(), TestError> {
    // A slow machine only adds findings, so the stated limits are safe here.
    let world = World::start(
        &Args {
            slack: 1,
            ..args.clone()
        },
        Setting::Defaults,
    )
    .await?;
    let (_traffic, mut random) = (world.start_traffic(), Rng::with_seed(args.seed));
    world.settle().await;

    // A document goes astray in each of four ways.
    let mut ids = [0; 4];
    for id in &mut ids {
        *id = world.free_tenant(&mut random, false).await?;
    }
    let [misrouted, unblocked, unreachable, frozen] = ids;
    let foreign = world.unlisted_pod(frozen).await?;
    let closed = free_address().await?;
    let set = |pointer: &'static str, value: Value| {
        move |mut document: Option<Value>| {
            *document.as_mut()?.pointer_mut(pointer)? = value;
            Some(document)
        }
    };
    let endpoints = "/backends/web0/endpoints";
    world
        .edit_with(misrouted, Edit::Toggle, set(endpoints, json!([foreign])))
        .await?;
    world
        .edit_with(
            unblocked,
            Edit::Toggle,
            set("/hosts/www/rules/0/path/prefix", json!("/other")),
        )
        .await?;
    world
        .edit_with(unreachable, Edit::Toggle, set(endpoints, json!([closed])))
        .await?;
    world.edit_with(frozen, Edit::Toggle, |_| None).await?;
    for (id, kind) in [
        (misrouted, Kind::Invented),
        (unblocked, Kind::Invented),
        (unreachable, Kind::Lost),
    ] {
        world.probe_until_found(id, kind).await?;
    }
    world.settle().await;
    world.found(Kind::Late, Some(frozen))?;

    world.plant(Some(Lie::AllIsWell));
    let silent = world.free_tenant(&mut random, false).await?;
    world
        .edit_with(silent, Edit::Make(Mistake::InvalidRegex), |_| None)
        .await?;
    world.audit(&[frozen, silent]).await?;
    world.found(Kind::FalseAck, Some(frozen))?;
    world.found(Kind::FalseFleet, Some(frozen))?;
    world.found(Kind::Unreported, Some(silent))?;

    world.plant(Some(Lie::AllIsNacked));
    let healthy = world.free_tenant(&mut random, false).await?;
    world.audit(&[healthy]).await?;
    world.found(Kind::MissingAck, Some(healthy))?;
    world.found(Kind::Blamed, Some(healthy))?;

    world.plant(None);
    world.edit(silent, Edit::Repair).await?;
    for id in [misrouted, unreachable, frozen] {
        world.edit(id, Edit::Toggle).await?;
    }
    world.plant(Some(Lie::Command));
    let (moved, _) = world.roll_back(&mut random).await?;
    world.found(Kind::FalseCommand, Some(moved))?;

    // The nodes still have the wrong rule of the tenant `unblocked`.
    world.compare_with_fresh(std::time::Duration::ZERO).await?;
    world.found(Kind::Diverged, None)
}

impl World {
    fn plant(&self, lie: Option<Lie>) {
        *self.lie.lock().unwrap_or_else(PoisonError::into_inner) = lie;
    }

    pub(crate) fn lies(&self, lie: Lie) -> bool {
        *self.lie.lock().unwrap_or_else(PoisonError::into_inner) == Some(lie)
    }

    pub(crate) fn falsify(&self, fleet: &mut Value, statuses: &mut [(usize, Value)]) {
        let (acked, nacked) = match (self.lies(Lie::AllIsWell), self.lies(Lie::AllIsNacked)) {
            (true, _) => (4, 0),
            (_, true) => (0, 4),
            _ => return,
        };
        *fleet =
            json!({"nodes": (["0", "1", "2", "3"].map(|id| json!({"id": id, "state": "latest"})))});
        for (_, status) in statuses {
            *status = json!({"hosts": {"www": {"acked": acked, "nacked": nacked}}});
        }
    }

    async fn probe_until_found(&self, id: usize, kind: Kind) -> Result<(), TestError> {
        let found = async || {
            self.probe(0, id, crate::ledger::Probe::Root).await;
            self.probe(0, id, crate::ledger::Probe::Guarded).await;
            self.found(kind, Some(id))
        };
        Ok(
            portolan_tests::eventually("a planted fault", std::time::Duration::from_mins(1), found)
                .await?,
        )
    }

    fn found(&self, kind: Kind, id: Option<usize>) -> Result<(), TestError> {
        let ledger = self.ledger();
        let tenant = id.map_or("", |id| &ledger.tenants[id].name);
        ensure(
            ledger.findings.fails(kind, tenant),
            format!("the planted fault {kind:?} does not fail the day"),
        )
    }
}
