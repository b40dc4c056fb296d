//! Keeps parsed YAML and compiled patches during a translation, which usually applies the same few patches to every service.
//!
//! The cache belongs to one thread, so it needs no lock. It exists only while a [`PatchCache`] does, because patches
//! can contain secrets.

use std::any::TypeId;
use std::borrow::Cow;
use std::cell::RefCell;
use std::collections::HashMap;
use std::marker::PhantomData;
use std::panic::Location;
use std::rc::Rc;

use portolan_core::internal::FastHasher;

use crate::encode::Compiled;
use crate::tree::{Entry, Node, Value};

/// Enough for several hundred typical patches. A full cache takes no further text instead of evicting one, so a
/// translator that formats a new text for each call pays only for the first copies.
const MAX_BYTES: usize = 256 * 1024;

thread_local! {
    static CACHE: RefCell<Option<Cache>> = const { RefCell::new(None) };
}

/// Caches parsed and compiled patches on the current thread until it is dropped.
#[derive(Debug)]
pub struct PatchCache {
    _not_send: PhantomData<*const ()>,
}

impl PatchCache {
    /// Starts with an empty cache.
    #[must_use]
    pub fn enable() -> Self {
        CACHE.set(Some(Cache::default()));
        Self {
            _not_send: PhantomData,
        }
    }
}

impl Drop for PatchCache {
    fn drop(&mut self) {
        CACHE.set(None);
    }
}

pub(super) fn get(text: &str) -> Option<Node<'static>> {
    CACHE.with_borrow(|cache| cache.as_ref()?.documents.get(text).cloned())
}

pub(super) fn insert(text: &str, document: &Node<'_>) {
    CACHE.with_borrow_mut(|cache| {
        if let Some(cache) = cache
            && let Some(text) = cache.copy_text(text)
            && let Some(document) = cache.copy(document)
        {
            cache.documents.insert(text, document);
        }
    });
}

/// A call in the user's program, with the type of its message. A generic function has one site for each type.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub(super) struct Site {
    /// Hashing the `Location` itself would read the whole path of its file.
    location_address: usize,
    message: TypeId,
}

impl Site {
    pub(super) fn of<M: 'static>(call: &'static Location<'static>) -> Self {
        Self {
            location_address: std::ptr::from_ref(call).addr(),
            message: TypeId::of::<M>(),
        }
    }
}

pub(super) fn compiled(site: Site) -> Option<Rc<Compiled>> {
    CACHE.with_borrow(|cache| cache.as_ref()?.sites.get(&site)?.clone())
}

/// Calls `compile` once per site and cache. A site whose keys vary thus pays only for comparing them with its first ones.
pub(super) fn compile_once(site: Site, compile: impl FnOnce() -> Option<Compiled>) {
    let is_new = |cache: &Cache| !cache.sites.contains_key(&site);
    if !CACHE.with_borrow(|cache| cache.as_ref().is_some_and(is_new)) {
        return;
    }
    // `compile` reads the cached documents, so the cache must not be borrowed meanwhile.
    let compiled = compile().map(Rc::new);
    CACHE.with_borrow_mut(|cache| {
        if let Some(cache) = cache {
            cache.sites.insert(site, compiled);
        }
    });
}

#[derive(Default)]
struct Cache {
    /// The first successful patch of each site, or `None` if it cannot be compiled. The program limits the number of sites.
    sites: HashMap<Site, Option<Rc<Compiled>>, FastHasher>,
    documents: HashMap<Cow<'static, str>, Node<'static>, FastHasher>,
    /// The size of all copies, including those that were abandoned at the limit.
    bytes: usize,
}

impl Cache {
    /// Returns `None` at the limit. The copy expands aliases, so it can be much larger than its text.
    fn copy(&mut self, node: &Node<'_>) -> Option<Node<'static>> {
        self.reserve(size_of::<Entry<'_>>())?;
        let value = match &node.value {
            Value::Null => Value::Null,
            Value::Blank => Value::Blank,
            Value::Bool(flag) => Value::Bool(*flag),
            Value::Int(number) => Value::Int(*number),
            Value::Text(text) => Value::Text(self.copy_text(text)?),
            Value::List(nodes) => {
                let copies = nodes.iter().map(|node| self.copy(node));
                Value::List(copies.collect::<Option<_>>()?)
            }
            Value::Map(entries) => {
                let copies = entries.iter().map(|entry| self.copy_entry(entry));
                Value::Map(copies.collect::<Option<_>>()?)
            }
            // Only JSON has such numbers, and tags are too rare to be worth caching.
            Value::Number(_) | Value::Tagged(_) => return None,
        };
        Some(Node { at: node.at, value })
    }

    fn copy_entry(&mut self, entry: &Entry<'_>) -> Option<Entry<'static>> {
        Some(Entry {
            at: entry.at,
            key: self.copy_text(&entry.key)?,
            node: self.copy(&entry.node)?,
        })
    }

    fn copy_text(&mut self, text: &str) -> Option<Cow<'static, str>> {
        self.reserve(text.len())?;
        Some(Cow::Owned(text.to_owned()))
    }

    fn reserve(&mut self, bytes: usize) -> Option<()> {
        if self.bytes + bytes > MAX_BYTES {
            return None;
        }
        self.bytes += bytes;
        Some(())
    }
}

#[cfg(test)]
mod tests {
    use portolan_resources::build;
    use portolan_types::envoy::config::cluster::v3::Cluster;

    use super::*;
    use crate::FieldsExt;

    fn patch(text: &str) -> Result<Cluster, String> {
        build::eds_cluster("web")
            .with_yaml(text)
            .map_err(|error| error.to_string())
    }

    #[test]
    fn a_cached_patch_has_the_same_result_or_error_and_ends_with_the_cache() {
        for text in [
            "connect_timeout: 2s\neds_cluster_config: null",
            "metadata: { filter_metadata: { a: &a { x: [1, on, '2'] }, b: { <<: *a, y: z } } }",
            "\n  common_lb_config:\n    no_such_field: 1",
            "connect_timeout:",
        ] {
            let uncached = patch(text);
            assert!(get(text).is_none());

            let cache = PatchCache::enable();
            assert_eq!(patch(text), uncached);
            assert!(get(text).is_some());
            assert_eq!(patch(text), uncached);
            drop(cache);
            assert!(get(text).is_none());
        }
    }

    #[test]
    fn the_limit_counts_many_texts_and_expanded_aliases() {
        let long = "x".repeat(MAX_BYTES / 10);
        let cache = PatchCache::enable();
        let texts: Vec<_> = (0..10).map(|at| format!("name: {long}{at}")).collect();
        for text in &texts {
            patch(text).unwrap();
        }
        assert_eq!(texts.iter().filter_map(|text| get(text)).count(), 4);
        drop(cache);

        let _cache = PatchCache::enable();
        let list = format!("[&a {long}{}]", ", *a".repeat(10));
        let text = format!("metadata: {{ filter_metadata: {{ a: {{ b: {list} }} }} }}");
        patch(&text).unwrap();
        assert!(get(&text).is_none());
    }
}
