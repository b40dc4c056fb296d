//! Checks values against the requirements in the plan. Violations report only the length of a string, which may be a
//! secret.

use std::fmt::{self, Display};

use super::Rule;
use super::plan::{Bound, Enum, Form, Integer, Octets, Range, Text};

/// Receives each violated rule and the requirement.
pub(super) type OnViolation<'a> = &'a mut dyn FnMut(Rule, fmt::Arguments<'_>);

impl Text {
    pub(super) fn check(&self, text: &str, report: OnViolation<'_>) {
        if self.or_empty && text.is_empty() {
            return;
        }
        // A character has one to four bytes, so the byte length usually decides without counting characters.
        if text.len().div_ceil(4) < self.min_len || text.len() > self.max_len {
            let len = text.chars().count();
            check_len(len, self.min_len, self.max_len, "character", report);
        }
        if text.len() > self.max_bytes {
            let max = self.max_bytes;
            let len = text.len();
            report(
                Rule::MaxBytes,
                format_args!("must have at most {max} bytes, and has {len}"),
            );
        }
        if !self.prefix.is_empty() && !text.starts_with(self.prefix) {
            report(
                Rule::Prefix,
                format_args!("must start with {:?}", self.prefix),
            );
        }
        if !self.suffix.is_empty() && !text.ends_with(self.suffix) {
            report(
                Rule::Suffix,
                format_args!("must end with {:?}", self.suffix),
            );
        }
        if !self.one_of.is_empty() && !self.one_of.contains(&text) {
            report(Rule::In, format_args!("must be one of {:?}", self.one_of));
        }
        self.form.check(text, report);
    }
}

impl Form {
    fn check(self, text: &str, report: OnViolation<'_>) {
        match self {
            Self::Free => {}
            Self::Pattern(pattern) if pattern.is_match(text) => {}
            Self::Pattern(pattern) => {
                report(Rule::Pattern, format_args!("must match {}", pattern.source));
            }
            Self::HeaderName if is_header_name(text) => {}
            Self::HeaderName => {
                report(
                    Rule::WellKnownRegex,
                    format_args!("must be a valid header name"),
                );
            }
            Self::HeaderValue if text.bytes().all(|b| b == b'\t' || (b >= 0x20 && b != 0x7f)) => {}
            Self::HeaderValue => {
                report(
                    Rule::WellKnownRegex,
                    format_args!("must not contain control characters"),
                );
            }
            Self::Line if !text.contains(['\0', '\n', '\r']) => {}
            Self::Line => {
                report(
                    Rule::WellKnownRegex,
                    format_args!("must not contain NUL or line breaks"),
                );
            }
        }
    }
}

/// Whether the name is a token, optionally after the colon of a pseudo-header. A comma is allowed too: the regular
/// expression in the schema has the range `+-.` instead of three characters, and clients use this expression.
fn is_header_name(text: &str) -> bool {
    let name = text.trim_prefix(':');
    let is_part = |b: u8| b.is_ascii_alphanumeric() || b"!#$%&'*+,-.^_|~`".contains(&b);
    !name.is_empty() && name.bytes().all(is_part)
}

impl Octets {
    pub(super) fn check(&self, bytes: &[u8], report: OnViolation<'_>) {
        check_len(bytes.len(), self.min_len, self.max_len, "byte", report);
    }
}

fn check_len(len: usize, min: usize, max: usize, unit: &str, report: OnViolation<'_>) {
    let s = |count| if count == 1 { "" } else { "s" };
    if len < min {
        report(
            Rule::MinLen,
            format_args!("must have at least {min} {unit}{}, and has {len}", s(min)),
        );
    }
    if len > max {
        report(
            Rule::MaxLen,
            format_args!("must have at most {max} {unit}{}, and has {len}", s(max)),
        );
    }
}

impl<N: Copy + Default + PartialOrd> Range<N> {
    /// Whether the value is allowed. NaN is always allowed, since it is neither above nor below a bound.
    #[inline]
    pub(super) fn allows(&self, value: N) -> bool {
        if self.or_zero && value == N::default() {
            return true;
        }
        let too_low = match self.lower {
            Bound::None => false,
            Bound::Open(bound) => value <= bound,
            Bound::Closed(bound) => value < bound,
        };
        let too_high = match self.upper {
            Bound::None => false,
            Bound::Open(bound) => value >= bound,
            Bound::Closed(bound) => value > bound,
        };
        if self.is_reversed() {
            !(too_low && too_high)
        } else {
            !(too_low || too_high)
        }
    }

    fn is_reversed(&self) -> bool {
        let bounds = self.lower.value().zip(self.upper.value());
        bounds.is_some_and(|(lower, upper)| upper <= lower)
    }

    /// Reports the allowed range and the value. `show` formats the numbers.
    pub(super) fn report<D: Display>(
        &self,
        value: N,
        show: impl Fn(N) -> D,
        report: OnViolation<'_>,
    ) {
        let lower = match self.lower {
            Bound::None => None,
            Bound::Open(bound) => Some(format!("more than {}", show(bound))),
            Bound::Closed(bound) => Some(format!("at least {}", show(bound))),
        };
        let upper = match self.upper {
            Bound::None => None,
            Bound::Open(bound) => Some(format!("less than {}", show(bound))),
            Bound::Closed(bound) => Some(format!("at most {}", show(bound))),
        };
        let all: Vec<_> = lower.into_iter().chain(upper).collect();
        let all = all.join(if self.is_reversed() { " or " } else { " and " });
        report(
            Rule::Range,
            format_args!("must be {all}, and is {}", show(value)),
        );
    }
}

impl<N: Copy> Bound<N> {
    fn value(&self) -> Option<N> {
        match self {
            Self::None => None,
            Self::Open(value) | Self::Closed(value) => Some(*value),
        }
    }
}

impl Enum {
    pub(super) fn check(&self, value: i32, report: OnViolation<'_>) {
        // Most enums number their values from 0 without gaps: then the value is also its index.
        let is_defined = |defined: &[i32]| {
            let counted = usize::try_from(value).ok().and_then(|at| defined.get(at));
            counted == Some(&value) || defined.binary_search(&value).is_ok()
        };
        if !self.defined.is_none_or(is_defined) {
            report(
                Rule::DefinedOnly,
                format_args!("{value} is not a value of the enum"),
            );
        }
        if !self.not_in.is_empty() && self.not_in.contains(&value) {
            report(Rule::NotIn, format_args!("{value} is not allowed here"));
        }
    }
}

impl Integer {
    /// Decodes a varint as a protobuf decoder does: types with fewer bits take the low bits.
    pub(super) fn read(self, encoded: u64) -> i128 {
        match self {
            Self::I32 => i128::from(encoded as i32),
            Self::I64 => i128::from(encoded as i64),
            Self::U32 => i128::from(encoded as u32),
            Self::U64 => i128::from(encoded),
        }
    }
}

/// A duration in nanoseconds. Its `Display` output is in seconds: `1.5s`.
pub(super) struct Seconds(pub(super) i128);

impl Seconds {
    pub(super) const NANOS: i128 = 1_000_000_000;
}

impl Display for Seconds {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let sign = if self.0 < 0 { "-" } else { "" };
        let nanos = self.0.unsigned_abs();
        let whole = nanos / 1_000_000_000;
        let part = nanos % 1_000_000_000;
        if part == 0 {
            return write!(f, "{sign}{whole}s");
        }
        let digits = format!("{part:09}");
        write!(f, "{sign}{whole}.{}s", digits.trim_end_matches('0'))
    }
}
