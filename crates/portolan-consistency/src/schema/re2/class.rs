//! The named classes of RE2.

use regex_syntax::hir::{Class, ClassUnicode, ClassUnicodeRange, HirKind};

/// The class of `\d`, `\s` or `\w`. RE2 limits them to ASCII.
pub(super) fn perl(letter: char) -> Option<ClassUnicode> {
    match letter.to_ascii_lowercase() {
        'd' => posix("digit"),
        's' => Some(of_pairs(b"\t\n\x0c\r  ")),
        'w' => posix("word"),
        _ => None,
    }
}

/// The class of `[:name:]`.
pub(super) fn posix(name: &str) -> Option<ClassUnicode> {
    Some(of_pairs(match name {
        "alnum" => b"09AZaz",
        "alpha" => b"AZaz",
        "ascii" => b"\0\x7f",
        "blank" => b"\t\t  ",
        "cntrl" => b"\0\x1f\x7f\x7f",
        "digit" => b"09",
        "graph" => b"!~",
        "lower" => b"az",
        "print" => b" ~",
        "punct" => b"!/:@[`{~",
        "space" => b"\t\r  ",
        "upper" => b"AZ",
        "word" => b"09AZ__az",
        "xdigit" => b"09AFaf",
        _ => return None,
    }))
}

/// The class of `\p{name}`: a script, or the abbreviation of a general category.
pub(super) fn unicode(name: &str) -> Option<ClassUnicode> {
    let is_name = name.starts_with(|first: char| first.is_ascii_uppercase())
        && name
            .chars()
            .all(|char| char.is_ascii_alphabetic() || char == '_');
    let query = match name {
        _ if !is_name => return None,
        // Surrogates are no characters in Rust. This class has the same size.
        "Cs" => {
            return Some(ClassUnicode::new([ClassUnicodeRange::new(
                '\u{e000}', '\u{e7ff}',
            )]));
        }
        "Any" => name.to_owned(),
        _ if name.len() <= 2 && name != "Yi" => format!("gc={name}"),
        _ => format!("sc={name}"),
    };
    match regex_syntax::parse(&format!(r"\p{{{query}}}"))
        .ok()?
        .into_kind()
    {
        HirKind::Class(Class::Unicode(class)) => Some(class),
        HirKind::Literal(only) => {
            let only = std::str::from_utf8(&only.0).ok()?.chars();
            Some(ClassUnicode::new(
                only.map(|char| ClassUnicodeRange::new(char, char)),
            ))
        }
        _ => None,
    }
}

fn of_pairs(pairs: &[u8]) -> ClassUnicode {
    let (pairs, _) = pairs.as_chunks();
    let range = |&[first, last]: &[u8; 2]| ClassUnicodeRange::new(first.into(), last.into());
    ClassUnicode::new(pairs.iter().map(range))
}
