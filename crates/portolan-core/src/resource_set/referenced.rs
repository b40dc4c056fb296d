//! Answers whether any resource of a set refers to a name.
//!
//! Each chunk stores its references, so the first queries of a new set read only its changed chunks. But each of them visits all
//! chunks, and a mass deletion has a query for each deleted name. So a large set builds one index after many queries.

use std::collections::HashSet;
use std::sync::{Arc, Mutex};

use super::ResourceSet;
use crate::internal::{FastHasher, lock};
use crate::{Name, References, TypeUrl};

/// Up to this number of chunks, a set builds no index.
const FEW_CHUNKS: usize = 4;

/// After this number of queries, the visits of the chunks have cost about as much as an index.
const MAX_SEARCHES: usize = 64;

/// The referenced names of each type.
type ReferencedNames = Vec<(TypeUrl, HashSet<Name, FastHasher>)>;

#[derive(Default)]
pub(super) struct Referenced(Mutex<State>);

#[derive(Default)]
struct State {
    searches: usize,
    index: Option<Arc<ReferencedNames>>,
}

impl Referenced {
    /// Frees the index.
    pub(super) fn release(&self) {
        *lock(&self.0) = State::default();
    }
}

#[doc(hidden)]
impl ResourceSet {
    /// Whether a resource of this set refers to `name` of type `target`.
    pub fn refers_to(&self, references: &dyn References, target: &TypeUrl, name: &str) -> bool {
        if let Some(index) = self.index_for_query(references) {
            return index
                .iter()
                .any(|(url, names)| url == target && names.contains(name));
        }
        let mut chunks = self.chunks().iter();
        chunks.any(|chunk| chunk.refers_to(references, target, name))
    }

    /// Whether a resource of this set refers to any resource of type `target`. Reads only the summaries of the chunks.
    pub fn refers_to_type(&self, references: &dyn References, target: &TypeUrl) -> bool {
        let mut chunks = self.chunks().iter();
        chunks.any(|chunk| chunk.summary(references).refers_to_type(target))
    }

    fn index_for_query(&self, references: &dyn References) -> Option<Arc<ReferencedNames>> {
        if self.chunks().len() <= FEW_CHUNKS {
            return None;
        }
        let mut state = lock(&self.0.referenced.0);
        state.searches = state.searches.saturating_add(1);
        if state.searches != MAX_SEARCHES {
            return state.index.clone();
        }
        // The reader can be the user's code. Other streams go on searching the chunks meanwhile.
        drop(state);
        let index = Arc::new(self.build_index(references));
        lock(&self.0.referenced.0).index = Some(Arc::clone(&index));
        Some(index)
    }

    fn build_index(&self, references: &dyn References) -> ReferencedNames {
        let mut index = ReferencedNames::new();
        for resource in self.iter() {
            for reference in resource.facts(references).references() {
                let name = reference.name().clone();
                match index.iter_mut().find(|(url, _)| url == reference.target()) {
                    Some((_, names)) => _ = names.insert(name),
                    None => index.push((reference.target().clone(), HashSet::from_iter([name]))),
                }
            }
        }
        index
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use proptest::prelude::*;

    use super::*;
    use crate::well_known::{CLUSTER, LISTENER, ROUTE};
    use crate::{Facts, ReadyWhen, Reference, Resource};

    /// A body has the number of a cluster and that of a route configuration.
    #[derive(Debug)]
    struct Numbers;

    impl References for Numbers {
        fn facts(&self, _: &TypeUrl, body: &Bytes) -> Facts {
            let cluster = Reference::new(CLUSTER, body[0].to_string(), "");
            let routes = Reference::new(ROUTE, body[1].to_string(), "");
            Facts::new([cluster, routes], ReadyWhen::Acked)
        }
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(4))]

        #[test]
        fn a_set_refers_to_the_same_names_with_and_without_its_index(
            bodies in prop::collection::vec(any::<[u8; 2]>(), 600),
        ) {
            let listeners = bodies.iter().enumerate().map(|(number, body)| {
                Resource::builder(LISTENER, number.to_string(), body.to_vec()).build().unwrap()
            });
            let set = ResourceSet::new(listeners).unwrap();
            for number in 0..=u8::MAX {
                for (position, url) in [CLUSTER, ROUTE, LISTENER].iter().enumerate() {
                    let expected = bodies.iter().any(|body| body.get(position) == Some(&number));
                    prop_assert_eq!(set.refers_to(&Numbers, url, &number.to_string()), expected);
                }
            }
            prop_assert!(lock(&set.0.referenced.0).index.is_some());
            set.release_encodings(&ResourceSet::empty());
            prop_assert!(lock(&set.0.referenced.0).index.is_none());
        }
    }
}
