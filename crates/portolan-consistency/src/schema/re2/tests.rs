use proptest::prelude::*;

use super::*;

fn parse(pattern: &str) -> Result<Expr, Unparsed> {
    super::parse(pattern, Charset::Utf8)
}

fn size_of(pattern: &str) -> Option<usize> {
    size(
        parse(pattern).unwrap_or_else(|error| panic!("{pattern}: {error:?}")),
        Charset::Utf8,
    )
}

/// The sizes are those that RE2 reports. The `verdicts` gate compares generated patterns.
#[test]
fn sizes_are_those_of_re2() {
    for (pattern, expected) in [
        (r"a", 5),
        (r"/u/[a-z]+", 9),
        (r"/u/[a-zA-Z0-9_-]{1,32}", 166),
        (r".*", 12),
        (r"^/api/v[0-9]+/.*$", 15),
        (r"/[0-9a-f]{64}/[0-9a-f]{64}", 262),
        (r"[^/]{1,10}", 93),
        (r"(GET|POST|PUT|PATCH)", 19),
        (r"(?i)/secret", 13),
        (r"(a*)*b+b", 14),
        (r".*\.(png|jpe?g|gif)$", 26),
        (r"(|a)+é", 11),
        (r"\w+@\w+\.com", 17),
    ] {
        assert_eq!(size_of(pattern), Some(expected), "{pattern}");
    }
}

/// The sizes are those in the messages of Envoy 1.40.
#[test]
fn latin1_has_a_step_for_each_range_of_bytes() {
    for (pattern, expected) in [
        ("^.{1,16}$", 49),
        ("(?i)^/a/static", 4),
        ("(?i)é$", 6),
        (r"(?i)\w{8}", 28),
        ("^[à-ÿ]api$", 6),
        (r"^\S+/static", 14),
    ] {
        let expr = super::parse(pattern, Charset::Latin1).unwrap();
        assert_eq!(size(expr, Charset::Latin1), Some(expected), "{pattern}");
    }
}

#[test]
fn syntax_that_only_re2_accepts_is_valid() {
    for pattern in [
        "a{",
        "a{,3}",
        "a{01}",
        r"\Q(\E",
        r"\Q(",
        "[[a]",
        "[]a]",
        "[a-]",
        r"[\d-x]",
        "[a&&b]",
        "^*",
        r"\C",
        r"\012",
        r"\_\/",
        "(?)",
        "a(?i)*",
        "(?P<a>b)(?<c>d)",
        "(?i-s:a)",
        r"\p{^Greek}\PL",
        "[[:^alpha:]]",
        "(a{10}){100}",
    ] {
        assert!(size_of(pattern).is_some(), "{pattern}");
    }
}

#[test]
fn each_error_has_its_cause_and_column() {
    for (pattern, cause, at) in [
        ("/(", "unclosed group", 2),
        ("é)", "not open", 2),
        ("*.png", "repeats nothing", 1),
        ("a|+", "repeats nothing", 3),
        ("a*+", "repeats a repetition", 3),
        ("a{2}{3}", "repeats a repetition", 5),
        ("a{3,2}", "below its minimum", 2),
        ("a{1001}", "1000 times", 2),
        ("(a{40}){40}", "1000 times", 8),
        (r"(a)\1", "back reference", 4),
        ("(?!a)", "look-around", 1),
        ("(?<=a)", "look-around", 1),
        ("(?>a)", "kind of group", 1),
        ("(?x)a", "a flag", 1),
        ("(?i-)a", "a flag", 1),
        ("(?P<a-b>c)", "invalid name", 1),
        ("[a", "unclosed class", 1),
        ("[a-", "unclosed class", 1),
        ("[z-a]", "ends before", 2),
        (r"[a-\d]", "escape", 4),
        ("[[:alfa:]]", "unknown class", 2),
        (r"\p{Letter}", "Unicode class", 1),
        (r"a\Z", "escape", 2),
        (r"\u0041", "escape", 1),
        (r"\xZ", "escape", 1),
        ("a\\", "backslash", 2),
    ] {
        let Err(Unparsed::Invalid { says, column }) = parse(pattern) else {
            panic!("{pattern} is accepted");
        };
        assert!(
            says.contains(cause) && column == at,
            "{pattern}: {says} at {column}"
        );
    }
}

#[test]
fn huge_patterns_end_at_a_limit() {
    assert_eq!(parse(&"(".repeat(100_000)), Err(Unparsed::TooComplex));
    assert_eq!(parse(&r"\pL".repeat(100_000)), Err(Unparsed::TooComplex));
    assert_eq!(
        parse(&format!("[{}", "[:".repeat(100_000))),
        Err(Unparsed::TooComplex)
    );
    assert_eq!(size_of(&"a{1000}b{1000}".repeat(1_000)), None);
}

proptest! {
    #[test]
    fn no_pattern_panics(pattern in r"([ab01é()|*+?.^$\[\]{},:^\\-]|\\[dpQEx]|\(\?[i:]|\{2,3\}){0,16}") {
        for charset in [Charset::Latin1, Charset::Utf8] {
            if let Ok(expr) = super::parse(&pattern, charset) {
                prop_assert!(size(expr, charset).is_some_and(|size| size >= 2));
            }
        }
    }
}
