//! `GET /api/v1/groups/{name}/history` and below: the configurations of a group, and the differences between them.
//!
//! The server computes differences from redacted JSON, so that no path reveals a part of a secret. It computes drains from the encoded
//! listeners, because a changed key drains connections although its redacted form is the same.
//!
//! If the source reverts a quarantined part during a rollback, `history` can mark the new model `reached only some nodes` before its
//! release.

mod base;
mod difference;
mod drains;
#[cfg(feature = "explain")]
mod explain;
mod fields;
mod kept;
mod listing;
mod nack_origin;
mod nacks;
mod nodes;
mod previous;
mod tree;
mod updates;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::SystemTime;

use axum::Router;
use axum::extract::{Path, State};
use axum::routing::get;
use http::Uri;
use portolan_cache::PastPublication;
use portolan_core::Snapshot;
use portolan_server::internal::Blocking;
use portolan_steering::internal::{ConfigAckStatus, ModelChange};
use portolan_steering::{ConfigId, GroupStatus, QuarantineStatus, Steering};

pub(crate) use self::difference::{Contents, Types};
pub use self::drains::drains_between;
pub(crate) use self::drains::{DrainedListener, delayed_listeners, drained_listeners};
pub use self::fields::fields_between;
use self::nodes::GroupNodes;
use self::updates::{are_routine, published_updates, steered_updates};
pub(crate) use self::updates::{describe_updates, is_configuration};
use crate::api::{ConfigurationJson, DifferenceEnd, DifferenceJson, HistoryJson, Reach};
use crate::fleet::Fleet;
use crate::groups::{GroupStore, label};
use crate::query::Query;
use crate::replica::{Replica, Scope};
use crate::reply::{Json, Problem};

/// The number of digits from which the start of an id names an entry.
const MIN_PREFIX: usize = 4;

/// The places that store configurations. Steering also has those that no node got, and keeps them over a restart.
#[derive(Clone, Debug)]
pub(crate) struct Histories {
    pub(crate) store: Option<Arc<dyn GroupStore>>,
    pub(crate) steering: Option<Steering>,
    pub(crate) blocking: Blocking,
    pub(crate) fleet: Arc<Fleet>,
}

impl Histories {
    pub(crate) fn routes(self) -> Router {
        #[cfg(feature = "explain")]
        let explain = get(explain::get);
        #[cfg(not(feature = "explain"))]
        let explain = get(async || {
            Problem::unsupported("this control plane was built without the feature `explain`")
        });
        Router::new()
            .route("/api/v1/groups/{name}/explain", explain)
            .route("/api/v1/groups/{name}/history", get(list))
            .route("/api/v1/groups/{name}/history/diff", get(diff))
            .route("/api/v1/groups/{name}/history/nodes", get(nodes::get))
            .route("/api/v1/groups/{name}/history/nacks", get(nacks::get))
            .with_state(self)
    }

    /// Their names, for a sentence. `None` if there are none.
    pub(crate) fn other_replicas(&self) -> Option<String> {
        let others = self.fleet.others(Scope::Fleet);
        if others.is_empty() {
            return None;
        }
        Some(Vec::from_iter(others.iter().map(Replica::name)).join(", "))
    }

    pub(crate) fn of(&self, group: &str) -> Result<History, Problem> {
        let store = self.store.as_ref();
        let published = store.and_then(|store| store.configurations(group));
        let published = published.unwrap_or_default();
        let steering = self.steering.as_ref();
        let ack_statuses = steering.map_or_else(Vec::new, |steering| steering.ack_statuses(group));
        let placement = steering.and_then(|steering| steering.placement(group));
        // Steering has no status for a group without a model. The cache then provides the history.
        let steered = steering.and_then(|steering| {
            let status = steering.status(group)?;
            Some(Entry::all_steered(
                steering,
                &status,
                &ack_statuses,
                &published,
            ))
        });
        let kept = steering.map_or_else(BTreeMap::new, |steering| steering.kept_configs(group));
        let changes = match steering {
            Some(steering) if steered.is_some() => steering.model_changes(group),
            _ => listing::published_changes(&published),
        };
        let history = History {
            changes,
            periods: steering.map_or_else(Vec::new, |steering| steering.served_periods(group)),
            kept,
            name: group.to_owned(),
            ack_statuses,
            other_model: placement.and_then(|placement| placement.other_model),
            other_replicas: self.other_replicas(),
            steered: steered.is_some(),
            entries: steered.unwrap_or_else(|| Entry::all_published(group, &published)),
        };
        if history.entries.is_empty() {
            return Err(Problem::unknown_group(group));
        }
        Ok(history)
    }
}

/// The configurations of a group, newest first. There is at least one.
#[derive(Debug)]
pub(crate) struct History {
    name: String,
    steered: bool,
    /// Each configuration once. The first one is the model of this replica.
    entries: Vec<Entry>,
    /// Oldest first.
    changes: Vec<ModelChange>,
    /// See [`Steering::served_periods`].
    periods: Vec<(ConfigId, SystemTime)>,
    /// See [`Steering::kept_configs`].
    kept: BTreeMap<Option<ConfigId>, usize>,
    /// Also of the configurations whose content only other replicas have. Empty without steering.
    ack_statuses: Vec<ConfigAckStatus>,
    /// The model of the other replicas, if this replica lags.
    other_model: Option<ConfigId>,
    other_replicas: Option<String>,
}

#[derive(Debug)]
pub(crate) struct Entry {
    pub(crate) json: ConfigurationJson,
    pub(crate) snapshot: Snapshot,
    group: String,
    /// `None` without steering.
    pub(crate) ack_status: Option<ConfigAckStatus>,
    steering: Option<Steering>,
}

impl History {
    /// The entry that a person means: by its role, its id, its label, or the start of its id.
    pub(crate) fn find(&self, name: &str) -> Result<&Entry, Problem> {
        let by_role = match name {
            "model" => Some(self.model()),
            "served" => Some(self.served()),
            "previous" => Some(self.previous()?),
            _ => None,
        };
        let is_named = |id: ConfigId| id.to_string() == name;
        let entries = || self.entries.iter();
        let by_id = || entries().find(|entry| is_named(entry.json.id));
        let by_stand_in = || entries().find(|entry| entry.stand_in().is_some_and(is_named));
        if let Some(entry) = by_role.or_else(by_id).or_else(by_stand_in) {
            return Ok(entry);
        }
        let is_meant = |entry: &&Entry| {
            entry.json.label.as_deref() == Some(name)
                || (name.len() >= MIN_PREFIX && entry.json.id.to_string().starts_with(name))
        };
        let mut meant = Vec::from_iter(entries().filter(is_meant));
        if meant.is_empty() {
            if let Some(id) = self.served_elsewhere(name) {
                return Err(self.lacks_content(id));
            }
            // The earlier labels of a configuration only count if no entry has that label now.
            meant.extend(entries().filter(|entry| self.had_label(entry, name)));
        }
        let name = portolan_core::internal::LogLimit::cut(name);
        let group = &self.name;
        match meant[..] {
            [entry] => Ok(entry),
            [] => Err(Problem::not_found(format!(
                "the history of group {group:?} on this replica has no configuration with the id or label {name:?}"
            ))),
            [first, second, ..] => Err(Problem::invalid(format!(
                "{name:?} names several configurations, among them {} and {}; use an id",
                first.json.id, second.json.id
            ))),
        }
    }

    fn entry(&self, id: ConfigId) -> Option<&Entry> {
        self.entries.iter().find(|entry| entry.json.id == id)
    }

    /// A configuration that returns can have another label each time.
    fn had_label(&self, entry: &Entry, label: &str) -> bool {
        let mut changes = self.changes.iter();
        changes
            .any(|change| change.config == entry.json.id && change.label.as_deref() == Some(label))
    }

    pub(crate) fn model(&self) -> &Entry {
        &self.entries[0]
    }

    pub(crate) fn served(&self) -> &Entry {
        let served = self.entries.iter().find(|entry| entry.json.served);
        served.unwrap_or_else(|| self.model())
    }

    /// Names the resources that have changed since an entry was replaced, and that a rollback to it leaves alone.
    pub(crate) fn updates_since(&self, entry: &Entry) -> Option<String> {
        // The model of a lagging replica can be older than the entry.
        if self.other_model.is_some() {
            return None;
        }
        describe_updates(
            &entry.snapshot,
            &self.model().snapshot,
            entry.steering.as_ref(),
        )
    }
}

impl Entry {
    fn all_steered(
        steering: &Steering,
        status: &GroupStatus,
        ack_statuses: &[ConfigAckStatus],
        published: &[PastPublication],
    ) -> Vec<Self> {
        let rollout = status.rollout.as_ref();
        let entries = status.history.iter().filter_map(|config| {
            let mut published = published.iter().rev();
            let publication =
                published.find(|past| steering.config_id(past.snapshot()) == config.id);
            let ack_status = ack_statuses
                .iter()
                .find(|ack_status| ack_status.id == config.id)
                .copied();
            let json = ConfigurationJson {
                id: config.id,
                since: config.since,
                label: config.label.clone(),
                publication: publication.map(|past| past.generation().get()),
                model: config.id == status.model,
                served: config.id == status.served,
                on_canaries: rollout.is_some_and(|rollout| rollout.to == config.id),
                overtaken: rollout.is_some_and(|rollout| rollout.overtaken.contains(&config.id)),
                denied: config.is_denied,
                reached: ack_status.map(|ack_status| {
                    match (ack_status.has_ack, ack_status.periods_ago) {
                        (false, _) => Reach::None,
                        (true, Some(_)) if !ack_status.has_nack => Reach::All,
                        (true, _) => Reach::Some,
                    }
                }),
                omitted: config.omitted,
                first_changes: Vec::new(),
                nodes: None,
                was_nacked: ack_status.is_some_and(|ack_status| ack_status.has_nack),
                repeated: false,
                replaced: None,
                changes: None,
                base: None,
            };
            Some(Self {
                json,
                snapshot: steering.configuration(&status.name, config.id)?,
                group: status.name.clone(),
                ack_status,
                steering: Some(steering.clone()),
            })
        });
        entries.collect()
    }

    /// Like steering, has one entry for a configuration that returned.
    fn all_published(group: &str, published: &[PastPublication]) -> Vec<Self> {
        let mut entries = Vec::<Self>::new();
        for (age, past) in published.iter().rev().enumerate() {
            let id = ConfigId::of(past.snapshot());
            if entries.iter().any(|entry| entry.json.id == id) {
                continue;
            }
            let json = ConfigurationJson {
                id,
                since: past.published().unwrap_or(SystemTime::UNIX_EPOCH),
                label: label(past.snapshot()),
                publication: Some(past.generation().get()),
                model: age == 0,
                served: age == 0,
                on_canaries: false,
                overtaken: false,
                denied: false,
                reached: None,
                omitted: 0,
                first_changes: Vec::new(),
                nodes: None,
                was_nacked: false,
                repeated: false,
                replaced: None,
                changes: None,
                base: None,
            };
            entries.push(Self {
                json,
                snapshot: past.snapshot().clone(),
                group: group.to_owned(),
                ack_status: None,
                steering: None,
            });
        }
        entries
    }

    /// See [`ConfigAckStatus::stand_in`]. It is the id of this configuration without its quarantined parts, if the nodes had it so.
    fn stand_in(&self) -> Option<ConfigId> {
        self.ack_status?.stand_in
    }

    /// The configuration that a rollback to this entry sends, if the nodes had it without quarantined parts.
    pub(crate) fn as_nodes_had_it(&self) -> Option<Self> {
        let id = self.stand_in()?;
        let steering = self.steering.clone()?;
        Some(Self {
            json: ConfigurationJson {
                id,
                label: None,
                ..self.json.clone()
            },
            snapshot: steering.configuration(&self.group, id)?,
            group: self.group.clone(),
            ack_status: self.ack_status,
            steering: Some(steering),
        })
    }

    /// The id and the label, for a sentence.
    pub(crate) fn title(&self) -> String {
        match &self.json.label {
            Some(label) => format!("{} (label {label:?})", self.json.id),
            None => self.json.id.to_string(),
        }
    }

    /// The configuration without its quarantined changes, if it has any.
    pub(crate) fn without_quarantined(&self) -> Option<Snapshot> {
        let steering = self.steering.as_ref()?;
        let sent = steering.without_quarantined(&self.group, self.json.id)?;
        Some(sent).filter(|sent| steering.config_id(sent) != steering.config_id(&self.snapshot))
    }

    /// The change for nodes with this configuration if its quarantine ends.
    pub(crate) fn preview_of_quarantined(&self) -> Option<DifferenceJson> {
        Some(DifferenceJson {
            also_changed: None,
            ..self.difference(
                [&self.without_quarantined()?, &self.snapshot],
                self,
                Contents::Abridged,
            )
        })
    }

    /// The version of the resource that has this part.
    pub(crate) fn version_of(&self, part: &QuarantineStatus) -> Option<String> {
        let resource = self.snapshot.lookup(&part.type_url, &part.name).present()?;
        Some(resource.version().to_string())
    }

    /// The change for the nodes. A command sends no quarantined change, and changes no other type.
    pub(crate) fn preview_to(&self, to: &Self) -> DifferenceJson {
        self.difference_as_sent(to, Contents::Abridged)
    }

    fn difference_as_sent(&self, to: &Self, contents: Contents) -> DifferenceJson {
        let [old, new] = [self, to].map(|entry| {
            entry
                .without_quarantined()
                .unwrap_or_else(|| entry.snapshot.clone())
        });
        DifferenceJson {
            also_changed: None,
            ..self.difference([&old, &new], to, contents)
        }
    }

    fn difference(
        &self,
        [old, new]: [&Snapshot; 2],
        to: &Self,
        contents: Contents,
    ) -> DifferenceJson {
        let [from, to] = [self, to].map(|entry| DifferenceEnd::Configuration(entry.json.id));
        let types = Types::Configuration(self.steering.as_ref());
        DifferenceJson::between([(from, old), (to, new)], types, contents)
    }
}

async fn list(
    State(histories): State<Histories>,
    Path(name): Path<String>,
) -> Result<Json<HistoryJson>, Problem> {
    let (nodes, nacks) = tokio::join!(
        GroupNodes::count(&histories, &name),
        nacks::of_all_replicas(&histories, &name)
    );
    let blocking = histories.blocking.clone();
    let read = move || {
        let history = histories.of(&name)?;
        let updates = match histories.steering.filter(|_| history.steered) {
            Some(steering) => steered_updates(&steering.updates(&name)),
            None => {
                let publications = histories.store.and_then(|store| store.publications(&name));
                published_updates(&publications.unwrap_or_default())
            }
        };
        Ok(Json(HistoryJson {
            steered: history.steered,
            entries: history.listing(&nodes),
            previous: history.previous().ok().map(|entry| entry.json.id),
            routine_updates: are_routine(&updates, history.model().json.since),
            updates,
            nacks: history.trace(nacks),
            uncounted_replicas: nodes.uncounted_replicas,
            name,
        }))
    };
    blocking.run(read).await
}

async fn diff(
    State(histories): State<Histories>,
    Path(name): Path<String>,
    uri: Uri,
) -> Result<Json<DifferenceJson>, Problem> {
    let blocking = histories.blocking.clone();
    let read = move || {
        let history = histories.of(&name)?;
        let query = Query::of(&uri);
        let from = history.find(query.get("from").as_deref().unwrap_or("previous"))?;
        let to = history.find(query.get("to").as_deref().unwrap_or("model"))?;
        let contents = Contents::requested_by(&query);
        Ok(Json(match query.get("as_sent") {
            Some(_) => from.difference_as_sent(to, contents),
            None => from.difference([&from.snapshot, &to.snapshot], to, contents),
        }))
    };
    blocking.run(read).await
}
