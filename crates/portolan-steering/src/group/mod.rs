//! The state of a node group on one replica. It has no I/O: the [driver](crate::driver) connects it with the stores, the cache
//! and the streams.

mod answer;
mod arrivals;
mod canaries;
mod claims;
mod corrections;
mod following;
mod holds;
mod isolation;
mod kept;
mod left_out;
mod membership;
mod offers;
mod parking;
mod placement;
mod probing;
mod recognition;
mod second_try;
mod sharing;
mod staging;
mod state;
mod status;
mod stream;
mod streams;
mod subscriptions;
mod times;
mod variants;
mod waking;
mod withheld;

pub use self::placement::{PlacedNode, Placement, PlannedStep, Reception};
pub(crate) use self::sharing::Standing;
pub(crate) use self::state::Group;
pub(crate) use self::stream::Stream;
