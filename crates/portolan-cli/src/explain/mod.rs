//! `portolan explain` and `portolan plan`: what Envoy does with requests.
//!
//! Both print from the JSON of `portolan-explain`, so files and a running control plane give the same text.

mod assumptions;
mod comparison;
mod expect;
mod map_keys;
mod missing;
mod new_findings;
mod output;
mod plan;
mod plan_text;
mod request;
mod source;
mod unfollowed;
mod values;

pub(crate) use self::assumptions::{Assumptions, HarmlessFilters};
pub(crate) use self::expect::{ExpectationFile, ExpectationFileGate};
pub(crate) use self::plan::{PlanArgs, plan};
pub(crate) use self::plan_text::describe_requests;
pub(crate) use self::request::{RequestArgs, request};
