//! Prints errors, and reads the JSON of explanations and plans for the terminal.

use std::process::ExitCode;

use serde_json::Value;

use crate::print::complain;
use crate::terminal::escape;

/// The exit code if the input is invalid.
pub(super) const INVALID: u8 = 2;

/// The text is escaped already.
pub(super) fn fail(error: &str) -> ExitCode {
    complain(format_args!("error: {error}"));
    ExitCode::from(INVALID)
}

pub(super) fn list<'v>(value: &'v Value, field: &str) -> &'v [Value] {
    value[field].as_array().map_or(&[], Vec::as_slice)
}

/// A text that is safe for a terminal.
pub(super) fn text(value: &Value) -> String {
    escape(value.as_str().unwrap_or_default())
}

/// 0 if the field is absent.
pub(super) fn count(value: &Value, field: &str) -> usize {
    let number = value[field].as_u64().unwrap_or_default();
    number.try_into().unwrap_or_default()
}
