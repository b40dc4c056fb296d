//! Faults of other control planes whose tests need several crates. `docs/internals/known-faults.md` lists all faults.

mod disconnects;
mod groups;
mod observing;
mod plane;
mod publishing;
mod stalling;
mod tenants;
