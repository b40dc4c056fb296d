//! The limit for one HTTP/2 header, which must not exceed the limit for all headers of a message.

use super::body::{Body, NamedField};
use super::reporter::Reporter;

const MANAGER_HTTP2: NamedField = NamedField("http2_protocol_options", 9);
const REQUEST_LIMIT: NamedField = NamedField("max_request_headers_kb", 29);
const MANAGER_COMMON: NamedField = NamedField("common_http_protocol_options", 35);
const RESPONSE_LIMIT: NamedField = NamedField("max_response_headers_kb", 7);
const FIELD_LIMIT: NamedField = NamedField("max_header_field_size_kb", 19);

#[cfg(test)]
pub(super) const FIELDS: &[(&str, &[NamedField])] = &[
    (
        "envoy.extensions.filters.network.http_connection_manager.v3.HttpConnectionManager",
        &[MANAGER_HTTP2, REQUEST_LIMIT, MANAGER_COMMON],
    ),
    (
        "envoy.config.core.v3.HttpProtocolOptions",
        &[RESPONSE_LIMIT],
    ),
    ("envoy.config.core.v3.Http2ProtocolOptions", &[FIELD_LIMIT]),
];

const DEFAULT_REQUEST_LIMIT_KB: u64 = 60;

/// The constructor of `HttpConnectionManagerConfig`.
pub(super) fn manager(manager: Body<'_>, reporter: &mut Reporter<'_>) {
    let common = manager.message(MANAGER_COMMON);
    if common.is_some_and(|common| common.has(RESPONSE_LIMIT)) {
        reporter.envoy(
            format!("{}.{}", MANAGER_COMMON.0, RESPONSE_LIMIT.0),
            "is only for clusters",
            "move it to the HTTP options of the cluster",
        );
    }
    let total = manager
        .wrapped(REQUEST_LIMIT)
        .unwrap_or(DEFAULT_REQUEST_LIMIT_KB);
    if let Some(http2) = manager.message(MANAGER_HTTP2) {
        compare(
            http2,
            REQUEST_LIMIT,
            total,
            &|| MANAGER_HTTP2.0.to_owned(),
            reporter,
        );
    }
}

/// For a cluster, Envoy compares the limits only if both are set. `path` leads to the HTTP/2 options.
pub(super) fn cluster(
    common: Option<Body<'_>>,
    http2: Option<Body<'_>>,
    path: &dyn Fn() -> String,
    reporter: &mut Reporter<'_>,
) {
    let total = common.and_then(|common| common.wrapped(RESPONSE_LIMIT));
    if let Some((http2, total)) = http2.zip(total) {
        compare(http2, RESPONSE_LIMIT, total, path, reporter);
    }
}

fn compare(
    http2: Body<'_>,
    limit: NamedField,
    total: u64,
    path: &dyn Fn() -> String,
    reporter: &mut Reporter<'_>,
) {
    if let Some(single) = http2.wrapped(FIELD_LIMIT).filter(|single| *single > total) {
        reporter.envoy(
            format!("{}.{}", path(), FIELD_LIMIT.0),
            format!(
                "must not exceed {}, which is {total}, and is {single}",
                limit.0
            ),
            "raise the limit for all headers too",
        );
    }
}
