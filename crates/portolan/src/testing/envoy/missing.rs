//! Finds the endpoints, routes and secrets that a snapshot needs and omits.
//!
//! A running Envoy ACKs their removal and keeps its old copies, so a test could pass with a model that a newly started
//! Envoy cannot serve.

use portolan_core::well_known::{ENDPOINT, ROUTE, SECRET};
use portolan_core::{GroupKey, Reference};

use super::error::TestEnvoyError;
use crate::ControlPlane;

pub(super) fn ensure_none<M, K: GroupKey>(
    plane: &ControlPlane<M, K>,
    group: &K,
) -> Result<(), TestEnvoyError> {
    let Some(snapshot) = plane.snapshots().get(group) else {
        return Ok(());
    };
    let is_missing = |reference: &&Reference| {
        let target = reference.target();
        let is_fetched =
            [ENDPOINT, ROUTE, SECRET].contains(target) && !reference.is_on_own_stream();
        is_fetched
            && reference.is_needed()
            && !plane.external.may_provide(target, reference.name())
            && snapshot
                .lookup(target, reference.name())
                .present()
                .is_none()
    };
    for resource in snapshot.sets().flat_map(|(_, set)| set.iter()) {
        let facts = resource.facts(plane.xds().references());
        if let Some(missing) = facts.references().iter().find(is_missing) {
            return Err(TestEnvoyError::new(format!(
                "{:?} refers to {} {:?}, which the translator did not add; Envoy may still use an older version",
                resource.name().as_str(),
                missing.target().message_name(),
                missing.name().as_str(),
            )));
        }
    }
    Ok(())
}
