//! The protocol in the simulation, with virtual time.

mod clients;
mod faults;
mod habits;
mod identifiers;
mod lookups;
mod model;
mod nacks;
mod protobuf;
mod reconnects;
mod record;
mod replay;
mod resends;
mod responses;
mod seeded;
mod settlements;
mod source;
mod subscriptions;
mod transitions;
