//! The rules for the transport socket of a cluster or a server (gRFC A29, A82 and A86).

use super::faults::{Faults, MessagePath};
use super::filters::Side;
use crate::schema::no_effect::fault::Fault;
use crate::schema::no_effect::fields::{
    client_tls, combined, common_tls, proxy_socket, server_tls, transport_socket, validation,
};
use crate::schema::structure::Body;

/// grpc-go and grpc-java compare the name, and not only the type.
const TLS_NAME: &str = "envoy.transport_sockets.tls";

pub(super) fn check_socket(
    socket: Body<'_>,
    side: Side,
    place: MessagePath<'_>,
    faults: &mut Faults,
) {
    let (Side::Client, Some((proxy_socket::TYPE, proxy))) =
        (side, socket.any(transport_socket::CONFIG))
    else {
        return check_tls_socket(socket, side, place, faults);
    };
    if let Some(inner) = proxy.message(proxy_socket::INNER) {
        check_tls_socket(
            inner,
            side,
            format_args!("{place}http11_proxy_upstream_transport.transport_socket."),
            faults,
        );
    }
}

fn check_tls_socket(socket: Body<'_>, side: Side, place: MessagePath<'_>, faults: &mut Faults) {
    match (side, socket.any(transport_socket::CONFIG)) {
        (Side::Client, Some((client_tls::TYPE, context))) => check_client(
            context.message(client_tls::COMMON).unwrap_or(Body::EMPTY),
            format_args!("{place}upstream_tls_context.common_tls_context."),
            faults,
        ),
        (Side::Server, Some((server_tls::TYPE, context))) => {
            check_server(
                context,
                format_args!("{place}downstream_tls_context."),
                faults,
            );
        }
        _ => {
            let fault = Fault::new(
                "is no TLS context, so gRPC NACKs this transport socket",
                "remove the transport_socket for plain text, or use a TLS context with a certificate provider",
            );
            return faults.add(place, transport_socket::CONFIG.0, fault);
        }
    }
    let name = socket.text(transport_socket::NAME);
    if name != TLS_NAME {
        let fault = Fault::new(
            "gRPC for Go and Java NACKs a TLS socket with this name",
            "use the name envoy.transport_sockets.tls, as with_tls does",
        );
        faults.add(place, transport_socket::NAME.0, fault.with_value(name));
    }
}

fn check_client(common: Body<'_>, place: MessagePath<'_>, faults: &mut Faults) {
    const REMEDY: &str = "name a certificate provider of the client's bootstrap in ca_certificate_provider_instance and tls_certificate_provider_instance, as grpc_upstream_tls does";
    check_common(common, place, faults);
    let (step, context) = validation_context(common);
    let has_authority = has_authority_provider(common) || context.has(validation::SYSTEM_ROOTS);
    if !has_authority {
        let fault = Fault::new(
            "is not set, and gRPC reads no authority from a file or SDS, so it NACKs the cluster",
            REMEDY,
        );
        faults.add(
            format_args!("{place}{step}."),
            validation::PROVIDER.0,
            fault,
        );
    }
    if !has_own_provider(common) {
        let keys = [common_tls::CERTIFICATES, common_tls::SDS_CERTIFICATES];
        faults.add_each_present(place, common, &keys, REMEDY);
    }
    if context.has(validation::TYPED_NAMES) && !context.has(validation::NAMES) {
        let fault = Fault::new(
            "gRPC ignores this field, and accepts each certificate of the authority",
            "list the names in match_subject_alt_names, as grpc_upstream_tls does",
        );
        // Without an authority, gRPC NACKs the cluster and so connects to nobody.
        faults.add(
            format_args!("{place}{step}."),
            validation::TYPED_NAMES.0,
            fault.admitting_if(has_authority),
        );
    }
}

fn check_server(context: Body<'_>, place: MessagePath<'_>, faults: &mut Faults) {
    let common = context.message(server_tls::COMMON).unwrap_or(Body::EMPTY);
    check_common_of_server(common, format_args!("{place}common_tls_context."), faults);
    if context.wrapped(server_tls::REQUIRES_SNI).unwrap_or(0) != 0 {
        faults.add_unsupported(place, server_tls::REQUIRES_SNI, "remove it");
    }
    if context.number(server_tls::STAPLING) != 0 {
        faults.add_unsupported(place, server_tls::STAPLING, "remove it");
    }
    let requires_certificate = context
        .wrapped(server_tls::REQUIRES_CERTIFICATE)
        .unwrap_or(0)
        != 0;
    if requires_certificate && !has_authority_provider(common) {
        let fault = Fault::new(
            "needs a certificate provider for the authority, so the gRPC server NACKs the listener",
            "name a certificate provider of the server's bootstrap in validation_context.ca_certificate_provider_instance, as with_mutual_tls does",
        );
        faults.add(place, server_tls::REQUIRES_CERTIFICATE.0, fault);
    }
}

fn check_common_of_server(common: Body<'_>, place: MessagePath<'_>, faults: &mut Faults) {
    const BY_RBAC: &str = "remove the names, and admit the clients with the HTTP filter rbac and the principal authenticated";
    check_common(common, place, faults);
    if !has_own_provider(common) {
        let fault = Fault::new(
            "is not set, and gRPC reads no key from a file or SDS, so the server NACKs the listener",
            "name a certificate provider of the server's bootstrap here, as with_mutual_tls does",
        );
        faults.add(place, common_tls::OWN_PROVIDER.0, fault);
    } else {
        let remedy = "name a certificate provider of the server's bootstrap in validation_context.ca_certificate_provider_instance";
        faults.add_each_present(place, common, &[common_tls::SDS], remedy);
    }
    let (step, context) = validation_context(common);
    if context.has(validation::NAMES) {
        let fault = Fault::new("a gRPC server matches no names, and NACKs them", BY_RBAC);
        faults.add(format_args!("{place}{step}."), validation::NAMES.0, fault);
    } else if context.has(validation::TYPED_NAMES) {
        let fault = Fault::new(
            "gRPC ignores this field, and accepts each certificate of the authority",
            BY_RBAC,
        );
        // Without its own certificate, the server NACKs the listener and so admits nobody.
        faults.add(
            format_args!("{place}{step}."),
            validation::TYPED_NAMES.0,
            fault.admitting_if(has_own_provider(common)),
        );
    }
}

/// gRPC NACKs these fields, because it would be less secure than configured without them.
fn check_common(common: Body<'_>, place: MessagePath<'_>, faults: &mut Faults) {
    let settings = [common_tls::PARAMETERS, common_tls::HANDSHAKER];
    let remedy = "remove it; gRPC chooses the versions and ciphers itself";
    faults.add_each_present(place, common, &settings, remedy);
    let (step, context) = validation_context(common);
    faults.add_each_present(
        format_args!("{place}{step}."),
        context,
        &[
            validation::HASHES,
            validation::KEY_HASHES,
            validation::CRL,
            validation::VALIDATOR,
        ],
        "remove it; gRPC verifies a peer with the authority of ca_certificate_provider_instance",
    );
}

/// The inline context, which can be empty, and the path to it.
fn validation_context(common: Body<'_>) -> (&'static str, Body<'_>) {
    match common.message(common_tls::COMBINED) {
        Some(both) => (
            "combined_validation_context.default_validation_context",
            both.message(combined::INLINE).unwrap_or(Body::EMPTY),
        ),
        None => (
            common_tls::INLINE.0,
            common.message(common_tls::INLINE).unwrap_or(Body::EMPTY),
        ),
    }
}

/// gRPC still reads the deprecated fields for providers, here and in the next function.
fn has_authority_provider(common: Body<'_>) -> bool {
    let both = common.message(common_tls::COMBINED).unwrap_or(Body::EMPTY);
    let (_, context) = validation_context(common);
    context.has(validation::PROVIDER)
        || both.has(combined::INSTANCE)
        || common.has(common_tls::INSTANCE)
}

fn has_own_provider(common: Body<'_>) -> bool {
    common.has(common_tls::OWN_PROVIDER) || common.has(common_tls::OWN_INSTANCE)
}
