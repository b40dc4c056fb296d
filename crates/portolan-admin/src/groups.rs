//! `GET /api/v1/groups` and below: the publications of the node groups.

use std::collections::{BTreeMap, HashSet};
use std::fmt::Debug;
use std::sync::Arc;
use std::time::SystemTime;

use axum::extract::{Path, State};
use http::Uri;
use portolan_cache::{PastPublication, SnapshotCacheWriter};
use portolan_core::well_known::SECRET;
use portolan_core::{Generation, GroupKey, Name, Resource, ResourceSet, Snapshot, TypeUrl};
use portolan_server::internal::Blocking;
use portolan_server::{NodeStatus, StreamStatus, XdsServer};
use portolan_steering::{ConfigId, Steering};
use serde::Serialize;

use crate::admin::MAX_READERS;
use crate::api::{
    ChangeCounts, DifferenceEnd, DifferenceJson, GroupJson, GroupProblemsJson, GroupsJson,
};
use crate::diagnoses::{Origins, lines, nacked_rollout, titles};
use crate::findings::Findings;
use crate::history::{Contents, Types};
use crate::query::Query;
use crate::reply::{Json, Problem};
use crate::secret_summary::SecretSummary;
use crate::time::published_at;
use crate::type_names::type_name;

/// The number of listed groups.
const MAX_GROUPS: usize = 10_000;
/// The number of listed nodes that have not ACKed a publication.
const MAX_NODES: usize = 100;

/// The cache with the groups, whatever their keys are.
pub(crate) trait GroupStore: Debug + Send + Sync {
    fn groups(&self) -> Vec<StoredGroup>;

    /// The names of the groups, with their present snapshots.
    fn snapshots(&self) -> Vec<(String, Snapshot)>;

    /// The names of the groups that have secrets, with these secrets.
    fn secrets(&self) -> Vec<(String, ResourceSet)>;

    /// The publications of a group, oldest first, or `None` if there is no such group.
    fn publications(&self, name: &str) -> Option<Vec<PastPublication>>;

    /// The [publications](Self::publications) of several groups. The search for a name visits all groups, so this does it once.
    fn publications_of(&self, names: &HashSet<String>) -> Vec<(String, Vec<PastPublication>)>;

    /// Like [`publications`](Self::publications), but only those that changed the configuration. They reach further back.
    fn configurations(&self, name: &str) -> Option<Vec<PastPublication>>;

    /// The names and the [configurations](Self::configurations) of the groups whose configuration has changed since this time.
    fn configured_since(&self, time: Option<SystemTime>) -> Vec<(String, Vec<PastPublication>)>;
}

pub(crate) struct StoredGroup {
    pub(crate) name: String,
    last: Option<PastPublication>,
    /// The last publication that changed a built-in type of the configuration.
    configuration: Option<PastPublication>,
}

impl StoredGroup {
    /// The present configuration, and a publication that has it. The cache does not know the types that steering has declared.
    pub(crate) fn configuration(
        &self,
        steering: Option<&Steering>,
    ) -> Option<(ConfigId, &PastPublication)> {
        let id = |past: &PastPublication| match steering {
            Some(steering) => steering.config_id(past.snapshot()),
            None => ConfigId::of(past.snapshot()),
        };
        let first = self.configuration.as_ref()?;
        let later = self
            .last
            .as_ref()
            .filter(|last| steering.is_some() && id(last) != id(first));
        let publication = later.unwrap_or(first);
        Some((id(publication), publication))
    }
}

impl<K: GroupKey> GroupStore for SnapshotCacheWriter<K> {
    fn groups(&self) -> Vec<StoredGroup> {
        let stored = |key| StoredGroup {
            name: self.group_name(&key),
            last: Self::publications(self, &key).pop(),
            configuration: Self::configurations(self, &key).pop(),
        };
        Self::groups(self).into_iter().map(stored).collect()
    }

    fn snapshots(&self) -> Vec<(String, Snapshot)> {
        let keys = Self::groups(self).into_iter();
        keys.filter_map(|key| Some((self.group_name(&key), self.get(&key)?)))
            .collect()
    }

    fn secrets(&self) -> Vec<(String, ResourceSet)> {
        let sets = self.sets(&SECRET).into_iter();
        sets.map(|(key, set)| (self.group_name(&key), set))
            .collect()
    }

    fn publications(&self, name: &str) -> Option<Vec<PastPublication>> {
        Some(Self::publications(self, &key_of(self, name)?))
    }

    fn publications_of(&self, names: &HashSet<String>) -> Vec<(String, Vec<PastPublication>)> {
        let mut found = Vec::new();
        if names.is_empty() {
            return found;
        }
        for key in Self::groups(self) {
            let name = self.group_name(&key);
            if names.contains(&name) {
                found.push((name, Self::publications(self, &key)));
            }
        }
        found
    }

    fn configurations(&self, name: &str) -> Option<Vec<PastPublication>> {
        Some(Self::configurations(self, &key_of(self, name)?))
    }

    fn configured_since(&self, time: Option<SystemTime>) -> Vec<(String, Vec<PastPublication>)> {
        let mut changed = Vec::new();
        for (key, configurations) in Self::configured_since(self, time) {
            changed.push((self.group_name(&key), configurations));
        }
        changed
    }
}

fn key_of<K: GroupKey>(cache: &SnapshotCacheWriter<K>, name: &str) -> Option<K> {
    let mut keys = cache.groups().into_iter();
    keys.find(|key| cache.group_name(key) == name)
}

/// The groups and the nodes in them.
#[derive(Debug)]
pub(crate) struct Groups {
    store: Arc<dyn GroupStore>,
    origins: Origins,
    blocking: Blocking,
}

impl Groups {
    pub(crate) fn new(store: Arc<dyn GroupStore>, origins: Origins) -> Self {
        Self {
            store,
            origins,
            blocking: Blocking::new(MAX_READERS),
        }
    }

    /// Runs a function that can take long on the pool for blocking work.
    async fn run<T: Send + 'static>(
        self: Arc<Self>,
        read: impl FnOnce(&Self) -> Result<T, Problem> + Send + 'static,
    ) -> Result<Json<T>, Problem> {
        let groups = Arc::clone(&self);
        self.blocking.run(move || read(&groups)).await.map(Json)
    }

    fn advisories(&self, name: &str) -> Option<Findings> {
        if let Some(source) = &self.origins.advisories {
            return Some(Findings::of_advisories(&source.0(name)));
        }
        let report = self.origins.publishing.as_ref()?.advisories(name)?;
        Some(Findings::of_advisories(report.advisories()))
    }

    fn publications(&self, name: &str) -> Result<Vec<PastPublication>, Problem> {
        let publications = self.store.publications(name);
        publications.ok_or_else(|| Problem::unknown_group(name))
    }
}

/// Answers `GET /api/v1/groups`.
pub(crate) async fn list(State(groups): State<Arc<Groups>>) -> Result<Json<GroupsJson>, Problem> {
    let read = |groups: &Groups| {
        let mut nodes = BTreeMap::<String, usize>::new();
        for node in groups.origins.xds.status().nodes() {
            if let Some(group) = group_of(&node) {
                *nodes.entry(group.to_owned()).or_default() += 1;
            }
        }
        let diagnoses = groups.origins.diagnoses();
        let steering = groups.origins.steering.as_ref();
        let problems = titles(&diagnoses);
        let mut all = groups.store.groups();
        let cached: HashSet<_> = all.iter().map(|group| group.name.clone()).collect();
        // The cache forgets a group without nodes, but steering keeps it.
        let kept = steering.into_iter().flat_map(Steering::group_names);
        for name in kept.filter(|name| !cached.contains(name)) {
            all.push(StoredGroup {
                name,
                last: None,
                configuration: None,
            });
        }
        let describe = |group: &StoredGroup| {
            let name = group.name.as_str();
            let last = group.last.as_ref();
            let (configuration, first) = group.configuration(steering).unzip();
            // The publications start anew with each process, but a store keeps the time of steering.
            let placement = steering.and_then(|steering| steering.placement(name));
            // The history has no entry for the content of a snapshot without its quarantined parts.
            let served = placement
                .filter(|placement| placement.since.is_some())
                .map(|placement| placement.served);
            let configuration = served.or(configuration);
            let since = placement
                .and_then(|placement| placement.since)
                .map(crate::time::text);
            GroupJson {
                name: name.to_owned(),
                nodes: nodes.get(name).copied().unwrap_or_default(),
                publication: last.map(|last| last.generation().get()),
                published_at: last.and_then(published_at),
                label: last.and_then(|last| label(last.snapshot())),
                resources: last.map_or(0, |last| last.snapshot().len()),
                problem: problems.get(name).map(|title| (*title).to_owned()),
                configuration,
                configured_at: since.or_else(|| first.and_then(published_at)),
            }
        };
        Ok(GroupsJson {
            omitted: all.len().saturating_sub(MAX_GROUPS),
            groups: all.iter().take(MAX_GROUPS).map(describe).collect(),
        })
    };
    groups.run(read).await
}

/// The group of a node's newest stream.
pub(crate) fn group_of(node: &NodeStatus) -> Option<&str> {
    let mut streams = node.streams().iter().rev();
    streams.find_map(|stream| stream.info().group())
}

/// The caller's version of a snapshot. If types have different ones, that of the first type.
pub(crate) fn label(snapshot: &Snapshot) -> Option<String> {
    let mut labels = snapshot.sets().filter_map(|(url, _)| snapshot.label(url));
    labels.next().map(ToString::to_string)
}

/// Answers `GET /api/v1/groups/{name}`.
pub(crate) async fn get(
    State(groups): State<Arc<Groups>>,
    name: Option<Path<String>>,
) -> Result<Json<GroupDetails>, Problem> {
    let name = name.map(|Path(name)| name).unwrap_or_default();
    let read = |groups: &Groups| {
        let diagnoses = groups.origins.diagnoses();
        let own = diagnoses
            .iter()
            .filter(|entry| entry.group.as_ref() == Some(&name));
        // The cache has no group without nodes, but that can have a history, or a problem in its source.
        let is_known = || {
            let steering = groups.origins.steering.as_ref();
            steering.is_some_and(|steering| steering.placement(&name).is_some())
                || own.clone().next().is_some()
        };
        let publications = match groups.publications(&name) {
            Err(_) if is_known() => Vec::new(),
            publications => publications?,
        };
        let nodes = groups.origins.xds.status().nodes();
        let nodes: Vec<_> = nodes.filter(|node| group_of(node) == Some(&name)).collect();
        let last = publications.last().map(PastPublication::snapshot);
        let mut described = Vec::with_capacity(publications.len());
        for (at, publication) in publications.iter().enumerate() {
            let previous = at.checked_sub(1).map(|at| publications[at].snapshot());
            described.push(Published::of(publication, previous, &nodes));
        }
        if let Some(current) = described.last_mut() {
            current.current = true;
        }
        described.reverse();
        let status = groups.origins.publishing.as_ref();
        let findings = status.and_then(|status| status.findings(&name));
        let origins = status
            .map(|status| status.origins(&name))
            .unwrap_or_default();
        let mut types = nodes.iter().flat_map(NodeStatus::types);
        let nacked_rollout = types
            .find(|(_, ty)| ty.is_rejecting())
            .and_then(|_| nacked_rollout::diagnosis(&groups.origins, &name));
        Ok(GroupDetails {
            problems: GroupProblemsJson {
                problems: lines(own.chain(&nacked_rollout)),
            },
            findings: findings.as_deref().map(Findings::of).unwrap_or_default(),
            advisories: groups.advisories(&name).unwrap_or_default(),
            resources: last.map_or_else(Vec::new, |last| {
                resources(last, &groups.origins.xds, &origins)
            }),
            publications: described,
            name,
        })
    };
    groups.run(read).await
}

#[derive(Serialize)]
pub(crate) struct GroupDetails {
    name: String,
    /// Newest first.
    publications: Vec<Published>,
    resources: Vec<ListedResource>,
    #[serde(flatten)]
    problems: GroupProblemsJson,
    findings: Findings,
    /// The settings that clients ACK and that do not work.
    advisories: Findings,
}

#[derive(Serialize)]
struct Published {
    number: u64,
    published_at: Option<String>,
    label: Option<String>,
    current: bool,
    nodes: usize,
    acked_by: usize,
    /// Some of the other nodes.
    not_acked_by: Vec<String>,
    /// Compared with the publication before, if that is stored.
    changes: Option<ChangeCounts>,
}

impl Published {
    fn of(
        publication: &PastPublication,
        previous: Option<&Snapshot>,
        nodes: &[NodeStatus],
    ) -> Self {
        let number = publication.generation();
        let others = nodes.iter().filter(|node| !has_acked(node, number));
        let others: Vec<_> = others.map(|node| node.id().to_owned()).collect();
        let changes =
            previous.map(|old| ChangeCounts::between(old, publication.snapshot(), Types::All));
        Self {
            number: number.get(),
            published_at: published_at(publication),
            label: label(publication.snapshot()),
            current: false,
            nodes: nodes.len(),
            acked_by: nodes.len() - others.len(),
            not_acked_by: others.into_iter().take(MAX_NODES).collect(),
            changes,
        }
    }
}

/// Whether a node has ACKed this publication or a later one on all of its streams.
fn has_acked(node: &NodeStatus, number: Generation) -> bool {
    let has_acked = |stream: &StreamStatus| {
        let answer = stream.answer_to(number);
        answer.is_some_and(|answer| !answer.is_rejecting())
    };
    node.streams().iter().all(has_acked)
}

#[derive(Serialize)]
struct ListedResource {
    #[serde(rename = "type")]
    type_name: String,
    type_url: String,
    name: String,
    version: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    secret: Option<SecretSummary>,
    refers_to: Vec<Target>,
    #[serde(skip_serializing_if = "Option::is_none")]
    origin: Option<PartOrigin>,
}

/// The part of a tracked translator that added a resource.
#[derive(Serialize)]
struct PartOrigin {
    part: &'static str,
    key: String,
}

#[derive(Serialize)]
struct Target {
    #[serde(rename = "type")]
    type_name: String,
    name: String,
}

fn resources(
    snapshot: &Snapshot,
    xds: &XdsServer,
    origins: &BTreeMap<(TypeUrl, Name), (&'static str, Arc<str>)>,
) -> Vec<ListedResource> {
    let describe = |resource: &Resource| {
        let references = resource.facts(xds.references()).references().iter();
        let origin = origins.get(&(resource.type_url().clone(), resource.name().clone()));
        ListedResource {
            origin: origin.map(|(part, key)| PartOrigin {
                part,
                key: key.to_string(),
            }),
            type_name: type_name(resource.type_url()).into_owned(),
            type_url: resource.type_url().to_string(),
            name: resource.name().to_string(),
            version: resource.version().to_string(),
            secret: SecretSummary::of(resource),
            refers_to: references
                .map(|reference| Target {
                    type_name: type_name(reference.target()).into_owned(),
                    name: reference.name().to_string(),
                })
                .collect(),
        }
    };
    let sets = snapshot.sets().flat_map(|(_, set)| set.iter());
    sets.map(describe).collect()
}

/// Answers `GET /api/v1/groups/{name}/diff`.
pub(crate) async fn diff(
    State(groups): State<Arc<Groups>>,
    Path(name): Path<String>,
    uri: Uri,
) -> Result<Json<DifferenceJson>, Problem> {
    let query = Query::of(&uri);
    let number = |name| query.get(name).map(|_| query.number(name)).transpose();
    let (from, to) = (number("from")?, number("to")?);
    let contents = Contents::requested_by(&query);
    let read = move |groups: &Groups| {
        let mut publications = groups.publications(&name)?;
        let newest = publications
            .last()
            .map_or(0, |last| last.generation().get());
        let to = to.unwrap_or(newest);
        let numbers = publications.iter().map(|past| past.generation().get());
        let from = from.or_else(|| numbers.filter(|number| *number < to).max());
        let from = from.ok_or_else(|| Problem::not_found("no earlier publication is stored"))?;
        publications.extend(groups.store.configurations(&name).into_iter().flatten());
        let find = |number: u64| {
            let mut publications = publications.iter();
            let found = publications.find(|publication| publication.generation().get() == number);
            let found = found.map(PastPublication::snapshot);
            found.ok_or_else(|| Problem::not_found(format!("publication {number} is not stored")))
        };
        let end = |number| find(number).map(|past| (DifferenceEnd::Publication(number), past));
        Ok(DifferenceJson::between(
            [end(from)?, end(to)?],
            Types::All,
            contents,
        ))
    };
    groups.run(read).await
}
