//! A large set of resources of one type that change independently.

mod edit;
mod reader;
mod store;
mod streams;
#[cfg(test)]
mod tests;
mod view;
mod watched_names;
mod writer;

use std::sync::Arc;

use portolan_core::TypeUrl;

pub use self::edit::LinearEdit;
pub use self::reader::LinearCacheReader;
use self::store::Store;
pub use self::writer::LinearCacheWriter;

/// A cache for resources of one type, which are the same for all nodes. Call [`split`](Self::split) to get its writer
/// and reader.
///
/// Use it for large sets of resources that change one by one, such as endpoints, secrets or virtual hosts. The cost of
/// a change depends only on the change itself, and only streams with a subscription to a changed name or to a wildcard
/// are woken.
///
/// The published snapshots contain only this type ([`SnapshotBuilder::cover_only`](portolan_core::SnapshotBuilder::cover_only)).
/// Requests for other types on the same stream are not answered.
///
/// ```
/// use portolan_cache::LinearCache;
/// use portolan_core::{Resource, ResourceError, well_known::ENDPOINT};
///
/// let (writer, reader) = LinearCache::new(ENDPOINT).split();
/// let endpoint = |name: &str, body: &'static [u8]| Resource::builder(ENDPOINT, name, body);
///
/// // The first write publishes, so start with all resources. Before it, clients receive no response.
/// assert!(writer.resources().is_none());
/// let first = writer.replace_all([endpoint("a", b"1"), endpoint("b", b"1")])?;
///
/// // Afterwards, change one resource or several at once.
/// let second = writer.upsert(endpoint("a", b"2"))?;
/// assert_eq!(second.generation(), first.generation().next());
/// let third = writer.batch(|edit| {
///     edit.upsert(endpoint("c", b"1"))?.remove("b");
///     Ok::<_, ResourceError>(())
/// })?;
/// assert_eq!(third.generation(), second.generation().next());
/// assert_eq!(writer.len(), 2);
/// # drop(reader);
/// # Ok::<(), ResourceError>(())
/// ```
#[derive(Debug)]
#[must_use]
pub struct LinearCache {
    type_url: TypeUrl,
}

impl LinearCache {
    /// Creates a cache for this type without a publication.
    pub fn new(type_url: impl Into<TypeUrl>) -> Self {
        Self {
            type_url: type_url.into(),
        }
    }

    /// Returns the writer for publishers and the reader for servers.
    #[must_use]
    pub fn split(self) -> (LinearCacheWriter, LinearCacheReader) {
        let store = Arc::new(Store::new(self.type_url));
        let writer = LinearCacheWriter::new(Arc::clone(&store));
        (writer, LinearCacheReader::new(store))
    }
}
