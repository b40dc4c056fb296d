//! Applies the rules for a denial to a model source that runs its own checks, as `portolan serve` does.
//!
//! Such a source keeps the last good resources of each group, and updates them with [`DeniedResources::pass`]. If only the cache has
//! a group's resources, as after a restart with a store, its translator returns a [`SourceDenial`] and the loop does the same.

use std::collections::BTreeSet;
use std::fmt;

use portolan_analysis::pieces::ReadMode;
use portolan_core::internal::field_numbers::secret;
use portolan_core::internal::protobuf::repeated;
use portolan_core::well_known::SECRET;
use portolan_core::{Name, References, Resource, ResourceSet, Snapshot, TypeUrl};

use super::{PassingChanges, PastDenial, Shrinking};
use crate::Proposal;

/// How often the source's checks may reject single resources of a selection. After that, nothing passes.
const MAX_ROUNDS: usize = 4;

/// The number of withheld names in a report.
const REPORTED_NAMES: usize = 16;

/// The resources with errors in a snapshot, by type and name.
type Invalid = Vec<(TypeUrl, Name)>;

/// Takes the served snapshot and the next one. Returns the next certificates that peers may refuse with the served trust bundles.
type FindUntrusted = fn(&Snapshot, &Snapshot) -> BTreeSet<Name>;

/// The newest resources of a group, which their source has denied.
#[derive(Clone, Debug)]
pub struct DeniedResources {
    next: Snapshot,
    /// `None` if the resources are complete.
    find_untrusted: Option<FindUntrusted>,
}

impl DeniedResources {
    /// All resources of the group. Their endpoints and secrets pass as for any [denial](PastDenial).
    #[must_use]
    pub fn complete(next: Snapshot) -> Self {
        Self {
            next,
            find_untrusted: None,
        }
    }

    /// Only some of the resources. An unknown one may restrict new endpoints or authorities, so only certificates pass.
    /// Those that `find_untrusted` returns for the served snapshot and `next` wait for their trust bundles.
    #[must_use]
    pub fn partial(next: Snapshot, find_untrusted: FindUntrusted) -> Self {
        Self {
            next,
            find_untrusted: Some(find_untrusted),
        }
    }

    /// Whether endpoints can pass.
    #[must_use]
    pub fn is_complete(&self) -> bool {
        self.find_untrusted.is_none()
    }

    /// Adds the changes that pass to `served`. The result has none of the errors that `find_invalid` returns. Reports the
    /// withheld resources, unless these resources are [partial](Self::partial).
    pub fn pass(
        &self,
        served: &mut Snapshot,
        references: &dyn References,
        find_invalid: impl FnMut(&Snapshot) -> Invalid,
    ) -> Option<PastDenial> {
        let previous = served.clone();
        let next = self.proposed(&previous);
        let proposal = Proposal::new(&(), Some(&previous), &next);
        let references = ReadMode::Stored(references);
        let no_contexts = ResourceSet::default();
        let mut selection =
            PassingChanges::of(&proposal, Shrinking::Passes, references, &no_contexts)?;
        withhold_invalid(&mut selection, find_invalid);
        if !selection.is_empty() {
            *served = selection.snapshot();
        }
        let report = selection.report(Vec::new(), REPORTED_NAMES);
        self.is_complete().then_some(report)
    }

    /// The snapshot from which endpoints and secrets are selected for `served`.
    pub(crate) fn proposed(&self, served: &Snapshot) -> Snapshot {
        let Some(find_untrusted) = self.find_untrusted else {
            return self.next.clone();
        };
        let untrusted = find_untrusted(served, &self.next);
        let mut renewed = served.edit();
        let secrets = self.next.set(&SECRET).into_iter();
        for secret in secrets.flat_map(ResourceSet::iter) {
            let held = served.lookup(&SECRET, secret.name()).present();
            let is_trusted = !untrusted.contains(secret.name());
            if is_certificate(secret) && held.is_none_or(is_certificate) && is_trusted {
                renewed.put_entry(secret.clone());
            }
        }
        renewed.build()
    }
}

/// The error of a translator for a group whose source has denied its resources, and knows no earlier ones. If the group has no
/// snapshot, the loop treats it like [`Withheld`](crate::translator::Withheld).
#[derive(thiserror::Error)]
#[error("{reason}")]
pub struct SourceDenial {
    reason: String,
    pub(crate) resources: DeniedResources,
    find_invalid: Box<dyn Fn(&Snapshot) -> Invalid + Send + Sync>,
}

impl SourceDenial {
    /// `find_invalid` runs the source's checks.
    pub fn new(
        reason: String,
        resources: DeniedResources,
        find_invalid: impl Fn(&Snapshot) -> Invalid + Send + Sync + 'static,
    ) -> Self {
        Self {
            reason,
            resources,
            find_invalid: Box::new(find_invalid),
        }
    }

    pub(crate) fn withhold_invalid(&self, selection: &mut PassingChanges<'_>) {
        withhold_invalid(selection, &self.find_invalid);
    }
}

impl fmt::Debug for SourceDenial {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SourceDenial")
            .field("reason", &self.reason)
            .finish_non_exhaustive()
    }
}

/// Withholds the selected resources with errors, or all if an error is in a resource that was not selected.
fn withhold_invalid(
    selection: &mut PassingChanges<'_>,
    mut find_invalid: impl FnMut(&Snapshot) -> Invalid,
) {
    for _ in 0..MAX_ROUNDS {
        if selection.is_empty() {
            return;
        }
        let invalid = find_invalid(&selection.snapshot());
        if invalid.is_empty() {
            return;
        }
        let mut has_withheld = false;
        for (type_url, name) in &invalid {
            has_withheld |= selection.withhold(type_url, name);
        }
        if !has_withheld {
            break;
        }
    }
    selection.withhold_all();
}

fn is_certificate(resource: &Resource) -> bool {
    let body = resource.body();
    repeated(&body, secret::TLS_CERTIFICATE).next().is_some()
}
