//! One true verdict for each edit: on one replica in `parts`, and across replicas in `fleet`.

#![expect(clippy::unwrap_used, reason = "a test that cannot go on has failed")]

mod bed;
mod fleet;
#[cfg(feature = "replicas")]
mod json;
mod parts;
