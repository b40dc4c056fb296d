//! The stores: their interfaces and implementations, and the layout of the records.

mod archives;
mod checksum;
#[cfg(feature = "disk")]
mod disk;
mod interface;
mod memory;
mod records;

pub(crate) use self::archives::{ArchiveStore, Receipt, Removal, Save};
#[cfg(feature = "disk")]
pub use self::disk::DiskStore;
pub use self::interface::{DecisionStore, StoreError, StoreFuture};
pub use self::memory::MemoryStore;
pub(crate) use self::records::{Found, Need, Record, Records, Upload};
