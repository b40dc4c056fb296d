//! Combines the state of a part in each group with the answers of the nodes.
//!
//! For each group, a failed or held part yields its error or its reason. A published part yields a [`Subject`]: its resources, and the
//! pieces that its value is in. The delivery tracker counts the nodes that have ACKed or NACKed these.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::Arc;

use portolan_core::internal::lock;
use portolan_core::{GroupKey, Resource, Snapshot, SnapshotWriter, Withheld};
use portolan_references::pieces::Piece;

use super::contents::entry;
use super::part::FunctionId;
use super::part_state::{HoldCause, PartState, Stage};
use super::piece_log::PieceLog;
use super::touched_keys::Cover;
use super::type_set::Types;
use super::{Groups, Key, Part, PartError, Tables, key_of};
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
        let (Some(groups), Some(stages)) = (self.board.tracked(), self.stages()) else {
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

pub(super) struct StatusSources<'a, G: GroupKey> {
    pub(super) groups: &'a Groups<G>,
    pub(super) cache: &'a dyn SnapshotWriter<G>,
    pub(super) tracker: Option<&'a DeliveryTracker<G>>,
}

impl<G: GroupKey> StatusSources<'_, G> {
    pub(super) fn status(&self, function: FunctionId, key: &str, cover: Cover) -> PartStatus {
        let mut status = PartStatus::default();
        let Some(function) = self.groups.graph.find(function) else {
            return status;
        };
        let Some(part) = function.find(key) else {
            return status;
        };
        // The same state must give the same examples of errors, or a caller would keep rewriting its object.
        let states = BTreeMap::from_iter(lock(&part.states).clone());
        for (number, state) in states {
            let Some((group, log)) = self.groups.group(number) else {
                continue;
            };
            status.groups += 1;
            let covered = match cover {
                Cover::Part => vec![state],
                Cover::Includes => state.with_parts_below(number),
            };
            let subjects = subjects(&covered, number, &mut status);
            let model = self.cache.get(&group).unwrap_or_else(Snapshot::empty);
            let mut result = PublishedResult {
                subjects: subjects.as_deref().unwrap_or_default(),
                model: &model,
                log: &log,
                lacking: BTreeSet::new(),
            };
            if subjects.is_some()
                && let Some(withheld) = self.cache.withheld(&group)
            {
                result.note_withheld(withheld, &mut status);
            }
            if let Some(tracker) = self.tracker {
                tracker.count(&group, subjects.as_deref(), &result, &mut status);
            }
        }
        status
    }
}

/// Adds the first error and the first reason to the status. Returns the results if all are published.
///
/// `covered` starts with the part whose status is requested.
fn subjects<'a>(
    covered: &'a [PartState],
    assembly: u64,
    status: &mut PartStatus,
) -> Option<Vec<Subject<'a>>> {
    let mut subjects = Vec::new();
    let mut are_all_published = true;
    for (at, state) in covered.iter().enumerate() {
        if let Some(error) = error_of(state) {
            status.error.get_or_insert_with(|| error.clone());
            are_all_published = false;
            continue;
        }
        // The value of a part below matters only as far as it is in the result of a part above.
        let is_requested_part = at == 0;
        if !is_requested_part && state.run.resources.is_empty() {
            continue;
        }
        match &state.stage {
            Stage::Published(since) => {
                let (consumers, places) = if is_requested_part {
                    (state.consumers, state.places(assembly, *since))
                } else {
                    (Types::default(), Some(Vec::new()))
                };
                subjects.push(Subject {
                    since: *since,
                    resources: &state.run.resources,
                    consumers,
                    places,
                });
            }
            Stage::Held(held) => {
                if let HoldCause::Waits(reason) = &held.cause {
                    status.withheld.get_or_insert_with(|| Arc::clone(reason));
                }
                are_all_published = false;
            }
            Stage::Unused => {
                let reason = "the function that reads its value has failed";
                status.withheld.get_or_insert_with(|| reason.into());
                are_all_published = false;
            }
            Stage::Waiting => are_all_published = false,
        }
    }
    are_all_published.then_some(subjects)
}

/// The error of the function, or else the finding for a piece of the part.
fn error_of(state: &PartState) -> Option<&PartError> {
    if let Some(error) = state.run.error() {
        return Some(error);
    }
    if let Stage::Held(held) = &state.stage
        && let HoldCause::Failed(error) = &held.cause
    {
        return Some(error);
    }
    None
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
    /// Finds the nodes that lack a result because of a rollback, a rollout or a quarantine, and adds the reason to the status.
    fn note_withheld(&mut self, withheld: Withheld, status: &mut PartStatus) {
        for (node, served) in withheld.nodes {
            if !self.is_in(&served) {
                self.lacking.insert(node);
            }
        }
        if self.lacking.is_empty() || status.withheld.is_some() {
            return;
        }
        let own_pieces = self.pieces();
        let mut is_foreign_quarantine = false;
        for (url, name, member, text) in withheld.quarantined {
            let mut quarantined = Piece::whole(&url, name);
            quarantined.member = member;
            if own_pieces.contains(&quarantined) || own_pieces.contains(&quarantined.resource()) {
                status.withheld = Some(text.into());
                return;
            }
            is_foreign_quarantine |= text == withheld.reason;
        }
        // A tenant reads the status of a named piece, and the text of a quarantine can quote the NACK of another tenant's piece.
        let is_named = own_pieces.iter().any(|piece| piece.member.is_some());
        status.withheld = if is_foreign_quarantine && is_named {
            Some("it must wait for the end of another part's quarantine".into())
        } else {
            Some(withheld.reason.into())
        };
    }

    /// The resources of the results, and the pieces that their values are in.
    fn pieces(&self) -> Vec<Piece> {
        let mut pieces = Vec::new();
        for subject in self.subjects {
            pieces.extend(subject.resources.iter().map(Piece::of));
            for place in subject.places.iter().flatten() {
                pieces.push(place.piece.clone());
            }
        }
        pieces
    }

    fn is_subject_in(&self, subject: &Subject<'_>, served: &Snapshot) -> bool {
        if !subject
            .resources
            .iter()
            .all(|own| has_resource(served, own))
        {
            return false;
        }
        if let Some(places) = &subject.places {
            return places
                .iter()
                .all(|place| self.is_piece_in(&place.piece, served));
        }
        // Without places, each difference in a type that the value can be in counts.
        for (url, set) in self.model.sets() {
            if subject.consumers.contains(url)
                && !served
                    .set(url)
                    .is_some_and(|theirs| theirs.same_content(set))
            {
                return false;
            }
        }
        true
    }

    /// Whether `served` has the model's version of a piece.
    fn is_piece_in(&self, piece: &Piece, served: &Snapshot) -> bool {
        if let Some(resource) = entry(self.model, &piece.key())
            && has_resource(served, resource)
        {
            return true;
        }
        // The resource can differ only in the virtual hosts or filter chains of other parts.
        piece.member.is_some() && !self.log.differing(served, self.model).contains(piece)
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
        let mut subjects = self.subjects.iter();
        subjects.all(|subject| self.is_subject_in(subject, served))
    }

    fn culprit(&self, resource: &Key, window: Window) -> Culprit {
        self.log.culprit(resource, window, self.model)
    }
}

fn has_resource(served: &Snapshot, resource: &Resource) -> bool {
    entry(served, &key_of(resource)).is_some_and(|theirs| theirs.same_content(resource))
}
