//! The parts of the session's [record](DeliveryRecord) that the status and the callbacks need.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::SystemTime;

use portolan_core::internal::{Blame, DeliveryRecord, MissingResource, MissingSecret, WaitingHost};
use portolan_core::well_known::SECRET;
use portolan_core::{RejectedResource, Settlement, Snapshot, TurnEnd, TypeUrl};

use super::secret_files::names_files;

/// The most waiting hosts that a status names.
const MAX_NAMED_HOSTS: usize = 16;

/// The newest record of a stream, without the parts that change with each response.
#[derive(Clone, Debug, Default)]
pub(crate) struct RecordSummary {
    /// The newest publication of which the client has answered all changes, while a delayed removal kept the stream from settling. It is
    /// never reset, so readers must compare its generation.
    pub(crate) before_removals: Option<Settlement>,
    /// The type of the next request that the session expects.
    pub(super) expected_request: Option<TypeUrl>,
    pub(super) missing_resource: Option<Arc<MissingResource>>,
    /// The first waiting hosts, and the number of all.
    waiting_hosts: Option<Arc<(Vec<WaitingHost>, usize)>>,
    /// Behind a pointer, because most streams have no faults.
    faults: Option<Arc<Faults>>,
}

#[derive(Debug)]
struct Faults {
    /// The published resources that have caused a NACK, or may have.
    rejected: Vec<RejectedResource>,
    /// Whether `rejected` has a secret that names files on the proxy.
    rejects_secret_files: bool,
    missing_secrets: Vec<MissingSecret>,
    /// Since when any secret is missing.
    missing_since: SystemTime,
}

impl RecordSummary {
    /// Takes the record at the end of a turn. Returns whether anything has changed, because the status gets a new copy only then.
    pub(crate) fn update(&mut self, turn: &TurnEnd<'_>) -> bool {
        let Some(record) = turn.record else {
            return false;
        };
        let mut has_changed = self.update_faults(record, turn.loaded);
        if self.expected_request != record.expected_request {
            self.expected_request.clone_from(&record.expected_request);
            has_changed = true;
        }
        if self.missing_resource.as_deref() != record.missing_resource.as_ref() {
            self.missing_resource = record.missing_resource.clone().map(Arc::new);
            has_changed = true;
        }
        has_changed |= self.update_waiting_hosts(&record.waiting_hosts);
        if let Some(answer) = turn.answer_before_removals() {
            has_changed |= self.before_removals != Some(answer);
            self.before_removals = Some(answer);
        }
        has_changed
    }

    fn update_waiting_hosts(&mut self, all: &[WaitingHost]) -> bool {
        let named = &all[..all.len().min(MAX_NAMED_HOSTS)];
        if self.waiting_hosts() == (named, all.len()) {
            return false;
        }
        self.waiting_hosts = None;
        if !all.is_empty() {
            self.waiting_hosts = Some(Arc::new((named.to_vec(), all.len())));
        }
        true
    }

    pub(super) fn waiting_hosts(&self) -> (&[WaitingHost], usize) {
        match self.waiting_hosts.as_deref() {
            Some((named, len)) => (named, *len),
            None => (&[], 0),
        }
    }

    fn update_faults(&mut self, record: &DeliveryRecord, published: &Snapshot) -> bool {
        if self.faults.is_none() && record.rejected.is_empty() && record.missing_secrets.is_empty()
        {
            return false;
        }
        let rejected = self.lasting_nacks(record);
        let rejects_secret_files = rejected
            .iter()
            .filter(|resource| resource.type_url == SECRET)
            .filter_map(|secret| published.lookup(&SECRET, &secret.name).present())
            .any(|secret| names_files(&secret.body()));

        let (missing_secrets, missing_since) = match self.missing_secrets() {
            Some((secrets, since)) => (secrets, since),
            None => (&[][..], SystemTime::now()),
        };
        let is_unchanged = rejected == self.rejected()
            && rejects_secret_files == self.rejects_secret_files()
            && missing_secrets == record.missing_secrets;
        if is_unchanged {
            return false;
        }
        if rejected.is_empty() && record.missing_secrets.is_empty() {
            self.faults = None;
        } else {
            self.faults = Some(Arc::new(Faults {
                rejected,
                rejects_secret_files,
                missing_secrets: record.missing_secrets.clone(),
                missing_since,
            }));
        }
        true
    }

    /// Continues [`Faults::rejected`]. Unlike in the record, a resource stays until the client has answered its next version.
    fn lasting_nacks(&self, record: &DeliveryRecord) -> Vec<RejectedResource> {
        // A NACKed resource is re-sent with each change of its neighbours. Only the client's answer shows whether it is still rejected.
        let mut by_key = BTreeMap::new();
        for resource in self.rejected() {
            if record.unanswered.contains(&resource.type_url) {
                by_key.insert((&resource.type_url, &resource.name), resource);
            }
        }
        for resource in &record.rejected {
            let key = (&resource.type_url, &resource.name);
            if resource.is_published && resource.blame != Blame::Applied {
                by_key.insert(key, resource);
            } else {
                by_key.remove(&key);
            }
        }
        let mut rejected = Vec::from_iter(by_key.into_values().cloned());
        for resource in &mut rejected {
            // This mark changes with each edit of a rejected resource, which must not repeat `Callbacks::rejected`.
            resource.is_unsent = false;
        }
        rejected
    }

    pub(crate) fn rejected(&self) -> &[RejectedResource] {
        self.faults.as_ref().map_or(&[], |faults| &faults.rejected)
    }

    pub(super) fn rejects_secret_files(&self) -> bool {
        let faults = self.faults.as_ref();
        faults.is_some_and(|faults| faults.rejects_secret_files)
    }

    pub(super) fn missing_secrets(&self) -> Option<(&[MissingSecret], SystemTime)> {
        let faults = self.faults.as_ref()?;
        if faults.missing_secrets.is_empty() {
            return None;
        }
        Some((&faults.missing_secrets, faults.missing_since))
    }

    /// Whether the client rejects resources of this type, and only draining listeners use them.
    pub(super) fn rejects_only_draining(&self, type_url: &TypeUrl) -> bool {
        let rejected = self.rejected().iter();
        let mut of_type = rejected
            .filter(|resource| resource.type_url == *type_url)
            .peekable();
        of_type.peek().is_some() && of_type.all(|resource| resource.is_draining)
    }
}
