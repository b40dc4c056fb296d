use std::error::Error;
use std::fmt;

/// The error with which a translator reports that a group does not exist, for example because its workload was deleted.
///
/// The group then ends:
///
/// - The loop deletes its snapshot at once, also from a store. The mass deletion guard does not apply.
/// - Its streams stay open and get nothing further, not even removals. New streams get nothing.
/// - [`Publisher::status`](crate::Publisher::status) lists the group while it has nodes. `publish` and `edit` return `Ok`.
/// - If a later model has the group again, its streams get the new snapshot.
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
