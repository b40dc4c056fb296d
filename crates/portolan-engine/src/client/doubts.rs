use alloc::collections::{BTreeMap, BTreeSet, VecDeque};
use alloc::vec::Vec;

use bytes::Bytes;
use portolan_core::{Name, Resource, ResourceSet, Selection, Version};

use super::doubt_marks::{MAX_MARKED, Mark, claimed_doubts, marks_in, resolve};
use crate::Nonce;

/// The resources whose ACK proves nothing, for a client that skips a resource if its bytes equal the last ones it received.
///
/// Envoy does so with secrets and extension configurations, even if it NACKed these bytes. The invalid resource of a NACKed
/// response is therefore ACKed when it is re-sent, while Envoy keeps its previous version or has none. So all resources of the
/// response count as NACKed until one of them changes, or until a further NACK narrows the search.
#[derive(Debug)]
pub(crate) struct Doubts {
    /// The resources of the unanswered responses, oldest first.
    sent: VecDeque<(Nonce, Selection)>,
    /// One entry for each NACKed response, oldest first.
    nacked: VecDeque<Doubt>,
    /// The members of the doubts whose [mark](super::doubt_marks) the client may lack.
    unmarked: BTreeSet<Name>,
    /// The marks with which a SotW client reconnected, until their resources are published.
    unresolved: Vec<Mark>,
    /// The limit of `sent` and `nacked`.
    max: usize,
}

/// The version of each resource in a NACKed response, and whether the client has received only this version since.
pub(crate) type Doubt = BTreeMap<Name, (Version, bool)>;

impl Doubts {
    pub(crate) fn new(max: usize) -> Self {
        Self {
            sent: VecDeque::new(),
            nacked: VecDeque::new(),
            unmarked: BTreeSet::new(),
            unresolved: Vec::new(),
            max,
        }
    }

    pub(crate) fn sent(&mut self, nonce: Nonce, resources: &Selection) {
        self.nacked
            .iter_mut()
            .for_each(|doubt| note_sent(doubt, resources));
        self.sent.push_back((nonce, resources.clone()));
        self.sent.drain(..self.sent.len().saturating_sub(self.max));
    }

    /// The ACK of a resource that the client has validated anew is true.
    pub(crate) fn acked(&mut self, nonce: Nonce) {
        let Some((_, resources)) = self.sent.iter().find(|(sent, _)| *sent == nonce) else {
            return;
        };
        self.nacked.retain_mut(|doubt| {
            doubt.retain(|name, (version, is_skipped)| {
                *is_skipped || resources.get(name).is_none_or(|it| it.version() != version)
            });
            !doubt.is_empty()
        });
    }

    /// `may_be_invalid` selects among the resources of the response. After an ACK, it selects none.
    pub(crate) fn answered(&mut self, nonce: Nonce, may_be_invalid: impl Fn(&Resource) -> bool) {
        let Some(at) = self.sent.iter().position(|(sent, _)| *sent == nonce) else {
            return;
        };
        let resources = self.sent[at].1.iter().filter(|it| may_be_invalid(it));
        let mut doubt: Doubt = resources
            .map(|it| (it.name().clone(), (it.version().clone(), true)))
            .collect();
        self.sent.remove(at);
        if doubt.is_empty() {
            return;
        }
        // The client has validated a resource anew that it NACKed before. That explains the NACK, and the others stay clear.
        let explains = |older: &&Doubt| {
            older.iter().all(|(name, (version, is_skipped))| {
                !is_skipped && doubt.get(name).is_some_and(|(sent, _)| sent == version)
            })
        };
        if let Some(older) = self.nacked.iter().find(explains) {
            doubt.retain(|name, _| older.contains_key(name));
        }
        for (_, later) in self.sent.range(at..) {
            note_sent(&mut doubt, later);
        }
        // The client NACKs again, so the resource that it skips is among these.
        self.nacked
            .retain(|older| !doubt.keys().any(|name| older.contains_key(name)));
        self.unmarked.extend(doubt.keys().cloned());
        self.restore([doubt]);
    }

    /// A SotW client answers only the newest of several responses.
    pub(crate) fn forget_before(&mut self, nonce: Nonce) {
        self.sent.retain(|(sent, _)| *sent > nonce);
    }

    /// Ends each doubt with a resource that has changed or left. That may have been the invalid one, and nothing else could
    /// ever clear the others.
    pub(crate) fn review(&mut self, set: &ResourceSet, is_subscribed: impl Fn(&Resource) -> bool) {
        if !self.unresolved.is_empty() {
            let doubts = resolve(&self.unresolved, set.iter().filter(|it| is_subscribed(it)));
            let mut are_open = doubts.iter().map(|it| it.is_none() && set.has_pending());
            self.unresolved.retain(|_| are_open.next() == Some(true));
            self.add_reported(doubts.into_iter().flatten().collect());
        }
        self.nacked.retain(|doubt| {
            doubt.iter().all(|(name, (version, _))| {
                let current = set.entry(name).filter(|it| is_subscribed(it));
                set.is_pending(name) || current.is_some_and(|it| it.version() == version)
            })
        });
    }

    pub(crate) fn names(&self) -> impl Iterator<Item = &Name> {
        let members = self.nacked.iter().flatten();
        members.filter_map(|(name, (_, is_skipped))| is_skipped.then_some(name))
    }

    pub(crate) fn contains(&self, name: &Name) -> bool {
        self.of(name).is_some()
    }

    pub(crate) fn of(&self, name: &Name) -> Option<&Doubt> {
        self.iter()
            .find(|doubt| doubt.get(name).is_some_and(|(_, is_skipped)| *is_skipped))
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = &Doubt> {
        self.nacked.iter()
    }

    /// The members of the next doubt that needs a mark and can have one.
    pub(crate) fn take_unmarked(&mut self, set: &ResourceSet) -> Option<Vec<Name>> {
        if self.unmarked.is_empty() {
            return None;
        }
        let next = self.nacked.iter().find_map(|doubt| {
            let skipped = doubt.iter().filter(|(_, (_, is_skipped))| *is_skipped);
            let names = Vec::from_iter(skipped.map(|(name, _)| name.clone()));
            let is_current = doubt.iter().all(|(name, (version, _))| {
                set.get(name).is_some_and(|it| it.version() == version)
            });
            let is_due = names.iter().any(|name| self.unmarked.contains(name));
            (is_due && is_current && doubt.len() <= MAX_MARKED).then_some(names)
        });
        self.unmarked
            .retain(|name| next.as_ref().is_some_and(|next| !next.contains(name)));
        next
    }

    /// Takes the marks with which a SotW client reconnects.
    pub(crate) fn read_version(&mut self, version: &str) {
        self.unresolved = marks_in(version);
    }

    /// Takes the marks with which a delta client reconnects.
    pub(crate) fn read_versions(&mut self, versions: &[(Bytes, Bytes)]) {
        self.add_reported(claimed_doubts(versions));
    }

    /// The server's own knowledge is newer than a mark.
    fn add_reported(&mut self, mut doubts: Vec<Doubt>) {
        let is_known = |name: &Name| self.iter().any(|own| own.contains_key(name));
        doubts.retain(|doubt| !doubt.keys().any(is_known));
        self.restore(doubts);
    }

    /// For the client's next stream.
    pub(crate) fn all(&self) -> Vec<Doubt> {
        self.nacked.iter().cloned().collect()
    }

    pub(crate) fn restore(&mut self, doubts: impl IntoIterator<Item = Doubt>) {
        self.nacked.extend(doubts);
        self.nacked
            .drain(..self.nacked.len().saturating_sub(self.max));
    }
}

/// After another version, the client validates the doubted one anew.
fn note_sent(doubt: &mut Doubt, resources: &Selection) {
    for (name, (version, is_skipped)) in doubt {
        *is_skipped &= resources.get(name).is_none_or(|it| it.version() == version);
    }
}
