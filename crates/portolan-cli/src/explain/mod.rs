//! `portolan explain` and `portolan plan`: what Envoy does with requests.
//!
//! Both print from the JSON of `portolan-explain`, so files and a running control plane give the same text.

mod assumptions;
mod expect;
mod output;
mod plan;
mod request;
mod source;

pub(crate) use self::assumptions::{Assumptions, HarmlessFilters};
pub(crate) use self::expect::{ExpectationFile, ExpectationFileGate};
pub(crate) use self::plan::{PlanArgs, describe_requests, plan};
pub(crate) use self::request::{RequestArgs, request};
