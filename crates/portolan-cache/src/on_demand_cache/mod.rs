//! Snapshots, combined with resources that are looked up on demand.
//!
//! A `view` passes the subscriptions of a stream to the `store`, which locks the state machine in `names` and publishes its results.
//! The `driver` takes the steps of that state machine, and calls the user's resolver.

mod cache;
mod driver;
mod failures;
mod limits;
mod names;
mod queue;
mod reader;
mod resolution;
mod resolutions;
mod store;
#[cfg(test)]
mod tests;
mod view;
mod writer;

pub use self::cache::OnDemandCache;
pub use self::driver::{Clock, Resolver};
pub use self::limits::OnDemandLimits;
pub use self::reader::OnDemandCacheReader;
pub use self::resolution::{Keep, RequestedName, Resolution, Step, Ticket};
pub use self::resolutions::Resolutions;
pub use self::writer::OnDemandCacheWriter;
