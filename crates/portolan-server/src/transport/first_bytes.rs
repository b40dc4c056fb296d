//! Logs a connection that has failed because its client uses another protocol than the port.
//!
//! A listener does not know the protocols of its server, because the user can add TLS, HTTP/1 or a reader of PROXY headers. So the
//! client's first bytes alone prove no mistake. The server's first bytes show whether it has rejected them.

use std::io::IoSlice;
use std::net::SocketAddr;
use std::sync::Arc;

use crate::limited_line::Limited;
use crate::limits::handshakes::PREFACE;

/// The length of the longest start in [`ClientProtocol::of`].
const KEPT_BYTES: usize = 8;

/// The type of an HTTP/2 server's first frame.
pub(super) const SETTINGS: u8 = 4;

/// The types of TLS records, and the major version that follows them (RFC 8446, section 5.1).
const TLS_ALERT: u8 = 21;
const TLS_HANDSHAKE: u8 = 22;
const TLS_MAJOR: u8 = 3;

/// The start of a connection in both directions. Dropping it writes the warning, if there is one.
#[derive(Debug, Default)]
pub(super) struct FirstBytes {
    /// `None` if another layer watches the connection.
    log: Option<Arc<Limited>>,
    peer: Option<SocketAddr>,
    received: [u8; KEPT_BYTES],
    /// Includes the bytes that were not kept.
    received_len: usize,
    reply: Option<Reply>,
}

impl FirstBytes {
    pub(super) fn new(log: Option<Arc<Limited>>, peer: Option<SocketAddr>) -> Self {
        Self {
            log,
            peer,
            received: [0; KEPT_BYTES],
            received_len: 0,
            reply: None,
        }
    }

    /// Ends this watch, and starts one for a higher layer, which sees decrypted bytes.
    pub(super) fn hand_over(&mut self) -> Self {
        Self::new(self.log.take(), self.peer)
    }

    /// Whether the client has sent anything.
    pub(super) fn has_received(&self) -> bool {
        self.received_len > 0
    }

    pub(super) fn note_read(&mut self, bytes: &[u8]) {
        let free = self.received.iter_mut().skip(self.received_len);
        for (place, byte) in free.zip(bytes) {
            *place = *byte;
        }
        self.received_len = self.received_len.saturating_add(bytes.len());
    }

    pub(super) fn note_write(&mut self, slices: &[IoSlice<'_>]) {
        if self.reply.is_some() {
            return;
        }
        let Some(bytes) = slices.iter().find(|slice| !slice.is_empty()) else {
            return;
        };
        self.reply = Some(match **bytes {
            [0, 0, _, SETTINGS, ..] if !self.has_received() => Reply::OnlyHttp2,
            [TLS_ALERT, TLS_MAJOR, ..] => Reply::TlsAlert,
            _ if bytes.starts_with(b"HTTP/1.1 400") => Reply::BadHttp1Request,
            _ => Reply::Other,
        });
    }

    /// The TLS handshake has failed, because the client offers no HTTP/2 by ALPN. An Envoy cluster with HTTP/1 ends like this.
    #[cfg(any(feature = "tls-aws-lc", feature = "tls-ring"))]
    pub(super) fn warn_of_missing_http2(&self) {
        self.warn(HTTP1);
    }

    fn warn(&self, Mistake { cause, remedy }: Mistake) {
        let Some(log) = &self.log else {
            return;
        };
        let address = self.peer.map(|peer| peer.ip());
        let peer = self.peer.map(tracing::field::display);
        log.write((address, cause), |suppressed| {
            tracing::warn!(
                peer,
                cause,
                remedy,
                suppressed,
                "client uses the wrong protocol"
            );
        });
    }

    fn mistake(&self) -> Option<Mistake> {
        let reply = self.reply?;
        let may_have_rejected = match reply {
            // h2 reads nothing after an invalid preface.
            Reply::OnlyHttp2 => self.received_len <= PREFACE,
            Reply::TlsAlert | Reply::BadHttp1Request => true,
            Reply::Other => false,
        };
        if !may_have_rejected {
            return None;
        }
        let client = ClientProtocol::of(&self.received[..self.received_len.min(KEPT_BYTES)])?;
        match (client, reply) {
            (ClientProtocol::Proxy, _) => Some(PROXY_HEADER),
            (ClientProtocol::Http1, Reply::OnlyHttp2) => Some(HTTP1),
            (ClientProtocol::Http1 | ClientProtocol::Http2, Reply::TlsAlert) => Some(PLAIN_TEXT),
            (ClientProtocol::Tls, Reply::OnlyHttp2 | Reply::BadHttp1Request) => Some(TLS),
            _ => None,
        }
    }
}

impl Drop for FirstBytes {
    fn drop(&mut self) {
        if let Some(mistake) = self.mistake() {
            self.warn(mistake);
        }
    }
}

/// The meaning of the server's first bytes.
#[derive(Clone, Copy, Debug)]
enum Reply {
    /// The server has started HTTP/2 before it read anything, so it serves no other protocol.
    OnlyHttp2,
    TlsAlert,
    BadHttp1Request,
    Other,
}

#[derive(Clone, Copy, Debug)]
enum ClientProtocol {
    Http1,
    Http2,
    Tls,
    Proxy,
}

impl ClientProtocol {
    fn of(first_bytes: &[u8]) -> Option<Self> {
        let starts: [(&[u8], Self); 8] = [
            (b"POST ", Self::Http1),
            (b"GET ", Self::Http1),
            (b"HEAD ", Self::Http1),
            (b"OPTIONS ", Self::Http1),
            (b"PRI * ", Self::Http2),
            (&[TLS_HANDSHAKE, TLS_MAJOR], Self::Tls),
            // Versions 1 and 2 of the PROXY protocol.
            (b"PROXY ", Self::Proxy),
            (b"\r\n\r\n\0\r\nQ", Self::Proxy),
        ];
        let mut starts = starts.into_iter();
        let (_, protocol) = starts.find(|(start, _)| first_bytes.starts_with(start))?;
        Some(protocol)
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Mistake {
    cause: &'static str,
    remedy: &'static str,
}

const HTTP1: Mistake = Mistake {
    cause: "the client sends HTTP/1, but this port serves gRPC, which needs HTTP/2",
    remedy: "add http2_protocol_options to the xDS cluster in Envoy's bootstrap; a client with the api_type REST needs a server with REST instead",
};

const TLS: Mistake = Mistake {
    cause: "the client starts TLS, but this port has none",
    remedy: "give the server a certificate, or remove TLS from the client's bootstrap (Envoy: transport_socket, gRPC: channel_creds)",
};

const PLAIN_TEXT: Mistake = Mistake {
    cause: "the client sends plain text, but this port needs TLS",
    remedy: "add TLS to the client's bootstrap (Envoy: transport_socket, gRPC: channel_creds)",
};

const PROXY_HEADER: Mistake = Mistake {
    cause: "the connection starts with a header of the PROXY protocol",
    remedy: "turn the PROXY protocol off in the load balancer",
};

#[cfg(test)]
mod tests {
    use super::*;

    const SETTINGS_FRAME: &[u8] = &[0, 0, 0, SETTINGS, 0, 0, 0, 0, 0];
    const LOCAL_PROXY_HEADER: &[u8] = b"\r\n\r\n\0\r\nQUIT\n\x20\0\0\0";

    #[test]
    fn a_request_that_arrives_in_pieces_is_recognized() {
        let mut watch = FirstBytes::default();
        watch.note_write(&[IoSlice::new(b""), IoSlice::new(SETTINGS_FRAME)]);
        watch.note_read(b"P");
        assert_eq!(watch.mistake(), None);
        watch.note_read(b"OST /envoy.service");
        assert_eq!(watch.mistake(), Some(HTTP1));
    }

    #[test]
    fn a_proxy_header_is_no_mistake_if_the_server_reads_it_before_it_starts_http2() {
        let mut watch = FirstBytes::default();
        watch.note_read(LOCAL_PROXY_HEADER);
        watch.note_write(&[IoSlice::new(SETTINGS_FRAME)]);
        assert_eq!(watch.mistake(), None);
    }

    #[test]
    fn a_proxy_header_is_no_mistake_if_the_server_reads_a_preface_after_it() {
        let mut watch = FirstBytes::default();
        watch.note_write(&[IoSlice::new(SETTINGS_FRAME)]);
        watch.note_read(LOCAL_PROXY_HEADER);
        assert_eq!(watch.mistake(), Some(PROXY_HEADER));
        watch.note_read(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n");
        assert_eq!(watch.mistake(), None);
    }
}
