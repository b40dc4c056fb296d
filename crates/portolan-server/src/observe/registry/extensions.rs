//! The extensions that Envoys list in their nodes.
//!
//! The list is most of a node's 60 kB, and a fleet has few different ones. So the streams share them, and a reader gets one
//! entry for each group and list instead of one for each node.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::hash::BuildHasher as _;
use std::sync::{Arc, Mutex, Weak};
use std::time::SystemTime;

use foldhash::quality::RandomState;
use portolan_core::internal::field_numbers::{extension, node};
use portolan_core::internal::lock;
use portolan_core::internal::protobuf::{self, Wire};

use super::StatusRegistry;
use crate::{Method, StreamInfo};

/// The number of different lists. Nodes with a further one count as listing nothing.
const MAX_LISTS: usize = 64;
/// The limits of a list. Envoy 1.40 has about 350 types with 25 kB.
const MAX_TYPES: usize = 4096;
const MAX_BYTES: usize = 256 * 1024;

/// The types of the configurations of a client's extensions.
#[derive(Debug)]
pub struct ExtensionTypes {
    id: u64,
    names: HashSet<Box<[u8]>>,
}

impl ExtensionTypes {
    /// Equal for equal lists within a server.
    #[must_use]
    pub fn id(&self) -> u64 {
        self.id
    }

    /// Whether an enabled extension takes a message with this full name.
    #[must_use]
    pub fn contains(&self, message: &str) -> bool {
        self.names.contains(message.as_bytes())
    }
}

/// The connected nodes of a group that have the same extensions.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct ExtensionCohort {
    /// The name of the group.
    pub group: Arc<str>,
    /// The extensions of the nodes.
    pub types: Arc<ExtensionTypes>,
    /// The lowest id of a node.
    pub first_node: Arc<str>,
    /// The number of nodes.
    pub nodes: usize,
    /// The time since which the group has had such a node.
    pub since: SystemTime,
}

impl StatusRegistry {
    /// The nodes that have a group and list extensions. The time grows with the groups, not with their nodes.
    #[doc(hidden)]
    #[must_use]
    pub fn extension_cohorts(&self) -> Vec<ExtensionCohort> {
        self.extensions.cohorts()
    }

    /// Counts an admitted stream until the result is dropped. `node` is encoded.
    pub(crate) fn index_extensions(
        &self,
        stream: &StreamInfo,
        node: &[u8],
    ) -> Option<ExtensionIndexEntry> {
        // The registry has no `Fetch` calls, and a client that polls would pay for each request.
        let group = stream
            .group()
            .filter(|_| stream.method() != Method::Fetch)?;
        self.extensions.insert(group, stream.node()?.id(), node)
    }
}

/// The lists of the open streams.
#[derive(Debug, Default)]
pub(super) struct ExtensionIndex {
    hasher: RandomState,
    lists: Mutex<HashMap<u64, Weak<ExtensionTypes>>>,
    cohorts: Mutex<BTreeMap<CohortKey, Members>>,
}

/// A group, and the id of a list.
type CohortKey = (Arc<str>, u64);

#[derive(Debug)]
struct Members {
    types: Arc<ExtensionTypes>,
    since: SystemTime,
    /// The number of streams of each node.
    streams: BTreeMap<Arc<str>, usize>,
}

impl ExtensionIndex {
    fn insert(self: &Arc<Self>, group: &str, id: &str, node: &[u8]) -> Option<ExtensionIndexEntry> {
        let types = self.share(node)?;
        let (key, id): (CohortKey, Arc<str>) = ((group.into(), types.id), id.into());
        let mut cohorts = lock(&self.cohorts);
        let members = cohorts.entry(key.clone()).or_insert_with(|| Members {
            types,
            since: SystemTime::now(),
            streams: BTreeMap::new(),
        });
        *members.streams.entry(Arc::clone(&id)).or_default() += 1;
        Some(ExtensionIndexEntry {
            index: Arc::clone(self),
            key,
            id,
        })
    }

    /// The list of a node. Only the first node with a list allocates memory for it.
    fn share(&self, node: &[u8]) -> Option<Arc<ExtensionTypes>> {
        // A sum, because the order of the extensions differs between processes of one binary.
        let mut id = 0_u64;
        let mut count = 0;
        let mut bytes = 0;
        for name in type_names(node).take(MAX_TYPES + 1) {
            id = id.wrapping_add(self.hasher.hash_one(name));
            (count, bytes) = (count + 1, bytes + name.len());
        }
        if !(1..=MAX_TYPES).contains(&count) || bytes > MAX_BYTES {
            return None;
        }
        let mut lists = lock(&self.lists);
        if let Some(known) = lists.get(&id).and_then(Weak::upgrade) {
            return Some(known);
        }
        lists.retain(|_, list| list.strong_count() > 0);
        if lists.len() >= MAX_LISTS {
            return None;
        }

        let names = type_names(node).map(Box::from).collect();
        let list = Arc::new(ExtensionTypes { id, names });
        lists.insert(id, Arc::downgrade(&list));
        Some(list)
    }

    fn cohorts(&self) -> Vec<ExtensionCohort> {
        let cohort = |((group, _), members): (&CohortKey, &Members)| {
            Some(ExtensionCohort {
                group: Arc::clone(group),
                types: Arc::clone(&members.types),
                first_node: Arc::clone(members.streams.keys().next()?),
                nodes: members.streams.len(),
                since: members.since,
            })
        };
        lock(&self.cohorts).iter().filter_map(cohort).collect()
    }
}

/// The types of the enabled extensions in an encoded node. Envoy writes their full names, without the prefix of a URL.
fn type_names(node: &[u8]) -> impl Iterator<Item = &[u8]> {
    let is_enabled = |extension: &&[u8]| {
        let disabled = protobuf::last(extension, extension::DISABLED, Wire::Varint);
        disabled.is_ok_and(|value| value.and_then(protobuf::Value::varint).unwrap_or(0) == 0)
    };
    let enabled = protobuf::repeated(node, node::EXTENSIONS).filter(is_enabled);
    enabled.flat_map(|extension| protobuf::repeated(extension, extension::TYPE_URLS))
}

/// The place of a stream in its cohort.
#[derive(Debug)]
pub(crate) struct ExtensionIndexEntry {
    index: Arc<ExtensionIndex>,
    key: CohortKey,
    id: Arc<str>,
}

impl Drop for ExtensionIndexEntry {
    fn drop(&mut self) {
        let mut cohorts = lock(&self.index.cohorts);
        let Some(Members { streams, .. }) = cohorts.get_mut(&self.key) else {
            return;
        };
        match streams.get_mut(&self.id) {
            Some(count @ 2..) => *count -= 1,
            _ => drop(streams.remove(&self.id)),
        }
        if streams.is_empty() {
            cohorts.remove(&self.key);
        }
    }
}

#[cfg(test)]
mod tests {
    use portolan_types::envoy::config::core::v3::{Extension, Node};
    use prost::Message as _;

    use super::*;

    fn node<S: Into<String>>(types: impl IntoIterator<Item = S>) -> Vec<u8> {
        let extension = |name: S| Extension {
            type_urls: vec![name.into()],
            ..Extension::default()
        };
        let node = Node {
            extensions: types.into_iter().map(extension).collect(),
            ..Node::default()
        };
        node.encode_to_vec()
    }

    #[test]
    fn nodes_share_a_list_in_any_order_until_their_last_stream_ends() {
        let index = Arc::<ExtensionIndex>::default();
        let mut streams = vec![
            index.insert("edge", "b", &node(["x", "y"])),
            index.insert("edge", "a", &node(["y", "x"])),
            index.insert("edge", "a", &node(["x", "y"])),
            index.insert("mesh", "c", &node(["x", "y"])),
        ];
        let [edge, mesh] = index.cohorts().try_into().unwrap();
        assert!(Arc::ptr_eq(&edge.types, &mesh.types));
        let list = Arc::downgrade(&edge.types);
        drop((edge, mesh));
        for expected in [vec!["a 2"], vec!["a 2"], vec!["b 1"], vec![]] {
            streams.pop();
            let cohorts = index.cohorts().into_iter();
            let found = cohorts.map(|it| format!("{} {}", it.first_node, it.nodes));
            assert_eq!(found.collect::<Vec<_>>(), expected);
        }
        assert_eq!(list.strong_count(), 0);
    }

    #[test]
    fn a_further_node_with_a_known_list_needs_less_than_200_bytes() {
        let index = Arc::<ExtensionIndex>::default();
        let node = node((0..400).map(|number| format!("envoy.extensions.{number:050}")));
        let mut streams = Vec::with_capacity(1001);
        streams.push(index.insert("edge", "first", &node));
        let memory = allocation_counter::measure(|| {
            let insert = |number| index.insert("edge", &format!("edge-{number}"), &node);
            streams.extend((0..1000).map(insert));
        });
        assert_eq!(index.cohorts()[0].nodes, 1001);
        assert!(memory.bytes_current < 200 * 1000, "{memory:?}");
    }

    #[test]
    fn lists_beyond_the_limits_are_ignored() {
        let index = ExtensionIndex::default();
        assert!(index.share(&node(["x"; 0])).is_none());
        assert!(index.share(&node(["x"; MAX_TYPES + 1])).is_none());
        assert!(index.share(&node(["x".repeat(MAX_BYTES + 1)])).is_none());
        let own = |number: usize| index.share(&node([number.to_string()]));
        let mut lists: Vec<_> = (0..=MAX_LISTS).filter_map(own).collect();
        assert_eq!(lists.len(), MAX_LISTS);
        assert!(own(0).is_some());
        lists.pop();
        assert!(own(MAX_LISTS).is_some());
    }
}
