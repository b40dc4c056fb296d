//! The numbers and flags in JSON strings, as Envoy reads them. Files and `TypedStruct`s share these rules.

/// Doubles represent all integers up to this one.
const MAX_EXACT: f64 = 9_007_199_254_740_992.0;

/// An integer such as `1024`, `1e3` or `0x400`. White space around it is invalid.
#[must_use]
pub fn integer(text: &str) -> Option<i128> {
    if let Ok(number) = text.parse() {
        return Some(number);
    }
    match text.parse::<f64>() {
        Ok(number) if number.fract() == 0.0 && number.abs() <= MAX_EXACT => Some(number as i128),
        Ok(_) => None,
        Err(_) => hexadecimal(text),
    }
}

/// A number such as `0.5` or `0x10`. Unlike an integer, it can have white space around it.
#[must_use]
pub fn real(text: &str) -> Option<f64> {
    let text = text.trim_ascii();
    match text.parse() {
        Ok(number) => Some(number),
        Err(_) => Some(hexadecimal(text)? as f64),
    }
}

/// A flag such as `true`, `No` or `1`.
#[must_use]
pub fn boolean(text: &str) -> Option<bool> {
    let is_one_of = |words: [&str; 5]| words.iter().any(|word| word.eq_ignore_ascii_case(text));
    if is_one_of(["true", "t", "yes", "y", "1"]) {
        Some(true)
    } else if is_one_of(["false", "f", "no", "n", "0"]) {
        Some(false)
    } else {
        None
    }
}

fn hexadecimal(text: &str) -> Option<i128> {
    let unsigned = text.trim_prefix(['-', '+']);
    let digits = unsigned.strip_prefix('0')?.strip_prefix(['x', 'X'])?;
    if digits.starts_with('+') {
        return None;
    }
    let magnitude = i128::from(u64::from_str_radix(digits, 16).ok()?);
    if text.starts_with('-') {
        Some(-magnitude)
    } else {
        Some(magnitude)
    }
}
