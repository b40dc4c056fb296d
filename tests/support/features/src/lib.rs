//! Lets the quickstart and a plain `cargo test` share one build of the libraries. Only the manifest of this package matters.
//!
//! Cargo compiles a crate again if a command selects other features of it, or of any crate below it. The quickstart therefore depends on
//! this package, which enables the further features of `cargo test`. The gate `layers` names each one that is missing.
