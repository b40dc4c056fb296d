//! The index of the references to one type of resource. Each group of a mesh has one, so an edge must be small.

use std::cmp::Ordering;
use std::sync::Arc;

use crate::{Reference, References, Resource, SourceId};

/// A node of the tree is split when it reaches this length. A change copies one node on each level.
const SPLIT_LEN: usize = 32;

/// A reference, stored by the resource that it refers to.
#[derive(Clone, Debug)]
pub(super) struct Edge {
    referrer: Resource,
    /// The position among the references of `referrer`.
    at: usize,
}

impl Edge {
    /// The edges of a resource, each with its reference.
    pub(super) fn of<'a>(
        referrer: &'a Resource,
        references: &dyn References,
    ) -> impl Iterator<Item = (Self, &'a Reference)> + use<'a> {
        let all = referrer.facts(references).references().iter();
        all.enumerate().map(|(at, reference)| {
            let referrer = referrer.clone();
            (Self { referrer, at }, reference)
        })
    }

    fn place(&self) -> Place<'_> {
        let reference = self.reference();
        (reference.name().as_str(), reference.source())
    }

    pub(super) fn referrer(&self) -> &Resource {
        &self.referrer
    }

    pub(super) fn reference(&self) -> &Reference {
        let facts = self.referrer.known_facts();
        &facts.expect("an edge is made out of facts").references()[self.at]
    }

    /// Edges are ordered by name, `ConfigSource` and referrer. Several references of one resource to a name through one
    /// source are equal.
    fn order(&self, other: &Self) -> Ordering {
        let (mine, theirs) = (&self.referrer, &other.referrer);
        let by_place = self.place().cmp(&other.place());
        by_place
            .then_with(|| mine.type_url().cmp(theirs.type_url()))
            .then_with(|| mine.name().cmp(theirs.name()))
    }
}

/// The sort key of an edge without its referrer. Edges with the same name and source are adjacent.
type Place<'a> = (&'a str, Option<SourceId>);

/// The edges to resources of one type, as a sorted persistent collection. A changed copy shares all nodes except those
/// on the path to a change.
///
/// The data structure is a B-tree with all edges in its leaves. A removal drops empty nodes, but joins no small ones. The height
/// grows only when the root is split, so no choice of names results in a deep tree.
#[derive(Clone, Debug, Default)]
pub(super) struct Edges(Arc<TreeNode>);

/// Only the root can be empty, and it is then a leaf.
#[derive(Clone, Debug)]
enum TreeNode {
    Leaf(Vec<Edge>),
    Inner(Vec<Arc<Self>>),
}

impl Edges {
    /// Inserts an edge. It replaces the edge of a previous version of the resource. Of equal edges from one resource,
    /// the first remains.
    pub(super) fn put(&mut self, edge: Edge) {
        if let Some(upper_half) = Arc::make_mut(&mut self.0).put(edge) {
            let halves = vec![Arc::clone(&self.0), Arc::new(upper_half)];
            self.0 = Arc::new(TreeNode::Inner(halves));
        }
    }

    /// Removes an edge, if it exists.
    pub(super) fn remove(&mut self, edge: &Edge) {
        Arc::make_mut(&mut self.0).remove(edge);
        // An inner root keeps at least two children, so one removal cannot empty it.
        while let TreeNode::Inner(children) = &*self.0
            && let [only] = &children[..]
        {
            self.0 = Arc::clone(only);
        }
    }

    /// The edges to one name, ordered by `ConfigSource` and referrer.
    pub(super) fn to<'a>(&'a self, name: &'a str) -> impl Iterator<Item = &'a Edge> {
        self.from((name, None))
            .take_while(move |edge| edge.place().0 == name)
    }

    /// The edges to one name through one `ConfigSource`, ordered by referrer.
    pub(super) fn through<'a>(
        &'a self,
        name: &'a str,
        source: SourceId,
    ) -> impl Iterator<Item = &'a Edge> {
        let place = (name, Some(source));
        self.from(place)
            .take_while(move |edge| edge.place() == place)
    }

    /// The edges at this place and after it.
    fn from<'a>(&'a self, place: Place<'a>) -> impl Iterator<Item = &'a Edge> {
        let mut ahead = Vec::new();
        let mut edges = self.0.descend(place, &mut ahead).iter();
        std::iter::from_fn(move || {
            loop {
                if let Some(edge) = edges.next() {
                    return Some(edge);
                }
                if let [next, rest @ ..] = ahead.pop()? {
                    ahead.push(rest);
                    edges = next.descend(place, &mut ahead).iter();
                }
            }
        })
    }
}

impl TreeNode {
    /// Returns the rest of the leaf from `place` on. On each level, pushes the children after the path to that leaf.
    fn descend<'a>(&'a self, place: Place<'_>, ahead: &mut Vec<&'a [Arc<Self>]>) -> &'a [Edge] {
        let is_before = |edge: &Edge| edge.place() < place;
        match self {
            Self::Leaf(edges) => &edges[edges.partition_point(is_before)..],
            Self::Inner(children) => {
                let at = choose_child(children, is_before);
                ahead.push(&children[at + 1..]);
                children[at].descend(place, ahead)
            }
        }
    }

    /// Returns the upper half of the node if it was split.
    fn put(&mut self, edge: Edge) -> Option<Self> {
        match self {
            Self::Leaf(edges) => {
                match edges.binary_search_by(|known| known.order(&edge)) {
                    Ok(at) if edges[at].referrer.is_same_value(&edge.referrer) => {}
                    Ok(at) => edges[at] = edge,
                    Err(at) => edges.insert(at, edge),
                }
                split_if_full(edges).map(Self::Leaf)
            }
            Self::Inner(children) => {
                let at = choose_child(children, |known| known.order(&edge).is_lt());
                let upper_half = Arc::make_mut(&mut children[at]).put(edge)?;
                children.insert(at + 1, Arc::new(upper_half));
                split_if_full(children).map(Self::Inner)
            }
        }
    }

    fn remove(&mut self, edge: &Edge) {
        match self {
            Self::Leaf(edges) => {
                if let Ok(at) = edges.binary_search_by(|known| known.order(edge)) {
                    edges.remove(at);
                }
            }
            Self::Inner(children) => {
                let at = choose_child(children, |known| known.order(edge).is_lt());
                Arc::make_mut(&mut children[at]).remove(edge);
                if children[at].last_edge().is_none() {
                    children.remove(at);
                }
            }
        }
    }

    fn last_edge(&self) -> Option<&Edge> {
        match self {
            Self::Leaf(edges) => edges.last(),
            Self::Inner(children) => children.last()?.last_edge(),
        }
    }
}

impl Default for TreeNode {
    fn default() -> Self {
        Self::Leaf(Vec::new())
    }
}

/// The position of the child with the first edge that is not before the sought one. If all are before it, that is the last child.
fn choose_child(children: &[Arc<TreeNode>], is_before: impl Fn(&Edge) -> bool) -> usize {
    let all_but_last = &children[..children.len() - 1];
    all_but_last.partition_point(|child| child.last_edge().is_some_and(&is_before))
}

/// Returns the upper half of a full node.
fn split_if_full<T>(items: &mut Vec<T>) -> Option<Vec<T>> {
    if items.len() < SPLIT_LEN {
        return None;
    }
    let upper_half = items.split_off(SPLIT_LEN / 2);
    // Edges often arrive in their order, so the lower half may never grow again.
    items.shrink_to_fit();
    Some(upper_half)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use bytes::Bytes;
    use proptest::prelude::*;

    use super::*;
    use crate::well_known::{CLUSTER, ROUTE};
    use crate::{Facts, ReadyWhen, TypeUrl};

    const TARGETS: u8 = 40;

    /// Each byte of a body is the number of a cluster.
    #[derive(Debug)]
    struct Numbers;

    impl References for Numbers {
        fn facts(&self, _: &TypeUrl, body: &Bytes) -> Facts {
            let reference = |number: &u8| Reference::new(CLUSTER, number.to_string(), "byte");
            Facts::new(Vec::from_iter(body.iter().map(reference)), ReadyWhen::Acked)
        }
    }

    /// The names of a target and a referrer.
    type Pair = (String, String);

    fn edge(target: u8, referrer: u8) -> (Edge, Pair) {
        let resource = Resource::builder(ROUTE, referrer.to_string(), vec![target]);
        let resource = resource.build().unwrap();
        let (edge, _) = Edge::of(&resource, &Numbers).next().unwrap();
        (edge, (target.to_string(), referrer.to_string()))
    }

    /// Asks for each target, so the search starts at many places.
    fn pairs(edges: &Edges) -> Vec<Pair> {
        let mut pairs = Vec::new();
        for target in BTreeSet::from_iter((0..TARGETS).map(|number| number.to_string())) {
            for edge in edges.to(&target) {
                pairs.push((target.clone(), edge.referrer().name().to_string()));
            }
        }
        pairs
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(6))]

        /// More than 1,024 edges need three levels. Each copy must keep its edges while the original grows and shrinks to nothing.
        #[test]
        fn the_tree_and_its_copies_equal_a_sorted_set(
            steps in prop::collection::vec((0..TARGETS, 0..60_u8, prop::bool::weighted(0.85)), 2500),
        ) {
            let removals = steps.iter().map(|&(target, referrer, _)| (target, referrer, false));
            let mut edges = Edges::default();
            let mut expected = BTreeSet::new();
            let mut copies = Vec::new();
            for (number, (target, referrer, is_put)) in steps.iter().copied().chain(removals).enumerate() {
                let (edge, pair) = edge(target, referrer);
                if is_put {
                    edges.put(edge);
                    expected.insert(pair);
                } else {
                    edges.remove(&edge);
                    expected.remove(&pair);
                }
                if number % 250 == 0 {
                    copies.push((edges.clone(), expected.clone()));
                }
            }
            prop_assert!(copies.iter().any(|(_, expected)| expected.len() > SPLIT_LEN * SPLIT_LEN));
            for (copy, expected) in copies {
                prop_assert_eq!(pairs(&copy), Vec::from_iter(expected));
            }
            prop_assert!(matches!(&*edges.0, TreeNode::Leaf(edges) if edges.is_empty()));
        }
    }
}
