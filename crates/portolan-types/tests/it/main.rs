//! Tests of the public API.

mod any;
mod generated;
