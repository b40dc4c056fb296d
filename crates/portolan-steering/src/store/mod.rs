//! The stores: the interface for decisions, its implementations, and the layout of the records.

#[cfg(feature = "disk")]
mod disk;
mod interface;
mod memory;
mod records;

#[cfg(feature = "disk")]
pub use self::disk::DiskStore;
pub use self::interface::{DecisionStore, StoreFuture};
pub use self::memory::MemoryStore;
pub(crate) use self::records::{Record, Records};
