//! Keeps new private keys from a group whose own function fails.
//!
//! For example, the workload `api-2` is deleted, and the function of its group returns an error. The group keeps the parts of its last good run,
//! among them the certificate of the service `api`. When that certificate is renewed, `api-2` must not get the key. It does get new
//! endpoints and new roots, because the error may as well be a typo in a workload that still runs.

use portolan_analysis::pieces::Piece;
use portolan_core::internal::field_numbers::secret;
use portolan_core::internal::{is_confidential, protobuf, without_secrets};
use portolan_core::well_known::SECRET;
use portolan_core::{Resource, Snapshot};

use super::holds::Holds;
use crate::resource_types::Types;
use crate::tracked::assembly::contents::entry;
use crate::tracked::assembly::group_parts::GroupParts;
use crate::tracked::key_of;

/// Holds each new or changed resource with a private key, if the function of the group has failed.
pub(crate) fn hold_private_keys(
    parts: &GroupParts,
    previous: Option<&Snapshot>,
    holds: &mut Holds,
) {
    let (Some(error), Some(previous)) = (parts.function_error(), previous) else {
        return;
    };
    for (type_url, set) in parts.built().sets() {
        if Types::ENDPOINTS.contains(type_url) {
            continue;
        }
        for resource in set.iter() {
            let published = entry(previous, &key_of(resource));
            let is_new = published.is_none_or(|published| !published.same_content(resource));
            if is_new && has_private_key(resource) {
                holds.hold(Piece::of(resource), error);
            }
        }
    }
    // The group never had a borrowed resource, so its key is new too.
    holds
        .borrowed
        .retain(|_, resource| !has_private_key(resource));
}

fn has_private_key(resource: &Resource) -> bool {
    if *resource.type_url() == SECRET {
        let body = resource.body();
        // The other kinds of secrets are certificates, ticket keys and generic secrets.
        let mut contexts = protobuf::repeated(&body, secret::VALIDATION_CONTEXT);
        return resource.is_resource() && contexts.next().is_none();
    }
    // A listener, a cluster or a route configuration can have a key inline. The first test reads each shared host only once.
    is_confidential(resource) && without_secrets(&resource.body()).is_some()
}

#[cfg(test)]
mod tests {
    use portolan_core::well_known::LISTENER;

    use super::*;

    #[test]
    fn an_inline_pkcs12_file_counts_as_a_private_key() {
        // The first bytes of a file from `openssl pkcs12 -export`.
        let file = b"\x30\x82\x09\x41\x02\x01\x03\x30\x82\x09\x07\x06\x09\x2a\x86\x48\x86\xf7\x0d\x01\x07\x01\xa0";
        let listener = |content: &[u8]| {
            let body = [&[0x1a, content.len() as u8], content].concat();
            Resource::builder(LISTENER, "tls", body).build().unwrap()
        };
        assert!(has_private_key(&listener(file)));
        assert!(!has_private_key(&listener(&file[..16])));
    }
}
