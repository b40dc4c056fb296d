//! Searches for requests that two configurations treat differently.
//!
//! `connections` pairs the filter chains of both configurations, `hosts` their virtual hosts, and `routes` their routes.
//! Each pair yields a few requests. Only the evaluator decides whether they differ, so a fault of the search can miss a
//! change, but cannot invent one.
//!
//! Each changed byte must reach one of three ends: a listed change, a gap, or the knowledge that no request notices it. So the
//! comparisons remove the fields that they understand and compare the rest, and `unread` reports what no request has met.
//!
//! One route can meet several edits, and one edit can change many routes. `aspects` divides a change, `causes` recognizes the
//! aspects of one edit, and `edits` sums them up for people.

mod aspects;
mod causes;
mod change;
mod clients;
mod clusters;
mod connections;
mod edits;
mod exposed;
mod filters;
mod hosts;
mod inputs;
mod other_resources;
mod reach;
mod requests;
mod routes;
mod unmodelled;
mod unread;

use std::cell::{OnceCell, RefCell};
use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};

use portolan_core::well_known::{
    CLUSTER, EXTENSION_CONFIG, FILTER_CHAIN, LISTENER, ROUTE, SCOPED_ROUTE, VIRTUAL_HOST,
};
use portolan_core::{Name, Resource, ResourceSet, Snapshot, TypeUrl};
use portolan_types::Any;
use serde::Serialize;

use self::aspects::aspects;
use self::causes::Causes;
pub use self::change::{RequestChange, RequestChangeKind};
use self::edits::{Edit, Edits};
use self::hosts::DomainExamples;
use self::reach::{ChangedNames, changed_names};
pub(crate) use self::unread::KnownNewerFields;
use crate::budget::{Budget, CompiledBytes};
use crate::evaluate::Detail;
use crate::model::digest;
use crate::{Evaluator, Explanation, HttpRequest};

const STEPS: u64 = 2_000_000_000;
const MAX_CHANGES: usize = 200;
const MAX_GAPS: usize = 20;

/// The types that decide about a request before it reaches a cluster.
pub(crate) const ROUTING: [TypeUrl; 6] = [
    LISTENER,
    FILTER_CHAIN,
    ROUTE,
    SCOPED_ROUTE,
    VIRTUAL_HOST,
    EXTENSION_CONFIG,
];

/// The requests that a change of the configuration affects. It comes from [`Evaluator::compare`].
///
/// Each change of a listener, a route or a filter is among the [changes](Self::changes) or the [gaps](Self::gaps), unless the
/// evaluator knows that no request notices it. The serialized form is that of `portolan plan --json`.
#[derive(Clone, Debug, Default, Serialize)]
pub struct Impact {
    changes: Vec<RequestChange>,
    omitted: usize,
    edits: Vec<Edit>,
    omitted_edits: usize,
    gaps: Vec<String>,
    changed_clusters: Vec<String>,
    other_resources: Vec<String>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    harmless_filters: Vec<String>,
    #[serde(skip)]
    steps: u64,
}

impl Impact {
    /// At most 200 changes, the worst first.
    #[must_use]
    pub fn changes(&self) -> &[RequestChange] {
        &self.changes
    }

    /// The number of further changes. None of them is worse than a listed one.
    #[must_use]
    pub fn omitted(&self) -> usize {
        self.omitted
    }

    /// Sentences about the parts that the search has left out, and about the limits that it has reached.
    #[must_use]
    pub fn gaps(&self) -> &[String] {
        &self.gaps
    }

    /// The clusters that both configurations have, with other settings or endpoints, as in `web: connect_timeout, endpoints`.
    /// The evaluator does not compute the effect. After 20 clusters, a last line counts the rest.
    #[must_use]
    pub fn changed_clusters(&self) -> &[String] {
        &self.changed_clusters
    }

    /// The filters that are [declared harmless](Evaluator::with_harmless_filter), and on whose declaration the search has relied.
    #[must_use]
    pub fn harmless_filters(&self) -> &[String] {
        &self.harmless_filters
    }

    /// The steps that the search has taken. Unlike its time, they are equal on all machines.
    #[doc(hidden)]
    #[must_use]
    pub fn steps(&self) -> u64 {
        self.steps
    }

    /// The old and the new messages behind an entry of `edits` in the JSON, with their secrets. The text is the name of a
    /// filter, or empty for a setting.
    #[doc(hidden)]
    pub fn edited_messages(&self, edit: usize) -> impl Iterator<Item = (&str, [Option<&Any>; 2])> {
        let messages = self
            .edits
            .get(edit)
            .into_iter()
            .flat_map(|edit| &edit.messages);
        messages.map(edits::EditedMessage::parts)
    }
}

impl Evaluator {
    /// Searches for requests that this configuration and the `new` one treat differently. The search takes at most two
    /// billion steps, which are some seconds in an optimized build, and [reports](Impact::gaps) when it stops early.
    #[must_use]
    pub fn compare(&self, new: &Self) -> Impact {
        let clusters = changed_names(&self.snapshot, &new.snapshot, &CLUSTER).into_iter();
        let clusters = clusters.filter(|name| self.has_cluster(name) != new.has_cluster(name));
        let other_metadata = clusters::with_other_metadata(&self.snapshot, &new.snapshot);
        let clusters = clusters.map(|name| name.to_string());
        let mut search = ImpactSearch {
            sides: [self, new],
            budget: &Budget::new(STEPS, &CompiledBytes::default()),
            changed_clusters: clusters.chain(other_metadata.iter().cloned()).collect(),
            other_metadata,
            metadata_readers: RefCell::default(),
            changed_names: OnceCell::new(),
            unchanged_listeners: OnceCell::new(),
            compared: HashSet::new(),
            changed_domains: HashMap::new(),
            used_tables: HashSet::new(),
            reported: HashSet::new(),
            found: BTreeMap::new(),
            causes: Causes::default(),
            edits: Edits::default(),
            differing_probes: 0,
            minor_pairs: 0,
            shown_edits: HashSet::new(),
            incidental: Vec::new(),
            incidental_edits: HashSet::new(),
            used: HashSet::new(),
            harmless_filters: RefCell::default(),
            omitted: 0,
            gaps: BTreeSet::new(),
        };
        if !search.changed_clusters.is_empty()
            || !have_same(&self.snapshot, &new.snapshot, &ROUTING)
        {
            search.compare_connections();
            search.note_unused_resources();
            search.note_newer_fields();
        }
        search.note_filters_of_clusters();
        search.finish()
    }
}

/// Whether a change is only one of endpoints, secrets or runtime layers. A gate lets it pass without a check, so that these
/// keep flowing even if the published snapshot breaks a new expectation.
#[must_use]
pub fn keeps_all_outcomes(previous: Option<&Snapshot>, next: &Snapshot) -> bool {
    previous.is_some_and(|previous| {
        have_same(previous, next, &ROUTING) && have_same(previous, next, &[CLUSTER])
    })
}

pub(crate) fn have_same(old: &Snapshot, new: &Snapshot, urls: &[TypeUrl]) -> bool {
    let nothing = ResourceSet::empty();
    urls.iter().all(|url| {
        old.set(url)
            .unwrap_or(&nothing)
            .same_content(new.set(url).unwrap_or(&nothing))
    })
}

struct ImpactSearch<'a> {
    /// The old and the new configuration, as in all pairs of this module.
    sides: [&'a Evaluator; 2],
    budget: &'a Budget,
    /// The clusters that only one side has, and those with other metadata.
    changed_clusters: HashSet<String>,
    other_metadata: HashSet<String>,
    /// For each cluster with other metadata, a part of a request's way that can read it.
    metadata_readers: RefCell<BTreeMap<String, String>>,
    /// Computed for the first listener that the search leaves out.
    changed_names: OnceCell<ChangedNames>,
    /// Computed once, because each chain that the search leaves out needs the comparison of its whole listener.
    unchanged_listeners: OnceCell<HashMap<String, Resource>>,
    /// The digests of the pairs of route configurations with their surroundings. Many chains can share one. The search skips a known
    /// digest without a gap, so the digest must cover each input that can change a request's outcome.
    compared: HashSet<u64>,
    /// The domains of the changed virtual hosts, by the digest of a pair of route configurations, the port and the normalization.
    changed_domains: HashMap<u64, DomainExamples>,
    /// The digests of the route configurations whose resources are in `used`.
    used_tables: HashSet<u64>,
    reported: HashSet<u64>,
    found: BTreeMap<RequestChangeKind, Vec<RequestChange>>,
    causes: Causes,
    edits: Edits,
    /// The number of probes that have found a change, listed or not. Callers report a gap for some edits if it has not risen meanwhile.
    differing_probes: usize,
    /// The number of pairs of routes that only a repeated header reaches, and that open nothing. Each new route for one more value
    /// of a header makes some, so they are a gap only if their virtual host shows no change.
    minor_pairs: usize,
    /// The edits of filters that a found change shows, each with its port.
    shown_edits: HashSet<(u16, u64)>,
    /// The incidental changes wait until the end, because a better example can show their edits.
    incidental: Vec<RequestChange>,
    incidental_edits: HashSet<(u16, u64)>,
    /// The resources behind the compared chains. `unread.rs` reports a gap for a changed one that is missing here.
    used: HashSet<(TypeUrl, Name)>,
    harmless_filters: RefCell<BTreeSet<String>>,
    omitted: usize,
    gaps: BTreeSet<String>,
}

impl ImpactSearch<'_> {
    fn follow(&self, request: &HttpRequest) -> [Explanation; 2] {
        let both = self
            .sides
            .map(|side| side.follow(request, Detail::Settings, self.budget));
        let relied_on = both.iter().flat_map(Explanation::harmless_filters);
        self.harmless_filters
            .borrow_mut()
            .extend(relied_on.cloned());
        self.note_readers_of_metadata([both[0].assumed(), both[1].assumed()]);
        both
    }

    fn judge(&self, request: HttpRequest, is_suspect: bool) -> Option<RequestChange> {
        let [before, after] = self.follow(&request);
        // Without steps, an explanation is unknown for no reason of the configuration.
        if self.budget.is_spent() {
            return None;
        }
        RequestChange::between(request, before, after, is_suspect)
    }

    /// Reports the request with the worst change, and among equals the first. Returns its kind.
    fn probe(
        &mut self,
        requests: impl IntoIterator<Item = HttpRequest>,
        is_suspect: bool,
    ) -> Option<RequestChangeKind> {
        let mut changes = Vec::new();
        for request in requests {
            match self.judge(request, is_suspect) {
                Some(change) if change.is_incidental => self.postpone(change),
                Some(change) => changes.push(change),
                None => {}
            }
        }
        // A request without any outcome is the least useful example.
        changes.sort_by_key(|change| (change.lacks_outcome(), change.kind));
        let change = changes.into_iter().next()?;
        let kind = change.kind;
        self.differing_probes += 1;
        self.report(change);
        Some(kind)
    }

    fn postpone(&mut self, change: RequestChange) {
        let mut has_further_edit = false;
        for edit in edits_of(&change) {
            has_further_edit |= self.incidental_edits.insert(edit);
        }
        if has_further_edit && self.incidental.len() < MAX_CHANGES {
            self.incidental.push(change);
        } else if has_further_edit {
            self.omitted += 1;
        }
    }

    fn report(&mut self, mut change: RequestChange) {
        self.shown_edits.extend(edits_of(&change));
        self.add_to_edits(&change);
        if self.count(change.kind) < MAX_CHANGES {
            change = self.simplify(change);
        }
        let key = match change.kind {
            RequestChangeKind::Unknown => digest(&(change.to_string(), change.request.port())),
            _ => digest(&change.request),
        };
        if self.reported.insert(key) {
            self.list(change);
        }
    }

    fn add_to_edits(&mut self, change: &RequestChange) {
        for (at, mut aspect) in aspects(change).into_iter().enumerate() {
            let cause = self.causes.of(&aspect);
            if self.edits.would_show(cause, &aspect) {
                let simpler = self.simplify(change.clone());
                let simpler = self.without_host_header(&simpler).unwrap_or(simpler);
                if let Some(twin) = aspects(&simpler).into_iter().nth(at)
                    && (twin.kind, &twin.settings) == (aspect.kind, &aspect.settings)
                {
                    aspect = twin;
                }
            }
            self.edits.add(cause, &aspect);
        }
    }

    fn list(&mut self, change: RequestChange) {
        let same_kind = self.found.entry(change.kind).or_default();
        if same_kind.len() < MAX_CHANGES {
            same_kind.push(change)
        } else {
            self.omitted += 1
        }
    }

    /// Without the header, the authority has the port of the URL. `None` if the request then meets other routes.
    fn without_host_header(&self, change: &RequestChange) -> Option<RequestChange> {
        if change.request.values("host").next()? != change.request.host {
            return None;
        }
        let mut request = change.request.clone();
        request.headers.retain(|(name, _)| name != "host");
        let simpler = self.judge(request, true)?;
        let [places, simpler_places] =
            [change, &simpler].map(|own| own.sides().map(Explanation::last_place));
        let is_same =
            places == simpler_places && self.causes.of(&simpler) == self.causes.of(change);
        is_same.then_some(simpler)
    }

    /// Moves the authority from the header `host` into the URL, as far as the change stays the same.
    fn simplify(&self, change: RequestChange) -> RequestChange {
        let mut request = change.request.clone();
        let authority = request.authority();
        let name = crate::request::split_port(&authority).0;
        if name.parse::<std::net::IpAddr>().is_err() && !name.starts_with(['[', '.']) {
            name.clone_into(&mut request.host);
        }
        if request.url_authority() == authority {
            request.headers.retain(|(name, _)| name != "host");
        }
        let simpler = Some(request)
            .filter(|request| *request != change.request)
            .and_then(|request| self.judge(request, true));
        simpler
            .filter(|simpler| simpler.to_string() == change.to_string())
            .unwrap_or(change)
    }

    fn count(&self, kind: RequestChangeKind) -> usize {
        self.found.get(&kind).map_or(0, Vec::len)
    }

    /// With any gap, `portolan plan` cannot exit with success. A spent budget needs no call, because `finish` adds its gap.
    fn gap(&mut self, text: String) {
        if self.gaps.len() < MAX_GAPS {
            self.gaps.insert(text);
        }
    }

    fn finish(mut self) -> Impact {
        for change in std::mem::take(&mut self.incidental) {
            if edits_of(&change).any(|edit| !self.shown_edits.contains(&edit)) {
                self.report(change);
            }
        }
        let mut changes: Vec<_> = self.found.into_values().flatten().collect();
        let omitted = self.omitted + changes.len().saturating_sub(MAX_CHANGES);
        changes.truncate(MAX_CHANGES);
        changes.iter_mut().for_each(RequestChange::redact);
        let is_over = self.budget.is_exceeded();
        let limit =
            is_over.then(|| "the search has reached its limit of time or memory".to_owned());
        let (edits, omitted_edits) = self.edits.finish();
        let [old, new] = self.sides.map(|side| &side.snapshot);
        Impact {
            changes,
            omitted,
            edits,
            omitted_edits,
            gaps: limit.into_iter().chain(self.gaps).collect(),
            changed_clusters: clusters::describe(old, new),
            other_resources: other_resources::describe(old, new),
            harmless_filters: Vec::from_iter(self.harmless_filters.into_inner()),
            steps: STEPS - self.budget.left(),
        }
    }
}

fn edits_of(change: &RequestChange) -> impl Iterator<Item = (u16, u64)> {
    let port = change.request.port();
    change.filter_edits.iter().map(move |edit| (port, *edit))
}
