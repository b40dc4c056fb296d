//! Histories of replicas that share their decisions, and each read their own copy of the source. The copies lag, skip versions and
//! get stuck. The replicas restart with and without their disks, lose the shared store, and can have no nodes.
//!
//! Three properties must hold:
//!
//! - No running node steps back, except for the reasons in `judge`.
//! - A command that has succeeded has acted on all nodes, with the target that the history of the fleet implies (`operator`).
//! - When the copies agree again, all nodes get the source, or the status shows a hold that a release ends.

mod judge;
mod operator;
mod world;

use self::world::World;

/// The copies agree at the end of each round.
const ROUNDS: usize = 2;
const ACTIONS: usize = 20;

#[test]
fn replicas_with_their_own_copies_of_the_source_have_one_history() {
    super::check(16, async |seed| {
        let mut world = World::start(seed).await;
        for _ in 0..ROUNDS {
            for _ in 0..ACTIONS {
                world.act().await;
            }
            world.converge().await;
        }
        world.judge.faults
    });
}
