//! Tells the renewal of a certificate from the rotation of its authority.
//!
//! A file that does not parse freezes trust bundles. A certificate that needs a newer bundle must wait too, or its peers refuse it.

use std::cell::LazyCell;
use std::collections::BTreeSet;

use portolan::consistency::certificates::{Parties, parties};
use portolan::core::internal::field_numbers::{secret, validation_context};
use portolan::core::internal::protobuf::repeated;
use portolan::core::well_known::{CLUSTER, LISTENER, SECRET};
use portolan::core::{Name, Resource, ResourceSet, Snapshot};

/// The changed certificates of `next` that peers may refuse while they have the trust bundles of `served`.
pub(super) fn untrusted_certificates(served: &Snapshot, next: &Snapshot) -> BTreeSet<Name> {
    let bundles = changed_secrets(served, next, secret::VALIDATION_CONTEXT);
    let has_frozen_pins = bundles.iter().any(|(old, new)| pins(old) != pins(new));
    let authorities = LazyCell::new(|| authorities_in(served));
    let is_trusted = |chain: &[Parties]| {
        chain.iter().any(|link| {
            let mut known = authorities.iter();
            known.any(|authority| authority.subject.may_be(&link.issuer))
        })
    };
    let mut untrusted = BTreeSet::new();
    for (old, new) in changed_secrets(served, next, secret::TLS_CERTIFICATE) {
        let old_chain = parties(&old.body());
        let new_chain = parties(&new.body());
        let leaves = old_chain.first().zip(new_chain.first());
        let keeps_issuer = leaves.is_some_and(|(old, new)| old.issuer.may_be(&new.issuer));
        // Another issuer alone is no reason to wait, because public authorities alternate between their intermediates. The new
        // bundle is not always visible either: it can be inline, or in the file that does not parse.
        let needs_new_bundle = !keeps_issuer
            && !is_trusted(&new_chain)
            && (!bundles.is_empty() || is_trusted(&old_chain));
        if needs_new_bundle || has_frozen_pins {
            untrusted.insert(new.name().clone());
        }
    }
    untrusted
}

/// The served and the next version of each changed secret that has the field `kind`.
fn changed_secrets<'a>(
    served: &'a Snapshot,
    next: &'a Snapshot,
    kind: u32,
) -> Vec<(&'a Resource, &'a Resource)> {
    let mut changed = Vec::new();
    for new in next.set(&SECRET).into_iter().flat_map(ResourceSet::iter) {
        if let Some(old) = served.lookup(&SECRET, new.name()).present()
            && old.body() != new.body()
            && has_field(new, kind)
        {
            changed.push((old, new));
        }
    }
    changed
}

/// The certificates in trust bundles, and the inline ones of listeners and clusters.
fn authorities_in(snapshot: &Snapshot) -> Vec<Parties> {
    let mut authorities = Vec::new();
    for url in [SECRET, LISTENER, CLUSTER] {
        for resource in snapshot.set(&url).into_iter().flat_map(ResourceSet::iter) {
            if url != SECRET || has_field(resource, secret::VALIDATION_CONTEXT) {
                authorities.extend(parties(&resource.body()));
            }
        }
    }
    authorities
}

/// The hashes of the certificates and keys that a trust bundle admits.
fn pins(bundle: &Resource) -> BTreeSet<Vec<u8>> {
    let body = bundle.body();
    let mut pins = BTreeSet::new();
    for context in repeated(&body, secret::VALIDATION_CONTEXT) {
        let hashes = repeated(context, validation_context::VERIFY_CERTIFICATE_HASH);
        let keys = repeated(context, validation_context::VERIFY_CERTIFICATE_SPKI);
        pins.extend(hashes.chain(keys).map(<[u8]>::to_vec));
    }
    pins
}

fn has_field(resource: &Resource, number: u32) -> bool {
    let body = resource.body();
    repeated(&body, number).next().is_some()
}
