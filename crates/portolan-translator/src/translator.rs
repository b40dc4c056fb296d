use std::any::{Any, type_name};
use std::error::Error;
use std::fmt;
use std::sync::Arc;

use portolan_core::{GroupKey, SnapshotBuilder};

use crate::tracked::Tracking;

/// An error of any kind. Return it from a translator, so that `?` works for your own errors and for those of the snapshot builder.
///
/// ```
/// use std::net::SocketAddr;
///
/// use portolan_translator::BoxError;
///
/// fn backend(address: Option<&str>) -> Result<SocketAddr, BoxError> {
///     Ok(address.ok_or("the service has no address")?.parse()?)
/// }
/// ```
pub type BoxError = Box<dyn Error + Send + Sync>;

/// The error of a translator for a group that exists, but has no valid model now. Unlike other errors, it lets a cache serve the
/// snapshot that it stored before a restart, and the group keeps its snapshot beyond the linger time.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
#[expect(clippy::exhaustive_structs, reason = "only the command creates it")]
pub struct Withheld(pub String);

/// The error of a translator for a group that its source does not have. It is reported like [`NoSuchGroup`], but does not end the
/// group, because the source of this replica may only lag.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
#[expect(clippy::exhaustive_structs, reason = "only the command creates it")]
pub struct UnknownGroup(pub String);

/// A translator builds the resources of one node group from your data. `M` is the type of that data, the *model*, and `G` is the key
/// of a group.
///
/// Each function of the form `fn(&M, &G, &mut SnapshotBuilder) -> Result<(), E>` is a translator. Implement the trait for a type if
/// the translator has settings of its own.
///
/// Add all resources of the group in each call. The server finds the changes, and removes the resources that you leave out. If the
/// translator returns an error, the group keeps its last snapshot.
///
/// The same model and group must give the same resources, so do I/O where you build the model.
///
/// The control plane calls the translator on dedicated threads with an 8 MiB stack, for several groups in parallel. The
/// translator may block, and can use Tokio's `Handle::current`. Two calls for the same group overlap only if the first
/// one has passed its [deadline](crate::PublishLoopBuilder::with_deadline).
pub trait Translator<M, G: GroupKey>: Send + Sync + 'static {
    /// The error of a failed translation. `anyhow::Error`, `String` and all other error types convert to it.
    type Error: Into<BoxError>;

    /// Adds all resources of `group` to `out`. `out` starts empty, and reuses resources of the group's last publication
    /// that have equal content. Groups share equal resources too.
    ///
    /// # Errors
    /// After an error the group keeps its published snapshot, until it has had no nodes for the
    /// [linger time](crate::PublishLoopBuilder::with_linger). The error [`NoSuchGroup`](crate::NoSuchGroup) ends the group at once.
    fn translate(&self, model: &M, group: &G, out: &mut SnapshotBuilder)
    -> Result<(), Self::Error>;

    /// New state for a loop, if this is a tracked translator.
    #[doc(hidden)]
    fn tracking(&self) -> Option<Tracking<M, G>> {
        None
    }
}

impl<M, G, E, F> Translator<M, G> for F
where
    G: GroupKey,
    E: Into<BoxError>,
    F: Fn(&M, &G, &mut SnapshotBuilder) -> Result<(), E> + Send + Sync + 'static,
{
    type Error = E;

    fn translate(&self, model: &M, group: &G, out: &mut SnapshotBuilder) -> Result<(), E> {
        self(model, group, out)
    }
}

impl<M, G: GroupKey, T: Translator<M, G>> Translator<M, G> for Arc<T> {
    type Error = T::Error;

    fn translate(&self, model: &M, group: &G, out: &mut SnapshotBuilder) -> Result<(), T::Error> {
        (**self).translate(model, group, out)
    }

    fn tracking(&self) -> Option<Tracking<M, G>> {
        (**self).tracking()
    }
}

/// Applies changes to the published snapshot of a group, so that the cost of a change depends only on the change. It
/// [supplements](crate::PublishLoopBuilder::with_incremental_translator) the [`Translator`] of a publish loop.
///
/// The loop calls the [`Translator`] for the first snapshot of a group, after a change
/// [without a detail](crate::Change::with_detail), after a failure, and if other code published a snapshot for the
/// group. Otherwise it calls `translate_details` with the details of all changes that the group's snapshot does not
/// contain yet. Gates and reports work the same way for both.
///
/// ```
/// use std::collections::BTreeMap;
///
/// use portolan_core::{Resource, ResourceError, SnapshotBuilder, well_known::CLUSTER};
/// use portolan_translator::IncrementalTranslator;
///
/// /// The connect timeout of each service in seconds.
/// type Services = BTreeMap<String, u8>;
///
/// struct ChangedClusters;
///
/// impl IncrementalTranslator<Services, String> for ChangedClusters {
///     type Error = ResourceError;
///     /// The name of a service that was added, changed or removed.
///     type Detail = String;
///
///     fn translate_details(
///         &self,
///         model: &Services,
///         _: &String,
///         details: &[&String],
///         out: &mut SnapshotBuilder,
///     ) -> Result<(), ResourceError> {
///         for name in details {
///             match model.get(*name) {
///                 Some(timeout) => out.upsert(Resource::builder(CLUSTER, *name, encode(name, *timeout)))?,
///                 None => out.remove(&CLUSTER, name),
///             };
///         }
///         Ok(())
///     }
/// }
/// # fn encode(name: &str, timeout: u8) -> Vec<u8> {
/// #     [&[0x0a, name.len() as u8], name.as_bytes(), &[0x22, 2, 0x08, timeout]].concat()
/// # }
/// ```
pub trait IncrementalTranslator<M, G: GroupKey>: Send + Sync + 'static {
    /// The error of a change that could not be applied.
    type Error: Into<BoxError>;

    /// Identifies what changed, for example by name. It should not contain the new value: the model may be newer when
    /// the loop translates the group.
    type Detail: Send + Sync + 'static;

    /// Applies the changes that `details` identify to `out`, which starts with the published resources of `group`. The
    /// details are in the order of the updates. They may contain duplicates, and changes that `out` already contains.
    ///
    /// # Errors
    /// After an error the loop calls the [`Translator`] instead, within the same deadline. Return an error if a change
    /// cannot be applied incrementally.
    fn translate_details(
        &self,
        model: &M,
        group: &G,
        details: &[&Self::Detail],
        out: &mut SnapshotBuilder,
    ) -> Result<(), Self::Error>;
}

/// A [`Translator`] whose error type is erased.
pub(crate) trait BoxedTranslator<M, G>: Send + Sync {
    fn translate_boxed(
        &self,
        model: &M,
        group: &G,
        out: &mut SnapshotBuilder,
    ) -> Result<(), BoxError>;

    fn tracking_boxed(&self) -> Option<Tracking<M, G>>;
}

impl<M, G: GroupKey, T: Translator<M, G>> BoxedTranslator<M, G> for T {
    fn translate_boxed(
        &self,
        model: &M,
        group: &G,
        out: &mut SnapshotBuilder,
    ) -> Result<(), BoxError> {
        self.translate(model, group, out).map_err(Into::into)
    }

    fn tracking_boxed(&self) -> Option<Tracking<M, G>> {
        self.tracking()
    }
}

impl<M, G: GroupKey, T: IncrementalTranslator<M, G>> IncrementalTranslator<M, G> for Arc<T> {
    type Error = T::Error;
    type Detail = T::Detail;

    fn translate_details(
        &self,
        model: &M,
        group: &G,
        details: &[&T::Detail],
        out: &mut SnapshotBuilder,
    ) -> Result<(), T::Error> {
        (**self).translate_details(model, group, details, out)
    }
}

impl<M, G> fmt::Debug for dyn BoxedTranslator<M, G> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Translator")
    }
}

/// The [detail](IncrementalTranslator::Detail) of a change. Its type is erased, so that the types of the loop and of the
/// control plane need no parameter for it.
pub(crate) type AnyDetail = dyn Any + Send + Sync;

/// An [`IncrementalTranslator`] whose error and detail types are erased.
pub(crate) trait BoxedIncremental<M, G>: Send + Sync {
    fn translate_details_boxed(
        &self,
        model: &M,
        group: &G,
        details: &[Arc<AnyDetail>],
        out: &mut SnapshotBuilder,
    ) -> Result<(), BoxError>;
}

impl<M, G: GroupKey, T: IncrementalTranslator<M, G>> BoxedIncremental<M, G> for T {
    fn translate_details_boxed(
        &self,
        model: &M,
        group: &G,
        details: &[Arc<AnyDetail>],
        out: &mut SnapshotBuilder,
    ) -> Result<(), BoxError> {
        let mut typed = Vec::with_capacity(details.len());
        for detail in details {
            let Some(detail) = detail.downcast_ref::<T::Detail>() else {
                // The full translation gives the right result, so only this warning reveals the mistake.
                tracing::warn!(
                    ?group,
                    expected = type_name::<T::Detail>(),
                    "the detail of a change has the wrong type; translating all resources"
                );
                return Err("a detail has the wrong type".into());
            };
            typed.push(detail);
        }
        self.translate_details(model, group, &typed, out)
            .map_err(Into::into)
    }
}

impl<M, G> fmt::Debug for dyn BoxedIncremental<M, G> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("IncrementalTranslator")
    }
}

/// The error with which a translator reports that a group does not exist, for example because its workload was deleted.
///
/// The group then ends:
///
/// - The loop deletes its snapshot at once, also from a store. The mass deletion guard does not apply.
/// - Its streams stay open and get nothing further, not even removals. New streams get nothing.
/// - [`Publisher::status`](crate::Publisher::status) lists the group while it has nodes. `publish` and `edit` return `Ok`.
/// - If a later model has the group again, its streams get the new snapshot.
///
/// Use it for every unknown group: with any other error, one mislabelled proxy makes every `publish` fail. However,
/// **return it only for a completely loaded model**, because it bypasses the guard. `publish` also succeeds if you
/// misspell a group in [`serve_group`](crate::Publisher::serve_group); check the returned reports to catch that.
///
/// Running proxies keep their resources, including their last private key. To lock them out, revoke their access at their peers.
/// Types that another source serves are not affected.
///
/// Return it from a [`Translator`](crate::Translator), or from the function of a group of a [tracked](crate::tracked) one. It can be the
/// source of an error of your own. From a part, it is an error like any other.
///
/// ```
/// use std::collections::BTreeMap;
///
/// use portolan_core::{Resource, SnapshotBuilder, well_known::RUNTIME};
/// use portolan_translator::{BoxError, NoSuchGroup};
///
/// /// The encoded runtime layer of each workload.
/// type Workloads = BTreeMap<String, Vec<u8>>;
///
/// fn translate(workloads: &Workloads, id: &String, out: &mut SnapshotBuilder) -> Result<(), BoxError> {
///     let layer = workloads.get(id).ok_or(NoSuchGroup)?;
///     out.insert(Resource::builder(RUNTIME, "flags", layer.clone()))?;
///     Ok(())
/// }
/// ```
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[expect(clippy::exhaustive_structs, reason = "translators create it")]
pub struct NoSuchGroup;

/// The source of [`NoSuchGroup`]. `anyhow` and transparent errors hide the type of the error that they wrap, but not its source.
#[derive(Debug, thiserror::Error)]
#[error("the model has no such group")]
struct Marker;

impl NoSuchGroup {
    /// Whether an error is this one, or is caused by it.
    pub(crate) fn is_in(error: &(dyn Error + 'static)) -> bool {
        let mut chain = std::iter::successors(Some(error), |&error| error.source());
        chain.any(|error| error.is::<Marker>())
    }
}

impl fmt::Display for NoSuchGroup {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("the model has no such group")
    }
}

impl Error for NoSuchGroup {
    fn source(&self) -> Option<&(dyn Error + 'static)> {
        Some(&Marker)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[derive(Debug, thiserror::Error)]
    enum OwnError {
        #[error(transparent)]
        Transparent(NoSuchGroup),
        #[error("the workload was deleted")]
        WithSource(#[source] NoSuchGroup),
        #[error("the model has no such group")]
        SameText,
    }

    #[test]
    fn the_error_is_found_inside_other_errors_but_not_by_its_text() {
        assert!(NoSuchGroup::is_in(&NoSuchGroup));
        assert!(NoSuchGroup::is_in(&OwnError::Transparent(NoSuchGroup)));
        assert!(NoSuchGroup::is_in(&OwnError::WithSource(NoSuchGroup)));
        assert!(!NoSuchGroup::is_in(&OwnError::SameText));
    }
}
