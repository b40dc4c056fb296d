//! The types of YAML scalars without quotes. Envoy's rule is neither that of YAML 1.1 nor that of YAML 1.2.

use std::borrow::Cow;

use crate::tree::Value;

pub(super) fn is_null(text: &str) -> bool {
    is_blank(text) || matches!(text, "null" | "Null" | "NULL")
}

pub(super) fn is_blank(text: &str) -> bool {
    matches!(text, "" | "~")
}

/// A boolean, an integer of 32 bits, or else text. A larger integer is the text of its decimal form.
pub(super) fn resolve(text: Cow<'_, str>) -> Value<'_> {
    match &*text {
        "y" | "Y" | "yes" | "Yes" | "YES" | "true" | "True" | "TRUE" | "on" | "On" | "ON" => {
            Value::Bool(true)
        }
        "n" | "N" | "no" | "No" | "NO" | "false" | "False" | "FALSE" | "off" | "Off" | "OFF" => {
            Value::Bool(false)
        }
        other => match integer(other) {
            Some(number) => match i32::try_from(number) {
                Ok(small) => Value::Int(small),
                Err(_) => Value::Text(number.to_string().into()),
            },
            None => Value::Text(text),
        },
    }
}

/// An integer as C++ streams read it: `0x` means hexadecimal, and a leading zero means octal.
fn integer(text: &str) -> Option<i64> {
    let text = text.trim_ascii_end();
    let digits = text.trim_prefix(['-', '+']);
    let (radix, digits) = match digits.as_bytes() {
        [b'0', b'x' | b'X', ..] => (16, &digits[2..]),
        [b'0', ..] => (8, digits),
        [b'1'..=b'9', ..] => (10, digits),
        _ => return None,
    };
    // `from_str_radix` would accept a second sign.
    if digits.starts_with('+') {
        return None;
    }
    let magnitude = i128::from(u64::from_str_radix(digits, radix).ok()?);
    let sign = if text.starts_with('-') { -1 } else { 1 };
    i64::try_from(sign * magnitude).ok()
}
