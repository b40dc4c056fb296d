use std::collections::{BTreeMap, BTreeSet};

use portolan_core::well_known::SECRET;
use portolan_core::{Name, References, Resource, Snapshot, TurnEnd, TypeUrl};

use crate::config::STEERED;

/// A client has answered all responses. The lists contain steered types.
#[derive(Clone, Debug)]
pub(super) struct Answer {
    pub(super) permitted: Snapshot,
    pub(super) nacked: Vec<TypeUrl>,
    /// The NACKed resources. For clusters and listeners, these are all of a NACKed response.
    pub(super) rejected: BTreeMap<TypeUrl, BTreeSet<Name>>,
    /// The types with updates that a transition delays.
    pub(super) delayed: Vec<TypeUrl>,
    /// A NACKed secret that the target of a rollout uses instead of another one.
    pub(super) replacing_secret: Option<Name>,
}

impl Answer {
    /// The first type that the client NACKed in the version that it should get.
    pub(super) fn first_nacked(&self) -> Option<&TypeUrl> {
        self.nacked.iter().find(|url| !self.delayed.contains(url))
    }

    /// Whether the client NACKed a resource. If the session names none of a NACKed type, each one counts.
    pub(super) fn rejects(&self, url: &TypeUrl, name: &str) -> bool {
        self.nacked.contains(url) && self.rejected.get(url).is_none_or(|it| it.contains(name))
    }
}

/// A NACKed secret to which a resource has moved since `base`. Envoy ACKs this resource, and then serves no certificate with it.
///
/// A resource that only gains a secret loses nothing that worked. A rollback for it would let one new tenant stop all others.
pub(super) fn replacing_secret(
    turn: &TurnEnd<'_>,
    base: &Snapshot,
    references: &dyn References,
) -> Option<Name> {
    let secrets = |resource: &Resource| {
        BTreeSet::from_iter(resource.facts(references).references_to(&SECRET).cloned())
    };
    let has_moved = |new: &Resource, name: &Name| {
        let old = base.lookup(new.type_url(), new.name()).present();
        let (old, new) = (old.map(secrets).unwrap_or_default(), secrets(new));
        new.contains(name) && !old.contains(name) && !old.is_subset(&new)
    };
    let nacked = turn.rejected.iter().filter(|(url, ..)| *url == SECRET);
    let mut names = nacked.map(|(_, name, _)| name);
    let found = names.find(|name| {
        let mut sets = STEERED.iter().filter_map(|url| turn.loaded.set(url));
        sets.any(|set| set.iter().any(|new| has_moved(new, name)))
    });
    found.cloned()
}
