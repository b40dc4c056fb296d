//! An index of path prefixes. Two prefixes overlap if one starts with the other.

/// The value of a prefix. Marks compare by their reach.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(in crate::pieces) struct Mark {
    pub(in crate::pieces) reach: usize,
    pub(in crate::pieces) index: usize,
}

/// A trie, so that the cost of each call depends only on the length of its prefix.
#[derive(Debug, Default)]
pub(in crate::pieces) struct Prefixes {
    /// The first node is the empty prefix.
    nodes: Vec<Node>,
}

#[derive(Debug, Default)]
struct Node {
    /// The next byte, and the index of its node.
    children: Vec<(u8, usize)>,
    /// The greatest mark of exactly this prefix.
    own: Option<Mark>,
    /// The greatest mark of this prefix and of all that start with it.
    subtree: Option<Mark>,
}

impl Prefixes {
    pub(in crate::pieces) fn is_empty(&self) -> bool {
        self.nodes.is_empty()
    }

    pub(in crate::pieces) fn insert(&mut self, prefix: &[u8], mark: Mark) {
        if self.nodes.is_empty() {
            self.nodes.push(Node::default());
        }
        let mark = Some(mark);
        let mut current = 0;
        for &byte in prefix {
            let unused = self.nodes.len();
            let node = &mut self.nodes[current];
            node.subtree = node.subtree.max(mark);
            if let Some(child) = node.child(byte) {
                current = child;
            } else {
                node.children.push((byte, unused));
                self.nodes.push(Node::default());
                current = unused;
            }
        }
        let node = &mut self.nodes[current];
        node.subtree = node.subtree.max(mark);
        node.own = node.own.max(mark);
    }

    /// The greatest mark among the prefixes that overlap with this one.
    pub(in crate::pieces) fn greatest_overlapping(&self, prefix: &[u8]) -> Option<Mark> {
        let mut node = self.nodes.first()?;
        let mut of_shorter = None;
        for &byte in prefix {
            of_shorter = of_shorter.max(node.own);
            let Some(child) = node.child(byte) else {
                return of_shorter;
            };
            node = &self.nodes[child];
        }
        of_shorter.max(node.subtree)
    }
}

impl Node {
    fn child(&self, byte: u8) -> Option<usize> {
        let (_, child) = self.children.iter().find(|(next, _)| *next == byte)?;
        Some(*child)
    }
}
