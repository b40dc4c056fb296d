//! Keeps secrets from clients that could claim any group.
//!
//! A client may receive secrets if the server has an admission check, or if the client is local. A certificate or an identity is enough
//! only if the source does not read the node, because the client could otherwise name the group of another certificate. The check reads
//! each response before it is sent, so it covers all services and variants, and secrets in resources of any type.
//!
//! A client that resumes with its secrets needs no response with them. It is refused too, so that the problem shows when the server is
//! deployed, and not at the next rotation of a certificate.
//!
//! An Envoy on ADS is refused even before its listeners and clusters, if one of them needs a secret. It would otherwise apply a part of
//! a change, such as a listener whose new certificate never arrives. The user agent may be forged, because this only protects traffic.
//!
//! The stream ends instead of omitting the resource. In SotW, an omitted listener or cluster would be deleted.

use std::cell::{Cell, RefCell};
use std::mem::take;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use portolan_core::internal::{NodeReads, ValueId, is_confidential};
use portolan_core::well_known::{
    CLUSTER, EXTENSION_CONFIG, FILTER_CHAIN, LISTENER, ROUTE, SCOPED_ROUTE, SECRET, VIRTUAL_HOST,
};
use portolan_core::{
    Node, References, ReportedVersions, Resource, ResourceSet, Snapshot, StreamError,
    SubscriptionChange, TypeUrl,
};
use portolan_engine::internal::{Response, Scope};
use tokio::time::timeout;

use super::state::{Call, OpenStream};
use crate::CloseReason;
use crate::peer::{is_authenticated, is_local};
use crate::shared::Shared;
use crate::text::cut;

/// The time between a refusal and the end of the stream. Envoy resets its back-off at each response, and may have had some on this
/// stream. It would then reconnect immediately, and download its clusters several times per second.
const CLOSE_DELAY: Duration = Duration::from_secs(5);

/// The status message is cut at its end, which has the remedy.
const MAX_NAME_LEN: usize = 64;

/// Only for the early refusal of a client that resumes. A missing type leaks nothing, because `check_secret_access` reads all types.
static TYPES_WITH_SECRETS: [TypeUrl; 8] = [
    SECRET,
    LISTENER,
    FILTER_CHAIN,
    CLUSTER,
    ROUTE,
    SCOPED_ROUTE,
    VIRTUAL_HOST,
    EXTENSION_CONFIG,
];

/// The secrets, and then the types that can refer to one.
static SEARCHED_TYPES: [TypeUrl; 5] = [SECRET, LISTENER, CLUSTER, FILTER_CHAIN, EXTENSION_CONFIG];

const ANONYMOUS: &str = "the client is neither local nor authenticated; set an `Admission`, or require client certificates and group by `PeerIdentity`; on a trusted network, call `with_admission(AdmitAll)`, or pass --trust-clients to `portolan serve`";

const CHOOSES_GROUP: &str = "the client has a certificate, but its node chooses its group; add `.with_admission(check)` with an `Admission` that compares the node with `peer().identity()`, or group by `PeerIdentity`; if each certificate may read the secrets of all groups, add `.with_admission(AdmitAll)`; for `portolan serve`, pass --client-identity or --trust-clients";

/// Whether a stream may receive secrets.
#[derive(Debug)]
pub(super) enum SecretAccess {
    Granted,
    /// The client has a certificate or an identity. It has access until the source reads its node.
    Authenticated(NodeReads),
    /// The client has no access, but no response had a secret so far.
    Anonymous,
    /// A response had a secret, so the stream is ending.
    Refused,
}

impl SecretAccess {
    pub(super) fn of(server: &Shared, call: &Call) -> Self {
        let extensions = &call.head.extensions;
        if server.config.admission.is_some() || is_local(&call.peer, extensions) {
            Self::Granted
        } else if is_authenticated(&call.peer, extensions) {
            Self::Authenticated(NodeReads::default())
        } else {
            Self::Anonymous
        }
    }

    /// The node to pass to the source.
    pub(super) fn node_for_source(&self, node: &Arc<Node>) -> Arc<Node> {
        match self {
            Self::Authenticated(reads) => Arc::new(node.recording_reads(reads)),
            _ => Arc::clone(node),
        }
    }
}

/// Finds a secret among the resources with which a client without access resumes, or that it will request.
#[derive(Debug, Default)]
pub(super) struct ResumedSecrets {
    /// One element for each of [`TYPES_WITH_SECRETS`].
    types: [RefCell<ResumedType>; TYPES_WITH_SECRETS.len()],
    /// Only for an Envoy on ADS. If only some of a client's separate streams were refused, that would itself split a change.
    needed: Option<NeededSecrets>,
    found: RefCell<Option<Resource>>,
}

/// Finds a secret in Envoy's listeners and clusters, or in a resource that they refer to.
#[derive(Debug)]
struct NeededSecrets {
    references: Arc<dyn References>,
    /// Whether the stream subscribes to all listeners or clusters. Either counts for both, because the other request may follow later.
    has_wildcard: bool,
    /// The sets of [`SEARCHED_TYPES`] at the last search.
    searched: Cell<Option<[Option<ValueId>; SEARCHED_TYPES.len()]>>,
}

impl NeededSecrets {
    fn find<'a>(&self, snapshot: &'a Snapshot) -> Option<&'a Resource> {
        if !self.has_wildcard {
            return None;
        }
        let sets = SEARCHED_TYPES.each_ref().map(|url| snapshot.set(url));
        let ids = sets.map(|set| set.map(ResourceSet::id));
        let [mut secrets, users @ ..] = sets.map(|set| set.into_iter().flat_map(ResourceSet::iter));
        // The search reads all users, so a stream repeats it only in a group with a confidential `Secret`. If a later change has an
        // inline secret, its own response is refused.
        if let Some(searched) = self.searched.replace(Some(ids))
            && (searched == ids || !secrets.any(is_confidential))
        {
            return None;
        }
        for user in users.into_iter().flatten().filter(|user| !user.on_demand()) {
            let references = user.facts(&*self.references).references().iter();
            // A separate stream can lead to another server, or to a port with access.
            let mut used = references
                .filter(|used| {
                    !used.is_on_own_stream() && TYPES_WITH_SECRETS.contains(used.target())
                })
                .filter_map(|used| snapshot.lookup(used.target(), used.name()).present())
                .chain([user]);
            if let Some(secret) = used.find(|resource| is_confidential(resource)) {
                return Some(secret);
            }
        }
        None
    }
}

/// The resources of one type that were not yet looked up.
#[derive(Debug, Default)]
struct ResumedType {
    names: Vec<Bytes>,
    has_wildcard: bool,
    /// Whether the next subscription describes them. A SotW client reports only one version for the subscription in its first request.
    /// `None` before that request.
    awaits_subscription: Option<bool>,
}

impl ResumedSecrets {
    pub(super) fn of(stream: &OpenStream, scope: &Scope) -> Option<Box<Self>> {
        if stream.has_secret_access() {
            return None;
        }
        let node = stream.info.node();
        let is_envoy = node.is_some_and(|node| node.user_agent_name() == "envoy");
        let is_aggregated = matches!(scope, Scope::Aggregated);
        let needed = (is_envoy && is_aggregated).then(|| NeededSecrets {
            references: stream.server.session.shared_references(),
            has_wildcard: false,
            searched: Cell::default(),
        });
        Some(Box::new(Self {
            needed,
            ..Self::default()
        }))
    }

    pub(super) fn note_request(&mut self, type_url: &str, versions: ReportedVersions<'_>) {
        let Some(resumed) = self.of_type(type_url) else {
            return;
        };
        match versions {
            ReportedVersions::OfSet(version) => {
                resumed
                    .awaits_subscription
                    .get_or_insert(!version.is_empty());
            }
            ReportedVersions::OfResources([]) => {}
            ReportedVersions::OfResources(versions) => {
                resumed.names = versions.iter().map(|(name, _)| name.clone()).collect();
            }
        }
    }

    pub(super) fn note_subscription(&mut self, change: &SubscriptionChange<'_>) {
        if let Some(needed) = &mut self.needed {
            needed.has_wildcard |=
                change.wildcard && [&LISTENER, &CLUSTER].contains(&change.type_url);
        }
        if let Some(resumed) = self.of_type(change.type_url.as_str())
            && resumed.awaits_subscription == Some(true)
        {
            resumed.awaits_subscription = Some(false);
            let names = change.added.iter();
            resumed.names = Vec::from_iter(names.map(|name| Bytes::from(name.to_string())));
            resumed.has_wildcard = change.wildcard;
        }
    }

    fn of_type(&mut self, type_url: &str) -> Option<&mut ResumedType> {
        let mut types = TYPES_WITH_SECRETS.iter();
        let at = types.position(|url| url.as_str() == type_url)?;
        Some(self.types[at].get_mut())
    }

    pub(super) fn look_up(&self, snapshot: &Snapshot) {
        if let Some(secret) = self
            .needed
            .as_ref()
            .and_then(|needed| needed.find(snapshot))
        {
            self.found.replace(Some(secret.clone()));
        }
        for (url, resumed) in TYPES_WITH_SECRETS.iter().zip(&self.types) {
            let mut resumed = resumed.borrow_mut();
            for name in take(&mut resumed.names) {
                if let Ok(name) = str::from_utf8(&name)
                    && let Some(resource) = snapshot.lookup(url, name).present()
                {
                    self.check(resource);
                }
            }
            if take(&mut resumed.has_wildcard)
                && let Some(set) = snapshot.set(url)
            {
                set.iter().for_each(|resource| self.check(resource));
            }
        }
    }

    fn check(&self, resource: &Resource) {
        if is_confidential(resource) {
            self.found.replace(Some(resource.clone()));
        }
    }

    pub(super) fn take_found(&self) -> Option<Resource> {
        self.found.take()
    }
}

impl OpenStream {
    /// Meaningful only after the source has opened the view.
    fn has_secret_access(&self) -> bool {
        match &self.secret_access {
            SecretAccess::Granted => true,
            SecretAccess::Authenticated(reads) => !reads.any() || self.has_only_shared_secrets(),
            SecretAccess::Anonymous | SecretAccess::Refused => false,
        }
    }

    fn has_only_shared_secrets(&self) -> bool {
        let rule = self.server.config.shared_secrets.as_ref();
        rule.zip(self.info.node())
            .is_some_and(|(are_shared, node)| are_shared.0(node))
    }

    /// Ends the report of an earlier refusal, if the node now has access.
    pub(super) fn note_admitted(&self) {
        if self.has_secret_access() {
            self.server.refused_secrets.forget(&self.info);
        }
    }

    /// Fails if the response would give a secret to a client without access, or with an expired certificate.
    pub(super) fn check_secret_access(&mut self, response: &Response) -> Result<(), CloseReason> {
        if self.has_secret_access() {
            return self.check_certificate_expiry(response);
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
        let cause = match self.secret_access {
            SecretAccess::Authenticated(_) => CHOOSES_GROUP,
            _ => ANONYMOUS,
        };
        let reason = format!("{kind} {name:?} has a private key or another secret, and {cause}");
        self.secret_access = SecretAccess::Refused;
        self.server.refused_secrets.record(&self.info, &reason);
        CloseReason::NotAdmitted(StreamError::denied(reason))
    }

    /// Waits before the end of a stream that was refused a secret. Returns immediately for other streams.
    pub(super) async fn delay_refusal(&mut self) {
        if !matches!(self.secret_access, SecretAccess::Refused) {
            return;
        }
        // Boxed, because each open stream would otherwise keep the memory for this future.
        let interruption = Box::pin(timeout(CLOSE_DELAY, self.interrupted())).await;
        if interruption == Ok(CloseReason::Disconnected) {
            self.server.refused_secrets.forget(&self.info);
        }
    }
}
