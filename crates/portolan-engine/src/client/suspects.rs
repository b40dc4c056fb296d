use alloc::collections::{BTreeMap, VecDeque};
use alloc::vec;
use alloc::vec::Vec;
use core::time::Duration;

use portolan_core::Name;
use portolan_core::internal::nack_text::NackText;

use super::ResponseNames;
use crate::{Nonce, Reason};

/// For the parameter `changed`: the resources are re-sent in the version that the client has NACKed.
pub(super) const UNCHANGED: bool = false;

/// Finds the invalid resource of a NACKed response, for types whose clients stop at the first invalid one
/// ([`OnInvalid::Stop`](portolan_core::OnInvalid::Stop)).
///
/// The names of the response are re-sent in halves until the invalid one is alone. It stays apart from then on: its
/// next version is sent in a response of its own too, because that may be invalid again (C-197). Each NACK of several
/// names adds two responses, so an invalid resource among n costs about 2·log2(n) of them.
#[derive(Debug, Default)]
pub(crate) struct Suspects {
    /// Names that no response holds together with others until the client ACKs them.
    suspects: BTreeMap<Name, Suspect>,
    /// Names to re-send, each group in its own response. A name counts only while it is [`Place::Queued`].
    groups: VecDeque<Vec<Name>>,
    /// When the next group is sent although an earlier response is unanswered.
    due: Option<Duration>,
    /// Whether `due` has passed.
    is_overdue: bool,
}

#[derive(Clone, Copy, Debug)]
struct Suspect {
    place: Place,
    /// Whether the client NACKed a response with only this resource. `queue_again` then never groups it with others.
    alone: bool,
    /// Whether it changed since it was sent. Its group is then sent as a change, and the delivery record lists it as unsent.
    changed: bool,
    evidence: Evidence,
}

/// The evidence about a suspect from the client's ACKs and NACKs. This only decides the blame in the delivery record, and changes no response.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Evidence {
    /// The newest response with it was NACKed.
    Nacked,
    /// It was queued again before the client had answered its newest response, which may have a correction.
    Unanswered,
    /// It only waits for the search of others, and was in no NACKed response.
    Bystander,
}

impl Suspect {
    /// A resource that is known to have caused a NACK.
    const INVALID: Self = Self {
        place: Place::Nacked,
        alone: true,
        changed: false,
        evidence: Evidence::Nacked,
    };
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Place {
    /// In a group that will be sent.
    Queued,
    /// In this response, which is unanswered.
    Sent(Nonce),
    /// NACKed alone, and not sent since.
    Nacked,
}

impl Suspects {
    pub(crate) fn is_empty(&self) -> bool {
        self.suspects.is_empty()
    }

    /// Whether the search continues: names must be sent, or are unanswered.
    pub(crate) fn is_searching(&self) -> bool {
        let mut suspects = self.suspects.values();
        suspects.any(|suspect| suspect.place != Place::Nacked)
    }

    /// Whether a group must be sent.
    pub(crate) fn is_queued(&self) -> bool {
        let mut suspects = self.suspects.values();
        !self.groups.is_empty() && suspects.any(|suspect| suspect.place == Place::Queued)
    }

    /// Whether the name is sent apart from others.
    pub(crate) fn has(&self, name: &Name) -> bool {
        self.suspects.contains_key(name)
    }

    /// Whether the client NACKed the newest response with the name. Also true of each queued name, even a bystander.
    pub(crate) fn is_nacked(&self, name: &Name) -> bool {
        let suspect = self.suspects.get(name);
        suspect.is_some_and(|suspect| !matches!(suspect.place, Place::Sent(_)))
    }

    /// The names of which the client NACKed the newest response.
    pub(crate) fn nacked_names(&self) -> impl Iterator<Item = &Name> {
        let names = self.suspects.keys();
        names.filter(|name| self.is_nacked(name))
    }

    /// The client NACKed a response with `all` names. `rest` are those that no later response holds. If the type's own function
    /// has named the invalid ones, there is no search, and the others are re-sent together.
    pub(crate) fn isolate(&mut self, rest: &ResponseNames, all: usize, text: &NackText<'_>) {
        for name in rest.names() {
            if let Some(suspect) = self.suspects.get_mut(name) {
                suspect.evidence = Evidence::Nacked;
            }
        }
        if !text.is_from_reader() {
            return self.nacked(rest, all);
        }
        let mut others = Vec::new();
        for name in rest.names() {
            // A queued name is sent again in any case.
            if self.is_nacked(name) {
                continue;
            }
            if text.lists(name) {
                self.suspects.insert(name.clone(), Suspect::INVALID);
            } else {
                others.push(name.clone());
            }
        }
        others.sort_unstable();
        // A client may name only its first invalid resource. Without halves, each further one would cost all resources again.
        let was_resent = others.iter().any(|name| self.has(name));
        if was_resent {
            self.queue_halves(others);
        } else {
            self.queue(others, UNCHANGED);
        }
    }

    /// Like [`isolate`](Self::isolate), if any of the names can be the cause.
    fn nacked(&mut self, rest: &ResponseNames, all: usize) {
        let mut names = rest.names();
        names.sort_unstable();
        // A queued name is sent again in any case.
        names.retain(|name| !self.is_nacked(name));
        let names: Vec<_> = names.into_iter().cloned().collect();
        match names.len() {
            0 => {}
            1 if all == 1 => {
                self.suspects.insert(names[0].clone(), Suspect::INVALID);
            }
            // A later response replaced some of them, perhaps the invalid one.
            len if len < all => self.queue(names, UNCHANGED),
            _ => self.queue_halves(names),
        }
    }

    fn queue_halves(&mut self, mut names: Vec<Name>) {
        let second = names.split_off(names.len() / 2);
        self.queue(names, UNCHANGED);
        self.queue(second, UNCHANGED);
    }

    /// Sends these names in a response of their own.
    pub(crate) fn queue(&mut self, names: Vec<Name>, changed: bool) {
        if names.is_empty() {
            return;
        }
        for name in &names {
            let suspect = self.suspects.entry(name.clone()).or_insert(Suspect {
                place: Place::Queued,
                alone: false,
                changed,
                evidence: Evidence::Nacked,
            });
            suspect.place = Place::Queued;
            suspect.changed |= changed;
        }
        self.groups.push_back(names);
    }

    /// Sends these names in a separate response, because a NACK during the search would not concern them.
    pub(crate) fn queue_behind_search(&mut self, names: Vec<Name>, changed: bool) {
        let bystanders = Vec::from_iter(names.iter().filter(|name| !self.has(name)).cloned());
        self.queue(names, changed);
        for name in bystanders {
            if let Some(suspect) = self.suspects.get_mut(&name) {
                suspect.evidence = Evidence::Bystander;
            }
        }
    }

    /// The next version of a suspect differs from the one that was sent.
    pub(crate) fn note_change(&mut self, name: &Name) {
        if let Some(suspect) = self.suspects.get_mut(name) {
            suspect.changed = true;
        }
    }

    /// Whether the queued version of a resource is not known to have been in a NACKed response.
    pub(crate) fn is_unsent(&self, name: &Name) -> bool {
        let suspect = self.suspects.get(name);
        suspect.is_some_and(|suspect| suspect.changed || suspect.evidence != Evidence::Nacked)
    }

    /// Whether no version of a queued resource has been in a NACKed response.
    pub(crate) fn is_bystander(&self, name: &Name) -> bool {
        let suspect = self.suspects.get(name);
        suspect.is_some_and(|suspect| suspect.evidence == Evidence::Bystander)
    }

    /// Whether the search has yet to decide on a NACKed resource. Even its last one can be valid, if the invalid one was removed.
    pub(crate) fn has_undecided(&self) -> bool {
        let mut suspects = self.suspects.values();
        suspects.any(|suspect| {
            suspect.place != Place::Nacked && suspect.evidence != Evidence::Bystander
        })
    }

    /// The client ACKed the responses of which `is_acked` holds.
    pub(crate) fn acked(&mut self, is_acked: impl Fn(Nonce) -> bool) {
        self.suspects
            .retain(|_, suspect| !matches!(suspect.place, Place::Sent(sent) if is_acked(sent)));
    }

    /// Removes names, because the client ACKed or unsubscribed them, or because they do not exist.
    pub(crate) fn forget(&mut self, names: &[Name]) {
        if self.is_empty() {
            return;
        }
        for name in names {
            self.suspects.remove(name);
        }
    }

    /// Keeps the names of which `is_kept` holds. Its second argument is whether the name is queued.
    pub(crate) fn retain(&mut self, is_kept: impl Fn(&Name, bool) -> bool) {
        self.suspects
            .retain(|name, suspect| is_kept(name, suspect.place == Place::Queued));
        if self.suspects.is_empty() {
            *self = Self::default();
        }
    }

    /// Sends these suspects, which a response would have held, apart from it.
    pub(crate) fn queue_again(&mut self, names: Vec<Name>, changed: bool) {
        let mut together = Vec::new();
        for name in names {
            if let Some(suspect) = self.suspects.get_mut(&name)
                && matches!(suspect.place, Place::Sent(_))
                && suspect.evidence == Evidence::Nacked
            {
                suspect.evidence = Evidence::Unanswered;
            }
            match self.suspects.get_mut(&name) {
                Some(suspect) if suspect.place == Place::Queued => suspect.changed |= changed,
                Some(suspect) if suspect.alone => self.queue(vec![name], changed),
                _ => together.push(name),
            }
        }
        self.queue(together, changed);
    }

    /// The next group, and why it is sent.
    pub(crate) fn next(&mut self) -> Option<(Vec<Name>, Reason)> {
        loop {
            let mut group = self.groups.pop_front()?;
            let is_queued = |suspect: &Suspect| suspect.place == Place::Queued;
            group.retain(|name| self.suspects.get(name).is_some_and(is_queued));
            if !group.is_empty() {
                let mut suspects = group.iter().filter_map(|name| self.suspects.get(name));
                let reason = if suspects.any(|suspect| suspect.changed) {
                    Reason::Changed
                } else {
                    Reason::Reply
                };
                return Some((group, reason));
            }
        }
    }

    /// Queues a group again, before all others.
    pub(crate) fn put_back(&mut self, names: Vec<Name>) {
        self.groups.push_front(names);
    }

    /// The names of a group were sent in this response.
    pub(crate) fn sent(&mut self, names: &[Name], nonce: Nonce) {
        for name in names {
            if let Some(suspect) = self.suspects.get_mut(name) {
                suspect.place = Place::Sent(nonce);
                suspect.changed = false;
            }
        }
        self.due = None;
        self.is_overdue = false;
    }

    /// The next group waits for an unanswered response, for at most `wait`. Returns whether that time is over.
    pub(crate) fn wait(&mut self, now: Duration, wait: Duration) -> bool {
        if !self.is_overdue {
            self.due.get_or_insert_with(|| now.saturating_add(wait));
        }
        self.is_overdue
    }

    pub(crate) fn deadline(&self) -> Option<Duration> {
        self.due
    }

    /// Ends the wait if its deadline has passed, and returns whether it has.
    pub(crate) fn expire(&mut self, now: Duration) -> bool {
        let expires = self.due.take_if(|due| *due <= now).is_some();
        self.is_overdue |= expires;
        expires
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn names(names: &str) -> Vec<Name> {
        names.split(' ').map(Name::from).collect()
    }

    /// The client NACKed three names, and a later response replaced one of them.
    fn two_of_three() -> Suspects {
        let mut suspects = Suspects::default();
        suspects.nacked(&ResponseNames::Names(names("a b")), 3);
        suspects
    }

    #[test]
    fn suspects_remain_together_until_the_client_nacks_exactly_them() {
        let mut suspects = two_of_three();
        assert_eq!(suspects.next(), Some((names("a b"), Reason::Reply)));
        suspects.sent(&names("a b"), Nonce::new(2));
        assert!(suspects.is_searching());
        suspects.queue_again(names("a b"), true);
        assert_eq!(suspects.next(), Some((names("a b"), Reason::Changed)));
    }

    #[test]
    fn a_queued_suspect_that_changes_is_sent_once_as_a_change() {
        let mut suspects = two_of_three();
        suspects.queue_again(names("a"), true);
        assert_eq!(suspects.next(), Some((names("a b"), Reason::Changed)));
        assert_eq!(suspects.next(), None);
    }

    #[test]
    fn a_group_of_forgotten_suspects_is_not_queued() {
        let mut suspects = two_of_three();
        suspects.retain(|name, _| name.as_str() == "a");
        suspects.forget(&names("a"));
        assert!(!suspects.is_queued());
    }
}
