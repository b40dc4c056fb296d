//! The gates that run only nightly.

pub(crate) mod adapters;
pub(crate) mod attack;
pub(crate) mod clients;
pub(crate) mod codegen;
pub(crate) mod docs;
pub(crate) mod features;
pub(crate) mod growth;
pub(crate) mod install;
pub(crate) mod minimal;
pub(crate) mod other_dependencies;
pub(crate) mod page;
pub(crate) mod status;
pub(crate) mod validate_diff;
pub(crate) mod verdicts;
