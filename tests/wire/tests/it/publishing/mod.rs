//! The publish loop, the snapshot cache and sessions together, with virtual time. One test uses the wire.

mod bed;
mod consistency;
mod extents;
mod last_good;
mod reclaim;
mod steering;
mod waiting;
mod wire;
