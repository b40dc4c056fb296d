//! Keeps private keys and generic secrets from anonymous clients.
//!
//! A client is anonymous if it may be on another machine, has neither a certificate nor an identity, and the server has no admission
//! check. The check reads each response before it is sent, so it covers all services and variants, and keys in listeners and clusters.
//!
//! The stream ends instead of omitting the resource. In SotW, an omitted listener or cluster would be deleted.

use std::time::Duration;

use portolan_core::StreamError;
use portolan_core::internal::is_confidential;
use portolan_engine::Response;
use tokio::time::timeout;

use super::state::{Call, OpenStream};
use crate::CloseReason;
use crate::peer::{is_authenticated, is_local};
use crate::shared::Shared;
use crate::text::cut;

/// The time between a refusal and the end of the stream. Envoy resets its back-off at each response, and has usually had some on this
/// stream. It would therefore reconnect immediately, and download its clusters several times per second.
const CLOSE_DELAY: Duration = Duration::from_secs(5);

/// The status message is cut at its end, which has the remedy.
const MAX_NAME_LEN: usize = 64;

const REMEDY: &str = "require client certificates or set an `Admission`; on a trusted network, call `with_admission(AdmitAll)`, or pass --trust-clients to `portolan serve`";

/// Whether a stream may receive secrets.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum SecretAccess {
    Granted,
    /// The client is anonymous, but no response had a secret so far.
    Anonymous,
    /// A response had a secret, so the stream is ending.
    Refused,
}

impl SecretAccess {
    pub(super) fn of(server: &Shared, call: &Call) -> Self {
        let extensions = &call.head.extensions;
        let is_trusted = server.config.admission.is_some()
            || is_authenticated(&call.peer, extensions)
            || is_local(&call.peer, extensions);
        if is_trusted {
            Self::Granted
        } else {
            Self::Anonymous
        }
    }
}

impl OpenStream {
    /// Ends the report of an earlier refusal, if the node now has access.
    pub(super) fn note_admitted(&self) {
        if self.secret_access == SecretAccess::Granted {
            self.server.refused_secrets.forget(&self.info);
        }
    }

    /// Fails if the response would give a secret to an anonymous client.
    pub(super) fn check_secret_access(&mut self, response: &Response) -> Result<(), CloseReason> {
        if self.secret_access == SecretAccess::Granted {
            return Ok(());
        }
        let mut resources = response.resources.iter();
        let Some(resource) = resources.find(|resource| is_confidential(resource)) else {
            return Ok(());
        };
        let message = response.type_url.message_name();
        let kind = message.rsplit_once('.').map_or(message, |(_, kind)| kind);
        let kind = cut(kind, MAX_NAME_LEN);
        let name = cut(resource.name(), MAX_NAME_LEN);
        let reason = format!(
            "{kind} {name:?} has a private key or another secret, and the client is neither local nor authenticated; {REMEDY}"
        );
        self.secret_access = SecretAccess::Refused;
        self.server.refused_secrets.record(&self.info, &reason);
        Err(CloseReason::NotAdmitted(StreamError::denied(reason)))
    }

    /// Waits before the end of a stream that was refused a secret. Returns immediately for other streams.
    pub(super) async fn delay_refusal(&mut self) {
        if self.secret_access != SecretAccess::Refused {
            return;
        }
        // Boxed, because each open stream would otherwise keep the memory for this future.
        let interruption = Box::pin(timeout(CLOSE_DELAY, self.interrupted())).await;
        if interruption == Ok(CloseReason::Disconnected) {
            self.server.refused_secrets.forget(&self.info);
        }
    }
}
