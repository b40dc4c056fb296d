//! Random histories of two or three replicas in virtual time: changes, NACKs, commands, restarts, and stores that fail, hang or
//! lose their data. `PORTOLAN_SEEDS=FIRST..END` chooses the histories; each test has its default.

mod copies;
mod deploys;
mod groups;
mod judge;
mod killed_commands;
mod kills;
mod replacements;
mod restarts;
mod standbys;
mod world;

use std::collections::BTreeMap;

use self::deploys::Deploys;
use self::groups::Fleet;
use self::restarts::Restarts;
use self::standbys::Standbys;
use self::world::World;

const ACTIONS: usize = 24;

#[test]
fn steering_invents_nothing_converges_shows_its_holds_and_obeys_operators() {
    check(24, history);
}

#[test]
fn running_nodes_keep_their_resources_if_new_nodes_connect_first_after_a_restart_without_a_store() {
    check(12, async |seed| {
        let mut world = World::start(seed).await;
        for _ in 0..3 {
            world.act().await;
            world.act().await;
            world.restart_without_store().await;
        }
        world.finish().await;
        world.judge.faults
    });
}

#[test]
fn a_restart_takes_no_resource_from_a_running_node_and_gives_it_no_untested_change() {
    check(32, async |seed| {
        let mut world = Restarts::start(seed).await;
        for _ in 0..ACTIONS {
            world.act().await;
        }
        world.finish().await
    });
}

#[test]
fn no_node_steps_back_after_a_failover_or_a_restart_with_a_store_of_any_age() {
    check(8, async |seed| {
        let mut replicas = Standbys::start(seed).await;
        for _ in 0..ACTIONS {
            replicas.act().await;
        }
        replicas.finish().await;
        replicas.judge.faults
    });
}

#[test]
fn only_canaries_get_an_untested_change_if_changes_arrive_with_restarts_and_failovers() {
    check(8, async |seed| {
        let mut world = Deploys::start(seed).await;
        for _ in 0..ACTIONS {
            world.act().await;
        }
        world.finish().await
    });
}

#[test]
fn many_groups_share_verdicts_and_rollbacks_with_the_same_properties() {
    check(4, async |seed| {
        let mut fleet = Fleet::start(seed).await;
        for _ in 0..ACTIONS {
            fleet.act().await;
        }
        fleet.finish().await;
        fleet.judge.faults
    });
}

fn check(histories: u32, history: impl AsyncFn(u64) -> BTreeMap<&'static str, String>) {
    let default = format!("0..{}", portolan_cases::count(histories));
    let seeds = std::env::var("PORTOLAN_SEEDS").unwrap_or(default);
    let (first, end) = seeds.split_once("..").expect("a range of seeds");
    let mut found = BTreeMap::<_, Vec<_>>::new();
    for seed in first.parse().unwrap()..end.parse().unwrap() {
        let mut runtime = tokio::runtime::Builder::new_current_thread();
        let runtime = runtime.enable_time().start_paused(true).build().unwrap();
        for (fault, history) in runtime.block_on(history(seed)) {
            found.entry(fault).or_default().push((seed, history));
        }
    }
    for (fault, histories) in &found {
        let seeds: Vec<_> = histories.iter().map(|(seed, _)| seed).collect();
        println!("FAULT {fault}: seeds {seeds:?}\n{}\n", histories[0].1);
    }
    assert!(found.is_empty(), "{:#?}", found.keys());
}

/// Returns the faults, each with the history up to its first occurrence.
async fn history(seed: u64) -> BTreeMap<&'static str, String> {
    let mut world = World::start(seed).await;
    for _ in 0..ACTIONS {
        world.act().await;
    }
    world.finish().await;
    world.judge.faults
}
