use alloc::boxed::Box;
use alloc::collections::{BTreeSet, VecDeque};
use alloc::vec::Vec;

use portolan_core::{Name, Version};

use super::confirmations::Confirmations;
use super::corrections::Corrections;
use super::false_acks::FalseAcks;
use super::last_acked::LastAcked;
use super::nack_causes::NackCauses;
use super::nack_retry::NackRetry;
use super::suspects::Suspects;
use crate::client::ResponseNames;

/// The resources of one type that the client NACKed, and what the server does about them.
#[derive(Debug)]
pub(crate) struct NackedResources {
    pub(crate) batches: NackedBatches,
    /// Replaces the batches for types whose clients stop at an invalid resource.
    pub(crate) suspects: Suspects,
    /// For types whose SotW responses hold every subscribed resource.
    pub(crate) last_acked: LastAcked,
    /// Only for a client and a type with false ACKs. They count in the status.
    pub(crate) false_acks: Option<Box<FalseAcks>>,
    /// Only after a delta Envoy has NACKed clusters or listeners.
    pub(crate) confirmations: Option<Box<Confirmations>>,
    pub(crate) retry: NackRetry,
    /// Only after a resource of another type has arrived, until the client has answered the earlier responses.
    pub(crate) corrections: Option<Box<Corrections>>,
    pub(crate) causes: NackCauses,
    /// The resources whose previous versions the client may still use, for safe transitions. Unlike the batches, this
    /// includes late NACKs and removed resources. A surplus name delays removals without a time limit, whereas a missing one lets the
    /// planner remove a cluster that the client still uses.
    pub(crate) unreplaced: NackedBatches,
    /// SotW: the version of a NACKed response whose valid resources the client applied. Until its next ACK, the client reports
    /// an older one. The transition of its next stream starts from this version. An empty version stands for an unknown one.
    pub(crate) applied: Option<Version>,
    /// Whether an event has reported a NACK, and none has reported its end. Only `Turn::report_cleared_nacks` clears it.
    pub(crate) is_reported: bool,
}

impl NackedResources {
    pub(crate) fn new(max_batches: usize) -> Self {
        Self {
            batches: NackedBatches::new(max_batches),
            suspects: Suspects::default(),
            last_acked: LastAcked::default(),
            false_acks: None,
            confirmations: None,
            retry: NackRetry::default(),
            corrections: None,
            causes: NackCauses::default(),
            unreplaced: NackedBatches::new(max_batches),
            applied: None,
            is_reported: false,
        }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.batches.is_empty() && self.suspects.is_empty()
    }

    /// Whether the client NACKed the newest response with the name.
    pub(crate) fn contains(&self, name: &Name) -> bool {
        self.batches.contains(name) || self.suspects.is_nacked(name)
    }

    /// Whether the name was in a NACKed response and, as far as the server knows, was not ACKed since.
    pub(crate) fn is_suspect(&self, name: &Name) -> bool {
        self.batches.contains(name) || self.suspects.has(name)
    }

    /// The names that count as NACKed although the client may have ACKed them since.
    pub(crate) fn despite_acks(&self) -> impl Iterator<Item = &Name> {
        self.false_acks
            .iter()
            .flat_map(|false_acks| false_acks.names())
    }

    /// Whether the name is a [suspect](Self::is_suspect), or counts as NACKed [despite an ACK](Self::despite_acks).
    pub(crate) fn may_be_invalid(&self, name: &Name) -> bool {
        if self.is_suspect(name) {
            return true;
        }
        self.false_acks
            .as_ref()
            .is_some_and(|false_acks| false_acks.contains(name))
    }

    pub(crate) fn names(&self) -> BTreeSet<Name> {
        let mut names = self.batches.names();
        names.extend(self.suspects.nacked_names().cloned());
        names
    }
}

/// Responses that the client NACKed, without the names that it was sent again since.
///
/// A NACK concerns the whole response, though the client may have applied the valid resources in it. While the resources of
/// such a batch stay the same, they are not re-sent (C-103, C-196). When one of them changes, the whole batch is, so that the
/// client gets the valid ones (C-197, C-198). No other response holds them, because the client would NACK that too.
///
/// The oldest batch is forgotten above the limit, so that a client cannot make the server remember any number of names.
#[derive(Debug)]
pub(crate) struct NackedBatches {
    batches: VecDeque<Batch>,
    max: usize,
}

#[derive(Debug)]
struct Batch {
    names: ResponseNames,
    /// The names that were sent again since.
    resent: BTreeSet<Name>,
    /// Whether the response held further names, which a later response replaced before the NACK arrived.
    is_rest: bool,
}

impl Batch {
    fn contains(&self, name: &Name) -> bool {
        !self.resent.contains(name) && self.names.contains(name)
    }

    fn members(&self) -> impl Iterator<Item = &Name> {
        let names = self.names.names().into_iter();
        names.filter(|name| !self.resent.contains(*name))
    }
}

impl NackedBatches {
    pub(crate) fn new(max: usize) -> Self {
        Self {
            batches: VecDeque::new(),
            max,
        }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.batches.is_empty()
    }

    /// Adds the names of a NACKed response.
    pub(crate) fn add(&mut self, names: ResponseNames) {
        self.add_batch(names, false);
    }

    /// Adds the names of a NACKed response that no later response replaced.
    /// `left_behind` returns such a batch even if all its members exist, so the planner can re-send them.
    pub(crate) fn add_rest(&mut self, names: ResponseNames) {
        self.add_batch(names, true);
    }

    /// Makes one batch of the names of a NACKed response and all earlier ones.
    pub(crate) fn join(&mut self, names: &ResponseNames) {
        let mut all = self.names();
        all.extend(names.names().into_iter().cloned());
        self.batches.clear();
        self.add(ResponseNames::Names(all.into_iter().collect()));
    }

    fn add_batch(&mut self, names: ResponseNames, is_rest: bool) {
        // A name of another batch was sent later there, or sending it here would have removed it.
        let names = names.filtered(|name| !self.contains(name));
        if names.len() > 0 {
            self.batches.push_back(Batch {
                names,
                resent: BTreeSet::new(),
                is_rest,
            });
            let excess = self.batches.len().saturating_sub(self.max);
            self.batches.drain(..excess);
        }
    }

    pub(crate) fn contains(&self, name: &Name) -> bool {
        self.batches.iter().any(|batch| batch.contains(name))
    }

    /// The names of each response, including those that were sent again.
    pub(crate) fn responses(&self) -> impl Iterator<Item = &ResponseNames> {
        self.batches.iter().map(|batch| &batch.names)
    }

    pub(crate) fn names(&self) -> BTreeSet<Name> {
        let members = self.batches.iter().flat_map(Batch::members);
        members.cloned().collect()
    }

    /// All members of the batches that one of `changed` belongs to.
    pub(crate) fn batches_of<'a>(&self, changed: impl Iterator<Item = &'a Name>) -> BTreeSet<Name> {
        if self.batches.is_empty() {
            return BTreeSet::new();
        }
        let changed: Vec<_> = changed.collect();
        let is_hit = |batch: &&Batch| changed.iter().any(|name| batch.contains(name));
        let hit = self.batches.iter().filter(is_hit);
        hit.flat_map(Batch::members).cloned().collect()
    }

    /// The existing members of each batch that lost another member: that one was removed or replaced, and may have been the
    /// invalid one.
    pub(crate) fn left_behind(&self, exists: impl Fn(&Name) -> bool) -> Vec<Name> {
        let mut left = Vec::new();
        for batch in &self.batches {
            let (existing, lost): (Vec<_>, Vec<_>) = batch.members().partition(|name| exists(name));
            if batch.is_rest || !lost.is_empty() {
                left.extend(existing.into_iter().cloned());
            }
        }
        left
    }

    /// These names were sent again: the client's next answer decides about them.
    pub(crate) fn sent_again(&mut self, names: &ResponseNames) {
        if self.batches.is_empty() {
            return;
        }
        for name in names.names() {
            for batch in self.batches.iter_mut().filter(|b| b.names.contains(name)) {
                batch.resent.insert(name.clone());
            }
        }
        self.batches
            .retain(|batch| batch.resent.len() < batch.names.len());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn names(names: &[&str]) -> ResponseNames {
        ResponseNames::Names(names.iter().map(|n| Name::from(*n)).collect())
    }

    fn batches_of(nacked: &NackedBatches, changed: &str) -> Vec<Name> {
        let changed = Name::from(changed);
        nacked
            .batches_of([&changed].into_iter())
            .into_iter()
            .collect()
    }

    #[test]
    fn a_changed_resource_brings_its_batch_and_no_other() {
        let mut nacked = NackedBatches::new(64);
        nacked.add(names(&["a", "b"]));
        nacked.add(names(&["c", "d"]));
        assert_eq!(batches_of(&nacked, "a"), [Name::from("a"), Name::from("b")]);
        assert_eq!(batches_of(&nacked, "x"), []);
    }

    #[test]
    fn a_name_belongs_to_one_batch() {
        let mut nacked = NackedBatches::new(64);
        nacked.add(names(&["b"]));
        nacked.add(names(&["a", "b"]));
        assert_eq!(batches_of(&nacked, "a"), [Name::from("a")]);
        nacked.add(names(&["a"]));
        nacked.sent_again(&names(&["a", "b"]));
        assert!(nacked.is_empty());
    }

    #[test]
    fn the_oldest_batch_is_forgotten_above_the_limit() {
        let mut nacked = NackedBatches::new(1);
        nacked.add(names(&["a", "b"]));
        nacked.add(names(&["c", "d"]));
        assert_eq!(batches_of(&nacked, "a"), []);
        assert_eq!(batches_of(&nacked, "c").len(), 2);
    }

    #[test]
    fn sending_a_name_again_takes_it_out_of_its_batch() {
        let mut nacked = NackedBatches::new(64);
        nacked.add(names(&["a", "b"]));
        nacked.sent_again(&names(&["a"]));
        assert_eq!(batches_of(&nacked, "a"), []);
        assert_eq!(batches_of(&nacked, "b"), [Name::from("b")]);
        nacked.sent_again(&names(&["b", "c"]));
        assert!(nacked.is_empty());
    }

    #[test]
    fn the_rest_of_a_batch_is_left_behind_when_a_member_is_removed() {
        let mut nacked = NackedBatches::new(64);
        nacked.add(names(&["a", "b"]));
        nacked.add(names(&["c", "d"]));
        let left = |nacked: &NackedBatches| nacked.left_behind(|name| name.as_str() != "b");
        assert_eq!(left(&nacked), [Name::from("a")]);
        nacked.sent_again(&names(&["a"]));
        assert_eq!(left(&nacked), []);
        nacked.add_rest(names(&["e"]));
        assert_eq!(nacked.left_behind(|_| true), [Name::from("e")]);
    }

    #[test]
    fn an_empty_response_is_no_batch() {
        let mut nacked = NackedBatches::new(64);
        nacked.add(names(&[]));
        nacked.add(names(&["a"]));
        nacked.add(names(&["a"]));
        assert_eq!(nacked.responses().count(), 1);
    }
}
