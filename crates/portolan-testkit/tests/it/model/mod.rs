//! Random clients, publications and connections, with models of the resources and responses that a client should get.
//!
//! After any sequence of events, the client has all existing resources of its subscriptions, every request that needs a
//! response got one, each response had a reason, and the exchange ends.

mod checker;
mod client;
mod content;
mod message;
mod ops;
mod store;
mod stream;
mod subscription;
mod world;

use std::sync::atomic::{AtomicUsize, Ordering};

use portolan_engine::Variant;
use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::select;
use proptest::test_runner::TestRunner;

use self::ops::{Op, op};
use self::world::{Shape, World};
use crate::record::{self, Behaviour};

/// Few names, so that each of them is in many events.
const FEW: usize = 5;

/// Enough names for sets of several chunks, and for subscriptions and known versions that are stored as differences
/// from sets.
const MANY: usize = 150;

fn run(shape: Shape, ops: &[Op]) -> Result<World, TestCaseError> {
    let mut world = World::new(shape);
    let mut outcome = ops.iter().try_for_each(|op| world.apply(op));
    if outcome.is_ok() {
        outcome = world.finish();
    }
    outcome
        .map_err(|why| TestCaseError::fail(format!("{why}\n{shape:?}\n{}", world.transcript())))?;
    Ok(world)
}

fn histories(
    variant: Variant,
    size: usize,
    steps: usize,
) -> impl Strategy<Value = (Shape, Vec<Op>)> {
    let shape = (
        any::<bool>(),
        any::<bool>(),
        select(vec![2, 64]),
        prop::bool::weighted(0.25),
    );
    let shape = shape.prop_map(move |(aggregated, cached, max_unacked, split)| Shape {
        variant,
        size,
        aggregated,
        cached,
        max_unacked,
        split,
    });
    (shape, vec(op(size), 1..steps))
}

fn check(variant: Variant, size: usize, cases: u32, steps: usize) {
    let taken = AtomicUsize::new(0);
    let mut runner = TestRunner::new(crate::seeded::config(cases));
    let outcome = runner.run(&histories(variant, size, steps), |(shape, ops)| {
        taken.fetch_add(ops.len(), Ordering::Relaxed);
        run(shape, &ops)?;
        Ok(())
    });
    println!("{} steps", taken.into_inner());
    if let Err(failure) = outcome {
        panic!("{failure}");
    }
}

#[test]
fn a_sotw_client_gets_its_subscribed_resources() {
    check(Variant::Sotw, FEW, 300, 60);
}

#[test]
fn a_delta_client_gets_its_subscribed_resources() {
    check(Variant::Delta, FEW, 300, 60);
}

#[test]
fn a_sotw_client_gets_its_subscribed_resources_of_large_sets() {
    check(Variant::Sotw, MANY, 16, 30);
}

#[test]
fn a_delta_client_gets_its_subscribed_resources_of_large_sets() {
    check(Variant::Delta, MANY, 16, 30);
}

#[test]
fn the_record_of_subscriptions_is_unchanged() {
    let all = prop_oneof![
        30 => histories(Variant::Sotw, FEW, 60),
        30 => histories(Variant::Delta, FEW, 60),
        1 => histories(Variant::Sotw, MANY, 30),
        1 => histories(Variant::Delta, MANY, 30),
    ];
    record::compare("subscriptions", 160, &all, |(shape, ops)| {
        let world = run(*shape, ops).unwrap_or_else(|failure| panic!("{failure}"));
        Behaviour::without_probes(world.transcript())
    });
}
