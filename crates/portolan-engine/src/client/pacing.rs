use core::time::Duration;

use crate::Nonce;

/// By how much the wait is shorter while an earlier response that was not read in time is still unread. A client that
/// withholds ACKs, because something does not warm, thus delays changes by the full time only once.
const AFTER_TIMEOUT: u32 = 5;

/// Keeps responses from piling up at a client that does not read: a response with changes waits while the previous one of
/// its type is unread.
///
/// A client has read a response if it ACKed or NACKed that one or a later one of the stream, or if it requested a name that
/// the response was the first to mention.
#[derive(Debug, Default)]
pub(crate) struct Pacing {
    /// The newest response with changes, and when it was sent.
    last: Option<(Nonce, Duration)>,
    /// Whether changes wait for `last`. Only then is there a deadline. Each turn that compares the type decides this anew.
    waiting: bool,
    /// A response that was not read in time.
    timed_out: Option<Nonce>,
    /// Whether the newest response only removed resources, and nothing waits for it. A second one in a row becomes `last`.
    removed: bool,
    /// Whether the unread responses up to `last` only removed resources.
    only_removals: bool,
}

impl Pacing {
    /// Notes a response.
    pub(crate) fn sent(&mut self, nonce: Nonce, only_removes: bool, now: Duration) {
        self.removed = only_removes && !self.removed;
        if self.removed {
            return;
        }
        self.only_removals = only_removes && (self.last.is_none() || self.only_removals);
        self.last = Some((nonce, now));
    }

    /// Notes the newest response that the client has read. Answers do not update this state, so call this before `delays`.
    pub(crate) fn note_read(&mut self, read: Option<Nonce>) {
        let is_unread = |nonce: &Nonce| read.is_none_or(|read| read < *nonce);
        self.timed_out = self.timed_out.filter(is_unread);
        self.last = self.last.filter(|(nonce, _)| is_unread(nonce));
    }

    /// Whether changes wait for an unread response. New and changed resources never wait for removals: a client that
    /// withholds its ACKs cannot show that it has read those.
    pub(crate) fn delays(&self, has_upserts: impl FnOnce() -> bool) -> bool {
        self.last.is_some() && !(self.only_removals && has_upserts())
    }

    pub(crate) fn is_waiting(&self) -> bool {
        self.waiting
    }

    pub(crate) fn set_waiting(&mut self, waiting: bool) {
        self.waiting = waiting;
    }

    /// When waiting changes are sent although the client has not read the previous response.
    pub(crate) fn deadline(&self, unread_after: Duration) -> Option<Duration> {
        let (_, sent) = self.last.filter(|_| self.waiting)?;
        let wait = match self.timed_out {
            Some(_) => unread_after / AFTER_TIMEOUT,
            None => unread_after,
        };
        Some(sent.saturating_add(wait))
    }

    /// Ends the wait if its deadline has passed. Returns the unread response.
    pub(crate) fn expire(&mut self, now: Duration, unread_after: Duration) -> Option<Nonce> {
        self.deadline(unread_after)
            .filter(|deadline| *deadline <= now)?;
        self.waiting = false;
        self.timed_out = self.last.take().map(|(nonce, _)| nonce);
        self.timed_out
    }
}
