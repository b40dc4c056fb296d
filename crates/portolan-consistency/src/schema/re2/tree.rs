//! The tree of an expression. Its constructors make those rewrites of RE2 that change the size of the program.

use regex_syntax::hir::{ClassUnicode, ClassUnicodeRange};

#[derive(Clone, Debug, PartialEq, Eq)]
pub(in crate::schema) enum Expr {
    Empty,
    /// With `folds`, an ASCII letter is in lower case and matches both cases.
    Literal {
        char: char,
        folds: bool,
    },
    Class(ClassUnicode),
    AnyByte,
    Assert(Assertion),
    Capture(Box<Self>),
    Repeat(Box<Self>, Bounds),
    Concat(Vec<Self>),
    Alternate(Vec<Self>),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::schema) enum Assertion {
    BeginText,
    EndText,
    BeginLine,
    EndLine,
    Boundary,
    NoBoundary,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::schema) struct Bounds {
    pub(super) min: u32,
    pub(super) max: Option<u32>,
    pub(super) is_lazy: bool,
}

/// Alternatives that share ever longer prefixes are factored this many times at most, which limits the recursion.
const MAX_FACTORINGS: usize = 32;

impl Bounds {
    /// Whether this is `*`, `+` or `?`.
    fn is_operator(self) -> bool {
        matches!((self.min, self.max), (0 | 1, None) | (0, Some(1)))
    }
}

impl Expr {
    /// A class of one character, or of the two cases of an ASCII letter, is a literal.
    pub(super) fn class(class: ClassUnicode, folds: bool) -> Self {
        let single = |range: &ClassUnicodeRange| (range.len() == 1).then(|| range.start());
        let literal = match class.ranges() {
            [only] => single(only).map(|char| (char, folds)),
            [upper, lower] => single(upper)
                .zip(single(lower))
                .filter(|(upper, lower)| upper.to_ascii_lowercase() == *lower)
                .map(|(_, lower)| (lower, true)),
            _ => None,
        };
        literal.map_or(Self::Class(class), |(char, folds)| Self::Literal {
            char,
            folds,
        })
    }

    pub(super) fn repeat(self, mut bounds: Bounds) -> Self {
        match self {
            Self::Empty => Self::Empty,
            Self::Repeat(sub, inner)
                if inner.is_operator()
                    && bounds.is_operator()
                    && inner.is_lazy == bounds.is_lazy =>
            {
                if inner != bounds {
                    (bounds.min, bounds.max) = (0, None);
                }
                Self::Repeat(sub, bounds)
            }
            sub => Self::Repeat(Box::new(sub), bounds),
        }
    }

    pub(super) fn concat(parts: Vec<Self>) -> Self {
        let mut flat = Vec::with_capacity(parts.len());
        for part in parts {
            match part {
                Self::Concat(inner) => flat.extend(inner),
                part => flat.push(part),
            }
        }
        match flat.len() {
            0 | 1 => flat.pop().unwrap_or(Self::Empty),
            _ => Self::Concat(flat),
        }
    }

    pub(super) fn alternate(branches: Vec<Self>) -> Self {
        let mut flat = Vec::with_capacity(branches.len());
        for branch in branches {
            match branch {
                Self::Alternate(inner) => flat.extend(inner),
                branch => flat.push(branch),
            }
        }
        factor(flat, MAX_FACTORINGS)
    }

    /// The elements of a concatenation, or the expression itself.
    pub(super) fn parts(&self) -> &[Self] {
        match self {
            Self::Concat(parts) => parts,
            other => std::slice::from_ref(other),
        }
    }

    fn is_one_character(&self) -> bool {
        matches!(self, Self::Literal { .. } | Self::Class(_) | Self::AnyByte)
    }

    /// Whether RE2 moves this element out of alternatives that start with it.
    fn is_factor(&self) -> bool {
        match self {
            Self::Assert(_) => true,
            Self::Repeat(sub, bounds) => bounds.max == Some(bounds.min) && sub.is_one_character(),
            other => other.is_one_character(),
        }
    }

    /// The highest product of nested counted repetitions.
    pub(super) fn copies(&self) -> u32 {
        match self {
            Self::Repeat(sub, bounds) => {
                let count = bounds.max.unwrap_or(bounds.min).max(1);
                sub.copies().saturating_mul(count)
            }
            Self::Capture(sub) => sub.copies(),
            Self::Concat(all) | Self::Alternate(all) => {
                all.iter().map(Self::copies).max().unwrap_or(1)
            }
            _ => 1,
        }
    }

    /// Joins a repeated character with the same character behind it: `a+a` becomes `a{2,}`.
    pub(super) fn coalesce(&mut self) {
        match self {
            Self::Capture(sub) | Self::Repeat(sub, _) => sub.coalesce(),
            Self::Alternate(branches) => branches.iter_mut().for_each(Self::coalesce),
            Self::Concat(parts) => {
                parts.iter_mut().for_each(Self::coalesce);
                parts.dedup_by(|next, previous| previous.absorb(next));
            }
            _ => {}
        }
    }

    fn absorb(&mut self, next: &Self) -> bool {
        let Self::Repeat(sub, bounds) = self else {
            return false;
        };
        let (min, max) = match next {
            _ if !sub.is_one_character() => return false,
            Self::Repeat(other, more) if other == sub && more.is_lazy == bounds.is_lazy => {
                (more.min, more.max)
            }
            _ if *next == **sub => (1, Some(1)),
            _ => return false,
        };
        bounds.min = bounds.min.saturating_add(min);
        bounds.max = bounds.max.zip(max).map(|(a, b)| a.saturating_add(b));
        true
    }
}

/// Moves the common start of neighbouring alternatives in front of them, and joins neighbouring single characters to a class.
fn factor(branches: Vec<Expr>, depth: usize) -> Expr {
    let mut factored: Vec<Expr> = Vec::new();
    let mut branches = branches.into_iter().peekable();
    while let Some(first) = branches.next() {
        let mut shared = first.parts().len();
        let mut others = Vec::new();
        while let Some(next) = branches.next_if(|next| depth > 0 && common(&first, next) > 0) {
            shared = shared.min(common(&first, &next));
            others.push(next);
        }
        if others.is_empty() {
            factored.push(first);
            continue;
        }
        let mut parts = first.parts()[..shared].to_vec();
        let rests = [first]
            .into_iter()
            .chain(others)
            .map(|branch| match branch {
                Expr::Concat(mut parts) => Expr::concat(parts.split_off(shared)),
                _ => Expr::Empty,
            });
        parts.push(factor(rests.collect(), depth - 1));
        factored.push(Expr::Concat(parts));
    }
    let is_character = |expr: &Expr| matches!(expr, Expr::Literal { .. } | Expr::Class(_));
    let mut joined = Vec::with_capacity(factored.len());
    let mut factored = factored.into_iter().peekable();
    while let Some(first) = factored.next() {
        if !is_character(&first) || !factored.peek().is_some_and(is_character) {
            joined.push(first);
            continue;
        }
        let run = [first].into_iter();
        let run = run.chain(std::iter::from_fn(|| factored.next_if(is_character)));
        joined.push(Expr::Class(ClassUnicode::new(run.flat_map(ranges))));
    }
    match joined.len() {
        0 | 1 => joined.pop().unwrap_or(Expr::Empty),
        _ => Expr::Alternate(joined),
    }
}

fn common(one: &Expr, other: &Expr) -> usize {
    let pairs = one.parts().iter().zip(other.parts());
    pairs.take_while(|(a, b)| a == b && a.is_factor()).count()
}

fn ranges(character: Expr) -> Vec<ClassUnicodeRange> {
    match character {
        Expr::Literal { char, folds } => {
            let other = if folds {
                char.to_ascii_uppercase()
            } else {
                char
            };
            [char, other]
                .map(|case| ClassUnicodeRange::new(case, case))
                .into()
        }
        Expr::Class(class) => class.ranges().to_vec(),
        _ => Vec::new(),
    }
}
