//! Settings that Envoy skips because another field takes precedence. Our builders set these other fields, so the author of a patch
//! does not see them.

use super::fault::Fault;
use super::fields::{
    client_tls, cluster, combined, common_tls, entry, explicit, peer_name, protocol, text_test,
    validation,
};
use crate::schema::structure::{Body, NamedField};

/// `SubjectAltNameMatcher.SanType.DNS`.
const DNS: u64 = 2;

/// With `auto_sni_san_validation`, the SNI replaces the SAN matchers of the validation context.
pub(super) fn peer_names(context: Body<'_>) -> Option<(String, Fault)> {
    let sni = context.text(client_tls::SNI);
    let sends_sni = !sni.is_empty() || context.number(client_tls::HOST_AS_SNI) != 0;
    if context.number(client_tls::VERIFIES_SNI) == 0 || !sends_sni {
        return None;
    }
    let common = context.message(client_tls::COMMON)?;
    let (place, rules) = match common.message(common_tls::COMBINED) {
        Some(both) => (
            "combined_validation_context.default_validation_context",
            both.message(combined::INLINE)?,
        ),
        None => (common_tls::INLINE.0, common.message(common_tls::INLINE)?),
    };
    if rules.has(validation::VALIDATOR) {
        return None;
    }

    let is_sni =
        |test: Body<'_>| !sni.is_empty() && test.text(text_test::EXACT).eq_ignore_ascii_case(sni);
    let is_typed_sni = |name: Body<'_>| {
        name.number(peer_name::KIND) == DNS && name.message(peer_name::TEXT).is_some_and(is_sni)
    };
    let list = if !rules.all(validation::TYPED_NAMES).all(is_typed_sni) {
        validation::TYPED_NAMES
    } else if !rules.all(validation::NAMES).all(is_sni) {
        validation::NAMES
    } else {
        return None;
    };
    let fault = Fault::new(
        "auto_sni_san_validation replaces this list, so Envoy accepts any trusted certificate for the SNI, and no other",
        "set auto_sni_san_validation to false; the TLS builders turn it on for a DNS name",
    );
    Some((format!("common_tls_context.{place}.{}", list.0), fault))
}

/// Typed HTTP options replace the cluster's deprecated ones as a whole, see `createOptions` in Envoy's `upstream_impl.cc`.
pub(super) fn protocol_options(config: Body<'_>) -> Vec<(String, Fault)> {
    let mut all = config
        .all(cluster::OPTIONS)
        .filter_map(|pair| pair.any(entry::VALUE));
    let Some((_, typed)) = all.find(|(message, _)| *message == protocol::TYPE) else {
        return Vec::new();
    };
    // These three messages have the same field numbers.
    let versions = [protocol::EXPLICIT, protocol::DOWNSTREAM, protocol::AUTO]
        .into_iter()
        .find_map(|field| typed.message(field))
        .unwrap_or(Body::EMPTY);
    let move_field = r#"move it into typed_extension_protocol_options["envoy.extensions.upstreams.http.v3.HttpProtocolOptions"]"#;
    let move_version = r#"move it into typed_extension_protocol_options["envoy.extensions.upstreams.http.v3.HttpProtocolOptions"], below explicit_http_config or its alternative"#;

    let mut faults = Vec::new();
    for (field, successor, remedy) in [
        (
            cluster::COMMON_HTTP,
            typed.message(protocol::COMMON_HTTP),
            move_field,
        ),
        (
            cluster::UPSTREAM_HTTP,
            typed.message(protocol::UPSTREAM_HTTP),
            move_field,
        ),
        (
            cluster::HTTP1,
            versions.message(explicit::HTTP1),
            move_version,
        ),
        (
            cluster::HTTP2,
            versions.message(explicit::HTTP2),
            move_version,
        ),
    ] {
        if loses_setting(config, field, successor) {
            let says = "Envoy ignores this field, because the cluster has HTTP options in typed_extension_protocol_options, as after with_http2";
            faults.push((field.0.to_owned(), Fault::new(says, remedy)));
        }
    }
    faults
}

/// Control planes that serve several Envoy versions write the same options in both places, which loses nothing.
fn loses_setting(config: Body<'_>, field: NamedField, successor: Option<Body<'_>>) -> bool {
    let Some(older) = config.message(field).map(Body::as_bytes) else {
        return false;
    };
    if older.is_empty() {
        let selects_http2 = field.1 == cluster::HTTP2.1;
        return selects_http2 && successor.is_none();
    }
    successor.map(Body::as_bytes) != Some(older)
}
