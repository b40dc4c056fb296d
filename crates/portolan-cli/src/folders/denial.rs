//! Passes endpoints and certificates to a group whose files are invalid, by the rules of a denial in the library.

use portolan::consistency::{Checker, Finding, FindingKind};
use portolan::core::well_known::{CLUSTER, ENDPOINT, SECRET};
use portolan::core::{Name, ResourceSet, Snapshot, TypeUrl};
use portolan::resources::EnvoyReferences;
use portolan::translator::PastDenial;
use portolan::translator::internal::DeniedResources;

use super::files::Files;
use super::rotation::untrusted_certificates;
use super::{Group, GroupVerdict, is_error};

/// The clause in the reason of a partial denial. `portolan status` and the fleet page then do not call secrets frozen.
pub(crate) const ONLY_CERTIFICATES_PASS: &str =
    "only renewed certificates from the other files pass";

/// The state of a group with invalid files.
#[derive(Debug)]
pub(crate) struct Denial {
    pub(crate) resources: DeniedResources,
    /// The frozen endpoints and secrets. `None` if all endpoints are frozen, or if the group has never been served.
    pub(crate) past: Option<PastDenial>,
}

impl Group {
    /// Call it after each verdict. It moves the endpoints and secrets that pass into `last_served`, which the poller publishes for an
    /// invalid group. `shared` is `None` for the nodes without a folder.
    pub(super) fn pass_denial(&mut self, shared: Option<&Files>, checker: &mut Checker) {
        self.denial = None;
        if self.verdict != GroupVerdict::Invalid {
            return;
        }
        let resources = if self.has_all_own_resources() && shared.is_none_or(Files::is_unambiguous)
        {
            DeniedResources::complete(self.snapshot.clone())
        } else {
            DeniedResources::partial(self.known_secrets(shared), untrusted_certificates)
        };
        let past = self.last_served.as_mut().and_then(|served| {
            let references = EnvoyReferences::default();
            resources.pass(served, &references, |mixed| {
                invalid_resources(checker, mixed)
            })
        });
        self.denial = Some(Denial { resources, past });
    }

    fn has_all_own_resources(&self) -> bool {
        self.files.is_unambiguous() && !self.awaits_blank_file
    }

    /// The secrets that certainly belong to this group, although some of its files are unreadable or contradict each other.
    fn known_secrets(&self, shared: Option<&Files>) -> Snapshot {
        let has = |snapshot: &Snapshot, name: &Name| {
            snapshot.set(&SECRET).is_some_and(|set| set.contains(name))
        };
        // An unreadable file of the folder may replace a shared secret, unless the group has been served the shared one.
        let may_be_replaced = |name: &Name| {
            !self.has_all_own_resources()
                && self
                    .own_when_served
                    .as_ref()
                    .is_none_or(|own| has(own, name))
        };
        let mut known = Snapshot::builder();
        let secrets = self.snapshot.set(&SECRET).into_iter();
        for secret in secrets.flat_map(ResourceSet::iter) {
            let name = secret.name();
            let is_known = match shared.filter(|_| !has(self.own(), name)) {
                Some(shared) => !shared.layer.is_in_conflict(secret) && !may_be_replaced(name),
                None => !self.files.layer.is_in_conflict(secret),
            };
            if is_known {
                known.put_entry(secret.clone());
            }
        }
        known.build()
    }
}

/// The resources with errors in a served snapshot that has taken newer endpoints and secrets.
pub(crate) fn invalid_resources(checker: &mut Checker, mixed: &Snapshot) -> Vec<(TypeUrl, Name)> {
    // No assignment is removed, so such a cluster was served without one, as the static clusters of a dump are.
    let is_earlier_gap = |finding: &Finding| {
        finding.kind() == FindingKind::Missing
            && *finding.type_url() == CLUSTER
            && finding.target() == Some(&ENDPOINT)
    };
    let mut invalid = Vec::new();
    for finding in checker.check_change(None, mixed).findings() {
        if is_error(finding) && !is_earlier_gap(finding) {
            invalid.push((finding.type_url().clone(), finding.name().clone()));
        }
    }
    invalid
}
