//! Tests of the publish loop with an in-memory cache and paused time.

#![expect(clippy::unwrap_used, reason = "a panic fails the test")]

mod awaited;
mod bed;
mod causes;
mod consistency;
mod departed;
mod failures;
mod flushing;
mod gates;
mod groups;
mod hanging;
mod incremental;
mod memory_cache;
mod min_nodes;
mod named_groups;
mod new_groups;
mod notices;
mod publishing;
mod reports;
mod retries;
mod tenants;
mod threads;
mod timing;
mod waiting;
mod workers;
