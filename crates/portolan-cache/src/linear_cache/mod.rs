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
use self::store::LinearStore;
pub use self::writer::LinearCacheWriter;

/// This cache has resources of one type, which are the same for all nodes. [`split`](Self::split) returns a writer for your program,
/// and a reader for the server.
///
/// Clients receive no response before the first write, so start with all resources. The cost of a later write depends on the changed
/// resources and their subscribers, and not on the size of the cache. To change several resources at once, use a batch:
///
/// ```
/// use portolan_cache::LinearCacheWriter;
/// use portolan_core::{ResourceBuilder, ResourceError};
///
/// fn replace(writer: &LinearCacheWriter, old: &str, new: ResourceBuilder) -> Result<(), ResourceError> {
///     writer.batch(|edit| {
///         edit.upsert(new)?.remove(old);
///         Ok::<_, ResourceError>(())
///     })?;
///     Ok(())
/// }
/// ```
///
/// A server with only this cache does not answer requests for other types. A [`MuxCache`](crate::MuxCache) combines it with other caches.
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
        let store = Arc::new(LinearStore::new(self.type_url));
        let writer = LinearCacheWriter::new(Arc::clone(&store));
        (writer, LinearCacheReader::new(store))
    }
}
