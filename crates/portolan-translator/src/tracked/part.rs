use std::any::TypeId;
use std::error::Error;
use std::fmt;
use std::panic::Location;
use std::sync::Arc;

use portolan_core::{LogLimit, SnapshotBuilder};

use super::Reader;
use crate::BoxError;

/// The statement about a stale host or filter chain that a placeholder has replaced.
pub(super) const IS_CLOSED: &str =
    "is closed until it is corrected, because the access rules in front of it have changed";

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

/// The failure of a part, such as `route "shop": the prefix must start with /`. If a function passes it on with `?`, it still
/// names the part in which it began.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct PartError {
    part: &'static str,
    key: Arc<str>,
    message: Arc<str>,
    /// Whether the function of a group has returned [`NoSuchGroup`](crate::NoSuchGroup).
    ends_group: bool,
}

impl PartError {
    pub(super) fn new(part: &'static str, key: &Arc<str>, message: impl fmt::Display) -> Self {
        Self {
            part,
            key: Arc::clone(key),
            message: LogLimit::cut(message).into(),
            ends_group: false,
        }
    }

    /// The same error, after the statement that `subject` is closed.
    pub(super) fn closing(&self, subject: impl fmt::Display) -> Self {
        let message = format_args!("{subject} {IS_CLOSED}: {}", self.message);
        Self::new(self.part, &self.key, message)
    }

    pub(super) fn ending_group(mut self) -> Self {
        self.ends_group = true;
        self
    }

    pub(crate) fn ends_group(&self) -> bool {
        self.ends_group
    }

    /// The name of the [`Part`](super::Part), or `group` for the function of a group.
    #[must_use]
    pub fn part(&self) -> &str {
        self.part
    }

    /// The key of the part, or the name of the group.
    #[must_use]
    pub fn key(&self) -> &str {
        &self.key
    }

    /// The error with its causes, the panic, or the finding of a check. It has at most 1,024 characters.
    #[must_use]
    pub fn message(&self) -> &str {
        &self.message
    }
}

impl fmt::Display for PartError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {:?}: {}", self.part, self.key, self.message)
    }
}

impl Error for PartError {}
