//! Keeps private keys and generic secrets from anonymous clients.
//!
//! A client is anonymous if it may be on another machine, has neither a certificate nor an identity, and the server has no admission
//! check. The check reads each response before it is sent, so it covers all services and variants, and keys in listeners and clusters.
//!
//! A delta client that resumes with its secrets needs no response with them. It is refused too, so that the problem shows when the
//! server is deployed, and not at the next rotation of a certificate.
//!
//! The stream ends instead of omitting the resource. In SotW, an omitted listener or cluster would be deleted.

use std::cell::RefCell;
use std::time::Duration;

use bytes::Bytes;
use portolan_core::internal::is_confidential;
use portolan_core::well_known::{CLUSTER, LISTENER, SECRET};
use portolan_core::{ReportedVersions, Resource, Snapshot, StreamError, TypeUrl};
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

const TYPES_WITH_SECRETS: [TypeUrl; 3] = [SECRET, LISTENER, CLUSTER];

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

/// Finds a secret among the resources with which an anonymous delta client resumes.
#[derive(Debug, Default)]
pub(super) struct ResumedSecrets {
    /// For each of [`TYPES_WITH_SECRETS`], the reported names that were not yet looked up.
    names: [RefCell<Vec<Bytes>>; 3],
    found: RefCell<Option<Resource>>,
}

impl ResumedSecrets {
    pub(super) fn of(stream: &OpenStream) -> Option<Box<Self>> {
        (stream.secret_access == SecretAccess::Anonymous).then(Box::default)
    }

    pub(super) fn note_request(&self, type_url: &str, versions: ReportedVersions<'_>) {
        let ReportedVersions::OfResources(versions @ [_, ..]) = versions else {
            return;
        };
        for (url, names) in TYPES_WITH_SECRETS.iter().zip(&self.names) {
            if url.as_str() == type_url {
                names.replace(versions.iter().map(|(name, _)| name.clone()).collect());
            }
        }
    }

    pub(super) fn look_up(&self, snapshot: &Snapshot) {
        for (url, names) in TYPES_WITH_SECRETS.iter().zip(&self.names) {
            for name in names.take() {
                if let Ok(name) = str::from_utf8(&name)
                    && let Some(resource) = snapshot.lookup(url, name).present()
                    && is_confidential(resource)
                {
                    self.found.replace(Some(resource.clone()));
                }
            }
        }
    }

    pub(super) fn take_found(&self) -> Option<Resource> {
        self.found.take()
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
        match resources.find(|resource| is_confidential(resource)) {
            Some(resource) => Err(self.refuse_secret(resource)),
            None => Ok(()),
        }
    }

    /// Records the refusal, and returns the reason for the end of the stream.
    pub(super) fn refuse_secret(&mut self, resource: &Resource) -> CloseReason {
        let message = resource.type_url().message_name();
        let kind = message.rsplit_once('.').map_or(message, |(_, kind)| kind);
        let kind = cut(kind, MAX_NAME_LEN);
        let name = cut(resource.name(), MAX_NAME_LEN);
        let reason = format!(
            "{kind} {name:?} has a private key or another secret, and the client is neither local nor authenticated; {REMEDY}"
        );
        self.secret_access = SecretAccess::Refused;
        self.server.refused_secrets.record(&self.info, &reason);
        CloseReason::NotAdmitted(StreamError::denied(reason))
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
