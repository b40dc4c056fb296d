//! Random histories of changes, lookups, outages, reconnects and restarts. Three properties hold:
//!
//! - A client loses a name only after the resolver has denied it.
//! - At rest, each client has the resolver's newest answers.
//! - Repeated lookups use at most half of the slots.
//!
//! A lookup reads the catalog when it starts, and ends at a later action, so its answer can be outdated.

use std::time::Duration;

use portolan_cache::{Keep, RequestedName, Resolution};
use portolan_core::ResourceFailure;
use portolan_core::well_known::LISTENER;
use proptest::prelude::*;
use proptest::sample::select;

use super::catalog::{ALIASES, Catalog, NAMES};
use super::plane::{Plane, resolution};
use super::subscriber::{Kind, Subscriber};
use crate::record::{self, Behaviour};
use crate::seeded;

const CLIENTS: [Kind; 4] = [Kind::Delta, Kind::Delta, Kind::Claiming, Kind::Sotw];

#[derive(Clone, Copy, Debug)]
enum Action {
    Subscribe(usize, &'static str),
    Unsubscribe(usize, &'static str),
    Reconnect(usize),
    Restart,
    Write(&'static str, Notice),
    Delete(&'static str, Notice),
    MoveAlias(&'static str, &'static str),
    EndLookup(usize, End),
    /// All waiting lookups fail.
    Outage,
    /// Seconds pass, and no lookup ends.
    Wait(u64),
    Rest,
}

/// How the program reports a change to the cache.
#[derive(Clone, Copy, Debug)]
enum Notice {
    ResolveAll,
    ResolveName,
    Revise,
}

#[derive(Clone, Copy, Debug)]
enum End {
    Answer,
    ExpiringAnswer,
    Unavailable,
    Panic,
}

fn action() -> impl Strategy<Value = Action> {
    let client = || 0..CLIENTS.len();
    let name = || select(NAMES.to_vec());
    let requested = || select([NAMES, ALIASES].concat());
    let notice = || {
        select(vec![
            Notice::ResolveAll,
            Notice::ResolveName,
            Notice::Revise,
        ])
    };
    let end = select(vec![
        End::Answer,
        End::ExpiringAnswer,
        End::Unavailable,
        End::Panic,
    ]);
    prop_oneof![
        8 => (client(), requested()).prop_map(|(at, name)| Action::Subscribe(at, name)),
        6 => (client(), requested()).prop_map(|(at, name)| Action::Unsubscribe(at, name)),
        2 => client().prop_map(Action::Reconnect),
        4 => (name(), notice()).prop_map(|(name, notice)| Action::Write(name, notice)),
        1 => (name(), notice()).prop_map(|(name, notice)| Action::Delete(name, notice)),
        1 => (select(ALIASES.to_vec()), name()).prop_map(|(alias, to)| Action::MoveAlias(alias, to)),
        10 => (0..4_usize, end).prop_map(|(at, end)| Action::EndLookup(at, end)),
        2 => (1..12_u64).prop_map(Action::Wait),
        4 => select(vec![Action::Rest, Action::Outage, Action::Restart]),
    ]
}

struct World {
    catalog: Catalog,
    plane: Plane,
    clients: [Subscriber; 4],
}

impl World {
    fn new() -> Self {
        let plane = Plane::new();
        Self {
            catalog: Catalog::new(),
            clients: CLIENTS.map(|kind| Subscriber::new(kind, &plane)),
            plane,
        }
    }

    fn apply(&mut self, action: Action) {
        match action {
            Action::Subscribe(at, name) => self.clients[at].subscribe(name),
            Action::Unsubscribe(at, name) => self.clients[at].unsubscribe(name),
            Action::Reconnect(at) => self.clients[at].reconnect(&self.plane),
            Action::Restart => {
                self.plane = Plane::new();
                self.catalog.forget_outdated_denials();
                for client in &mut self.clients {
                    client.reconnect(&self.plane);
                }
            }
            Action::Write(name, notice) => {
                if self.catalog.write(name) {
                    self.resolve_again(&self.catalog.aliases_of(name));
                }
                self.notify(name, notice);
            }
            Action::Delete(name, notice) => {
                self.catalog.delete(name);
                self.notify(name, notice);
            }
            Action::MoveAlias(alias, to) => {
                let from = self.catalog.move_alias(alias, to);
                self.resolve_again(&[alias, from, to]);
            }
            Action::EndLookup(at, end) => self.end_lookup(at, end),
            Action::Outage => self.end_all_lookups(End::Unavailable),
            Action::Wait(seconds) => self.plane.now += Duration::from_secs(seconds),
            Action::Rest => self.rest(),
        }
        for client in &mut self.clients {
            client.drive(&self.catalog);
        }
        // The requests of a later client can change the results of an earlier one, and so can a deadline.
        self.plane.take_steps(|name| self.catalog.find(name));
        for client in &mut self.clients {
            client.drive(&self.catalog);
        }
    }

    fn notify(&mut self, name: &str, notice: Notice) {
        match notice {
            Notice::ResolveAll => self.plane.writer.resolve_again(),
            Notice::ResolveName => self.resolve_again(&[name]),
            Notice::Revise => {
                let requested = RequestedName::new((), LISTENER, name.into());
                let found = self.catalog.find(name);
                self.catalog.note_answer(&requested.name, found.as_ref());
                self.plane.writer.revise(&requested, resolution(found));
            }
        }
    }

    fn resolve_again(&self, names: &[&str]) {
        self.plane
            .writer
            .resolve_again_if(|requested| names.contains(&requested.name.as_str()));
    }

    fn end_lookup(&mut self, at: usize, end: End) {
        let plane = &mut self.plane;
        let ticket = plane.running.keys().cycle().nth(at).copied();
        let Some((ticket, lookup)) = ticket.and_then(|ticket| plane.running.remove_entry(&ticket))
        else {
            return;
        };
        let keep = match end {
            End::Panic => return plane.resolutions.fail(ticket, plane.now),
            End::Unavailable => {
                let failed = Resolution::failed(ResourceFailure::unavailable("down"));
                return plane.resolutions.answer(ticket, failed, plane.now);
            }
            End::Answer => Keep::WhileSubscribed,
            End::ExpiringAnswer => Keep::For(Duration::from_secs(30)),
        };
        self.catalog
            .note_answer(&lookup.name, lookup.found.as_ref());
        plane
            .resolutions
            .answer(ticket, resolution(lookup.found).keep(keep), plane.now);
    }

    fn end_all_lookups(&mut self, end: End) {
        for _ in 0..100 {
            if self.plane.running.is_empty() {
                return;
            }
            self.apply(Action::EndLookup(0, end));
        }
        panic!("lookups cause each other without an end");
    }

    /// The source works, and stays unchanged until each failed lookup has had its retry.
    fn rest(&mut self) {
        self.end_all_lookups(End::Answer);
        self.apply(Action::Wait(10));
        self.end_all_lookups(End::Answer);
        for client in &self.clients {
            client.check_at_rest(&self.catalog);
        }
        self.catalog.forget_outdated_denials();
    }
}

proptest! {
    #![proptest_config(seeded::config(1000))]

    #[test]
    fn clients_lose_only_denied_names_and_reach_the_newest_answers(actions in prop::collection::vec(action(), 0..100)) {
        let mut world = World::new();
        for action in actions {
            world.apply(action);
        }
        world.rest();
    }
}

/// Only one of some thousand random histories has this case.
#[test]
fn a_resource_that_lost_its_alias_is_removed_while_another_client_waits_for_its_name() {
    let mut world = World::new();
    for action in [
        Action::Subscribe(1, "b"),
        Action::Subscribe(0, "l"),
        Action::Rest,
        Action::MoveAlias("b", "k"),
        Action::EndLookup(0, End::Answer),
        Action::Reconnect(0),
        Action::Rest,
    ] {
        world.apply(action);
    }
}

#[test]
fn the_record_of_lookups_is_unchanged() {
    let histories = prop::collection::vec(action(), 0..100);
    record::compare("lookups", 100, &histories, |actions| {
        let mut world = World::new();
        for action in actions {
            world.apply(*action);
        }
        world.rest();
        let mut conversation = String::new();
        for (number, client) in world.clients.iter().enumerate() {
            conversation += &format!("== client {number}\n{}", client.pair.transcript());
        }
        Behaviour::without_probes(conversation)
    });
}
