use std::collections::BTreeMap;
use std::time::Duration;

use portolan_tests::TestError;
use tokio::time::interval;

use crate::cluster::{ClusterSpec, Waits};
use crate::lab::{Lab, TABLE};

/// One path for each tenant. Their number is no multiple of three, so each tenant gets each kind of change once.
pub(super) const PATHS: &[&str] = &["/0", "/1", "/2", "/3", "/4", "/5", "/6", "/7", "/8", "/9"];

/// Each second, the next tenant moves to a new cluster, edits its host, or replaces its pod.
pub(super) async fn busy_gateway(lab: &mut Lab) -> Result<(), TestError> {
    let table = lab.world.tables.get_mut(TABLE).ok_or("no routes")?;
    table.has_host_per_route = true;
    lab.begin().await?;

    let changes = 3 * PATHS.len();
    // The new clusters without endpoints, and the second in which each one gets them.
    let mut starting = BTreeMap::<String, usize>::new();
    let mut seconds = interval(Duration::from_secs(1));
    let mut second = 0;
    while second < changes || !starting.is_empty() {
        seconds.tick().await;
        for (name, _) in starting.extract_if(.., |_, ready_at| *ready_at == second) {
            let cluster = ClusterSpec::new(lab.two.address());
            lab.world.clusters.insert(name, cluster);
        }
        let tenant = second % PATHS.len();
        if second < changes {
            match second % 3 {
                0 => {
                    // From 3 to 8 s, so the move ends before the tenant's next change.
                    let start_time = 3 + second / 3 % 6;
                    starting.insert(move_to_empty_cluster(lab, tenant)?, second + start_time);
                }
                1 => edit_host(lab, tenant)?,
                _ => replace_pod(lab, tenant)?,
            }
        }
        lab.publish().await?;
        second += 1;
    }
    Ok(())
}

/// Also deletes the old cluster. Returns the name of the new one.
fn move_to_empty_cluster(lab: &mut Lab, tenant: usize) -> Result<String, TestError> {
    let name = format!("b-{tenant}");
    let table = lab.world.tables.get_mut(TABLE).ok_or("no routes")?;
    let old = std::mem::replace(&mut table.routes[tenant].1, name.clone());
    lab.world.clusters.remove(&old);
    let cluster = ClusterSpec::waiting_for(lab.two.address(), Waits::EmptyEndpoints);
    lab.world.clusters.insert(name.clone(), cluster);
    Ok(name)
}

fn edit_host(lab: &mut Lab, tenant: usize) -> Result<(), TestError> {
    let table = lab.world.tables.get_mut(TABLE).ok_or("no routes")?;
    table.edited.insert(PATHS[tenant].to_owned());
    Ok(())
}

fn replace_pod(lab: &mut Lab, tenant: usize) -> Result<(), TestError> {
    let table = lab.world.tables.get(TABLE).ok_or("no routes")?;
    let name = &table.routes[tenant].1;
    let cluster = lab.world.clusters.get_mut(name).ok_or("no cluster")?;
    cluster.upstream = if cluster.upstream == lab.one.address() {
        lab.two.address()
    } else {
        lab.one.address()
    };
    Ok(())
}
