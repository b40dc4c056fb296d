//! Records what a new group would miss if it started from the [last accepted model](crate::last_accepted).
//!
//! A model that the existing groups deny can still be valid for a group without a node, and its secrets pass the denial:
//!
//! | model | tenant `a`, which has a pod | tenant `b`, which has none |
//! |---|---|---|
//! | 1 | accepts it | |
//! | 2 | is denied | closes a path |
//! | 3 | is denied for another reason | is denied for that reason too |
//!
//! A new pod of `b` must not start from model 1, in which the path is open. The loop keeps model 2 as an *earlier* model.
//!
//! A new group must not start with something that it would have replaced had it been running. `stages/new_group.rs` translates each
//! earlier model for it, but publishes none. If one would have changed its configuration or a kept secret, the group gets no snapshot.
//! A surplus earlier model can thus only make a group wait, but a missing one can give it an outdated configuration.

use std::collections::HashMap;
use std::hash::{DefaultHasher, Hash, Hasher};

use portolan_core::{GroupKey, Name, Resource, Version};

use crate::report::error_text::with_causes;
use crate::{DeletionId, GateError, Revision, consistency};

/// Each earlier model takes memory, and one more translation for each new group.
const MAX_EARLIER: usize = 2;

/// The models since the kept one.
#[derive(Debug)]
pub(crate) struct DeniedModels<G> {
    /// The last result of each group that has not accepted its model. `None` is an error of the translator.
    results: HashMap<G, (Option<Denial>, Revision)>,
    /// The newest revision in `results`. It becomes an earlier model if the next denial is another one.
    newest: Revision,
    /// The revision with which the denial last changed. A group whose last result is older only catches up, and adds no earlier model.
    changed_at: Revision,
    /// The last model before each such change. A new group needs the denial of an existing one, and the loop assumes that its cause
    /// reached both in the same model. The model before that is the last that the new group could accept, and has the earlier edits.
    earlier: Vec<Revision>,
    /// The newest model for which `earlier` had no room.
    lost: Revision,
    /// The last version of each secret that has passed a denial.
    secrets: HashMap<Name, (Version, Revision)>,
}

impl<G: GroupKey> DeniedModels<G> {
    pub(crate) fn new() -> Self {
        Self {
            results: HashMap::new(),
            newest: Revision::NONE,
            changed_at: Revision::NONE,
            earlier: Vec::new(),
            lost: Revision::NONE,
            secrets: HashMap::new(),
        }
    }

    /// The earlier models, or `None` if there were too many. A new group that would start from the kept model then gets no snapshot.
    pub(crate) fn earlier(&self) -> Option<&[Revision]> {
        (self.lost == Revision::NONE).then_some(&self.earlier)
    }

    /// Whether the loop must keep this model.
    pub(crate) fn needs(&self, revision: Revision) -> bool {
        let earlier = self.earlier();
        earlier.is_some_and(|earlier| revision == self.newest || earlier.contains(&revision))
    }

    /// Whether a group has received another version of this secret despite a denial. A new group then must not start with this one.
    pub(crate) fn has_replaced(&self, secret: &Resource) -> bool {
        let passed = self.secrets.get(secret.name());
        passed.is_some_and(|(version, _)| version != secret.version())
    }

    /// Records that a group has denied a model, or without a `denial` that its translator has failed.
    pub(crate) fn note(&mut self, group: &G, revision: Revision, denial: Option<Denial>) {
        let before = self.results.insert(group.clone(), (denial, revision));
        let newest_before = self.newest;
        self.newest = newest_before.max(revision);
        // The translator fails for each deleted workload, so an error only counts if the group returns from it.
        let Some((former, former_revision)) = before.filter(|_| denial.is_some()) else {
            return;
        };
        let is_known_change = former_revision < self.changed_at;
        if former == denial || former_revision >= revision || is_known_change {
            return;
        }
        self.changed_at = revision;
        // This group can have skipped models, so the newest denied one is closer to the change, unless another group has already
        // reported `revision` or a later one. If the loop has dropped the model of `former_revision`, new groups get no snapshot.
        let last_before = if newest_before < revision {
            newest_before
        } else {
            former_revision
        };
        if self.earlier.len() < MAX_EARLIER {
            self.earlier.push(last_before);
        } else {
            self.lost = last_before;
        }
    }

    pub(crate) fn note_secrets(&mut self, passed: Vec<(Name, Version)>, revision: Revision) {
        for (name, version) in passed {
            self.secrets.insert(name, (version, revision));
        }
    }

    pub(crate) fn forget_group(&mut self, group: &G) {
        self.results.remove(group);
    }

    /// Forgets the models up to a newly kept one.
    pub(crate) fn forget_through(&mut self, kept: Revision) {
        self.results.retain(|_, (_, revision)| *revision > kept);
        self.secrets.retain(|_, (_, revision)| *revision > kept);
        self.earlier.retain(|revision| *revision > kept);
        for revision in [&mut self.newest, &mut self.lost] {
            if *revision <= kept {
                *revision = Revision::NONE;
            }
        }
    }
}

/// The reason for a denial, in a form that can be compared between groups.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Denial {
    Deletion(DeletionId),
    /// The hash of the error message.
    Error(u64),
}

impl Denial {
    pub(crate) fn new(deletion: Option<DeletionId>, error: &GateError) -> Self {
        if let Some(id) = deletion {
            return Self::Deletion(id);
        }
        let mut hasher = DefaultHasher::new();
        let text = consistency::comparable_text(error).unwrap_or_else(|| with_causes(error));
        text.hash(&mut hasher);
        Self::Error(hasher.finish())
    }
}
