use std::fmt;

use portolan_core::{Name, Resource, Snapshot, TypeUrl};

/// Collects the repairs of a [`Gate`](crate::Gate).
///
/// While a snapshot needs repairs, the loop translates the whole group after each change.
///
/// ```
/// use portolan_translator::{Gate, GateError, Proposal, Repairs};
///
/// #[derive(Debug)]
/// struct SmallResources;
///
/// impl<G> Gate<G> for SmallResources {
///     fn repair(&self, proposal: &Proposal<'_, G>, repairs: &mut Repairs) {
///         for resource in proposal.upserts().filter(|resource| resource.body().len() > 1 << 20) {
///             repairs.revert(resource, "larger than 1 MiB");
///         }
///     }
///
///     fn check(&self, _: &Proposal<'_, G>) -> Result<(), GateError> {
///         Ok(())
///     }
/// }
/// ```
#[derive(Debug)]
pub struct Repairs {
    pub(crate) previous: Option<Snapshot>,
    pub(crate) list: Vec<Repair>,
}

impl Repairs {
    /// Leaves a resource out of the snapshot. Resources that refer to it stay unchanged.
    pub fn remove(&mut self, resource: &Resource, reason: impl Into<String>) {
        self.add(resource, None, reason.into());
    }

    /// Publishes `replacement` instead of the resource with its type and name.
    pub fn replace(&mut self, replacement: &Resource, reason: impl Into<String>) {
        self.add(replacement, Some(replacement.clone()), reason.into());
    }

    /// Keeps the published version of a resource, or leaves the resource out if it is new.
    pub fn revert(&mut self, resource: &Resource, reason: impl Into<String>) {
        let set = self
            .previous
            .as_ref()
            .and_then(|previous| previous.set(resource.type_url()));
        let published = set.and_then(|set| set.get(resource.name())).cloned();
        self.add(resource, published, reason.into());
    }

    fn add(&mut self, resource: &Resource, replacement: Option<Resource>, reason: String) {
        self.list.push(Repair {
            type_url: resource.type_url().clone(),
            name: resource.name().clone(),
            replacement,
            reason,
        });
    }
}

/// A resource that a gate removed or replaced.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Repair {
    /// The type of the resource.
    pub type_url: TypeUrl,
    /// The name of the resource.
    pub name: Name,
    /// The resource in its place; `None` if it was removed.
    pub replacement: Option<Resource>,
    /// The gate's finding.
    pub reason: String,
}

impl fmt::Display for Repair {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let verb = self.replacement.as_ref().map_or("removed", |_| "replaced");
        let message = self.type_url.message_name();
        write!(f, "{verb} {message} {:?}: {}", self.name, self.reason)
    }
}
