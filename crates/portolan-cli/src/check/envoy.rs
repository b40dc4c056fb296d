//! Validates the resources with a real Envoy.

use std::path::Path;

use portolan::consistency::Severity;
use portolan::core::{Name, Snapshot, TypeUrl};
use portolan::envoy_gate::Verdict;
use portolan::translator::internal::with_causes;
use portolan_files::Place;

use crate::findings::Found;
use crate::print::short;
use crate::proxies::Proxies;

/// The error of Envoy, or the reason why it gives no verdict.
pub(super) fn validate<'p>(
    binary: &Path,
    snapshot: &Snapshot,
    proxies: &Proxies,
    place: impl Fn(&TypeUrl, &Name) -> Option<&'p Place>,
) -> Option<Found> {
    let rejection = match proxies.gate(binary).validate(snapshot) {
        Ok(Verdict::Rejected(rejection)) => rejection,
        Ok(_) => return None,
        Err(error) => return Some(Found::unreadable(with_causes(&error))),
    };
    let says = rejection.message();
    Some(match rejection.type_url().zip(rejection.name()) {
        Some((url, name)) => {
            let message = format!("{} {name:?}: {says}", short(url));
            Found::new(Severity::Error, "envoy", message).at(place(url, name))
        }
        None => Found::new(Severity::Error, "envoy", says),
    })
}
