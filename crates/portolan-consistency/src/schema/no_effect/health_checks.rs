//! HTTP health checks that healthy endpoints fail. If all endpoints fail, Envoy panics and uses them all, so the check has no effect.

use portolan_resources::build::is_valid_host_header;

use super::fault::Fault;
use super::fields::{cluster, entry, explicit, health_check, health_tls, http_check, protocol};
use crate::schema::structure::{Body, Field};

/// Envoy 1.40 has this field, and the generated schema does not.
const USES_ALPN: Field = Field("use_alpn_protocol", 15);

/// The defaults of `codec_client_type` and `protocol_selection`.
const HTTP1: u64 = 0;
const USE_CONFIGURED_PROTOCOL: u64 = 0;

pub(super) fn faults(config: Body<'_>) -> Vec<(String, Fault)> {
    let mut faults = Vec::new();
    for (at, check) in config.all(cluster::HEALTH_CHECKS).enumerate() {
        let Some(http) = check.message(health_check::HTTP) else {
            continue;
        };
        let path = |field: Field| format!("health_checks[{at}].http_health_check.{}", field.0);
        if http.text(http_check::HOST).is_empty()
            && !is_valid_host_header(config.text(cluster::NAME))
        {
            let fault = Fault::new(
                "is not set, so Envoy sends the cluster's name, which is no valid Host; servers such as nginx fail each check",
                "set a host name that the endpoints serve",
            );
            faults.push((path(http_check::HOST), fault));
        }
        let uses_http1 = http.number(http_check::CODEC) == HTTP1 && http.number(USES_ALPN) == 0;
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
