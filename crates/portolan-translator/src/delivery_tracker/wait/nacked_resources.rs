//! The resources of one type that a record lists as rejected.
//!
//! A record lists a name until its next version is sent. While a fix is paced, the record therefore shows the fixed resource as
//! rejected. An entry counts only after a record in which the whole type was answered, and only while its content stays the same.

use std::collections::BTreeMap;

use portolan_core::internal::Blame;
use portolan_core::{Name, RejectedResource, Resource, TurnEnd, TypeUrl};

use super::outcome::Rejection;
use super::target::Target;

/// The maximum number of different messages that an outcome has for one type.
const MAX_MESSAGES: usize = 8;

#[derive(Debug, Default)]
pub(super) struct NackedResources(BTreeMap<Name, Nacked>);

#[derive(Debug)]
struct Nacked {
    listed: RejectedResource,
    permitted: Resource,
    /// Whether the client is known to have NACKed the `permitted` version.
    is_confirmed: bool,
    /// Whether the publication has removed the resource, and a transition keeps it.
    is_removed: bool,
}

impl NackedResources {
    /// Applies a turn. Returns whether a rejected resource was changed, re-sent or dropped.
    pub(super) fn update(&mut self, url: &TypeUrl, turn: &TurnEnd<'_>) -> bool {
        let (Some(record), Some(set)) = (turn.record, turn.permitted.set(url)) else {
            return false;
        };
        let is_answered = !record.unanswered.contains(url);
        let mut earlier = std::mem::take(&mut self.0);
        for listed in record
            .rejected
            .iter()
            .filter(|listed| listed.type_url == *url)
        {
            let name = &listed.name;
            let Some(permitted) = set.entry(name) else {
                continue;
            };
            let mut is_confirmed = is_answered;
            if let Some(before) = earlier.get(name)
                && before.permitted.same_content(permitted)
            {
                is_confirmed |= before.is_confirmed;
                earlier.remove(name);
            }
            let nacked = Nacked {
                listed: listed.clone(),
                permitted: permitted.clone(),
                is_confirmed,
                is_removed: turn.combined.lookup(url, name).present().is_none(),
            };
            self.0.insert(name.clone(), nacked);
        }
        !earlier.is_empty()
    }

    /// Whether the publication has any version of a rejected resource.
    pub(super) fn any_exists(&self) -> bool {
        self.0.values().any(|nacked| !nacked.is_removed)
    }

    /// Whether the NACKs apply to the publication. If one cause has a fix on its way, the others may only have shared its response.
    pub(super) fn is_conclusive(&self) -> bool {
        self.causes().all(|nacked| {
            nacked.is_confirmed && nacked.listed.is_published && !nacked.listed.is_draining
        })
    }

    /// Whether the target is known to have the NACKed version of each cause.
    pub(super) fn are_in(&self, url: &TypeUrl, target: &Target) -> bool {
        let Some(snapshot) = &target.snapshot else {
            return false;
        };
        self.causes().all(|nacked| {
            let expected = snapshot.lookup(url, &nacked.listed.name).present();
            expected.is_some_and(|expected| expected.same_content(&nacked.permitted))
        })
    }

    /// The known messages, each once.
    pub(super) fn rejections(&self, url: &TypeUrl) -> Vec<Rejection> {
        let mut rejections: Vec<Rejection> = Vec::new();
        for message in self
            .causes()
            .filter_map(|nacked| nacked.listed.message.as_deref())
        {
            let is_new = rejections.iter().all(|known| known.message() != message);
            if is_new && rejections.len() < MAX_MESSAGES {
                rejections.push(Rejection::new(url.clone(), message));
            }
        }
        rejections
    }

    fn causes(&self) -> impl Iterator<Item = &Nacked> {
        self.0
            .values()
            .filter(|nacked| nacked.listed.blame != Blame::Applied)
    }
}
