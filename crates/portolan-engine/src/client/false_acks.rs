//! Tracks the resources whose ACK proves nothing, for a client that skips a resource if its bytes equal the last ones it received.
//!
//! Envoy does so with secrets and extension configurations, even if it failed to load these bytes. It then keeps its previous version, or
//! has none. Suppose the secret `b` has a wrong key:
//!
//! | response | answer | counts as NACKed |
//! |---|---|---|
//! | `a`, `b` | NACK | `a`, `b`, because either may be the invalid one |
//! | the same `b` | ACK, a false one | `a`, `b` |
//! | a corrected `b` | ACK | none |

use alloc::collections::{BTreeSet, VecDeque};
use alloc::vec::Vec;

use bytes::Bytes;
use portolan_core::{Name, Resource, ResourceSet, Selection, Version};

use super::nack_marks::{MAX_MARKED, Mark, claimed_nacks, marks_in, resolve};
use super::remembered_nack::{NackedVersion, RememberedNack};
use crate::Nonce;
use crate::subscription::Subscription;

/// The NACKs of one type that later ACKs must not clear. Each lasts until one of its resources changes, or until a further NACK
/// narrows the search.
#[derive(Debug)]
pub(crate) struct FalseAcks {
    /// The resources of the unanswered responses, oldest first.
    sent: VecDeque<(Nonce, Selection)>,
    /// One entry for each NACKed response, oldest first.
    nacks: VecDeque<RememberedNack>,
    /// The members of the NACKs whose [mark](super::nack_marks) the client may lack.
    unmarked: BTreeSet<Name>,
    /// The marks with which a SotW client reconnected, until their resources are published.
    unresolved: Vec<Mark>,
    /// Resources that were NACKed alone, and are no longer published. They count as NACKed again if the same version returns, as in
    /// the quarantine's search, because the client still has these bytes as its last ones.
    withdrawn: VecDeque<(Name, Version)>,
    /// The NACKs that a publication has ended. Each member stays until the client ACKs another version of it. That ACK causes the repair of
    /// the NACKed resources that use the member (`take_corrected`).
    ended: VecDeque<RememberedNack>,
    /// The limit of `sent`, `nacks`, `withdrawn` and `ended`.
    max: usize,
}

impl FalseAcks {
    pub(crate) fn new(max: usize) -> Self {
        Self {
            sent: VecDeque::new(),
            nacks: VecDeque::new(),
            unmarked: BTreeSet::new(),
            unresolved: Vec::new(),
            withdrawn: VecDeque::new(),
            ended: VecDeque::new(),
            max,
        }
    }

    pub(crate) fn sent(&mut self, nonce: Nonce, resources: &Selection) {
        for nack in &mut self.nacks {
            note_sent(nack, resources);
        }
        self.sent.push_back((nonce, resources.clone()));
        self.sent.drain(..self.sent.len().saturating_sub(self.max));
    }

    /// Whether the client has NACKed another version of this resource.
    pub(crate) fn is_correction(&self, resource: &Resource) -> bool {
        let nacks = self.nacks.iter().chain(&self.ended);
        let mut nacked = nacks.filter_map(|nack| nack.get(resource.name()));
        nacked.any(|member| member.version != *resource.version())
    }

    /// Takes the NACKed resources of which a response has a newer version. Call it for an ACK, before [`acked`](Self::acked).
    pub(crate) fn take_corrected(
        &mut self,
        nonce: Nonce,
        published: Option<&ResourceSet>,
    ) -> BTreeSet<Name> {
        let mut corrected = BTreeSet::new();
        let Some((_, resources)) = self.sent.iter().find(|(sent, _)| *sent == nonce) else {
            return corrected;
        };
        // A NACK that arrived after the correction was sent may not have ended yet.
        for (name, member) in self.nacks.iter().chain(&self.ended).flatten() {
            if has_version(published.and_then(|set| set.get(name)), &member.version) {
                // Another version in the response is only the substitute, which each SotW response repeats.
                continue;
            }
            let acked = resources.get(name);
            if acked.is_some_and(|acked| *acked.version() != member.version) {
                corrected.insert(name.clone());
            }
        }
        self.ended.retain_mut(|nack| {
            nack.retain(|name, _| !corrected.contains(name));
            !nack.is_empty()
        });
        corrected
    }

    /// Clears the resources of an ACKed response that the client has validated anew.
    pub(crate) fn acked(&mut self, nonce: Nonce) {
        let Some((_, resources)) = self.sent.iter().find(|(sent, _)| *sent == nonce) else {
            return;
        };
        self.nacks.retain_mut(|nack| {
            nack.retain(|name, member| {
                let is_true_ack =
                    !member.is_skipped && has_version(resources.get(name), &member.version);
                !is_true_ack
            });
            !nack.is_empty()
        });
    }

    /// `may_be_invalid` selects among the resources of the response. After an ACK, it selects none.
    pub(crate) fn answered(&mut self, nonce: Nonce, may_be_invalid: impl Fn(&Resource) -> bool) {
        let Some(at) = self.sent.iter().position(|(sent, _)| *sent == nonce) else {
            return;
        };
        let mut nack = RememberedNack::new();
        for resource in self.sent[at].1.iter() {
            if may_be_invalid(resource) {
                nack.insert(
                    resource.name().clone(),
                    NackedVersion::skipped(resource.version().clone()),
                );
            }
        }
        self.sent.remove(at);
        if nack.is_empty() {
            return;
        }
        // The client has validated a resource anew that it NACKed before. That explains the NACK, and the others stay clear.
        if let Some(older) = self.nacks.iter().find(|older| is_repeated_by(older, &nack)) {
            nack.retain(|name, _| older.contains_key(name));
        }
        // Later responses are already in flight, and may have other versions.
        for (_, later) in self.sent.range(at..) {
            note_sent(&mut nack, later);
        }
        // The client NACKs again, so the resource that it skips is among these.
        self.nacks.retain(|older| !overlap(&nack, older));
        self.unmarked.extend(nack.keys().cloned());
        self.restore([nack]);
    }

    /// A SotW client answers only the newest of several responses.
    pub(crate) fn forget_before(&mut self, nonce: Nonce) {
        self.sent.retain(|(sent, _)| *sent > nonce);
    }

    /// Ends each NACK with a resource that has changed or is unsubscribed. That may have been the invalid one, and nothing else could
    /// ever clear the others.
    pub(crate) fn review(&mut self, set: &ResourceSet, subscription: &Subscription) {
        if !self.unresolved.is_empty() {
            self.resolve_marks(set, subscription);
        }
        for nack in core::mem::take(&mut self.nacks) {
            if is_still_needed(&nack, set, subscription) {
                self.nacks.push_back(nack);
                continue;
            }
            if nack.len() == 1
                && let Some((name, member)) = nack.first_key_value()
                && member.is_skipped
            {
                self.withdrawn
                    .push_back((name.clone(), member.version.clone()));
            }
            self.ended.push_back(nack);
        }
        self.ended
            .drain(..self.ended.len().saturating_sub(self.max));
        self.review_withdrawn(set, subscription);
    }

    fn review_withdrawn(&mut self, set: &ResourceSet, subscription: &Subscription) {
        for (name, version) in core::mem::take(&mut self.withdrawn) {
            // A new subscription validates each resource, and so does the client after another version.
            if !subscription.covers_name(&name) {
                continue;
            }
            match set.get(&name) {
                None => self.withdrawn.push_back((name, version)),
                Some(published) if *published.version() == version => {
                    let nack = RememberedNack::from([(name, NackedVersion::skipped(version))]);
                    self.restore([nack]);
                }
                Some(_) => {}
            }
        }
        self.withdrawn
            .drain(..self.withdrawn.len().saturating_sub(self.max));
    }

    fn resolve_marks(&mut self, set: &ResourceSet, subscription: &Subscription) {
        let marks = core::mem::take(&mut self.unresolved);
        let subscribed = set.iter().filter(|resource| subscription.covers(resource));
        let resolved = resolve(&marks, subscribed.clone());
        let mut reported = Vec::new();
        let mut has_ended = false;
        for (mark, nack) in marks.into_iter().zip(resolved) {
            if let Some(nack) = nack {
                reported.push(nack);
            } else if set.has_pending() {
                // The missing member may be a resource whose lookup has not ended.
                self.unresolved.push(mark);
            } else {
                has_ended = true;
            }
        }
        if has_ended {
            // A mark has only hashes, so any resource can be the corrected one.
            let unknown = NackedVersion::skipped(Version::from(""));
            let members = subscribed.map(|resource| (resource.name().clone(), unknown.clone()));
            self.ended.push_back(members.collect());
        }
        self.add_reported(reported);
    }

    /// The resources that count as NACKed.
    pub(crate) fn names(&self) -> impl Iterator<Item = &Name> {
        self.nacks.iter().flat_map(skipped_names)
    }

    pub(crate) fn contains(&self, name: &Name) -> bool {
        self.nack_of(name).is_some()
    }

    /// The NACK because of which a resource counts as NACKed.
    pub(crate) fn nack_of(&self, name: &Name) -> Option<&RememberedNack> {
        self.nacks()
            .find(|nack| nack.get(name).is_some_and(|member| member.is_skipped))
    }

    pub(crate) fn nacks(&self) -> impl Iterator<Item = &RememberedNack> {
        self.nacks.iter()
    }

    /// The members of the next NACK that needs a mark and can have one.
    pub(crate) fn take_unmarked(&mut self, set: &ResourceSet) -> Option<Vec<Name>> {
        if self.unmarked.is_empty() {
            return None;
        }
        for nack in &self.nacks {
            let lacks_mark = skipped_names(nack).any(|name| self.unmarked.contains(name));
            // The response with the mark must have the NACKed bytes, so that the client skips them and ACKs.
            let is_published = nack
                .iter()
                .all(|(name, member)| has_version(set.get(name), &member.version));
            if lacks_mark && is_published && nack.len() <= MAX_MARKED {
                let names = Vec::from_iter(skipped_names(nack).cloned());
                self.unmarked.retain(|name| !names.contains(name));
                return Some(names);
            }
        }
        // None of the remaining NACKs can have a mark.
        self.unmarked.clear();
        None
    }

    /// Takes the marks with which a SotW client reconnects.
    pub(crate) fn read_version(&mut self, version: &str) {
        self.unresolved = marks_in(version);
    }

    /// Takes the marks with which a delta client reconnects.
    pub(crate) fn read_versions(&mut self, versions: &[(Bytes, Bytes)]) {
        self.add_reported(claimed_nacks(versions));
    }

    fn add_reported(&mut self, mut reported: Vec<RememberedNack>) {
        // The server's own knowledge is newer than a mark.
        reported.retain(|nack| !self.nacks().any(|own| overlap(nack, own)));
        self.restore(reported);
    }

    pub(crate) fn restore(&mut self, nacks: impl IntoIterator<Item = RememberedNack>) {
        self.nacks.extend(nacks);
        self.nacks
            .drain(..self.nacks.len().saturating_sub(self.max));
    }
}

/// After another version, the client validates the NACKed one anew.
fn note_sent(nack: &mut RememberedNack, resources: &Selection) {
    for (name, member) in nack {
        if let Some(sent) = resources.get(name)
            && *sent.version() != member.version
        {
            member.is_skipped = false;
        }
    }
}

/// Whether the client has validated all members of an `older` NACK anew, in the response of a `newer` one.
fn is_repeated_by(older: &RememberedNack, newer: &RememberedNack) -> bool {
    for (name, member) in older {
        let is_repeated = newer
            .get(name)
            .is_some_and(|again| again.version == member.version);
        if member.is_skipped || !is_repeated {
            return false;
        }
    }
    true
}

/// Whether the client still needs each member in its NACKed version.
fn is_still_needed(nack: &RememberedNack, set: &ResourceSet, subscription: &Subscription) -> bool {
    for (name, member) in nack {
        if set.is_pending(name) {
            // The lookup may return the same version.
            continue;
        }
        let subscribed = set.entry(name).filter(|entry| subscription.covers(entry));
        if !has_version(subscribed, &member.version) {
            return false;
        }
    }
    true
}

fn skipped_names(nack: &RememberedNack) -> impl Iterator<Item = &Name> {
    let skipped = nack.iter().filter(|(_, member)| member.is_skipped);
    skipped.map(|(name, _)| name)
}

fn overlap(first: &RememberedNack, second: &RememberedNack) -> bool {
    first.keys().any(|name| second.contains_key(name))
}

fn has_version(resource: Option<&Resource>, version: &Version) -> bool {
    resource.is_some_and(|resource| resource.version() == version)
}
