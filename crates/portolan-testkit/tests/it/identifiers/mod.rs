//! Random clients that subscribe by name, alias, glob and wildcard, compared with a model of what they should have.
//!
//! A client must have exactly the published resources that its identifiers match, whatever it unsubscribed from, lost
//! and requested again before.

mod universe;
mod world;

use portolan_core::TypeUrl;
use portolan_core::well_known::{CLUSTER, ROUTE, VIRTUAL_HOST};
use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::select;

use self::universe::{COUNT, Content, Identifier, identifier};
use self::world::{Source, World};

/// A random operation.
#[derive(Clone, Debug)]
pub(crate) enum Op {
    /// Adds, changes or removes these resources.
    Publish(Vec<(usize, Option<Content>)>),
    Ask {
        subscribe: Vec<Identifier>,
        unsubscribe: Vec<Identifier>,
    },
    /// Delivers all messages in flight.
    Drive,
    Advance(u64),
    /// Whether the client reads responses from now on.
    Reading(bool),
    /// Whether the connection has room for responses from now on. Without room, the server handles requests and
    /// publications before it sends any response.
    Room(bool),
    /// Whether the client sends ACKs from now on.
    Acks(bool),
    /// Reconnects the client, with the versions of its resources or without.
    Reconnect {
        with_versions: bool,
    },
    /// Waits until all messages are exchanged, and checks the client.
    Rest,
}

fn op() -> impl Strategy<Value = Op> {
    let content = (0..3_u8, vec(any::<bool>(), 3), prop::bool::weighted(0.3));
    let content = content.prop_map(|(revision, aliases, on_demand)| Content {
        revision,
        aliases: std::array::from_fn(|at| aliases[at]),
        on_demand,
    });
    let edit = (0..COUNT, prop::option::weighted(0.7, content));
    let some = || vec(identifier(), 0..4);
    prop_oneof![
        6 => vec(edit, 0..4).prop_map(Op::Publish),
        6 => (some(), some()).prop_map(|(subscribe, unsubscribe)| Op::Ask { subscribe, unsubscribe }),
        6 => Just(Op::Drive),
        1 => select(vec![1, 1_000, 6_000]).prop_map(Op::Advance),
        1 => any::<bool>().prop_map(Op::Reading),
        3 => any::<bool>().prop_map(Op::Room),
        2 => any::<bool>().prop_map(Op::Acks),
        1 => any::<bool>().prop_map(|with_versions| Op::Reconnect { with_versions }),
        4 => Just(Op::Rest),
    ]
}

fn shape() -> impl Strategy<Value = (TypeUrl, Source, bool)> {
    let sources = vec![Source::TestSource, Source::Linear];
    (
        select(vec![CLUSTER, ROUTE, VIRTUAL_HOST]),
        select(sources),
        any::<bool>(),
    )
}

proptest! {
    #![proptest_config(crate::seeded::config(150))]

    #[test]
    fn a_client_ends_with_the_resources_that_its_identifiers_match(
        (type_url, source, cut) in shape(),
        ops in vec(op(), 1..60),
    ) {
        let mut world = World::new(type_url, source, cut);
        for op in ops.iter().chain([&Op::Rest]) {
            let outcome = world.apply(op);
            prop_assert!(outcome.is_ok(), "{}\n{}", outcome.unwrap_err(), world.transcript());
        }
    }
}
