//! Compares two sets of files, group by group. The result is the JSON of `portolan plan`.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use portolan::core::Snapshot;
use portolan::core::well_known::CLUSTER;
use portolan::explain::{Evaluator, Impact, RequestChangeKind};
use portolan::resources::reflect::named_fields;
use portolan::types::Any;
use portolan::types::envoy::config::bootstrap::v3::Bootstrap;
use portolan::types::prost::{Message as _, Name as _};
use serde::Serialize;
use serde_json::{Value, json};

use super::assumptions::Assumptions;
use super::output::{count, list};
use super::source::ConfigFiles;
use super::values;

const MAX_CHANGES: usize = 200;

/// The fields that must be equal for several groups to share one entry.
const CHANGE_KEY: [&str; 2] = ["summary", "request"];
const DRAIN_KEY: [&str; 2] = ["listener", "filter_chain"];
const EDIT_KEY: [&str; 7] = [
    "summary",
    "request",
    "values",
    "doubt",
    "further_routes",
    "further_requests",
    "omitted_requests",
];

const DROPPED_FIELDS: &str = "the dumps differ in fields that are newer than this command; `portolan check` lists such fields";

#[derive(Default, Serialize)]
pub(super) struct Comparison {
    changes: Vec<Value>,
    omitted: usize,
    edits: Vec<Value>,
    omitted_edits: usize,
    gaps: BTreeSet<String>,
    changed_clusters: Vec<String>,
    /// For each line of `changed_clusters`.
    cluster_values: BTreeMap<String, Vec<String>>,
    other_resources: Vec<Value>,
    drains: Vec<Value>,
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    harmless_filters: BTreeSet<String>,
}

impl Comparison {
    pub(super) fn new(
        sides: [&ConfigFiles; 2],
        groups: &BTreeSet<Option<&str>>,
        assumptions: &Assumptions,
    ) -> Self {
        let mut all = Self::default();
        if sides[0].differ_in_dropped_fields(sides[1]) {
            all.gaps.insert(DROPPED_FIELDS.to_owned());
        }
        // Most folders have the shared listeners and routes, so each side decodes these once.
        let mut previous: Option<[Evaluator; 2]> = None;
        for &group in groups {
            let [old, new] = sides.map(|side| side.snapshot(group));
            let [before, after] = [(0, old), (1, new)].map(|(side, snapshot)| {
                assumptions.evaluator(snapshot, previous.as_ref().map(|both| &both[side]))
            });
            let impact = before.compare(&after);
            previous = Some([before, after]);
            let json = with_values(&impact);
            // A change of the shared files appears in each folder.
            let label = (groups.len() > 1).then_some(group);
            add(&mut all.changes, list(&json, "changes"), label, &CHANGE_KEY);
            all.omitted += impact.omitted() + keep_worst(&mut all.changes);
            add(&mut all.edits, list(&json, "edits"), label, &EDIT_KEY);
            all.omitted_edits += count(&json, "omitted_edits") + keep_worst(&mut all.edits);
            let drains = portolan::admin::internal::drains_between(old, new);
            add(&mut all.drains, &drains, label, &DRAIN_KEY);
            all.gaps.extend(impact.gaps().iter().cloned());
            all.harmless_filters
                .extend(impact.harmless_filters().iter().cloned());
            add_lines(&mut all.other_resources, list(&json, "other_resources"));
            add_lines(&mut all.changed_clusters, impact.changed_clusters());
            for line in impact.changed_clusters() {
                if all.changed_clusters.contains(line) {
                    let values = all.cluster_values.entry(line.clone()).or_default();
                    add_lines(values, &values_of_cluster(line, [old, new]));
                }
            }
        }
        all.locate(sides, groups);
        if let [Some(old), Some(new)] = sides.map(ConfigFiles::bootstrap) {
            all.other_resources
                .extend(changed_sections([old, new]).into_iter().map(Value::from));
        }
        all
    }

    /// Adds the files and lines. All groups share this step, because it parses the files again.
    fn locate(&mut self, sides: [&ConfigFiles; 2], groups: &BTreeSet<Option<&str>>) {
        // An entry has the steps of its first group. It lists no group if there is only one.
        let group_of = |entry: &Value| {
            let first = list(entry, "groups").first();
            let is_meant = |group: &Option<&str>| first.is_none_or(|name| *group == name.as_str());
            groups.iter().copied().find(is_meant).flatten()
        };
        for (files, side) in sides.into_iter().zip(["before", "after"]) {
            let mut steps = Vec::new();
            for change in &mut self.changes {
                let group = group_of(change);
                steps.extend(elements(&mut change[side]["steps"]).map(|step| (group, step)));
            }
            for edit in &mut self.edits {
                steps.push((group_of(edit), &mut edit[side]));
            }
            files.locate(steps.into_iter());
        }
    }

    pub(super) fn kinds(&self) -> impl Iterator<Item = &str> {
        let entries = self.changes.iter().chain(&self.edits);
        entries.filter_map(|entry| entry["kind"].as_str())
    }

    pub(super) fn has_gaps(&self) -> bool {
        !self.gaps.is_empty()
    }
}

/// Worse kinds are smaller.
pub(super) fn rank(kind: &str) -> usize {
    let mut names = RequestChangeKind::NAMES.iter();
    names
        .position(|(_, name)| *name == kind)
        .unwrap_or_default()
}

fn with_values(impact: &Impact) -> Value {
    let mut json = json!(impact);
    for (at, edit) in elements(&mut json["edits"]).enumerate() {
        edit["values"] = values::describe(impact.edited_messages(at)).into();
    }
    json
}

fn elements(list: &mut Value) -> impl Iterator<Item = &mut Value> {
    list.as_array_mut().into_iter().flatten()
}

/// Adds each entry, or its group to an entry with these equal fields. The group `null` has the nodes without a folder.
fn add(all: &mut Vec<Value>, entries: &[Value], group: Option<Option<&str>>, fields: &[&str]) {
    let Some(group) = group else {
        return all.extend_from_slice(entries);
    };
    let key = |entry: &Value| Vec::from_iter(fields.iter().map(|field| entry[field].to_string()));
    // The drains have no limit: there can be one for each chain.
    let mut positions = HashMap::new();
    for (at, known) in all.iter().enumerate() {
        positions.entry(key(known)).or_insert(at);
    }
    for entry in entries {
        let at = *positions.entry(key(entry)).or_insert_with(|| {
            all.push(entry.clone());
            all.len() - 1
        });
        match all[at]["groups"].as_array_mut() {
            Some(groups) => groups.push(json!(group)),
            None => all[at]["groups"] = json!([group]),
        }
    }
}

fn add_lines<T: Clone + PartialEq>(all: &mut Vec<T>, lines: &[T]) {
    for line in lines {
        if all.len() < MAX_CHANGES && !all.contains(line) {
            all.push(line.clone());
        }
    }
}

/// Returns the number of removed entries.
fn keep_worst(entries: &mut Vec<Value>) -> usize {
    entries.sort_by_key(|entry| rank(entry["kind"].as_str().unwrap_or_default()));
    let removed = entries.len().saturating_sub(MAX_CHANGES);
    entries.truncate(MAX_CHANGES);
    removed
}

/// `line` is one of [`Impact::changed_clusters`].
fn values_of_cluster(line: &str, snapshots: [&Snapshot; 2]) -> Vec<String> {
    let Some((name, _fields)) = line.rsplit_once(": ") else {
        return Vec::new();
    };
    let [old, new] = snapshots.map(|side| {
        let cluster = side.lookup(&CLUSTER, name).present()?;
        Some(Any {
            type_url: CLUSTER.as_str().to_owned(),
            value: cluster.body(),
        })
    });
    values::describe([("", [old.as_ref(), new.as_ref()])])
}

/// The runtime layers and the other sections of a bootstrap are no resources, so the evaluator does not see them.
fn changed_sections(bootstraps: [Bootstrap; 2]) -> Vec<String> {
    let [old, new] = bootstraps.map(sections);
    let mut lines = Vec::new();
    for name in old.keys().chain(new.keys()).collect::<BTreeSet<_>>() {
        match (old.get(name), new.get(name)) {
            (None, _) => lines.push(format!("{name}: added")),
            (_, None) => lines.push(format!("{name}: removed")),
            (before, after) if before != after => lines.push(format!("{name}: changed")),
            _ => {}
        }
    }
    lines
}

/// The content of each section, by its title.
fn sections(mut bootstrap: Bootstrap) -> BTreeMap<String, Vec<u8>> {
    let mut sections = BTreeMap::new();
    bootstrap.static_resources = None;
    let layers = bootstrap.layered_runtime.take().unwrap_or_default().layers;
    for (at, layer) in layers.iter().enumerate() {
        // A later layer overrides an earlier one, so the position counts.
        let content = [&at.to_le_bytes()[..], &layer.encode_to_vec()].concat();
        sections.insert(format!("Runtime layer {}", layer.name), content);
    }
    let rest = bootstrap.encode_to_vec();
    for field in named_fields(&Bootstrap::type_url(), &rest).unwrap_or_default() {
        let title = format!("Bootstrap {}", field.name.unwrap_or_default());
        sections.entry(title).or_default().extend(field.content);
    }
    sections
}
