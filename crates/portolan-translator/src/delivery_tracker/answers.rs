//! The answers of a stream that has not settled, or that rejects a resource.
//!
//! A settlement needs all resources of a publication, and so never comes while neighbours keep changing. The status of a part needs
//! only its own resources.

use std::collections::BTreeMap;
use std::sync::OnceLock;

use portolan_core::{Generation, Name, Snapshot, TurnEnd, TypeUrl};
use portolan_references::pieces::Piece;

use super::Rejection;
use super::nacks::{Nacks, Subject};
use crate::tracked::Key;

/// A piece that the value of a part can be in.
#[derive(Debug)]
pub(crate) struct Place {
    pub(crate) piece: Piece,
    /// The first publication in which the piece has the value.
    pub(crate) since: Generation,
}

/// The publications among which a node began to reject a resource.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Window {
    /// The last publication before them.
    pub(crate) after: Option<Generation>,
    pub(crate) through: Generation,
}

/// The cause of a NACK within a resource.
#[derive(Clone, Debug)]
pub(crate) struct Culprit {
    /// `None` if it can be one of several.
    pub(crate) member: Option<Name>,
    /// The last publication of which the node has the resource.
    pub(crate) after: Option<Generation>,
    /// Whether all publications of the window were known.
    pub(crate) is_final: bool,
}

/// The translator's knowledge of the results that a status counts.
pub(crate) trait Evidence {
    /// Whether parts name their pieces, so that a status must not have the NACK of another part.
    fn has_names(&self) -> bool;
    fn is_withheld_from(&self, node: &str) -> bool;
    /// Whether a snapshot that steering has chosen contains the results.
    fn is_in(&self, served: &Snapshot) -> bool;
    fn culprit(&self, resource: &Key, window: Window) -> Culprit;
}

#[derive(Debug, Default)]
pub(super) struct Answers {
    /// The newest publication that the client has answered, except for `behind`.
    generation: Option<Generation>,
    /// The types and single resources of that publication that the client lacks, each with the last one in which it did not.
    behind: BTreeMap<(TypeUrl, Option<Name>), Option<Generation>>,
    /// The snapshot that the client has ACKed, if steering withholds the model.
    pub(super) steered: Option<Snapshot>,
    rejected: BTreeMap<Key, RejectedResource>,
}

#[derive(Debug)]
struct RejectedResource {
    window: Window,
    /// `None` if its message is unknown.
    rejection: Option<Rejection>,
    /// Otherwise the message can belong to another resource of the response.
    is_own: bool,
    /// Kept, because the log of the changes has a limit.
    culprit: OnceLock<Culprit>,
}

/// The resources that a transition delays. Delayed removals concern no part.
pub(super) fn delayed(turn: &TurnEnd<'_>) -> Vec<Key> {
    let mut delayed = Vec::new();
    for (url, set) in turn.loaded.sets().filter(|_| !turn.is_steady) {
        if let Some(permitted) = turn.permitted.set(url).filter(|it| !it.same_content(set)) {
            let diff = set.diff_from(permitted);
            delayed.extend(
                diff.upserts()
                    .iter()
                    .map(|it| (url.clone(), it.name().clone())),
            );
        }
    }
    delayed
}

impl Answers {
    /// The client has settled on this publication.
    pub(super) fn settled(&mut self, generation: Option<Generation>) {
        (self.generation, self.steered) = (generation, None);
        self.behind.clear();
    }

    /// Returns whether the client may have lost a result that it had.
    pub(super) fn answered(
        &mut self,
        generation: Generation,
        turn: &TurnEnd<'_>,
        delayed: Vec<Key>,
        nacks: &Nacks,
    ) -> bool {
        let unanswered = turn.unanswered.unwrap_or_default();
        // A rollout sends a model before the publication with it exists.
        let through = match turn.lacks_model {
            true => generation.next(),
            false => generation,
        };
        let rejects_more = self.note_rejected(turn, through, nacks);
        if turn.lacks_model {
            if let Some(nacked) = turn.nacked {
                self.steered = nacked.is_empty().then(|| turn.permitted.clone());
            }
            return true;
        }
        let types = unanswered.iter().map(|url| (url.clone(), None));
        let resources = delayed.into_iter().map(|(url, name)| (url, Some(name)));
        // The client has not answered a resource that was delayed until now.
        let known = self
            .behind
            .keys()
            .filter(|(url, _)| unanswered.contains(url));
        let with_last = |(url, name): (TypeUrl, Option<Name>)| {
            let last = self.has_through(&url, name.as_ref());
            ((url, name), last)
        };
        let behind = types.chain(resources).chain(known.cloned());
        self.behind = behind.map(with_last).collect();
        (self.generation, self.steered) = (Some(generation), None);
        rejects_more
    }

    pub(super) fn is_rejecting(&self) -> bool {
        !self.rejected.is_empty()
    }

    fn note_rejected(&mut self, turn: &TurnEnd<'_>, through: Generation, nacks: &Nacks) -> bool {
        let unanswered = turn.unanswered.unwrap_or_default();
        let (mut known, mut rejects_more) = (std::mem::take(&mut self.rejected), false);
        let mut of_types = BTreeMap::<_, (usize, bool)>::new();
        for (url, _, message) in turn.rejected {
            let (count, has_messages) = of_types.entry(url).or_default();
            *count += 1;
            *has_messages |= message.is_some();
        }
        for (url, name, message) in turn.rejected {
            let (key, (count, has_messages)) = (&(url.clone(), name.clone()), of_types[url]);
            let rejection = match message {
                Some(message) => Some(Rejection::new(url.clone(), message)),
                None => nacks.newest(url).filter(|_| !has_messages).cloned(),
            };
            let is_own = message.is_some() || count == 1;
            let after = match known.remove(key) {
                // Another message has another cause. That of a response with several resources could belong to any of them.
                Some(old) if old.rejection != rejection && is_own => old.window.after,
                Some(mut old) => {
                    old.is_own |= message.is_some();
                    self.rejected.insert(key.clone(), old);
                    continue;
                }
                None => self.has_through(&key.0, Some(&key.1)),
            };
            let new = RejectedResource {
                window: Window { after, through },
                rejection,
                is_own,
                culprit: OnceLock::new(),
            };
            self.rejected.insert(key.clone(), new);
            rejects_more = true;
        }
        // A NACK lasts until the client has answered the next version, or while a failed rollout keeps that from it.
        known.retain(|(url, _), _| turn.lacks_model || unanswered.contains(url));
        self.rejected.append(&mut known);
        rejects_more
    }

    /// The last publication in which the client has answered a resource, or a type.
    fn has_through(&self, url: &TypeUrl, name: Option<&Name>) -> Option<Generation> {
        let keys = [None, name.cloned()].map(|name| (url.clone(), name));
        let behind = keys.iter().filter_map(|key| self.behind.get(key).copied());
        behind.min().unwrap_or(self.generation)
    }

    /// Whether the client has answered the resources of a result. `has_acked` is whether it has ACKed any response of a type.
    pub(super) fn cover(
        &self,
        subject: &Subject<'_>,
        has_acked: impl Fn(&TypeUrl) -> bool,
    ) -> bool {
        // A client that has just started requests its routes only after it has answered its clusters.
        let is_starting =
            |url: &TypeUrl| !has_acked(url) && self.behind.keys().any(|(_, name)| name.is_none());
        let has = |url: &TypeUrl, name: &Name, since: Generation| {
            self.has_through(url, Some(name)) >= Some(since) && !is_starting(url)
        };
        let has_consumers = match &subject.places {
            Some(places) => {
                (places.iter()).all(|it| has(&it.piece.type_url, &it.piece.name, it.since))
            }
            None => self.behind.iter().all(|((url, name), last)| {
                name.is_some() && (*last >= Some(subject.since) || !subject.consumers.contains(url))
            }),
        };
        let mut own = subject.resources.iter();
        self.generation >= Some(subject.since)
            && has_consumers
            && own.all(|own| has(own.type_url(), own.name(), subject.since))
    }

    /// Whether a NACK of its type can concern a resource. Also true if the stream has not reported the names.
    pub(super) fn may_reject(&self, url: &TypeUrl, name: &Name) -> bool {
        let key = (url.clone(), name.clone());
        let mut of_type = self.rejected.range((url.clone(), Name::from(""))..);
        self.rejected.contains_key(&key) || of_type.next().is_none_or(|(key, _)| key.0 != *url)
    }

    /// The NACK of a resource, if no other resource can have caused it.
    pub(super) fn own_rejection(&self, resource: &Key) -> Option<&Rejection> {
        let rejected = self.rejected.get(resource).filter(|it| it.is_own)?;
        rejected.rejection.as_ref()
    }

    /// `Some` if a NACK keeps the value in a named piece from the client, with this NACK if the piece has caused it.
    pub(super) fn cause_for(
        &self,
        place: &Place,
        evidence: &dyn Evidence,
    ) -> Option<Option<&Rejection>> {
        let key = place.piece.key();
        let is_named =
            |it: &&RejectedResource| (it.rejection.as_ref()).is_none_or(|it| it.may_name(&key.1));
        let rejected = self.rejected.get(&key).filter(is_named)?;
        let culprit = rejected.culprit.get().cloned();
        let culprit = culprit.unwrap_or_else(|| evidence.culprit(&key, rejected.window));
        if culprit.is_final {
            rejected.culprit.get_or_init(|| culprit.clone());
        }
        let own = rejected
            .rejection
            .as_ref()
            .filter(|it| rejected.is_own || it.lists(&key.1))
            .filter(|_| culprit.member == place.piece.member);
        (Some(place.since) > culprit.after).then_some(own)
    }
}
