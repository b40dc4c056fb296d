//! The way from a part to the answers of the nodes.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::Arc;

use portolan_core::internal::lock;
use portolan_core::{GroupKey, Resource, Snapshot, SnapshotWriter, Withheld};
use portolan_references::pieces::Piece;

use super::contents::entry;
use super::part::FunctionId;
use super::piece_log::PieceLog;
use super::run::Types;
use super::standing::{Stage, Standing};
use super::{Groups, Key, Part, PartError, Tables};
use crate::delivery_tracker::{Culprit, Evidence, Subject, Window};
use crate::{DeliveryTracker, Publisher, Rejection};

/// The state of a part in all groups that have it. Its `Display` output is a line for the status of your own object, such as
/// `ACKed by 48 of 50 nodes; NACKed by 2: …`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct PartStatus {
    /// The groups that include the part or read its value. With 0, the part has not run, so it has no error either. A held or stored
    /// piece can still use a resource that the part added earlier.
    pub groups: usize,
    /// The connected nodes of these groups.
    pub nodes: usize,
    /// The nodes that ACKed the present result of the part: its resources, and those of the functions that read its value. The
    /// delays, removals and NACKs of other resources do not count. The parts that it includes have their own status, or
    /// [a common one](Publisher::part_status_with_includes). As in a [wait](crate::NodeOutcome::Acked), a node need not subscribe to them.
    pub acked: usize,
    /// The nodes that NACKed the result. A NACK does not name a virtual host or filter chain, so it counts for each part whose
    /// value has changed in the rejected resource since the node last ACKed it. For a [named](super::Reader::name_virtual_host) piece,
    /// it counts only if no other piece of the resource changed at the same time. Otherwise all changed ones are `withheld`.
    /// So are the parts of several resources that a node NACKs together without their names, if any part of the group names a piece.
    pub nacked: usize,
    /// The nodes that disconnected in the last ten minutes, and lack the result. They are not among `nodes`, but may still serve: wait for
    /// 0 before you use a new root certificate. A node stops counting earlier if the loop has dropped its group, by default
    /// [60 s](crate::PublishLoopBuilder::with_linger) after its last node. A node that has moved to another replica counts too.
    pub disconnected: usize,
    /// One of the NACKs. Outside of named pieces, its message can concern another object, and so another tenant.
    pub rejection: Option<Rejection>,
    /// The part failed, a check denied one of its resources or named pieces, or another part adds a different resource with the same name.
    pub error: Option<PartError>,
    /// The reason why nodes do not get the result of a part without an error: it must wait with another part, a gate denied the
    /// snapshot, or a rollback, rollout or quarantine holds it. Outside of named pieces, the text can contain the error of another object,
    /// and a held piece can count for other changed values in its resource. If any part of the group names a piece, a denial or failure
    /// of the whole model appears without its message, which is in the group's [report](crate::PublishReport).
    pub withheld: Option<Arc<str>>,
}

impl fmt::Display for PartStatus {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some(error) = &self.error {
            return write!(f, "failed: {error}");
        }
        if self.groups == 0 {
            return f.write_str("not used by any group");
        }
        write!(f, "ACKed by {} of {} nodes", self.acked, self.nodes)?;
        if self.disconnected > 0 {
            write!(f, "; {} more disconnected without it", self.disconnected)?;
        }
        if let Some(rejection) = &self.rejection {
            write!(f, "; NACKed by {}: {}", self.nacked, rejection.message())?;
        }
        match &self.withheld {
            Some(reason) => write!(f, "; withheld: {reason}"),
            None => Ok(()),
        }
    }
}

impl<G: GroupKey, D> Publisher<Tables, G, D> {
    /// The state of a part after the last translation of each group. To include all earlier edits, [`flush`](Self::flush) first.
    /// A part runs only for groups that have nodes or are [registered](Self::serve_group).
    ///
    /// The cost depends on the nodes that have the part. To follow many parts, call [`watch_parts`](Self::watch_parts). Nodes are
    /// counted only if the loop has a [tracker](crate::PublishLoopBuilder::with_tracker), as that of a `ControlPlane` does.
    #[must_use]
    pub fn part_status<T>(&self, part: Part<T>, key: &str) -> PartStatus
    where
        T: PartialEq + Send + Sync + 'static,
    {
        self.status_of(part.id(), key, Cover::Part)
    }

    /// Like [`part_status`](Self::part_status), for the part together with all that it includes or reads, directly or not: for example
    /// a host with its routes, backends and certificate. A node counts as ACKed if it has the resources of all. The error is the
    /// nearest one, even if a function has handled it.
    #[must_use]
    pub fn part_status_with_includes<T>(&self, part: Part<T>, key: &str) -> PartStatus
    where
        T: PartialEq + Send + Sync + 'static,
    {
        self.status_of(part.id(), key, Cover::Includes)
    }

    fn status_of(&self, function: FunctionId, key: &str, cover: Cover) -> PartStatus {
        let Some((groups, stages)) = self.board.tracked().zip(self.stages()) else {
            return PartStatus::default();
        };
        let sources = StatusSources {
            groups: &groups,
            cache: &*stages.writer,
            tracker: self.tracker.as_deref(),
        };
        sources.status(function, key, cover)
    }
}

/// The parts that a status covers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Cover {
    Part,
    Includes,
}

pub(super) struct StatusSources<'a, G: GroupKey> {
    pub(super) groups: &'a Groups<G>,
    pub(super) cache: &'a dyn SnapshotWriter<G>,
    pub(super) tracker: Option<&'a DeliveryTracker<G>>,
}

impl<G: GroupKey> StatusSources<'_, G> {
    pub(super) fn status(&self, function: FunctionId, key: &str, cover: Cover) -> PartStatus {
        let mut status = PartStatus::default();
        let function = self.groups.graph.find(function);
        let Some(part) = function.and_then(|function| function.find(key)) else {
            return status;
        };
        // The same state must give the same examples of errors, or a caller would keep rewriting its object.
        let standings = BTreeMap::from_iter(lock(&part.groups).clone());
        for (number, standing) in standings {
            let Some((group, log)) = self.groups.group(number) else {
                continue;
            };
            status.groups += 1;
            let covered = match cover {
                Cover::Part => vec![standing],
                Cover::Includes => standing.with_parts_below(number),
            };
            let subjects = subjects(&covered, number, &mut status);
            let model = self.cache.get(&group).unwrap_or_else(Snapshot::empty);
            let mut result = PublishedResult {
                subjects: subjects.as_deref().unwrap_or_default(),
                model: &model,
                log: &log,
                lacking: BTreeSet::new(),
            };
            if let Some(withheld) = subjects.as_ref().and_then(|_| self.cache.withheld(&group)) {
                result.note_withheld(withheld, &mut status);
            }
            if let Some(tracker) = self.tracker {
                tracker.count(&group, subjects.as_deref(), &result, &mut status);
            }
        }
        status
    }
}

/// Adds the errors and reasons to the status. Returns the results if all are published.
fn subjects<'a>(
    covered: &'a [Standing],
    number: u64,
    status: &mut PartStatus,
) -> Option<Vec<Subject<'a>>> {
    let (mut subjects, mut is_published) = (Vec::new(), true);
    for (at, standing) in covered.iter().enumerate() {
        // The value of a part below matters only as far as it is in the result of a part above.
        let matters = at == 0 || !standing.run.resources.is_empty();
        let cause = match (standing.run.error(), &standing.stage) {
            (Some(error), _) => Err(error.clone()),
            (None, Stage::Held(held)) if matters || held.cause.is_err() => held.cause.clone(),
            _ if !matters => continue,
            (None, Stage::Unused) => Ok("the function that reads its value has failed".into()),
            (None, Stage::Waiting | Stage::Held(_)) => {
                is_published = false;
                continue;
            }
            (None, Stage::Published(since)) => {
                let (consumers, places) = match at {
                    0 => (standing.consumers, standing.places(number, *since)),
                    _ => (Types::default(), Some(Vec::new())),
                };
                let resources = &standing.run.resources;
                subjects.push(Subject {
                    since: *since,
                    resources,
                    consumers,
                    places,
                });
                continue;
            }
        };
        is_published = false;
        match cause {
            Ok(reason) => _ = status.withheld.get_or_insert(reason),
            Err(error) => _ = status.error.get_or_insert(error),
        }
    }
    is_published.then_some(subjects)
}

/// The results of a status in one group.
struct PublishedResult<'a> {
    subjects: &'a [Subject<'a>],
    model: &'a Snapshot,
    log: &'a PieceLog,
    /// The nodes from which steering withholds a result.
    lacking: BTreeSet<String>,
}

impl PublishedResult<'_> {
    fn note_withheld(&mut self, withheld: Withheld, status: &mut PartStatus) {
        let lacking = withheld
            .nodes
            .into_iter()
            .filter(|(_, served)| !self.is_in(served));
        self.lacking = lacking.map(|(node, _)| node).collect();
        if self.lacking.is_empty() {
            return;
        }
        let places = || {
            self.subjects
                .iter()
                .flat_map(|it| it.places.iter().flatten())
        };
        let own = self
            .subjects
            .iter()
            .flat_map(|it| it.resources)
            .map(Piece::of);
        let own = Vec::from_iter(own.chain(places().map(|place| place.piece.clone())));
        let is_named = places().any(|place| place.piece.member.is_some());
        let is_own = |piece: &Piece| {
            let is_in = |it: &Piece| it.member.is_none() && it.key() == piece.key();
            own.iter().any(|it| it == piece || is_in(it))
        };
        let (mut reason, mut is_quarantine) = (None, false);
        for (url, name, member, text) in withheld.quarantined {
            let mut piece = Piece::whole(&url, name);
            piece.member = member;
            is_quarantine |= text == withheld.reason;
            reason = reason.or_else(|| is_own(&piece).then_some(text));
        }
        let reason = reason.unwrap_or_else(|| match is_quarantine && is_named {
            true => "it must wait for the end of another part's quarantine".to_owned(),
            false => withheld.reason,
        });
        status.withheld.get_or_insert_with(|| reason.into());
    }
}

impl Evidence for PublishedResult<'_> {
    fn has_names(&self) -> bool {
        self.log.has_names()
    }

    fn is_withheld_from(&self, node: &str) -> bool {
        self.lacking.contains(node)
    }

    fn is_in(&self, served: &Snapshot) -> bool {
        let is_served = |key: &Key, ours: Option<&Resource>| {
            let theirs = entry(served, key).zip(ours);
            theirs.is_some_and(|(theirs, ours)| theirs.same_content(ours))
        };
        let has_piece = |piece: &Piece| {
            is_served(&piece.key(), entry(self.model, &piece.key()))
                || (piece.member.is_some()
                    && !self.log.differing(served, self.model).contains(piece))
        };
        // Without places, each difference in a type that the value can be in counts.
        let has_types = |consumers: Types| {
            let mut sets = self.model.sets().filter(|(url, _)| consumers.contains(url));
            sets.all(|(url, set)| served.set(url).is_some_and(|it| it.same_content(set)))
        };
        self.subjects.iter().all(|subject| {
            let mut own = subject.resources.iter();
            own.all(|own| is_served(&Piece::of(own).key(), Some(own)))
                && match &subject.places {
                    Some(places) => places.iter().all(|place| has_piece(&place.piece)),
                    None => has_types(subject.consumers),
                }
        })
    }

    fn culprit(&self, resource: &Key, window: Window) -> Culprit {
        self.log.culprit(resource, window, self.model)
    }
}
