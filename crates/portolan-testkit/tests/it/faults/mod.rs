//! Faults of other control planes. Each has a test that begins with its number.
//!
//! `docs/internals/known-faults.md` lists all faults, including those that are tested elsewhere. Sessions read from a snapshot
//! cache, as in a server.

mod ads;
mod api;
mod bed;
mod cache;
mod clients;
mod delta;
mod linear;
mod mux;
mod sotw;
mod ttl;
