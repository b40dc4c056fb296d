//! Notes on draining connections and delayed removals, which outlast an ACK. A note needs no operator.

use std::collections::{BTreeMap, BTreeSet};
use std::time::SystemTime;

use portolan_core::ResourceTypes;
use portolan_core::internal::LogLimit;
use portolan_server::{DelayedRemoval, NodeStatus, RemovalDelay};

use crate::api::NoteJson;

/// The numbers of notes of each kind, and of groups in a note.
const MAX_NOTES: usize = 5;
const MAX_GROUPS: usize = 20;

#[derive(Clone, Debug)]
pub(crate) struct Note {
    /// The name in JSON.
    pub(super) kind: &'static str,
    /// A clause. It has no time and no group, so that equal notes can be combined.
    pub(super) text: String,
    pub(super) until: Option<SystemTime>,
}

impl Note {
    /// Names one delayed removal of a node. Clusters come first, because their endpoints and routes only follow them.
    /// Among them, one that may get new requests comes first, so that the operator does not stop its backends.
    pub(crate) fn of_removal(node: &NodeStatus, types: &ResourceTypes) -> Option<Self> {
        let mut candidates = Vec::new();
        for (_, ty) in node.types() {
            let removals = ty.transition().delayed_removals();
            let in_use = removals
                .iter()
                .find(|removal| may_get_new_requests(removal));
            if let Some(removal) = in_use.or_else(|| removals.first()) {
                candidates.push((types.get(ty.type_url().as_str()), ty, removal));
            }
        }
        let (resource_type, ty, removal) = candidates
            .into_iter()
            .min_by_key(|(resource_type, ..)| resource_type.rank())?;
        let mut names = format!("{} {}", resource_type.short_name(), removal.name());
        let more = ty.transition().delayed_removals_len().saturating_sub(1);
        if more > 0 {
            names += &format!(" and {more} more");
        }
        let reason = match removal.reason() {
            RemovalDelay::ReferencesNacked => "a NACKed resource keeps its earlier version",
            _ if may_get_new_requests(removal) => "nodes may still send new requests there",
            _ => "earlier requests and connections finish",
        };
        Some(Self {
            kind: "removal",
            text: LogLimit::cut(format_args!(
                "the removal of {names} is delayed while {reason}"
            )),
            until: removal.until(),
        })
    }

    pub(crate) fn of_ended_group() -> Self {
        Self {
            kind: "ended",
            text: "the model has no such group, so its nodes get nothing and are not counted"
                .to_owned(),
            until: None,
        }
    }

    pub(crate) fn of_draining_nack() -> Self {
        Self {
            kind: "nack",
            text: "nodes NACK a secret that only a draining listener uses".to_owned(),
            until: None,
        }
    }
}

/// Whether the node may still have an active route or listener that refers to the removed resource.
fn may_get_new_requests(removal: &DelayedRemoval) -> bool {
    match removal.reason() {
        RemovalDelay::ReferencesNacked => true,
        // The time of the removal is known once the node has ACKed the change of each referrer.
        RemovalDelay::ReferencesChanging => removal.until().is_none(),
        _ => false,
    }
}

/// Combines equal notes of nodes, groups and replicas.
#[derive(Debug, Default)]
pub(crate) struct Notes(BTreeMap<(String, String), Combined>);

#[derive(Debug, Default)]
struct Combined {
    groups: BTreeSet<String>,
    /// Another replica names only some of its groups.
    groups_elsewhere: usize,
    until: Option<SystemTime>,
}

impl Notes {
    pub(crate) fn add(&mut self, group: Option<&str>, note: &Note) {
        let key = (note.kind.to_owned(), note.text.clone());
        let combined = self.0.entry(key).or_default();
        combined.groups.extend(group.map(str::to_owned));
        combined.until = combined.until.max(note.until);
    }

    /// Adds the notes of another replica.
    pub(crate) fn append(&mut self, notes: Vec<NoteJson>) {
        for note in notes {
            let until = note.until.as_deref().map(humantime::parse_rfc3339);
            let combined = self.0.entry((note.kind, note.text)).or_default();
            combined.groups.extend(note.groups);
            combined.groups_elsewhere = combined.groups_elsewhere.max(note.group_count);
            combined.until = combined.until.max(until.and_then(Result::ok));
        }
    }

    /// The notes of each kind that last longest, which are those of the newest changes.
    pub(crate) fn into_json(self) -> Vec<NoteJson> {
        let mut all = Vec::from_iter(self.0);
        all.sort_by(|((a_kind, _), a), ((b_kind, _), b)| {
            a_kind.cmp(b_kind).then(b.until.cmp(&a.until))
        });
        let mut listed = Vec::<NoteJson>::new();
        for ((kind, text), combined) in all {
            if listed.iter().filter(|note| note.kind == kind).count() == MAX_NOTES {
                continue;
            }
            listed.push(NoteJson {
                kind,
                text,
                group_count: combined.groups.len().max(combined.groups_elsewhere),
                groups: combined.groups.into_iter().take(MAX_GROUPS).collect(),
                until: combined.until.map(crate::time::text),
            });
        }
        listed
    }
}
