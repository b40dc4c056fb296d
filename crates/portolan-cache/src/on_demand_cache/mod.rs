//! Snapshots, combined with resources that are looked up on demand.
//!
//! `resolve_again` gives outdated names half of the concurrent lookups, and keeps the rest in a list without a deadline. In the queue
//! of new names, a large catalog would exceed the limits, and requests would fail. A running lookup is not cancelled but followed by
//! another, so that a source that keeps changing still gets results.

mod cache;
mod driver;
mod failures;
mod limits;
mod names;
mod queue;
mod reader;
mod resolution;
mod resolutions;
mod step;
mod store;
#[cfg(test)]
mod tests;
mod view;
mod writer;

pub use self::cache::OnDemandCache;
pub use self::driver::{Clock, Resolver};
pub use self::limits::OnDemandLimits;
pub use self::reader::OnDemandCacheReader;
pub use self::resolution::{Keep, RequestedName, Resolution};
pub use self::resolutions::Resolutions;
pub use self::step::{Step, Ticket};
pub use self::writer::OnDemandCacheWriter;
