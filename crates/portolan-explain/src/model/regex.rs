//! Envoy's regular expressions: the syntax of RE2, on bytes.

use std::sync::OnceLock;

use regex_automata::nfa::thompson::pikevm::PikeVM;
use regex_automata::nfa::thompson::{self, NFA};
use regex_automata::{Anchored, Input};
use regex_syntax::ast::{self, AssertionKind, Ast, ClassSetItem};
use regex_syntax::hir::translate::TranslatorBuilder;
use regex_syntax::hir::{Hir, Look};

use super::outline::Outline;
use crate::budget::Budget;

const MAX_SOURCE_BYTES: usize = 16 * 1024;
const MAX_AUTOMATON_BYTES: usize = 256 * 1024;
const MAX_REPLACED_BYTES: usize = 64 * 1024;

/// A regular expression that is compiled at its first use. Each result is `None` if the expression is too large, or has
/// syntax that RE2 may read differently.
#[derive(Clone, Debug)]
pub(crate) struct Re2 {
    source: String,
    compiled: OnceLock<Option<PikeVM>>,
    outline: OnceLock<Outline>,
}

impl Re2 {
    /// Matches a whole text.
    pub(crate) fn whole(source: impl Into<String>) -> Self {
        Self {
            source: source.into(),
            compiled: OnceLock::new(),
            outline: OnceLock::new(),
        }
    }

    pub(crate) fn source(&self) -> &str {
        &self.source
    }

    /// Empty for an expression that cannot be read.
    pub(crate) fn outline(&self) -> &Outline {
        let read = || {
            parse(&self.source)
                .as_ref()
                .map(Outline::of)
                .unwrap_or_default()
        };
        self.outline.get_or_init(read)
    }

    pub(crate) fn automaton(&self, budget: &Budget) -> Option<NFA> {
        Some(self.machine(0, budget)?.get_nfa().clone())
    }

    pub(crate) fn is_match(&self, text: &[u8], budget: &Budget) -> Option<bool> {
        // The search for shadowed routes tests most expressions only with their own example.
        if let Some(outline) = self.outline.get()
            && outline.proves_match(text)
        {
            return Some(true);
        }
        let machine = self.machine(text.len(), budget)?;
        let input = Input::new(text).anchored(Anchored::Yes);
        Some(machine.is_match(&mut machine.create_cache(), input))
    }

    /// Fills each `{name}` of a URI template with the group of this name.
    pub(crate) fn expand(&self, text: &str, template: &str, budget: &Budget) -> Option<String> {
        let machine = self.machine(text.len(), budget)?;
        let mut groups = machine.create_captures();
        machine.captures(&mut machine.create_cache(), text, &mut groups);
        let mut parts = template.split('{');
        let mut result = parts.next()?.to_owned();
        for part in parts {
            let (name, literal) = part.split_once('}')?;
            result.push_str(text.get(groups.get_group_by_name(name)?.range())?);
            result.push_str(literal);
            if result.len() > MAX_REPLACED_BYTES {
                return None;
            }
        }
        Some(result)
    }

    /// A text with which each match starts. It is read from the source, because most expressions are never compiled.
    pub(crate) fn literal_start(&self) -> &str {
        let source = self.source.trim_prefix('^');
        let is_literal = |c: char| c.is_ascii_alphanumeric() || "/-_~%".contains(c);
        let end = source.find(|c| !is_literal(c)).unwrap_or(source.len());
        if has_outer_alternation(source) {
            return "";
        }
        // A quantifier also applies across a flag group or an empty quotation.
        let is_optional = ["*", "?", "{", "(?", "\\Q"]
            .iter()
            .any(|suffix| source[end..].starts_with(suffix));
        &source[..end.saturating_sub(usize::from(is_optional))]
    }

    fn machine(&self, len: usize, budget: &Budget) -> Option<&PikeVM> {
        if self.compiled.get().is_none() && budget.is_exceeded() {
            return None;
        }
        let machine = self.compiled.get_or_init(|| {
            let automaton = compile(&self.source, true, budget)?;
            budget.allocate(automaton.memory_usage());
            PikeVM::new_from_nfa(automaton).ok()
        });
        charge(machine.as_ref()?, len, budget)?;
        machine.as_ref()
    }
}

/// Replaces each match, like RE2's `GlobalReplace`. `\1` in the substitution is a group.
pub(crate) fn replace(
    source: &str,
    text: &str,
    substitution: &str,
    budget: &Budget,
) -> Option<String> {
    let machine = PikeVM::new_from_nfa(compile(source, false, budget)?).ok()?;
    charge(&machine, text.len(), budget)?;
    let mut result = String::new();
    let mut copied = 0;
    for groups in machine.captures_iter(&mut machine.create_cache(), text) {
        // The search for each match can read the rest of the text.
        charge(&machine, text.len(), budget)?;
        let found = groups.get_match()?;
        result.push_str(text.get(copied..found.start())?);
        copied = found.end();
        let mut characters = substitution.chars();
        while let Some(character) = characters.next() {
            match (character == '\\').then(|| characters.next()) {
                None | Some(Some('\\')) => result.push(character),
                Some(digit) => {
                    let group = digit?.to_digit(10)? as usize;
                    if group >= groups.group_len() {
                        return None;
                    }
                    let span = groups.get_group(group);
                    result.push_str(span.map_or(Some(""), |span| text.get(span.range()))?);
                }
            }
            if result.len() > MAX_REPLACED_BYTES {
                return None;
            }
        }
    }
    Some(result + text.get(copied..)?)
}

/// Charges the worst case of a search in `len` bytes.
fn charge(machine: &PikeVM, len: usize, budget: &Budget) -> Option<()> {
    let automaton = machine.get_nfa();
    let per_state = (len + 1) * automaton.group_info().slot_len().div_ceil(16);
    budget
        .spend(automaton.states().len() * per_state)
        .then_some(())
}

fn parse(source: &str) -> Option<Hir> {
    if source.len() > MAX_SOURCE_BYTES || !source.is_ascii() {
        return None;
    }
    let tree = ast::parse::Parser::new().parse(source).ok()?;
    ast::visit(&tree, CommonSyntax(source)).ok()?;
    let mut translator = TranslatorBuilder::new().unicode(false).utf8(false).build();
    translator.translate(source, &tree).ok()
}

pub(crate) fn compile(source: &str, is_whole: bool, budget: &Budget) -> Option<NFA> {
    let mut hir = parse(source)?;
    if is_whole {
        hir = Hir::concat(vec![Hir::look(Look::Start), hir, Hir::look(Look::End)]);
    }
    let config = thompson::Config::new().utf8(false);
    let config = config.nfa_size_limit(Some(MAX_AUTOMATON_BYTES));
    let automaton = NFA::compiler().configure(config).build_from_hir(&hir).ok();
    budget.spend(
        automaton
            .as_ref()
            .map_or(MAX_AUTOMATON_BYTES, NFA::memory_usage),
    );
    // A search keeps each group for each state.
    automaton
        .filter(|automaton| automaton.states().len() * automaton.group_info().slot_len() <= 1 << 20)
}

/// Errs towards true: the parentheses in a class or a quotation are not counted, but give up the answer.
fn has_outer_alternation(source: &str) -> bool {
    if !source.contains('|') {
        return false;
    }
    let mut depth = 0_i32;
    let mut is_in_class = false;
    let mut bytes = source.bytes();
    while let Some(byte) = bytes.next() {
        match byte {
            b'\\' if bytes.next() == Some(b'Q') => return true,
            b'[' | b']' => is_in_class = byte == b'[',
            b'(' | b')' if is_in_class => return true,
            b'(' => depth += 1,
            b')' => depth -= 1,
            b'|' if depth <= 0 => return true,
            _ => {}
        }
    }
    ["[]", "[^]", ":]"].iter().any(|part| source.contains(part))
}

/// Fails for syntax that has another meaning in RE2.
struct CommonSyntax<'a>(&'a str);

impl ast::Visitor for CommonSyntax<'_> {
    type Output = ();
    type Err = ();

    fn finish(self) -> Result<(), ()> {
        Ok(())
    }

    fn visit_pre(&mut self, tree: &Ast) -> Result<(), ()> {
        use AssertionKind::{
            EndLine, EndText, NotWordBoundary, StartLine, StartText, WordBoundary,
        };
        let is_common = match tree {
            Ast::Literal(literal) => literal.c.is_ascii(),
            Ast::Assertion(assertion) => matches!(
                assertion.kind,
                StartLine | EndLine | StartText | EndText | WordBoundary | NotWordBoundary
            ),
            Ast::Repetition(repetition) => {
                let span = repetition.op.span;
                let operator = &self.0[span.start.offset..span.end.offset];
                // RE2 takes a count with a space or a leading zero as text.
                let counts = operator.trim_matches(['{', '}', '?']);
                !operator.contains(char::is_whitespace)
                    && counts
                        .split(',')
                        .all(|count| count == "0" || !count.starts_with('0'))
            }
            _ => true,
        };
        if is_common { Ok(()) } else { Err(()) }
    }

    fn visit_class_set_item_pre(&mut self, item: &ClassSetItem) -> Result<(), ()> {
        match item {
            ClassSetItem::Bracketed(_) => Err(()),
            ClassSetItem::Literal(literal) if !literal.c.is_ascii() => Err(()),
            ClassSetItem::Range(range) if !range.end.c.is_ascii() => Err(()),
            _ => Ok(()),
        }
    }

    fn visit_class_set_binary_op_pre(&mut self, _: &ast::ClassSetBinaryOp) -> Result<(), ()> {
        Err(())
    }
}

/// The regular expression for a URI template.
pub(crate) fn of_template(template: &str) -> String {
    const SEGMENT: &str = "a-zA-Z0-9._~%!$&'()+,;:@=*\\-";
    let globs = |text: &str| {
        let text = regex_syntax::escape(text).replace("\\*", "\0");
        let text = text.replace("\0\0", &format!("[{SEGMENT}/]*"));
        text.replace('\0', &format!("[{SEGMENT}]+"))
    };
    let mut parts = template.split('{');
    let mut source = globs(parts.next().unwrap_or_default());
    for part in parts {
        let (variable, rest) = part.split_once('}').unwrap_or((part, ""));
        let (name, inner) = variable.split_once('=').unwrap_or((variable, "*"));
        source.push_str(&format!("(?P<{name}>{}){}", globs(inner), globs(rest)));
    }
    source
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::budget::CompiledBytes;

    fn matches_own_example(regex: &Re2) -> Option<bool> {
        let example = regex.outline().example.as_ref().unwrap();
        regex.is_match(example, &Budget::new(u64::MAX, &CompiledBytes::default()))
    }

    #[test]
    fn an_example_matches_without_an_automaton() {
        let regex = Re2::whole("/api/v[0-9]+/(a|b)/.*");
        assert_eq!(matches_own_example(&regex), Some(true));
        assert!(regex.compiled.get().is_none());
    }

    #[test]
    fn an_assertion_can_reject_the_example() {
        assert_eq!(matches_own_example(&Re2::whole(r"/a\bc")), Some(false));
    }
}
