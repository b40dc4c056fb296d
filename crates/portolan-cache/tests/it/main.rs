//! Tests of the caches through their public API.

mod faults;
mod publishing_cost;
