use portolan_types::envoy::r#type::matcher::v3::string_matcher::MatchPattern;
use portolan_types::envoy::r#type::matcher::v3::{RegexMatcher, StringMatcher};

pub(super) fn exactly(text: impl Into<String>) -> StringMatcher {
    matching(MatchPattern::Exact(text.into()))
}

pub(super) fn with_prefix(prefix: impl Into<String>) -> StringMatcher {
    matching(MatchPattern::Prefix(prefix.into()))
}

pub(super) fn with_regex(expression: impl Into<String>) -> StringMatcher {
    matching(MatchPattern::SafeRegex(regex(expression)))
}

pub(super) fn regex(expression: impl Into<String>) -> RegexMatcher {
    RegexMatcher {
        regex: expression.into(),
        ..RegexMatcher::default()
    }
}

fn matching(pattern: MatchPattern) -> StringMatcher {
    StringMatcher {
        match_pattern: Some(pattern),
        ..StringMatcher::default()
    }
}
