//! The first character of the texts that an expression matches as a whole.

use super::tree::Expr;

/// Whether the expression can match a text that starts with `first`, and has none of the characters `absent`.
///
/// These characters must be no letters. Each assertion counts as true, so only the result `false` is certain.
pub(in crate::schema) fn can_start_with(expr: &Expr, first: char, absent: &[char]) -> bool {
    texts(expr, first, absent).start_with_first
}

/// Whether the expression can match any text. Only the result `false` is certain.
pub(in crate::schema) fn can_match(expr: &Expr) -> bool {
    texts(expr, '/', &[]).exist
}

/// The texts of an expression that have no absent character.
#[derive(Clone, Copy)]
struct Texts {
    exist: bool,
    include_empty: bool,
    start_with_first: bool,
}

impl Texts {
    const NONE: Self = Self::of_one_character(false, false);
    const ONLY_EMPTY: Self = Self {
        exist: true,
        include_empty: true,
        start_with_first: false,
    };

    const fn of_one_character(exist: bool, start_with_first: bool) -> Self {
        Self {
            exist,
            include_empty: false,
            start_with_first,
        }
    }

    fn or(self, other: Self) -> Self {
        Self {
            exist: self.exist || other.exist,
            include_empty: self.include_empty || other.include_empty,
            start_with_first: self.start_with_first || other.start_with_first,
        }
    }

    fn followed_by(self, next: Self) -> Self {
        Self {
            exist: self.exist && next.exist,
            include_empty: self.include_empty && next.include_empty,
            start_with_first: (self.start_with_first && next.exist)
                || (self.include_empty && next.start_with_first),
        }
    }
}

fn texts(expr: &Expr, first: char, absent: &[char]) -> Texts {
    let of = |inner: &Expr| texts(inner, first, absent);
    match expr {
        Expr::Empty | Expr::Assert(_) => Texts::ONLY_EMPTY,
        Expr::Literal { char, .. } => {
            Texts::of_one_character(!absent.contains(char), *char == first)
        }
        Expr::Class(class) => {
            let ranges = || {
                class
                    .ranges()
                    .iter()
                    .map(|range| range.start()..=range.end())
            };
            let exist = ranges().flatten().any(|own| !absent.contains(&own));
            Texts::of_one_character(exist, ranges().any(|range| range.contains(&first)))
        }
        Expr::AnyByte => Texts::of_one_character(true, true),
        Expr::Repeat(_, bounds) if bounds.max == Some(0) => Texts::ONLY_EMPTY,
        Expr::Repeat(inner, bounds) if bounds.min == 0 => of(inner).or(Texts::ONLY_EMPTY),
        Expr::Repeat(inner, _) | Expr::Capture(inner) => of(inner),
        Expr::Concat(parts) => parts
            .iter()
            .map(of)
            .fold(Texts::ONLY_EMPTY, Texts::followed_by),
        Expr::Alternate(branches) => branches.iter().map(of).fold(Texts::NONE, Texts::or),
    }
}
