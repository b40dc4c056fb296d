//! The program of an expression, with only what decides about its size.
//!
//! RE2 compiles to a graph of instructions, and then replaces the trees of branches by lists. The size counts the entries of
//! these lists.
//!
//! In `a|bc`, a branch leads to the steps `a` and `b`. The first list has these two steps. The successor of each step starts a
//! further list: one with `c`, and one with the match.
//!
//! Each rule here imitates one of RE2's, also where a smaller program is possible, because Envoy's limit applies to RE2's size.

use std::collections::HashMap;

use regex_syntax::hir::{ClassUnicode, ClassUnicodeRange};
use regex_syntax::utf8::{Utf8Range, Utf8Sequence, Utf8Sequences};

use super::Charset;
use super::tree::{Assertion, Bounds, Expr};

/// RE2 compiles no program with this many instructions, whatever Envoy's limit is.
const MAX_INSTRUCTIONS: usize = 750_000;

/// The size of a larger graph is not worth the time of its lists. Its steps are a lower bound.
const MAX_FLATTENED: usize = 100_000;

/// The size of the program. `None` if it is too large for RE2.
pub(in crate::schema) fn size(expr: Expr, charset: Charset) -> Option<usize> {
    let mut expr = without_prefix(expr);
    expr.coalesce();
    let is_anchored = take_anchor(&mut expr, Assertion::BeginText, 0);
    take_anchor(&mut expr, Assertion::EndText, 0);
    let mut program = Program {
        graph: Vec::with_capacity(64),
        charset,
    };
    let body = program.compile(&expr)?;
    let end = program.add(Op::Match);
    let start = program.then(body, Fragment::open(end, Vec::new())).start;
    let mut entries = vec![start];
    if !is_anchored {
        let any = program.step();
        let search = program.star(any);
        let unanchored = program.then(search, Fragment::open(start, Vec::new()));
        entries.push(unanchored.start);
    }
    // Each program has an instruction that fails.
    Some(1 + program.flat_len(&entries))
}

/// RE2 compares the literals behind a `^` by itself, and compiles only the rest.
fn without_prefix(expr: Expr) -> Expr {
    let parts = expr.parts();
    let is_anchor = |part: &&Expr| **part == Expr::Assert(Assertion::BeginText);
    let anchors = parts.iter().take_while(is_anchor).count();
    if anchors == 0 {
        return expr;
    }
    let Some(Expr::Literal { folds: first, .. }) = parts.get(anchors) else {
        return expr;
    };
    let is_prefix = |part: &&Expr| matches!(part, Expr::Literal { folds, .. } if folds == first);
    let rest = parts[anchors..].iter().skip_while(is_prefix);
    Expr::concat(rest.cloned().collect())
}

/// Removes an anchor at the start or end, which becomes a flag of the program.
fn take_anchor(expr: &mut Expr, anchor: Assertion, depth: usize) -> bool {
    let inner = match expr {
        _ if depth >= 4 => None,
        Expr::Assert(found) if *found == anchor => {
            *expr = Expr::Empty;
            return true;
        }
        Expr::Concat(parts) if anchor == Assertion::BeginText => parts.first_mut(),
        Expr::Concat(parts) => parts.last_mut(),
        Expr::Capture(sub) => Some(&mut **sub),
        _ => None,
    };
    inner.is_some_and(|inner| take_anchor(inner, anchor, depth + 1))
}

/// Whether a class has capitals, and each of its ASCII letters in both cases.
fn has_both_cases(class: &ClassUnicode) -> bool {
    let has = |char: char| {
        class
            .iter()
            .any(|range| range.start() <= char && char <= range.end())
    };
    class.iter().any(is_upper)
        && ('a'..='z').all(|letter| has(letter) == has(letter.to_ascii_uppercase()))
}

fn is_upper(range: &ClassUnicodeRange) -> bool {
    'A' <= range.start() && range.end() <= 'Z'
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Op {
    /// A range of bytes, an end of a capture, or an assertion.
    Step,
    Branch,
    Skip,
    Match,
}

struct Instruction {
    op: Op,
    next: [usize; 2],
}

struct Program {
    graph: Vec<Instruction>,
    charset: Charset,
}

struct Fragment {
    start: usize,
    /// The successors that are not set yet, by instruction and index.
    holes: Vec<(usize, usize)>,
    matches_empty: bool,
}

/// The instructions that the sequences of a class share, by their bytes and their successor.
type Suffixes = HashMap<(u8, u8, Option<usize>), usize>;

impl Fragment {
    fn open(start: usize, holes: Vec<(usize, usize)>) -> Self {
        Self {
            start,
            holes,
            matches_empty: false,
        }
    }

    fn or_empty(mut self) -> Self {
        self.matches_empty = true;
        self
    }
}

impl Program {
    fn compile(&mut self, expr: &Expr) -> Option<Fragment> {
        if self.graph.len() > MAX_INSTRUCTIONS {
            return None;
        }
        Some(match expr {
            Expr::Empty => {
                let skip = self.add(Op::Skip);
                Fragment::open(skip, vec![(skip, 0)]).or_empty()
            }
            Expr::Literal { .. } if self.charset == Charset::Latin1 => self.step(),
            Expr::Literal { char, .. } => {
                let mut bytes = self.step();
                for _ in 1..char.len_utf8() {
                    let next = self.step();
                    bytes = self.then(bytes, next);
                }
                bytes
            }
            Expr::Class(class) => self.class(class),
            Expr::AnyByte => self.step(),
            Expr::Assert(_) => self.step().or_empty(),
            Expr::Capture(sub) => {
                let sub = self.compile(sub)?;
                let open = self.step().or_empty();
                let close = self.step().or_empty();
                let opened = self.then(open, sub);
                self.then(opened, close)
            }
            Expr::Repeat(sub, bounds) => self.repeat(sub, *bounds)?,
            Expr::Concat(parts) => {
                let mut all = self.compile(parts.first()?)?;
                for part in &parts[1..] {
                    let part = self.compile(part)?;
                    all = self.then(all, part);
                }
                all
            }
            Expr::Alternate(branches) => {
                let branches = branches.iter().map(|branch| self.compile(branch));
                let branches: Vec<_> = branches.collect::<Option<_>>()?;
                branches.into_iter().reduce(|a, b| self.either(a, b))?
            }
        })
    }

    /// `x{2,}` is `xx+`, and `x{2,4}` is `xx(xx?)?`.
    fn repeat(&mut self, sub: &Expr, Bounds { min, max, .. }: Bounds) -> Option<Fragment> {
        let count = max.unwrap_or_else(|| min.max(1));
        let copies = (0..count).map(|_| self.compile(sub));
        let mut copies: Vec<_> = copies.collect::<Option<_>>()?;
        let Some(last) = copies.pop() else {
            return self.compile(&Expr::Empty);
        };
        let mut all = match max {
            None if min == 0 => self.star(last),
            None => self.plus(last),
            Some(max) if max > min => self.optional(last),
            Some(_) => last,
        };
        while let Some(copy) = copies.pop() {
            all = self.then(copy, all);
            // `copies.len()` is the position of this copy, and only the first `min` copies are required.
            if copies.len() >= min as usize {
                all = self.optional(all);
            }
        }
        Some(all)
    }

    fn class(&mut self, class: &ClassUnicode) -> Fragment {
        let folds = has_both_cases(class);
        let mut sequences = Vec::new();
        for range in class.iter() {
            // An instruction can match both cases, so such a class needs none for its capitals.
            if folds && is_upper(range) {
                continue;
            }
            if self.charset == Charset::Latin1 {
                let start = range.start() as u8;
                let end = range.end() as u8;
                sequences.push(Utf8Sequence::One(Utf8Range { start, end }));
                continue;
            }
            if range.start() > '\u{80}' || range.end() < char::MAX {
                sequences.extend(Utf8Sequences::new(range.start(), range.end()));
                continue;
            }
            // For all characters beyond ASCII, RE2 accepts some invalid sequences to save instructions.
            let bytes = |start, end| Utf8Range { start, end };
            let rest = bytes(0x80, 0xbf);
            if range.start().is_ascii() {
                sequences.push(Utf8Sequence::One(bytes(range.start() as u8, 0x7f)));
            }
            sequences.push(Utf8Sequence::Two([bytes(0xc2, 0xdf), rest]));
            sequences.push(Utf8Sequence::Three([bytes(0xe0, 0xef), rest, rest]));
            sequences.push(Utf8Sequence::Four([bytes(0xf0, 0xf4), rest, rest, rest]));
        }
        let mut holes = Vec::new();
        match self.trie(&sequences, 0, &mut Suffixes::new(), &mut holes) {
            Some(start) => Fragment::open(start, holes),
            None => self.step(),
        }
    }

    /// Compiles the bytes from `depth` on of sequences that are equal before it. Returns `None` if they end there.
    fn trie(
        &mut self,
        sequences: &[Utf8Sequence],
        depth: usize,
        suffixes: &mut Suffixes,
        holes: &mut Vec<(usize, usize)>,
    ) -> Option<usize> {
        let byte = |sequence: &Utf8Sequence| sequence.as_slice().get(depth).copied();
        let mut start = None;
        for alike in sequences.chunk_by(|a, b| byte(a) == byte(b)) {
            let bytes = byte(&alike[0])?;
            let next = self.trie(alike, depth + 1, suffixes, holes);
            let mut add = || {
                let step = self.add(Op::Step);
                match next {
                    Some(next) => self.graph[step].next[0] = next,
                    None => holes.push((step, 0)),
                }
                step
            };
            // The sequences share their last bytes and their inner ranges, but no first byte and no single inner byte.
            let is_shared = depth > 0 && (next.is_none() || bytes.start < bytes.end);
            let step = if is_shared {
                *suffixes
                    .entry((bytes.start, bytes.end, next))
                    .or_insert_with(add)
            } else {
                add()
            };
            start = Some(start.map_or(step, |start| self.branch(start, step)));
        }
        start
    }

    fn add(&mut self, op: Op) -> usize {
        self.graph.push(Instruction { op, next: [0; 2] });
        self.graph.len() - 1
    }

    fn step(&mut self) -> Fragment {
        let step = self.add(Op::Step);
        Fragment::open(step, vec![(step, 0)])
    }

    fn branch(&mut self, one: usize, other: usize) -> usize {
        let branch = self.add(Op::Branch);
        self.graph[branch].next = [one, other];
        branch
    }

    fn patch(&mut self, holes: &[(usize, usize)], target: usize) {
        for (instruction, at) in holes {
            self.graph[*instruction].next[*at] = target;
        }
    }

    fn then(&mut self, first: Fragment, mut second: Fragment) -> Fragment {
        self.patch(&first.holes, second.start);
        second.start = first.start;
        second.matches_empty &= first.matches_empty;
        second
    }

    fn either(&mut self, mut one: Fragment, other: Fragment) -> Fragment {
        one.start = self.branch(one.start, other.start);
        one.holes.extend(other.holes);
        one.matches_empty |= other.matches_empty;
        one
    }

    fn optional(&mut self, mut sub: Fragment) -> Fragment {
        sub.start = self.branch(sub.start, 0);
        sub.holes.push((sub.start, 1));
        sub.or_empty()
    }

    fn plus(&mut self, mut sub: Fragment) -> Fragment {
        let again = self.branch(sub.start, 0);
        self.patch(&sub.holes, again);
        sub.holes = vec![(again, 1)];
        sub
    }

    fn star(&mut self, sub: Fragment) -> Fragment {
        let mut looped = self.plus(sub);
        if looped.matches_empty {
            return self.optional(looped);
        }
        // `plus` has just added its branch. Starting there allows zero repetitions.
        looped.start = self.graph.len() - 1;
        looped.or_empty()
    }

    /// The number of entries in all lists. A list starts at a root: an entry, the successor of a step, or an instruction that
    /// branches of several lists reach. It has the steps that its branches reach, and a link for each other root.
    fn flat_len(mut self, entries: &[usize]) -> usize {
        if self.graph.len() > MAX_FLATTENED {
            return self
                .graph
                .iter()
                .filter(|instruction| instruction.op == Op::Step)
                .count();
        }
        let entries: Vec<_> = entries
            .iter()
            .map(|entry| self.past_skips(*entry))
            .collect();
        let mut lists = Lists::new(self.graph.len());
        for entry in &entries {
            lists.is_root[*entry] = true;
        }
        // From the end, so that most chains of skips are already short.
        for at in (0..self.graph.len()).rev() {
            let next = self.graph[at].next.map(|next| self.past_skips(next));
            self.graph[at].next = next;
            match self.graph[at].op {
                Op::Step => lists.is_root[next[0]] = true,
                Op::Branch => {
                    for successor in next {
                        lists.branches_to[successor] += 1;
                    }
                }
                Op::Skip | Op::Match => {}
            }
        }
        for root in lists.roots().into_iter().rev() {
            if !entries.contains(&root) && self.graph[root].op == Op::Branch {
                lists.mark_shared(&self, root);
            }
        }
        let mut len = 0;
        for root in lists.roots() {
            lists.reach(&self, root);
            for at in &lists.reached {
                if !lists.is_expanded(&self, root, *at) {
                    len += 1;
                }
            }
        }
        len
    }

    fn past_skips(&self, mut at: usize) -> usize {
        while self.graph[at].op == Op::Skip {
            at = self.graph[at].next[0];
        }
        at
    }
}

struct Lists {
    is_root: Vec<bool>,
    /// The number of branches that lead to each instruction, in the program and in the last search.
    branches_to: Vec<u32>,
    found_branches_to: Vec<u32>,
    reached: Vec<usize>,
}

impl Lists {
    fn new(len: usize) -> Self {
        Self {
            is_root: vec![false; len],
            branches_to: vec![0; len],
            found_branches_to: vec![0; len],
            reached: Vec::new(),
        }
    }

    fn roots(&self) -> Vec<usize> {
        (0..self.is_root.len())
            .filter(|at| self.is_root[*at])
            .collect()
    }

    fn is_expanded(&self, program: &Program, root: usize, at: usize) -> bool {
        program.graph[at].op == Op::Branch && (at == root || !self.is_root[at])
    }

    /// Follows the branches from a root up to steps and other roots.
    fn reach(&mut self, program: &Program, root: usize) {
        for at in self.reached.drain(..) {
            self.found_branches_to[at] = 0;
        }
        self.reached.push(root);
        let mut done = 0;
        while let Some(&at) = self.reached.get(done) {
            done += 1;
            if self.is_expanded(program, root, at) {
                for next in program.graph[at].next {
                    self.found_branches_to[next] += 1;
                    if self.found_branches_to[next] == 1 && next != root {
                        self.reached.push(next);
                    }
                }
            }
        }
    }

    /// Makes a root of each instruction of this list that a branch outside of it also reaches.
    fn mark_shared(&mut self, program: &Program, root: usize) {
        self.reach(program, root);
        // For RE2, the other roots at which the search ended are inside the list.
        for &at in &self.reached {
            let is_other_root = at != root && self.is_root[at];
            if !is_other_root || program.graph[at].op != Op::Branch {
                continue;
            }
            for next in program.graph[at].next {
                if self.found_branches_to[next] > 0 {
                    self.found_branches_to[next] += 1;
                }
            }
        }
        for at in &self.reached {
            self.is_root[*at] |= self.found_branches_to[*at] < self.branches_to[*at];
        }
    }
}
