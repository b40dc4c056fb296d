//! `sidecar-server` with an allocator that counts. It is a program of its own, because the counters cost CPU time.

use std::alloc::System;

use portolan_load::{Error, mesh_server};
use stats_alloc::StatsAlloc;

#[global_allocator]
static ALLOCATOR: StatsAlloc<System> = StatsAlloc::system();

fn main() -> Result<(), Error> {
    mesh_server::run(Some(count_allocations))
}

fn count_allocations() -> usize {
    let stats = ALLOCATOR.stats();
    stats.allocations + stats.reallocations
}
