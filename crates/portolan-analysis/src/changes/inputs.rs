//! Reads the *inputs* of listeners and routes: secrets, and the host names of endpoints. None of them is delayed.

use std::collections::BTreeMap;
use std::sync::Arc;

use portolan_core::internal::field_numbers::{
    assignment, endpoint, lb_endpoint, locality_endpoints, secret,
};
use portolan_core::{Diff, Name, Resource, ResourceSet};

use crate::wire::{self, Malformed};

const ENDPOINTS: [u32; 3] = [
    assignment::ENDPOINTS,
    locality_endpoints::LB_ENDPOINTS,
    lb_endpoint::ENDPOINT,
];

/// Whether a secret is a certificate with its key.
#[must_use]
pub fn is_certificate(secret: &Resource) -> bool {
    matches!(
        wire::get_bytes(&secret.body(), secret::TLS_CERTIFICATE),
        Ok(Some(_))
    )
}

/// The changed load assignments in which an address gets another host name, or which gain their first endpoint without one.
///
/// A rolling update is neither, because only new addresses have new names.
#[derive(Debug)]
pub struct RenamedAssignments(Vec<Name>);

impl RenamedAssignments {
    /// Compares the assignments that `diff` changes in `old`. Callers with the same difference share the result.
    #[must_use]
    pub fn shared(old: &ResourceSet, diff: &Diff) -> Arc<Self> {
        diff.stored((), || {
            let mut names = Vec::new();
            for after in diff.upserts() {
                if let Some(before) = old.get(after.name())
                    && renames_endpoint(&before.body(), &after.body()) == Ok(true)
                {
                    names.push(after.name().clone());
                }
            }
            Self(names)
        })
    }

    /// The names of the assignments.
    #[must_use]
    pub fn names(&self) -> &[Name] {
        &self.0
    }
}

fn renames_endpoint(before: &[u8], after: &[u8]) -> Result<bool, Malformed> {
    let before = BTreeMap::from_iter(host_names(before)?);
    let had_only_names = !before.is_empty() && before.values().all(|name| !name.is_empty());
    for (address, name) in host_names(after)? {
        let is_renamed = match before.get(address) {
            Some(old_name) => *old_name != name,
            None => had_only_names && name.is_empty(),
        };
        if is_renamed {
            return Ok(true);
        }
    }
    Ok(false)
}

/// The encoded address and the host name of each endpoint.
fn host_names(assignment: &[u8]) -> Result<Vec<(&[u8], &str)>, Malformed> {
    let mut names = Vec::new();
    for endpoint in wire::at(assignment, &ENDPOINTS)? {
        let address = wire::get_bytes(endpoint, endpoint::ADDRESS)?.unwrap_or_default();
        names.push((address, wire::get_text(endpoint, endpoint::HOSTNAME)?));
    }
    Ok(names)
}
