use alloc::collections::{BTreeMap, VecDeque};
use alloc::vec::Vec;

use portolan_core::{Name, Resource, Selection, Version};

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
    /// The limit of both lists.
    max: usize,
}

/// The version of each resource in a NACKed response, and whether the client has received only this version since.
pub(crate) type Doubt = BTreeMap<Name, (Version, bool)>;

impl Doubts {
    pub(crate) fn new(max: usize) -> Self {
        Self {
            sent: VecDeque::new(),
            nacked: VecDeque::new(),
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
        for (_, later) in self.sent.range(at..) {
            note_sent(&mut doubt, later);
        }
        // The client NACKs again, so the resource that it skips is among these.
        self.nacked
            .retain(|older| !doubt.keys().any(|name| older.contains_key(name)));
        self.restore([doubt]);
    }

    /// A SotW client answers only the newest of several responses.
    pub(crate) fn forget_before(&mut self, nonce: Nonce) {
        self.sent.retain(|(sent, _)| *sent > nonce);
    }

    /// Ends each doubt with a resource that has changed or left. That may have been the invalid one, and nothing else could
    /// ever clear the others.
    pub(crate) fn retain(&mut self, is_current: impl Fn(&Name, &Version) -> bool) {
        self.nacked.retain(|doubt| {
            doubt
                .iter()
                .all(|(name, (version, _))| is_current(name, version))
        });
    }

    pub(crate) fn names(&self) -> impl Iterator<Item = &Name> {
        let members = self.nacked.iter().flatten();
        members.filter_map(|(name, (_, is_skipped))| is_skipped.then_some(name))
    }

    pub(crate) fn contains(&self, name: &Name) -> bool {
        let mut members = self.nacked.iter().filter_map(|doubt| doubt.get(name));
        members.any(|(_, is_skipped)| *is_skipped)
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
