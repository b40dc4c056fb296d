//! Keeps new secrets from a connection whose client certificate has expired since the handshake.
//!
//! Envoy presents a renewed certificate only on a new connection. Ending the stream would not help, because Envoy opens the next one
//! on the same connection.

use std::sync::Arc;
use std::time::SystemTime;

use portolan_core::internal::is_confidential;
use portolan_engine::internal::Response;
use tokio_rustls::rustls::pki_types::CertificateDer;

use super::state::{Call, OpenStream};
use crate::CloseReason;
use crate::closer::Closer;
use crate::peer::{certificates, not_after};

/// The certificate with which the client of a stream has connected.
#[derive(Debug)]
pub(super) struct ClientCertificate {
    expires: SystemTime,
    /// `None` if the server cannot close the client's connection.
    connection: Option<Arc<Closer>>,
}

impl ClientCertificate {
    /// Reads only the client's own certificate. Its chain can have an expired certificate that the handshake did not need.
    pub(super) fn of(call: &Call) -> Option<Self> {
        let extensions = &call.head.extensions;
        if let Some(chain) = certificates(extensions) {
            return Some(Self {
                expires: not_after(chain.first()?).ok()?,
                connection: Closer::of_call(extensions),
            });
        }
        // This one is from `with_peer`, so the connection may belong to a proxy with other clients.
        let reported = CertificateDer::from(&call.peer.certificates().first()?[..]);
        Some(Self {
            expires: not_after(&reported).ok()?,
            connection: None,
        })
    }
}

impl OpenStream {
    /// Closes the connection and fails, if the response would give a secret to a client whose certificate has expired.
    pub(super) fn check_certificate_expiry(&self, response: &Response) -> Result<(), CloseReason> {
        let Some(certificate) = &self.certificate else {
            return Ok(());
        };
        let is_valid = SystemTime::now() <= certificate.expires;
        let mut resources = response.resources.iter();
        if is_valid || !resources.any(is_confidential) {
            return Ok(());
        }
        let Some(connection) = &certificate.connection else {
            self.server.log.secret_after_expiry(&self.info);
            return Ok(());
        };
        self.server.log.closed_after_expiry(&self.info);
        connection.close();
        Err(CloseReason::expired_certificate())
    }
}
