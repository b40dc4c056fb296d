use portolan_types::Any;
use portolan_types::envoy::config::core::v3::TypedExtensionConfig;
use portolan_types::envoy::extensions::compression::gzip::compressor::v3::Gzip;
use portolan_types::envoy::extensions::filters::http::compressor::v3::Compressor;

/// An HTTP filter that compresses responses for clients with `accept-encoding: gzip`.
///
/// Envoy compresses bodies of at least 30 bytes with a common type of text, such as HTML, CSS, JavaScript or JSON. To exempt a
/// route, use [`without_filter`](super::RouteScopeExt::without_filter). gRPC clients NACK the filter.
#[must_use]
pub fn gzip() -> Compressor {
    Compressor {
        compressor_library: Some(TypedExtensionConfig {
            name: "gzip".to_owned(),
            typed_config: Some(Any::pack(&Gzip::default())),
        }),
        ..Compressor::default()
    }
}
