use std::fmt;
use std::sync::Arc;

use portolan_core::{
    Name, Published, Resource, ResourceBuilder, ResourceError, ResourceFailure, ResourceSet,
    TypeUrl, Version,
};

use super::edit::LinearEdit;
use super::store::LinearStore;

/// The writer of a [`LinearCache`](super::LinearCache). Clones share the cache and can write from any thread.
/// Concurrent writes are applied one after another, and never wait for streams.
///
/// The first write creates the first publication. From then on, clients treat all other resources as removed. If you
/// add resources one by one while clients connect, they receive an incomplete set, so start with
/// [`replace_all`](Self::replace_all) or [`batch`](Self::batch).
#[derive(Clone)]
pub struct LinearCacheWriter {
    store: Arc<LinearStore>,
}

impl LinearCacheWriter {
    pub(super) fn new(store: Arc<LinearStore>) -> Self {
        Self { store }
    }

    /// Adds a resource, or replaces the one with the same name, and publishes the change. An equal resource changes
    /// nothing.
    ///
    /// Costs O(1) plus a copy of the array of chunks, with about one chunk per hundred resources. The number of streams
    /// has no influence.
    ///
    /// # Errors
    /// See [`ResourceBuilder::build`]. [`ResourceError::WrongType`] if the cache has another type. Nothing is
    /// published.
    pub fn upsert(&self, resource: ResourceBuilder) -> Result<Published, ResourceError> {
        self.batch(|edit| edit.upsert(resource).map(drop))
    }

    /// Replaces a resource by an error and publishes the change, see [`LinearEdit::upsert_failure`].
    ///
    /// # Errors
    /// See [`Resource::failed`]. Nothing is published.
    pub fn upsert_failure(
        &self,
        name: impl Into<Name>,
        failure: ResourceFailure,
    ) -> Result<Published, ResourceError> {
        self.batch(|edit| edit.upsert_failure(name, failure).map(drop))
    }

    /// Removes the entry with this name, if it exists, and publishes the change.
    pub fn remove(&self, name: impl Into<Name>) -> Published {
        let mut edit = self.store.edit();
        edit.remove(name);
        self.store.apply(edit)
    }

    /// Publishes several changes together. Streams are woken once, and receive either all changes or none.
    ///
    /// `edit` runs once, without a lock. Concurrent writes to other names are preserved. A batch with only removals
    /// does not create the first publication.
    ///
    /// # Errors
    /// The error of `edit`. Nothing is published.
    pub fn batch<E>(
        &self,
        edit: impl FnOnce(&mut LinearEdit) -> Result<(), E>,
    ) -> Result<Published, E> {
        let mut changes = self.store.edit();
        edit(&mut changes)?;
        Ok(self.store.apply(changes))
    }

    /// Replaces all resources and publishes the changes. Equal resources are not sent again. Without resources, this
    /// publishes an empty set.
    ///
    /// Costs O(resources).
    ///
    /// # Errors
    /// See [`ResourceBuilder::build`]. [`ResourceError::WrongType`] if the cache has another type, and
    /// [`ResourceError::Duplicate`] if a name occurs twice. Nothing is published.
    pub fn replace_all(
        &self,
        resources: impl IntoIterator<Item = ResourceBuilder>,
    ) -> Result<Published, ResourceError> {
        let mut edit = self.store.edit();
        for resource in resources {
            edit.insert(resource)?;
        }
        Ok(self.store.replace(edit))
    }

    /// Sets a version for display in future responses. It does not affect the protocol: changes are detected by
    /// content, and a label is not sufficient to resume a stream.
    pub fn set_label(&self, label: impl Into<Version>) {
        self.store.set_label(label.into());
    }

    /// Deletes all resources and the label. Streams stay open, and clients keep their resources. The server sends nothing until the
    /// next publication. The generations of publications do not start again. To remove the clients' resources, use
    /// [`replace_all`](Self::replace_all) without resources.
    pub fn clear(&self) {
        self.store.clear();
    }

    /// The type.
    #[must_use]
    pub fn type_url(&self) -> &TypeUrl {
        self.store.type_url()
    }

    /// The resource with this name.
    #[must_use]
    pub fn get(&self, name: &str) -> Option<Resource> {
        self.resources()?.get(name).cloned()
    }

    /// All current resources, sorted by name, or `None` if nothing is published. This is cheap.
    #[must_use]
    pub fn resources(&self) -> Option<ResourceSet> {
        self.store.resources()
    }

    /// Number of resources.
    #[must_use]
    pub fn len(&self) -> usize {
        self.resources().map_or(0, |resources| resources.len())
    }

    /// Whether there are no resources, even if nothing is published.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Number of open streams.
    #[must_use]
    pub fn streams(&self) -> usize {
        self.store.streams().len()
    }

    #[cfg(test)]
    pub(super) fn store(&self) -> &LinearStore {
        &self.store
    }
}

impl fmt::Debug for LinearCacheWriter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.store
            .describe(&mut f.debug_struct("LinearCacheWriter"))
    }
}
