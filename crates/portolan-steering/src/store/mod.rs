//! The stores: their interfaces and implementations, and the layout of the records.

mod archive_store;
mod checksum;
mod deadline;
mod decision_store;
#[cfg(feature = "disk")]
mod disk;
mod memory;
#[cfg(feature = "disk")]
mod moving;
mod records;
#[cfg(test)]
mod tests;

pub(crate) use self::archive_store::{ArchiveStore, Cause, OtherProcess, Receipt, Removal, Save};
pub use self::decision_store::{DecisionStore, StoreError, StoreFuture};
#[cfg(feature = "disk")]
pub use self::disk::DiskStore;
pub use self::memory::MemoryStore;
pub(crate) use self::records::{Found, Need, Record, Records, Upload};
