use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::sync::Arc;
use std::time::SystemTime;

use portolan_core::{Generation, Name, TypeUrl, Version};
use portolan_engine::Nonce;

use super::TransitionStatus;

/// Maximum number of pending names in a status.
const MAX_AWAITED: usize = 3;

/// Maximum number of earlier responses whose times a status keeps.
const MAX_OVERTAKEN: usize = 16;

/// Maximum number of different messages whose first times a NACK keeps.
const MAX_MESSAGES: usize = 8;

/// The status of one type on a stream.
#[derive(Clone, Debug)]
pub struct TypeStatus {
    type_url: TypeUrl,
    /// Whether each response replaces all earlier ones.
    full_state: bool,
    names: usize,
    wildcard: bool,
    sent: Option<ResponseStatus>,
    /// The unanswered responses before `sent`, oldest first, with the times at which they were sent.
    overtaken: Vec<(Nonce, SystemTime)>,
    accepted: Option<ResponseStatus>,
    /// The version of the resources that the client had when it reconnected, if it needed no others.
    resumed: Option<Version>,
    rejection: Option<RejectionStatus>,
    /// How often NACKed resources were re-sent without a change.
    resent: usize,
    /// The newest response with an ACK or NACK.
    answered: Option<Nonce>,
    /// Behind a pointer, because most streams never wait for a pending name.
    awaited: Option<Arc<(Vec<Name>, usize)>>,
    pub(super) transition: TransitionStatus,
}

impl TypeStatus {
    pub(super) fn new(type_url: TypeUrl, full_state: bool) -> Self {
        Self {
            type_url,
            full_state,
            names: 0,
            wildcard: false,
            sent: None,
            overtaken: Vec::new(),
            accepted: None,
            resumed: None,
            rejection: None,
            resent: 0,
            answered: None,
            awaited: None,
            transition: TransitionStatus::default(),
        }
    }

    pub(super) fn subscribe(&mut self, added: usize, removed: usize, wildcard: bool) {
        self.names = (self.names + added).saturating_sub(removed);
        self.wildcard = wildcard;
    }

    pub(super) fn resume(&mut self, version: Version) {
        self.resumed = Some(version);
    }

    pub(super) fn send(&mut self, response: ResponseStatus) {
        let was_pending = self.is_pending();
        let Some(previous) = self.sent.replace(response).filter(|_| was_pending) else {
            return;
        };
        if let Some((nonce, _)) = self.overtaken.get_mut(MAX_OVERTAKEN - 1) {
            // The last entry stands for all further responses. It keeps its time, so the client never looks less behind than it is.
            *nonce = previous.nonce;
        } else {
            self.overtaken.push((previous.nonce, previous.at));
        }
    }

    /// Notes an ACK or a NACK. A client reads responses in order, so it has read the earlier ones too.
    fn note_answer(&mut self, nonce: Nonce) {
        self.answered = self.answered.max(Some(nonce));
        self.overtaken.retain(|(sent, _)| *sent > nonce);
        self.overtaken.shrink_to_fit();
    }

    pub(super) fn accept(&mut self, response: ResponseStatus) {
        let nonce = response.nonce;
        self.note_answer(nonce);
        // The client may still reject resources that a partial response does not contain.
        self.rejection
            .take_if(|rejection| self.full_state && rejection.response.nonce < nonce);
        // ACKs can arrive in another order.
        if self.accepted.as_ref().is_none_or(|last| last.nonce < nonce) {
            self.accepted = Some(response);
        }
    }

    pub(super) fn reject(&mut self, mut rejection: RejectionStatus) {
        self.note_answer(rejection.response.nonce);
        if let Some(last) = &self.rejection {
            rejection.follow(last);
        }
        self.rejection = Some(rejection);
    }

    pub(super) fn note_awaited(&mut self, names: &[Name]) {
        let first = Vec::from_iter(names.iter().take(MAX_AWAITED).cloned());
        self.awaited = (!names.is_empty()).then(|| Arc::new((first, names.len())));
    }

    /// The first pending names for which the client waits, and the number of all.
    #[doc(hidden)]
    #[must_use]
    pub fn awaited(&self) -> Option<(&[Name], usize)> {
        let (first, len) = self.awaited.as_deref()?;
        Some((first, *len))
    }

    pub(super) fn note_resent(&mut self) {
        self.resent += 1;
    }

    /// The client no longer rejects a resource of the type.
    pub(super) fn clear_rejection(&mut self) {
        self.rejection = None;
        self.resent = 0;
    }

    /// The type.
    #[must_use]
    pub fn type_url(&self) -> &TypeUrl {
        &self.type_url
    }

    /// Number of subscribed names.
    #[must_use]
    pub fn names(&self) -> usize {
        self.names
    }

    /// Whether the client has a wildcard subscription.
    #[must_use]
    pub fn is_wildcard(&self) -> bool {
        self.wildcard
    }

    /// The newest sent response, except for refreshes.
    #[must_use]
    pub fn sent(&self) -> Option<&ResponseStatus> {
        self.sent.as_ref()
    }

    /// The newest response that the client ACKed.
    #[must_use]
    pub fn accepted(&self) -> Option<&ResponseStatus> {
        self.accepted.as_ref()
    }

    /// The version that the client uses: that of the newest [accepted](Self::accepted) response, or else the version with
    /// which it reconnected, if that was still the current one.
    #[must_use]
    pub fn accepted_version(&self) -> Option<&Version> {
        let accepted = self.accepted.as_ref().map(ResponseStatus::version);
        accepted.or(self.resumed.as_ref())
    }

    /// The NACK of a resource that the client still rejects. It remains until the client has ACKed later versions of all these
    /// resources, or until they are removed.
    #[must_use]
    pub fn rejection(&self) -> Option<&RejectionStatus> {
        self.rejection.as_ref()
    }

    /// How often NACKed resources were re-sent without a change since the client last accepted all resources, see
    /// [`XdsServer::resend_nacked`](crate::XdsServer::resend_nacked).
    #[must_use]
    pub fn resent(&self) -> usize {
        self.resent
    }

    /// The delayed updates and removals of the type.
    #[must_use]
    pub fn transition(&self) -> &TransitionStatus {
        &self.transition
    }

    /// Whether the client rejects a resource. Short for `rejection().is_some()`.
    #[must_use]
    pub fn is_rejecting(&self) -> bool {
        self.rejection.is_some()
    }

    /// Whether the newest response has neither an ACK nor a NACK.
    #[must_use]
    pub fn is_pending(&self) -> bool {
        let sent = self.sent.as_ref();
        sent.is_some_and(|sent| self.answered < Some(sent.nonce))
    }

    /// The time at which the oldest response without an ACK or NACK was sent.
    #[doc(hidden)]
    #[must_use]
    pub fn pending_since(&self) -> Option<SystemTime> {
        let newest = self.sent.as_ref().filter(|_| self.is_pending())?;
        Some(self.overtaken.first().map_or(newest.at, |(_, at)| *at))
    }
}

/// A response and the time of its last change of state.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ResponseStatus {
    version: Version,
    nonce: Nonce,
    generation: Generation,
    at: SystemTime,
}

impl ResponseStatus {
    /// Creates a status with the current time.
    pub(super) fn now(version: &Version, nonce: Nonce, generation: Generation) -> Self {
        Self {
            version: version.clone(),
            nonce,
            generation,
            at: SystemTime::now(),
        }
    }

    /// The version of the response.
    #[must_use]
    pub fn version(&self) -> &Version {
        &self.version
    }

    /// Its nonce.
    #[must_use]
    pub fn nonce(&self) -> Nonce {
        self.nonce
    }

    /// The publication that the response was built from.
    #[must_use]
    pub fn generation(&self) -> Generation {
        self.generation
    }

    /// The time when the response was sent, ACKed or NACKed.
    #[must_use]
    pub fn at(&self) -> SystemTime {
        self.at
    }
}

/// A NACK.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RejectionStatus {
    response: ResponseStatus,
    code: i32,
    message: Arc<str>,
    since: SystemTime,
    /// The [digest](message_digest) and the first time of each message since then. The present one is first.
    messages: Arc<[(u64, SystemTime)]>,
}

impl RejectionStatus {
    pub(super) fn new(response: ResponseStatus, code: i32, message: &str) -> Self {
        let since = response.at;
        Self {
            response,
            code,
            message: message.into(),
            since,
            messages: Arc::new([(message_digest(message), since)]),
        }
    }

    /// Continues the last NACK of the type. A message keeps its first time when it returns, because another fault may have hidden it.
    fn follow(&mut self, last: &Self) {
        self.since = last.since;
        let own = self.messages[0];
        let earlier = last.messages.iter().copied();
        let present = earlier.clone().find(|(digest, _)| *digest == own.0);
        let others = earlier.filter(|(digest, _)| *digest != own.0);
        let all = [present.unwrap_or(own)].into_iter().chain(others);
        self.messages = all.take(MAX_MESSAGES).collect();
    }

    /// The last NACKed response.
    #[must_use]
    pub fn response(&self) -> &ResponseStatus {
        &self.response
    }

    /// The version of the last NACKed response.
    #[must_use]
    pub fn version(&self) -> &Version {
        self.response.version()
    }

    /// The error code of the client. It can have any value, even 0.
    #[must_use]
    pub fn code(&self) -> i32 {
        self.code
    }

    /// The error message of the client. Control characters are escaped, and the length is limited to
    /// [`Limits::with_nack_text`](crate::Limits::with_nack_text).
    #[must_use]
    pub fn message(&self) -> &str {
        &self.message
    }

    /// The time since which the client rejects a resource of this type. This is the time of the first NACK after it
    /// last accepted all resources.
    #[must_use]
    pub fn since(&self) -> SystemTime {
        self.since
    }

    /// The time of the first NACK with this message, which is not before [`since`](Self::since).
    #[doc(hidden)]
    #[must_use]
    pub fn message_since(&self) -> SystemTime {
        self.messages[0].1
    }
}

/// Equal for two messages that a harmless edit of the same invalid resource can cause.
fn message_digest(message: &str) -> u64 {
    let mut hasher = DefaultHasher::new();
    // Such a message can quote the whole resource, which differs after each edit.
    if !message.contains('{') {
        // A new route or resource moves the invalid one to another index.
        for part in message.split('[').flat_map(|part| part.split("index ")) {
            let text = part.trim_start_matches(|c: char| c.is_ascii_digit());
            text.hash(&mut hasher);
        }
    }
    hasher.finish()
}
