//! The reply of one stream to the results of a part.
//!
//! Say the part of a tenant has a filter chain in the listener `https`, and the record of a stream has this listener as invalid. If
//! only this chain has changed since the node last had the listener, the reply is `Nacked`. If other chains have changed too, it is
//! `Blocked`. If the record has only the listener `http`, the reply is `Acked` as soon as the node has answered `https`.

use std::sync::Arc;

use portolan_core::{Generation, Settlement, Standing};

use super::Rejection;
use super::answers::{Answers, Concern, Evidence};
use super::nacks::{Nacks, Subject};

/// The message of that NACK may concern another tenant.
const BLOCKED: &str =
    "a node NACKed its route configuration or listener, in which other parts have changed too";

/// A new node gets the secrets of all tenants in one response, and its NACK names none of them.
const NACKED_WITH_OTHERS: &str = "a node NACKed a response with the resources of several parts, and did not name the invalid one";

/// The ACKs and NACKs of one stream's client.
#[derive(Debug)]
pub(super) struct StreamState {
    pub(super) node: Arc<str>,
    pub(super) settled: Option<Settlement>,
    /// Covers the publications for which the cache did not wake the stream.
    pub(super) standing: Option<Arc<dyn Standing>>,
    /// From the records of the session. `None` while the settlement contains everything, and if the source passes no records on.
    pub(super) answers: Option<Box<Answers>>,
    /// The fallback without records.
    pub(super) nacks: Nacks,
}

/// The answer of a stream to the results of a status.
pub(super) enum Reply<'a> {
    Acked,
    Pending,
    /// A result is in a rejected resource or response, and is not known to be the cause.
    Blocked(&'static str),
    Nacked(&'a Rejection),
}

impl Reply<'_> {
    /// The stream with the highest rank decides for its node.
    pub(super) fn rank(&self) -> u8 {
        match self {
            Self::Acked => 0,
            Self::Pending => 1,
            Self::Blocked(_) => 2,
            Self::Nacked(_) => 3,
        }
    }
}

impl StreamState {
    pub(super) fn new(node: Arc<str>) -> Self {
        Self {
            node,
            settled: None,
            standing: None,
            answers: None,
            nacks: Nacks::default(),
        }
    }

    pub(super) fn reply(&self, subjects: &[Subject<'_>], evidence: &dyn Evidence) -> Reply<'_> {
        let answers = self.answers.as_deref();
        if let Some(steered) = answers.and_then(|answers| answers.steered.as_ref())
            && evidence.is_in(steered)
        {
            return Reply::Acked;
        }

        let mut is_suspect = false;
        for subject in subjects {
            let concern = match answers {
                Some(answers) => {
                    let has_settled = self.settled_on(subject.since).is_some();
                    answers.concern(subject, has_settled)
                }
                None => self.nacks.concern(subject),
            };
            match concern {
                Some(Concern::Caused(rejection)) => return Reply::Nacked(rejection),
                // Without named pieces, the user does not separate tenants, and each message may appear in each status.
                Some(Concern::Suspected(Some(rejection))) if !evidence.has_names() => {
                    return Reply::Nacked(rejection);
                }
                Some(Concern::Suspected(_)) => is_suspect = true,
                None => {}
            }
        }

        let mut is_blocked = false;
        let places = subjects.iter().flat_map(|subject| subject.places.iter());
        for place in places.flatten() {
            let Some(answers) = answers.filter(|_| place.piece.member.is_some()) else {
                continue;
            };
            match answers.concern_of_member(place, evidence) {
                Some(Concern::Caused(rejection)) => return Reply::Nacked(rejection),
                Some(Concern::Suspected(_)) => is_blocked = true,
                None => {}
            }
        }

        if is_blocked {
            Reply::Blocked(BLOCKED)
        } else if is_suspect {
            Reply::Blocked(NACKED_WITH_OTHERS)
        } else if subjects.iter().all(|subject| self.has_answered(subject)) {
            Reply::Acked
        } else {
            Reply::Pending
        }
    }

    fn has_answered(&self, subject: &Subject<'_>) -> bool {
        let is_rejecting = match &self.answers {
            Some(answers) => answers.is_rejecting(),
            None => self.settled.is_some_and(Settlement::is_rejecting),
        };
        if is_rejecting && self.nacks.is_empty() {
            // After a reconnect, a stream can reject a resource without a known NACK. It could be any one.
            return false;
        }
        if self.settled_on(subject.since).is_some() {
            return true;
        }
        let Some(answers) = &self.answers else {
            return false;
        };
        answers.cover(subject, self.nacks.acked_types())
    }

    /// The settlement on `target` or a newer publication. An older one counts if nothing has affected the stream since.
    pub(super) fn settled_on(&self, target: Generation) -> Option<Settlement> {
        let own = self.settled?;
        if own.generation() >= target {
            return Some(own);
        }
        if self.reach()? < target {
            return None;
        }
        Some(Settlement::new(target, own.is_rejecting()))
    }

    /// The newest publication up to which nothing has affected the stream since its settlement.
    fn reach(&self) -> Option<Generation> {
        let (since, reaching) = self.standing.as_ref()?.settled()?;
        // Steering withholds a settlement while the stream lacks the model, so the tracker must have seen this one.
        if since != self.settled?.generation() {
            return None;
        }
        Some(reaching.generation())
    }

    /// Fixes the state at the end of the stream, and frees its references to the cache.
    pub(super) fn close(&mut self) {
        if let Some(own) = self.settled
            && let Some(reach) = self.reach()
        {
            let generation = reach.max(own.generation());
            self.settled = Some(Settlement::new(generation, own.is_rejecting()));
        }
        self.standing = None;
        if let Some(answers) = &mut self.answers {
            answers.steered = None;
        }
    }
}
