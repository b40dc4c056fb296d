//! The short form of a plan: one entry for each edit, with one example and the number of further routes.
//!
//! It also counts the changes past the limit of the long form, so a filter for 1,000 routes hides no other edit.

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};

use portolan_types::Any;
use serde::Serialize;

use super::exposed::{ExposedPaths, path_id};
use super::{MAX_CHANGES, RequestChange, RequestChangeKind};
use crate::evaluate::{harmless_flag, remedy};
use crate::model::unmodelled::{EncodedMessage, UnmodelledFields};
use crate::model::{FieldPlace, digest};
use crate::{Explanation, HttpRequest, RequestOutcome};

/// The changes of one kind that have the same cause.
#[derive(Clone, Debug, Serialize)]
pub(super) struct Edit {
    kind: RequestChangeKind,
    /// Without the doubt and its remedies, which many edits share.
    summary: String,
    request: HttpRequest,
    before: EditPlace,
    after: EditPlace,
    further_routes: usize,
    further_listeners: usize,
    /// For the kinds `filter_lost` and `opened`, a request for each further path.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    further_requests: Vec<HttpRequest>,
    /// The number of such paths past the limit.
    omitted_requests: usize,
    #[serde(skip)]
    path_id: u64,
    #[serde(skip_serializing_if = "Option::is_none")]
    doubt: Option<String>,
    /// Flags of the command.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    remedies: BTreeSet<String>,
    #[serde(skip)]
    is_forwarded: bool,
    #[serde(skip)]
    pub(super) messages: Vec<EditedMessage>,
}

#[derive(Clone, Debug, Serialize)]
struct EditPlace {
    #[serde(skip_serializing_if = "Option::is_none")]
    source: Option<FieldPlace>,
}

/// A setting or the configuration of a filter, before and after an edit.
#[derive(Clone, Debug, Hash)]
pub(super) struct EditedMessage {
    /// Empty for a setting.
    filter: String,
    sides: [Option<EncodedMessage>; 2],
}

/// The edits that the search has found so far.
///
/// Changes arrive with their secrets, and nothing redacts an [`Edit`] later. Its texts must come from a redacted copy.
#[derive(Default)]
pub(super) struct Edits {
    found: BTreeMap<RequestChangeKind, Vec<Tally>>,
    /// For each cause, its position among the edits of its kind. `None` past the limit.
    positions: HashMap<u64, Option<usize>>,
}

struct Tally {
    edit: Edit,
    /// The digests of the places, each with the number of routes that it stands for.
    routes: HashMap<u64, usize>,
    listeners: HashSet<u64>,
    exposed: ExposedPaths,
    filter_edits: Vec<u64>,
    /// Whether the entry is needless if other entries show its edits of filters.
    is_side_effect: bool,
}

impl Edits {
    /// Whether the entry of this cause would show the request of this change.
    pub(super) fn would_show(&self, cause: u64, change: &RequestChange) -> bool {
        let position = self.positions.get(&cause).copied().flatten();
        let tally = position.and_then(|at| self.found.get(&change.kind)?.get(at));
        self.needs_example(cause, change)
            || tally.is_some_and(|tally| tally.exposed.would_name(change))
    }

    /// Whether this change would become the example of its cause. A forwarded request is the best one.
    fn needs_example(&self, cause: u64, change: &RequestChange) -> bool {
        let same_kind = self.found.get(&change.kind).map_or(&[][..], Vec::as_slice);
        match self.positions.get(&cause) {
            None => same_kind.len() < MAX_CHANGES,
            Some(None) => false,
            Some(Some(at)) => {
                is_forwarded(change)
                    && same_kind
                        .get(*at)
                        .is_some_and(|tally| !tally.edit.is_forwarded)
            }
        }
    }

    pub(super) fn add(&mut self, cause: u64, change: &RequestChange) {
        let Some(tally) = self.tally(cause, change, || Edit::new(change)) else {
            return;
        };
        tally.exposed.add(change);
        let [old, new] = change.sides().map(Explanation::assumed);
        // The search lists one route of a virtual host that only one side has.
        let is_whole_host = old.virtual_host.is_some() != new.virtual_host.is_some()
            && matches!(
                change.kind,
                RequestChangeKind::Lost | RequestChangeKind::Gained
            );
        if is_whole_host {
            let routes = old.inputs.routes_of_host + new.inputs.routes_of_host;
            tally
                .routes
                .insert(digest(&(&old.virtual_host, &new.virtual_host)), routes);
        } else if old.inputs.route.or(new.inputs.route).is_some() {
            tally
                .routes
                .insert(digest(&change.sides().map(Explanation::last_place)), 1);
        }
        let doubted = change
            .sides()
            .into_iter()
            .flat_map(|side| &side.doubted_filters);
        tally
            .edit
            .remedies
            .extend(doubted.map(|name| harmless_flag(name)));
    }

    pub(super) fn add_tuning(
        &mut self,
        change: &RequestChange,
        messages: Vec<EditedMessage>,
        places: [&FieldPlace; 2],
    ) {
        let [before, after] = places.map(|place| EditPlace {
            source: Some(place.clone()),
        });
        self.tally(digest(&messages), change, || Edit {
            before,
            after,
            doubt: None,
            messages,
            ..Edit::new(change)
        });
    }

    /// Counts the listener of a change. `None` past the limit.
    fn tally(
        &mut self,
        cause: u64,
        change: &RequestChange,
        example: impl FnOnce() -> Edit,
    ) -> Option<&mut Tally> {
        let needs_example = self.needs_example(cause, change);
        let same_kind = self.found.entry(change.kind).or_default();
        let position = self.positions.entry(cause).or_default();
        if needs_example && let Some(at) = *position {
            same_kind[at].edit = example();
        } else if needs_example {
            *position = Some(same_kind.len());
            same_kind.push(Tally {
                edit: example(),
                routes: HashMap::new(),
                listeners: HashSet::new(),
                exposed: ExposedPaths::default(),
                filter_edits: change.filter_edits.clone(),
                is_side_effect: change.has_same_error && !change.filter_edits.is_empty(),
            });
        }
        let tally = same_kind.get_mut((*position)?)?;
        tally
            .listeners
            .insert(digest(&change.sides().map(Explanation::listener)));
        Some(tally)
    }

    /// The edits, the worst first, and the number of those past the limit.
    pub(super) fn finish(self) -> (Vec<Edit>, usize) {
        let mut shown = HashSet::new();
        let mut edits = Vec::new();
        for tally in self.found.into_values().flatten() {
            if tally.is_side_effect && tally.filter_edits.iter().all(|edit| shown.contains(edit)) {
                continue;
            }
            shown.extend(tally.filter_edits);
            let (further_requests, omitted_requests) = tally.exposed.besides(tally.edit.path_id);
            edits.push(Edit {
                further_requests,
                omitted_requests,
                further_routes: tally.routes.values().sum::<usize>().saturating_sub(1),
                further_listeners: tally.listeners.len() - 1,
                ..tally.edit
            });
        }
        let unlisted = self
            .positions
            .values()
            .filter(|position| position.is_none());
        let omitted = unlisted.count() + edits.len().saturating_sub(MAX_CHANGES);
        edits.truncate(MAX_CHANGES);
        (edits, omitted)
    }
}

impl Edit {
    fn new(change: &RequestChange) -> Self {
        let path_id = path_id(change);
        let mut change = change.clone();
        change.redact();
        let [before, after] = change.sides().map(|side| EditPlace {
            source: side.last_place().cloned(),
        });
        Self {
            kind: change.kind,
            summary: without_remedies(&change.effect, &change),
            before,
            after,
            further_routes: 0,
            further_listeners: 0,
            further_requests: Vec::new(),
            omitted_requests: 0,
            path_id,
            doubt: change.doubt().map(|doubt| without_remedies(doubt, &change)),
            remedies: BTreeSet::new(),
            is_forwarded: is_forwarded(&change),
            messages: EditedMessage::of_change(&change),
            request: change.request,
        }
    }
}

impl EditedMessage {
    pub(super) fn of_settings(settings: [&UnmodelledFields; 2], names: &[&str]) -> Vec<Self> {
        let of_name = |name: &&str| Self::new("", settings.map(|side| side.message(name)));
        names.iter().filter_map(of_name).collect()
    }

    fn of_change(change: &RequestChange) -> Vec<Self> {
        let [old, new] = change.sides().map(Explanation::assumed);
        // Two routes with other backends differ in many settings that the change has not edited.
        let is_same_route = old.inputs.route_match == new.inputs.route_match;
        let is_same_end = (old.outcome, &old.clusters) == (new.outcome, &new.clusters);
        if !(is_same_end || is_same_route && old.outcome == new.outcome) {
            return Vec::new();
        }
        let mut messages = Self::of_settings([&old.settings, &new.settings], &change.settings);
        if change.filter_edits.is_empty() {
            return messages;
        }
        let mut unpaired = Vec::from_iter(&new.inputs.filter_configs);
        for before in &old.inputs.filter_configs {
            if let Some(at) = unpaired.iter().position(|after| after.name == before.name) {
                let both = [before, unpaired.remove(at)];
                messages.extend(Self::new(&before.name, both.map(|side| Some(&side.own))));
                messages.extend(Self::new(
                    &before.name,
                    both.map(|side| side.of_route.as_ref()),
                ));
            }
        }
        messages
    }

    /// `None` if both sides are equal.
    fn new(filter: &str, sides: [Option<&EncodedMessage>; 2]) -> Option<Self> {
        if sides[0] == sides[1] {
            return None;
        }
        Some(Self {
            filter: filter.to_owned(),
            sides: sides.map(Option::<&EncodedMessage>::cloned),
        })
    }

    pub(super) fn parts(&self) -> (&str, [Option<&Any>; 2]) {
        let sides = self
            .sides
            .each_ref()
            .map(|side| side.as_ref().map(|message| &message.0));
        (&self.filter, sides)
    }
}

fn is_forwarded(change: &RequestChange) -> bool {
    let sides = change.sides();
    sides
        .iter()
        .any(|side| side.assumed().outcome == RequestOutcome::Forward)
}

fn without_remedies(text: &str, change: &RequestChange) -> String {
    let mut remedies = Vec::new();
    for side in change.sides() {
        if !side.doubted_filters.is_empty() {
            remedies.push(format!("; {}", remedy(&side.doubted_filters)));
        }
    }
    // One remedy can be the start of the other.
    remedies.sort_by_key(String::len);
    remedies
        .iter()
        .rfold(text.to_owned(), |text, remedy| text.replace(remedy, ""))
}
