use std::any::TypeId;
use std::fmt;
use std::panic::Location;

use portolan_core::SnapshotBuilder;

use super::Reader;
use crate::BoxError;

/// A function that translates one of your objects, with a name for the fleet page and for errors. Declare it as a constant.
/// Together with a key, such as `"cart"`, it is a part of a snapshot.
///
/// The function gets the key, reads the model, adds resources, and returns a value of type `T` for
/// [`include_value`](Reader::include_value). It fails if it returns an error, panics, or sets a label or the coverage.
///
/// ```
/// use portolan_core::{Resource, SnapshotBuilder, well_known::RUNTIME};
/// use portolan_translator::BoxError;
/// use portolan_translator::tracked::{Part, Reader, Table};
///
/// const LAYERS: Table<Vec<u8>> = Table::new("layers");
/// const LAYER: Part = Part::new("layer", layer);
///
/// fn layer(name: &str, model: &Reader, out: &mut SnapshotBuilder) -> Result<(), BoxError> {
///     let encoded = model.get(LAYERS, name).ok_or("there is no such layer")?;
///     out.insert(Resource::builder(RUNTIME, name, encoded.clone()))?;
///     Ok(())
/// }
/// ```
pub struct Part<T = ()> {
    pub(super) name: &'static str,
    pub(super) function: fn(&str, &Reader, &mut SnapshotBuilder) -> Result<T, BoxError>,
    declared_at: &'static Location<'static>,
}

/// The addresses of functions are not unique, so the place of the declaration identifies a function.
pub(crate) type FunctionId = (&'static str, &'static Location<'static>, TypeId);

impl<T: PartialEq + Send + Sync + 'static> Part<T> {
    /// Declares a part. Its name and the place of this call in the code identify it.
    #[must_use]
    #[track_caller]
    pub const fn new(
        name: &'static str,
        function: fn(&str, &Reader, &mut SnapshotBuilder) -> Result<T, BoxError>,
    ) -> Self {
        Self {
            name,
            function,
            declared_at: Location::caller(),
        }
    }

    pub(super) fn id(self) -> FunctionId {
        (self.name, self.declared_at, TypeId::of::<T>())
    }
}

impl<T> Clone for Part<T> {
    fn clone(&self) -> Self {
        *self
    }
}

impl<T> Copy for Part<T> {}

impl<T> fmt::Debug for Part<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Part").field(&self.name).finish()
    }
}
