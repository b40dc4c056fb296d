use portolan_types::envoy::extensions::filters::http::ext_proc::v3::ExternalProcessor;

use super::config_source::grpc_service;

/// An HTTP filter that lets a gRPC service inspect and change each request and response. `cluster` is its cluster, which needs
/// HTTP/2. It requires the `http-filters` feature.
///
/// Envoy's defaults apply: it sends only the request and response headers, and waits 200 ms for each answer. The request fails if
/// the service does, with 500, or with 504 after a timeout. To change this, set `processing_mode`, `message_timeout` or
/// `failure_mode_allow`.
///
/// As with [`ext_authz`](super::ext_authz()), a change to `cluster` or a burst of cancelled calls can fail other requests.
///
/// Envoy sends and reads header values in `raw_value`, and ignores `value`.
///
/// ```
/// use std::time::Duration;
///
/// use portolan_resources::build;
/// use portolan_resources::build::all_setters::*;
///
/// let mut processor = build::ext_proc("processor");
/// processor.message_timeout = Some(build::duration(Duration::from_secs(1)));
/// let manager = build::http_connection_manager("routes").with_filter("processor", &processor);
/// # drop(manager);
/// ```
#[must_use]
#[doc(alias = "ExternalProcessor")]
pub fn ext_proc(cluster: impl Into<String>) -> ExternalProcessor {
    ExternalProcessor {
        grpc_service: Some(grpc_service(cluster.into())),
        ..ExternalProcessor::default()
    }
}
