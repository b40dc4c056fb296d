//! The store in an SQLite file.

mod check;
mod contents;
mod database;
mod downgrade;
mod files;
mod log;
mod repair;
mod salvage;
mod schema;
mod store;
mod waited;
mod writer;

pub use self::store::DiskStore;
