//! Health checks that healthy endpoints fail. If all endpoints fail, Envoy panics and uses them all, so the check has no effect.

use portolan_resources::internal::is_valid_host_header;

use super::fault::Fault;
use super::fields::{
    client_tls, cluster, common_tls, entry, explicit, health_check, health_tls, http_check,
    protocol, transport_socket,
};
use crate::schema::structure::{Body, NamedField};

/// The defaults of `codec_client_type` and `protocol_selection`.
const HTTP1: u64 = 0;
const USE_CONFIGURED_PROTOCOL: u64 = 0;

pub(super) fn faults(config: Body<'_>) -> Vec<(String, Fault)> {
    let mut faults = Vec::new();
    for (at, check) in config.all(cluster::HEALTH_CHECKS).enumerate() {
        if check.has(health_check::GRPC) && offers_no_protocol(config, check) {
            let fault = Fault::new(
                "offers no h2 in the TLS handshake, so a gRPC server closes each check",
                "give the health check `tls_options: {alpn_protocols: [h2]}`, as with_health_check does",
            );
            faults.push((format!("health_checks[{at}].grpc_health_check"), fault));
        }
        let Some(http) = check.message(health_check::HTTP) else {
            continue;
        };
        let path = |field: NamedField| format!("health_checks[{at}].http_health_check.{}", field.0);
        if http.text(http_check::HOST).is_empty()
            && !is_valid_host_header(config.text(cluster::NAME))
        {
            let fault = Fault::new(
                "is not set, so Envoy sends the cluster's name, which is no valid Host; servers such as nginx fail each check",
                "set a host name that the endpoints serve",
            );
            faults.push((path(http_check::HOST), fault));
        }
        let uses_http1 =
            http.number(http_check::CODEC) == HTTP1 && http.number(http_check::USES_ALPN) == 0;
        if uses_http1 && !chooses_http1(check) && always_uses_http2(config) {
            let fault = Fault::new(
                "is HTTP1, but the cluster uses HTTP/2; an endpoint that has only HTTP/2 fails each check",
                "set it to HTTP2; to keep HTTP/1, give the health check `tls_options: {alpn_protocols: [http/1.1]}`, as with_http1 does",
            );
            faults.push((path(http_check::CODEC), fault));
        }
    }
    faults
}

/// Envoy offers `h2` by default for the requests of an HTTP/2 cluster, but not for its checks.
fn offers_no_protocol(config: Body<'_>, check: Body<'_>) -> bool {
    let socket = config.message(cluster::SOCKET).unwrap_or(Body::EMPTY);
    let Some((client_tls::TYPE, tls)) = socket.any(transport_socket::CONFIG) else {
        return false;
    };
    let of_cluster = tls.message(client_tls::COMMON).unwrap_or(Body::EMPTY);
    let of_check = check.message(health_check::TLS).unwrap_or(Body::EMPTY);
    !of_cluster.has(common_tls::PROTOCOLS) && !of_check.has(health_tls::PROTOCOLS)
}

fn chooses_http1(check: Body<'_>) -> bool {
    let tls = check.message(health_check::TLS).unwrap_or(Body::EMPTY);
    tls.has(health_tls::PROTOCOLS)
        && tls
            .all(health_tls::PROTOCOLS)
            .all(|offered| offered.as_text() != "h2")
}

fn always_uses_http2(config: Body<'_>) -> bool {
    let mut typed = config
        .all(cluster::OPTIONS)
        .filter_map(|pair| pair.any(entry::VALUE));
    match typed.find(|(message, _)| *message == protocol::TYPE) {
        Some((_, options)) => options
            .message(protocol::EXPLICIT)
            .is_some_and(|version| version.has(explicit::HTTP2)),
        None => {
            config.has(cluster::HTTP2)
                && config.number(cluster::SELECTION) == USE_CONFIGURED_PROTOCOL
        }
    }
}
