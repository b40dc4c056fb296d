//! The facts about a regular expression that need no automaton.

use regex_syntax::hir::{Class, Hir, HirKind};

/// A longer example is not worth its cost.
const MAX_EXAMPLE: usize = 1024;

#[derive(Clone, Debug, Default)]
pub(crate) struct Outline {
    /// Each match contains all of these.
    pub(crate) literals: Vec<Vec<u8>>,
    /// A short text that probably matches. It ignores assertions.
    pub(crate) example: Option<Vec<u8>>,
    has_assertions: bool,
}

impl Outline {
    /// The parser limits the depth of the recursion.
    pub(super) fn of(expression: &Hir) -> Self {
        let mut literals = Vec::new();
        add_literals(expression, &mut literals);
        Self {
            literals,
            example: example(expression),
            has_assertions: !expression.properties().look_set().is_empty(),
        }
    }

    /// Whether `text` is the example, and no assertion could reject it.
    pub(super) fn proves_match(&self, text: &[u8]) -> bool {
        !self.has_assertions && self.example.as_deref() == Some(text)
    }
}

fn add_literals(expression: &Hir, literals: &mut Vec<Vec<u8>>) {
    match expression.kind() {
        HirKind::Literal(literal) => literals.push(literal.0.to_vec()),
        HirKind::Capture(group) => add_literals(&group.sub, literals),
        HirKind::Repetition(repetition) if repetition.min > 0 => {
            add_literals(&repetition.sub, literals)
        }
        HirKind::Concat(parts) => {
            for part in parts {
                add_literals(part, literals);
            }
        }
        _ => {}
    }
}

fn example(expression: &Hir) -> Option<Vec<u8>> {
    let text = match expression.kind() {
        HirKind::Empty | HirKind::Look(_) => Vec::new(),
        HirKind::Literal(literal) => literal.0.to_vec(),
        HirKind::Class(Class::Bytes(class)) => vec![member(class)?],
        HirKind::Class(Class::Unicode(class)) => vec![member(&class.to_byte_class()?)?],
        HirKind::Capture(group) => example(&group.sub)?,
        HirKind::Repetition(repetition) if repetition.min == 0 => Vec::new(),
        HirKind::Repetition(repetition) => {
            let once = example(&repetition.sub)?;
            let times = usize::try_from(repetition.min).ok()?;
            if once.len().saturating_mul(times) > MAX_EXAMPLE {
                return None;
            }
            once.repeat(times)
        }
        HirKind::Concat(parts) => parts
            .iter()
            .map(example)
            .collect::<Option<Vec<_>>>()?
            .concat(),
        HirKind::Alternation(choices) => choices.iter().find_map(example)?,
    };
    (text.len() <= MAX_EXAMPLE).then_some(text)
}

/// Prefers letters and digits, which each part of a request can have.
fn member(class: &regex_syntax::hir::ClassBytes) -> Option<u8> {
    let bytes = || class.iter().flat_map(|range| range.start()..=range.end());
    let plain = bytes().find(u8::is_ascii_alphanumeric);
    plain.or_else(|| bytes().find(u8::is_ascii_graphic))
}
