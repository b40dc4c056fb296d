//! Tests of one text: a path, or the value of a header, a parameter or a cookie.

use std::fmt::{self, Write as _};

use portolan_core::internal::text::abbreviate;
use portolan_types::envoy::r#type::matcher::v3::StringMatcher;
use portolan_types::envoy::r#type::matcher::v3::string_matcher::MatchPattern;
use regex_automata::nfa::thompson::NFA;

use super::regex::{self, Re2};
use crate::budget::Budget;
use crate::redact::shown;

#[derive(Clone, Debug)]
pub(crate) enum TextTest {
    Any,
    Literal {
        text: String,
        at: Anchor,
        ignores_case: bool,
    },
    Regex(Re2),
    Template(String, Re2),
    /// Without the end.
    Range(i64, i64),
    /// An extension.
    Custom,
}

/// The place of a literal in the tested text.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Anchor {
    Whole,
    Start,
    /// At the start, and before a slash or the end.
    Segments,
    End,
    Anywhere,
}

impl TextTest {
    pub(crate) fn literal(text: &str, at: Anchor, ignores_case: bool) -> Self {
        Self::Literal {
            text: text.to_owned(),
            at,
            ignores_case,
        }
    }

    pub(crate) fn regex(source: &str) -> Self {
        Self::Regex(Re2::whole(source))
    }

    pub(crate) fn of(matcher: &StringMatcher) -> Self {
        let (text, at) = match &matcher.match_pattern {
            Some(MatchPattern::Exact(text)) => (text, Anchor::Whole),
            Some(MatchPattern::Prefix(text)) => (text, Anchor::Start),
            Some(MatchPattern::Suffix(text)) => (text, Anchor::End),
            Some(MatchPattern::Contains(text)) => (text, Anchor::Anywhere),
            Some(MatchPattern::SafeRegex(regex)) => return Self::regex(&regex.regex),
            Some(MatchPattern::Custom(_)) | None => return Self::Custom,
        };
        Self::literal(text, at, matcher.ignore_case)
    }

    /// `None` if the result is unknown.
    pub(crate) fn passes(&self, value: &[u8], budget: &Budget) -> Option<bool> {
        match self {
            Self::Any => Some(true),
            Self::Custom => None,
            Self::Regex(regex) | Self::Template(_, regex) => regex.is_match(value, budget),
            Self::Range(start, end) => {
                Some(number(value).is_some_and(|n| (*start..*end).contains(&n)))
            }
            Self::Literal {
                text,
                at,
                ignores_case,
            } => {
                let len = text.len();
                let is_at = |start: usize| match value.get(start..start + len) {
                    Some(part) if *ignores_case => part.eq_ignore_ascii_case(text.as_bytes()),
                    part => part == Some(text.as_bytes()),
                };
                Some(match at {
                    Anchor::Whole => value.len() == len && is_at(0),
                    Anchor::Start => is_at(0),
                    Anchor::Segments => is_at(0) && value.get(len).is_none_or(|next| *next == b'/'),
                    Anchor::End => is_at(value.len().saturating_sub(len)),
                    Anchor::Anywhere => {
                        if !budget.spend(value.len() * len.div_ceil(8)) {
                            return None;
                        }
                        (0..=value.len()).any(is_at)
                    }
                })
            }
        }
    }

    /// A text with which each passing value starts, in any case.
    pub(crate) fn literal_start(&self) -> &str {
        match self {
            Self::Literal {
                at: Anchor::End | Anchor::Anywhere,
                ..
            } => "",
            Self::Literal { text, .. } => text,
            Self::Regex(regex) => regex.literal_start(),
            Self::Template(template, _) => template.split(['*', '{']).next().unwrap_or_default(),
            Self::Any | Self::Range(..) | Self::Custom => "",
        }
    }

    /// Texts that each passing value contains, in any case.
    pub(crate) fn literals(&self) -> Vec<&[u8]> {
        match self {
            Self::Literal { text, .. } => vec![text.as_bytes()],
            Self::Regex(regex) | Self::Template(_, regex) => {
                regex.outline().literals.iter().map(Vec::as_slice).collect()
            }
            Self::Any | Self::Range(..) | Self::Custom => Vec::new(),
        }
    }

    /// A value that probably passes.
    pub(crate) fn example(&self) -> Option<Vec<u8>> {
        match self {
            Self::Any => Some(b"x".to_vec()),
            Self::Literal { text, .. } => Some(text.as_bytes().to_vec()),
            Self::Regex(regex) | Self::Template(_, regex) => regex.outline().example.clone(),
            Self::Range(start, _) => Some(start.to_string().into_bytes()),
            Self::Custom => None,
        }
    }

    /// The automaton that accepts the passing values, if the test has one.
    pub(crate) fn automaton(&self, budget: &Budget) -> Option<NFA> {
        let (text, at, ignores_case) = match self {
            Self::Regex(regex) | Self::Template(_, regex) => return regex.automaton(budget),
            Self::Literal {
                text,
                at,
                ignores_case,
            } => (text, at, ignores_case),
            Self::Any | Self::Range(..) | Self::Custom => return None,
        };
        let (before, after) = match at {
            Anchor::Whole => ("", ""),
            Anchor::Start => ("", ".*"),
            Anchor::Segments => ("", "(?:/.*)?"),
            Anchor::End => (".*", ""),
            Anchor::Anywhere => (".*", ".*"),
        };
        let mut source = format!("{}{before}", if *ignores_case { "(?i)" } else { "" });
        for character in text.chars() {
            let _ = write!(source, "\\x{{{:x}}}", u32::from(character));
        }
        regex::compile(&(source + after), true, budget)
    }
}

/// The predicate of a sentence: `starts with "/api"`.
impl fmt::Display for TextTest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let short = |text: &str| abbreviate(&shown(text), 100).to_string();
        match self {
            Self::Any => f.write_str("is present"),
            Self::Custom => f.write_str("passes a custom matcher"),
            Self::Regex(regex) => write!(f, "matches the regex \"{}\"", short(regex.source())),
            Self::Template(template, _) => write!(f, "matches the template {:?}", short(template)),
            Self::Range(start, end) => write!(f, "is a number from {start} and below {end}"),
            Self::Literal {
                text,
                at,
                ignores_case,
            } => {
                let verb = match at {
                    Anchor::Whole => "is",
                    Anchor::Start => "starts with",
                    Anchor::Segments => "is or is below",
                    Anchor::End => "ends with",
                    Anchor::Anywhere => "contains",
                };
                let case = if *ignores_case { " in any case" } else { "" };
                write!(f, "{verb} {:?}{case}", short(text))
            }
        }
    }
}

pub(crate) fn number(value: &[u8]) -> Option<i64> {
    str::from_utf8(value.trim_ascii()).ok()?.parse().ok()
}
