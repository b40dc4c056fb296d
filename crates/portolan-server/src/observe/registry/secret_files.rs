//! Recognizes a secret whose certificates or key are files on the proxy.

use portolan_core::internal::field_numbers::{
    data_source, secret, tls_certificate, validation_context,
};
use portolan_core::internal::protobuf::repeated;

/// The paths from a `Secret` to the data sources that Envoy watches.
const WATCHED: [(u32, u32); 3] = [
    (secret::TLS_CERTIFICATE, tls_certificate::CERTIFICATE_CHAIN),
    (secret::TLS_CERTIFICATE, tls_certificate::PRIVATE_KEY),
    (secret::VALIDATION_CONTEXT, validation_context::TRUSTED_CA),
];

/// Whether an encoded secret names a file with a certificate, its key or an authority.
pub(super) fn names_files(secret: &[u8]) -> bool {
    WATCHED.into_iter().any(|(kind, field)| {
        let mut sources = repeated(secret, kind).flat_map(|content| repeated(content, field));
        sources.any(|source| repeated(source, data_source::FILENAME).next().is_some())
    })
}
