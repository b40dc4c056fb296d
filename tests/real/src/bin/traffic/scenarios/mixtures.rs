//! Changes in which a delay of a single resource would combine the old configuration with the new one.

use std::time::Duration;

use portolan_tests::{TestError, free_address};
use tokio::time::sleep;

use crate::cluster::{ClusterSpec, Waits};
use crate::lab::{INGRESS, Lab, TABLE, first};

const LATE: Duration = Duration::from_millis(500);

/// The path has no route before the change, and a filter denies it afterwards.
pub(super) async fn filter_added(lab: &mut Lab) -> Result<(), TestError> {
    let opened = std::mem::take(lab.world.tables.get_mut(TABLE).ok_or("no routes")?);
    lab.mix = lab.mix.new_connections();
    lab.begin().await?;
    let nowhere = free_address().await?;
    lab.world.tables.insert(TABLE.to_owned(), opened);
    lab.world
        .listeners
        .get_mut(INGRESS)
        .ok_or("no listener")?
        .guard = Some("auth".to_owned());
    for waits in [Waits::Forever, Waits::Endpoints] {
        lab.world
            .clusters
            .insert("auth".to_owned(), ClusterSpec::waiting_for(nowhere, waits));
        lab.publish().await?;
        sleep(LATE).await;
    }
    Ok(())
}

/// The cluster of `/` becomes that of `/api` on another upstream. The upstream of `/` gets a new cluster that warms slowly.
pub(super) async fn name_reused(lab: &mut Lab) -> Result<(), TestError> {
    lab.begin().await?;
    let check = Waits::Health(format!("/healthy?late_head={}", LATE.as_millis()));
    lab.replace("b", ClusterSpec::waiting_for(lab.one.address(), check));
    lab.world
        .clusters
        .insert(first("/"), ClusterSpec::new(lab.two.address()));
    let table = lab.world.tables.get_mut(TABLE).ok_or("no routes")?;
    table.routes.insert(0, ("/api".to_owned(), first("/")));
    lab.publish().await
}
