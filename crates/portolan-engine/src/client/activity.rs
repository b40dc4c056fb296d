//! The requests and responses that the [progress](crate::progress) of a client must include at the end of the next turn.

use alloc::boxed::Box;
use alloc::sync::Arc;
use alloc::vec::Vec;

use portolan_core::{Name, TypeUrl};

use crate::Nonce;

/// With more names than this, `*` replaces the further names of each type.
const MAX_NAMES: usize = 256;

/// The recent events of one type.
#[derive(Debug, Default)]
pub(crate) struct Activity {
    pub(crate) reopened: Reopened,
    /// Whether the client has ACKed any response. Without an ACK, the progress assumes no earlier version of a NACKed resource.
    pub(crate) has_acked: bool,
    /// Whether the session has forgotten an unanswered response, and the client has not answered all remembered ones since. While it is
    /// set, the progress does not take the type as completely sent.
    pub(crate) has_assumed_ack: bool,
    /// The newest NACK since the stream last settled without one.
    pub(crate) last_nack: Option<Box<LastNack>>,
}

/// Whether a type has got work that can belong to any earlier publication, and which turn sends it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Reopened {
    #[default]
    No,
    ForThisTurn,
    /// The cause is a request after the load, so the turn may have passed the type already.
    ForNextTurn,
}

#[derive(Debug)]
pub(crate) struct LastNack {
    pub(crate) nonce: Nonce,
    pub(crate) message: Arc<str>,
    /// Whether the client has answered no other response of the type since. Only then can the progress report the NACK as decisive.
    pub(crate) is_last_answer: bool,
    /// The number of NACKs of the type since the end of the last turn.
    pub(crate) since_turn: usize,
}

impl Activity {
    pub(crate) fn acked(&mut self) {
        self.has_acked = true;
        if let Some(nack) = &mut self.last_nack {
            nack.is_last_answer = false;
        }
    }

    /// The client may have dropped any resource of the response, so only later turns can complete the type.
    pub(crate) fn nacked(&mut self, nonce: Nonce, message: &str) {
        self.reopen(Reopened::ForNextTurn);
        let earlier = self.last_nack.as_ref().map_or(0, |nack| nack.since_turn);
        self.last_nack = Some(Box::new(LastNack {
            nonce,
            message: message.into(),
            is_last_answer: true,
            since_turn: earlier + 1,
        }));
    }

    pub(crate) fn reopen(&mut self, turn: Reopened) {
        self.reopened = self.reopened.max(turn);
    }

    /// The last NACK, if no turn has ended after it.
    pub(crate) fn new_nack(&self) -> Option<&LastNack> {
        self.last_nack.as_deref().filter(|nack| nack.since_turn > 0)
    }

    pub(crate) fn start_turn(&mut self) {
        self.reopened = self.reopened.min(Reopened::ForThisTurn);
    }

    pub(crate) fn end_turn(&mut self) {
        if self.reopened == Reopened::ForThisTurn {
            self.reopened = Reopened::No;
        }
        if let Some(nack) = &mut self.last_nack {
            nack.since_turn = 0;
        }
    }
}

/// The names that a client has newly subscribed to, until the end of the turn that replies. `*` stands for any name of its type.
#[derive(Debug, Default)]
pub(crate) struct NewSubscriptions {
    /// Whether a sink reads the client's progress, as of the last load. Before the first load, no resource counts as answered anyway.
    pub(crate) has_reader: bool,
    names: Vec<(TypeUrl, Name)>,
}

impl NewSubscriptions {
    /// Notes a subscription to these names or, without any, to the wildcard.
    pub(crate) fn add(&mut self, url: &TypeUrl, added: &[Name]) {
        if !self.has_reader {
            return;
        }
        let has_room = self.names.len() + added.len() <= MAX_NAMES;
        if has_room && !added.is_empty() {
            let names = added.iter().map(|name| (url.clone(), name.clone()));
            self.names.extend(names);
            return;
        }
        let any_name = (url.clone(), Name::from("*"));
        if !self.names.contains(&any_name) {
            self.names.push(any_name);
        }
    }

    pub(crate) fn names(&self) -> &[(TypeUrl, Name)] {
        &self.names
    }

    pub(crate) fn retain_types(&mut self, keeps: impl Fn(&TypeUrl) -> bool) {
        self.names.retain(|(url, _)| keeps(url));
        self.names.shrink_to_fit();
    }
}

#[cfg(test)]
mod tests {
    use alloc::string::ToString;

    use portolan_core::well_known::SECRET;

    use super::*;

    #[test]
    fn one_wildcard_replaces_the_names_above_the_limit() {
        let mut subscriptions = NewSubscriptions {
            has_reader: true,
            names: Vec::new(),
        };
        for number in 0..2 * MAX_NAMES {
            subscriptions.add(&SECRET, &[Name::from(number.to_string())]);
        }
        assert_eq!(subscriptions.names()[MAX_NAMES..], [(SECRET, "*".into())]);
    }
}
