//! Log lines that every client can cause, and their limits.

use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, Ordering};

use portolan_core::internal::GRPC_SERVER_PREFIX;
use portolan_core::well_known::{LISTENER, RUNTIME};
use portolan_core::{Name, Peer, TypeUrl};
use portolan_engine::{Event, RemovalDelayEnd};
use tracing::field::{self, DisplayValue};

use crate::grpc_status::Rejection;
use crate::limited_line::Limited;
use crate::panics::Panics;
use crate::text::{Few, MAX_LOGGED, cut};
use crate::{CloseReason, StreamInfo};

/// The limited lines of a server.
#[derive(Debug, Default)]
pub(crate) struct ClientLog {
    pub(crate) panics: Panics,
    connected: Limited,
    slow_admission: Limited,
    denied: Limited,
    expired_certificate: Limited,
    no_snapshot: Limited,
    unknown_names: Limited,
    unknown_service: Limited,
    unserved_rest: Limited,
    served_after_shutdown: Limited,
    has_warned_of_split_start: AtomicBool,
    events: [Limited; EVENT_KINDS],
}

/// The number of events with a line of level INFO or WARN. [`ClientLog::event`] gives each its own index, and so its own limit.
const EVENT_KINDS: usize = 10;

/// The fields that name a client in a warning.
///
/// The stream's span has them too, but a `warn` filter disables it. The span cannot use a higher level, because `log`
/// loggers and subscribers with span events would then report every healthy stream at that level.
pub(crate) fn node_and_peer(
    stream: &StreamInfo,
) -> (Option<&str>, Option<DisplayValue<SocketAddr>>) {
    let node = stream.node().map(|node| cut(node.id(), MAX_LOGGED));
    (node, stream.peer().address().map(field::display))
}

/// An identity check blames the client if the peer has no certificate. But the server finds connection data by its type, so a
/// transport with other types hides the certificate, and the address too.
fn remedy_for_unknown_peer(peer: &Peer, reason: &CloseReason) -> Option<&'static str> {
    let check_has_read_peer = matches!(
        reason,
        CloseReason::NotAdmitted(_) | CloseReason::SourceDenied(_)
    );
    if !check_has_read_peer || *peer != Peer::unknown() {
        return None;
    }
    Some(
        "the server found no address and no certificate for this connection; if the client is local or presents a certificate, the server runs on another version of tonic than `portolan::tonic` or on a custom transport; see \"Your own server\" in the guide, or pass the connection's data with `with_peer`",
    )
}

impl ClientLog {
    /// A node has opened its first stream.
    pub(crate) fn connected(&self, node: &str) {
        self.connected.write(node, |suppressed| {
            tracing::info!(suppressed, "node connected")
        });
    }

    /// The server closed a stream because of its client. Otherwise an operator would see only that a client has no
    /// configuration.
    pub(crate) fn denied(&self, stream: &StreamInfo, reason: &CloseReason) {
        let (node, peer) = node_and_peer(stream);
        let remedy = remedy_for_unknown_peer(stream.peer(), reason);
        let status = reason.status();
        let reason = reason.name();
        let code = status.code();
        let text = status.message();
        let address = stream.peer().address().map(|address| address.ip());
        self.denied.write((address, text), |suppressed| {
            tracing::warn!(
                node,
                peer,
                reason,
                ?code,
                text,
                remedy,
                suppressed,
                "client denied"
            )
        });
    }

    /// This is routine in a fleet with short-lived certificates.
    pub(crate) fn closed_after_expiry(&self, stream: &StreamInfo) {
        let (node, peer) = node_and_peer(stream);
        self.expired_certificate.write(node, |suppressed| {
            tracing::info!(
                node,
                peer,
                suppressed,
                "connection closed before a secret, because its client certificate has expired"
            );
        });
    }

    pub(crate) fn secret_after_expiry(&self, stream: &StreamInfo) {
        let (node, peer) = node_and_peer(stream);
        let remedy = "the server cannot close this connection; listen on TCP with `Incoming`, or limit the age of connections, as with tonic's `max_connection_age` and `with_max_stream_age`";
        self.expired_certificate.write(node, |suppressed| {
            tracing::warn!(
                node,
                peer,
                remedy,
                suppressed,
                "secret sent to a client whose certificate has expired"
            );
        });
    }

    pub(crate) fn slow_admission(&self, node: &str, peer: Option<SocketAddr>) {
        let node = cut(node, MAX_LOGGED);
        let peer = peer.map(field::display);
        self.slow_admission.write(node, |suppressed| {
            tracing::warn!(
                node,
                peer,
                suppressed,
                "admission check takes more than 10 s"
            );
        });
    }

    /// Writes the line of a stream's event. Lines of level DEBUG have no limit. `secrets` are those that the event NACKs.
    pub(crate) fn event(
        &self,
        node: &str,
        event: &Event,
        secrets: &[Name],
        line: impl FnOnce(u64),
    ) {
        let (kind, type_url, detail): (_, _, Option<&str>) = match event {
            Event::Nacked {
                type_url, message, ..
            } => {
                // Envoy has the same message for different secrets.
                let cause = (node, type_url.as_str(), message, secrets);
                return self.events[0].write(cause, line);
            }
            Event::Resent { type_url, .. } => (1, type_url, None),
            Event::WildcardDropped { type_url } => (2, type_url, None),
            Event::UnsupportedVariant { type_url, .. } => (3, type_url, None),
            Event::Oversized { type_url, .. } => (4, type_url, None),
            // A client can invent any number of types.
            Event::UnregisteredType { .. } => return self.events[5].write(node, line),
            Event::EmptyClusters {
                type_url, names, ..
            } => (6, type_url, names.first().map(|name| &**name)),
            Event::SteppedAside {
                type_url,
                name,
                reason,
                ..
            } => {
                let cause = (node, type_url.as_str(), name, reason.as_str());
                return self.events[7].write(cause, line);
            }
            Event::RemovalDelayEnded {
                type_url,
                names,
                reason: RemovalDelayEnd::TimedOut,
            } => (8, type_url, names.first().map(|name| &**name)),
            Event::ClaimsWithoutSubscription { type_url, .. } => (9, type_url, None),
            _ => return line(0),
        };
        self.events[kind].write((node, type_url.as_str(), detail), line);
    }

    /// A stream has waited long for its first publication. The nodes of a group share one line for each remedy.
    pub(crate) fn no_snapshot(&self, stream: &StreamInfo, has_resources: bool) {
        let (node, peer) = node_and_peer(stream);
        let group = cut(stream.group().unwrap_or_default(), MAX_LOGGED);
        // A client with resources was served before, so its bootstrap has worked.
        let remedy = if has_resources {
            "the client has reconnected and keeps its configuration; check that the source is valid and still has this group; if the source or a check has failed, an earlier line has the error"
        } else {
            "correct node.id or node.cluster in the client's bootstrap, or publish a snapshot for this group; if the source or a check has failed, an earlier line has the error"
        };
        self.no_snapshot
            .write((group, has_resources), |suppressed| {
                tracing::warn!(
                    node,
                    peer,
                    group,
                    remedy,
                    suppressed,
                    "node gets nothing, because its group has no snapshot for it"
                );
            });
    }

    /// A client has waited long for names that do not exist. All nodes with these names share one line.
    pub(crate) fn unknown_names(&self, stream: &StreamInfo, type_url: &TypeUrl, names: &[Name]) {
        let (node, peer) = node_and_peer(stream);
        let group = cut(stream.group().unwrap_or_default(), MAX_LOGGED);
        let is_for_servers = names
            .iter()
            .all(|name| name.starts_with(GRPC_SERVER_PREFIX));
        let remedy = if *type_url == LISTENER && is_for_servers {
            "a gRPC server accepts no calls without its listener; publish one with exactly this name in the server's group, also before the server is ready; this is harmless for a server that shuts down"
        } else if *type_url == LISTENER {
            "the target of a gRPC client must be the exact name of a listener of its group, including any port"
        } else if *type_url == RUNTIME {
            "Envoy uses an empty runtime layer instead; publish the layer for the group, or correct its name in the bootstrap"
        } else {
            "publish these resources for the group, or correct the names in the resource or bootstrap that refers to them; deleted resources of a draining listener are harmless"
        };
        let type_url = type_url.as_str();
        self.unknown_names.write((type_url, names), |suppressed| {
            tracing::warn!(node, peer, group, type_url, names = ?Few(names), remedy, suppressed, "client requests names that do not exist");
        });
    }

    /// A starting Envoy is sent its first response in parts. The remedy is the same for all nodes, so one line suffices.
    pub(crate) fn split_start(&self, stream: &StreamInfo, type_url: &TypeUrl) {
        if self.has_warned_of_split_start.swap(true, Ordering::Relaxed) {
            return;
        }
        let (node, peer) = node_and_peer(stream);
        let type_url = type_url.as_str();
        let remedy = "connect Envoy through envoy_grpc without a gRPC relay, and do not set with_max_response_size, or --max-response-size for `portolan serve`; raise that limit only if all clients accept more";
        tracing::warn!(
            node,
            peer,
            type_url,
            remedy,
            "starting Envoy can become ready after the first part of a split response, and fail requests"
        );
    }

    /// A client has called a service of Envoy's API that the routes do not have.
    pub(crate) fn unknown_service(&self, peer: Option<SocketAddr>, service: &str, remedy: &str) {
        let peer = peer.map(field::display);
        self.unknown_service.write(service, |suppressed| {
            tracing::warn!(
                peer,
                service,
                remedy,
                suppressed,
                "client calls an unknown service"
            );
        });
    }

    pub(crate) fn served_after_shutdown(&self) {
        let remedy = "to stop serving for a while, call `set_ready(false)`, or drop the future of `until` instead of completing its signal";
        self.served_after_shutdown.write((), |suppressed| {
            tracing::error!(
                remedy,
                suppressed,
                "the server has shut down, and cannot serve again"
            );
        });
    }

    /// A client has polled a path of the REST variant that the routes do not have.
    pub(crate) fn unserved_rest(&self, peer: Option<SocketAddr>, path: &str) {
        let peer = peer.map(field::display);
        let remedy = "set the client's api_type to DELTA_GRPC or GRPC, or serve REST: with --rest for `portolan serve`, or with portolan::rest::routes";
        self.unserved_rest.write(path, |suppressed| {
            tracing::warn!(
                peer,
                path,
                remedy,
                suppressed,
                "client polls a REST path that is not served"
            );
        });
    }

    /// The server did not accept a call.
    pub(crate) fn not_opened(&self, peer: Option<SocketAddr>, service: &str, rejection: Rejection) {
        let peer = peer.map(field::display);
        self.denied.write(
            (service, rejection),
            |suppressed| tracing::warn!(peer, service, %rejection, suppressed, "stream not opened"),
        );
    }
}
