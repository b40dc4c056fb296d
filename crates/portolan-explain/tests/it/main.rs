//! The results that need no Envoy. `tests/real/src/bin/explain` compares the rules with a real one.

#![expect(
    clippy::unwrap_used,
    reason = "tests and their fixtures fail by panicking"
)]

mod compare;
mod connections;
mod edits;
mod evaluate;
mod every_field;
mod expectations;
mod fixtures;
mod growth;
mod guards;
mod harmless;
mod inputs;
mod meshes;
mod pieces;
mod quiet;
mod requests;
mod shadowed;
mod silence;
mod unmodelled;
mod unusual;
mod vhds;
