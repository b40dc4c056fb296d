//! `portolan explain` and `portolan plan`: what Envoy does with requests.
//!
//! Both print from the JSON of `portolan-explain`, so files and a running control plane give the same text.

mod expect;
mod plan;
mod request;
mod source;

use std::process::ExitCode;

use serde_json::Value;

pub(crate) use self::expect::{ExpectationFile, ExpectationFileGate};
pub(crate) use self::plan::{PlanArgs, describe_requests, plan};
pub(crate) use self::request::{RequestArgs, request};
use crate::print::complain;
use crate::terminal::escape;

/// The exit code if the input is invalid.
const INVALID: u8 = 2;

/// The text is escaped already.
fn fail(error: &str) -> ExitCode {
    complain(format_args!("error: {error}"));
    ExitCode::from(INVALID)
}

fn list<'v>(value: &'v Value, field: &str) -> &'v [Value] {
    value[field].as_array().map_or(&[], Vec::as_slice)
}

/// A text that is safe for a terminal.
fn text(value: &Value) -> String {
    escape(value.as_str().unwrap_or_default())
}
