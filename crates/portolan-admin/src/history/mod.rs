//! `GET /api/v1/groups/{name}/history` and below: the configurations of a group, and the differences between them.

mod difference;
mod drains;
mod fields;

use std::sync::Arc;
use std::time::SystemTime;

use axum::Router;
use axum::extract::{Path, State};
use axum::routing::get;
use http::Uri;
use portolan_cache::PastPublication;
use portolan_core::Snapshot;
use portolan_steering::{ConfigId, GroupStatus, Steering};
use serde::Serialize;

pub(crate) use self::difference::{Counts, Difference, Types, is_configuration};
use crate::blocking::Blocking;
use crate::groups::{GroupStore, label};
use crate::query::Query;
use crate::reply::{Json, Problem};

/// The number of digits from which the start of an id names an entry.
const MIN_PREFIX: usize = 4;

/// The places that store configurations. Steering also has those that no node got, and keeps them over a restart.
#[derive(Clone, Debug)]
pub(crate) struct Histories {
    pub(crate) store: Option<Arc<dyn GroupStore>>,
    pub(crate) steering: Option<Steering>,
    pub(crate) blocking: Blocking,
}

impl Histories {
    pub(crate) fn routes(self) -> Router {
        Router::new()
            .route("/api/v1/groups/{name}/history", get(list))
            .route("/api/v1/groups/{name}/history/diff", get(diff))
            .with_state(self)
    }

    pub(crate) fn of(&self, group: &str) -> Result<History, Problem> {
        let published = self
            .store
            .as_ref()
            .and_then(|store| store.configurations(group));
        let published = published.unwrap_or_default();
        let steered = self.steering.as_ref().and_then(|steering| {
            let status = steering.status(group)?;
            Some(Entry::all_steered(steering, &status, &published))
        });
        let history = History {
            name: group.to_owned(),
            steered: steered.is_some(),
            entries: steered.unwrap_or_else(|| Entry::all_published(&published)),
        };
        match history.entries.is_empty() {
            true => Err(Problem::unknown_group(group)),
            false => Ok(history),
        }
    }
}

/// The configurations of a group, newest first. There is at least one.
#[derive(Debug, Serialize)]
pub(crate) struct History {
    name: String,
    steered: bool,
    entries: Vec<Entry>,
}

#[derive(Debug, Serialize)]
pub(crate) struct Entry {
    pub(crate) id: ConfigId,
    #[serde(with = "crate::time")]
    since: SystemTime,
    label: Option<String>,
    /// The last publication that changed the group to this configuration.
    publication: Option<u64>,
    model: bool,
    served: bool,
    on_canaries: bool,
    /// Whether some nodes keep it from a rollout that a newer one has replaced.
    overtaken: bool,
    pub(crate) denied: bool,
    omitted: usize,
    /// Compared with the next older entry.
    changes: Option<Counts>,
    #[serde(skip)]
    snapshot: Snapshot,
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
        let by_id = || {
            self.entries
                .iter()
                .find(|entry| entry.id.to_string() == name)
        };
        if let Some(entry) = by_role.or_else(by_id) {
            return Ok(entry);
        }
        let is_meant = |entry: &&Entry| {
            entry.label.as_deref() == Some(name)
                || (name.len() >= MIN_PREFIX && entry.id.to_string().starts_with(name))
        };
        let (name, group) = (portolan_core::LogLimit::cut(name), &self.name);
        match self.entries.iter().filter(is_meant).collect::<Vec<_>>()[..] {
            [entry] => Ok(entry),
            [] => Err(Problem::not_found(format!(
                "the history of group {group:?} on this replica has no configuration with the id or label {name:?}"
            ))),
            [first, second, ..] => Err(Problem::invalid(format!(
                "{name:?} names several configurations, among them {} and {}; use an id",
                first.id, second.id
            ))),
        }
    }

    pub(crate) fn model(&self) -> &Entry {
        &self.entries[0]
    }

    pub(crate) fn served(&self) -> &Entry {
        let served = self.entries.iter().find(|entry| entry.served);
        served.unwrap_or_else(|| self.model())
    }

    /// The configuration before the change that is in question. If nodes lack the model, they still have it. A repeated
    /// rollback therefore does not go further back by accident.
    fn previous(&self) -> Result<&Entry, Problem> {
        let older = &self.entries[1..];
        let served = older.iter().find(|entry| entry.served);
        let previous = served.or_else(|| older.iter().find(|entry| !entry.denied));
        previous.ok_or_else(|| {
            let group = &self.name;
            Problem::not_found(format!(
                "group {group:?} has no earlier configuration on this replica"
            ))
        })
    }
}

impl Entry {
    fn all_steered(
        steering: &Steering,
        status: &GroupStatus,
        published: &[PastPublication],
    ) -> Vec<Self> {
        let entries = status.history.iter().filter_map(|config| {
            let mut published = published.iter().rev();
            let publication = published.find(|past| ConfigId::of(past.snapshot()) == config.id);
            Some(Self {
                id: config.id,
                since: config.since,
                label: config.label.clone(),
                publication: publication.map(|past| past.generation().get()),
                model: config.id == status.model,
                served: config.id == status.served,
                on_canaries: status
                    .rollout
                    .as_ref()
                    .is_some_and(|rollout| rollout.to == config.id),
                overtaken: status
                    .rollout
                    .as_ref()
                    .is_some_and(|rollout| rollout.overtaken.contains(&config.id)),
                denied: config.is_denied,
                omitted: config.omitted,
                changes: None,
                snapshot: steering.configuration(&status.name, config.id)?,
            })
        });
        entries.collect()
    }

    /// Like steering, lists a configuration that returned once, with its first label.
    fn all_published(published: &[PastPublication]) -> Vec<Self> {
        let mut entries = Vec::<Self>::new();
        for (age, past) in published.iter().rev().enumerate() {
            let (id, label) = (ConfigId::of(past.snapshot()), label(past.snapshot()));
            if let Some(later) = entries.iter_mut().find(|entry| entry.id == id) {
                later.label = label.or_else(|| later.label.take());
                continue;
            }
            entries.push(Self {
                id,
                since: past.published().unwrap_or(SystemTime::UNIX_EPOCH),
                label,
                publication: Some(past.generation().get()),
                model: age == 0,
                served: age == 0,
                on_canaries: false,
                overtaken: false,
                denied: false,
                omitted: 0,
                changes: None,
                snapshot: past.snapshot().clone(),
            });
        }
        entries
    }

    /// The id and the label, for a sentence.
    pub(crate) fn title(&self) -> String {
        match &self.label {
            Some(label) => format!("{} (label {label:?})", self.id),
            None => self.id.to_string(),
        }
    }

    pub(crate) fn difference_to(&self, to: &Self) -> Difference<ConfigId> {
        let ends = [(self.id, &self.snapshot), (to.id, &to.snapshot)];
        Difference::between(ends, Types::Configuration)
    }
}

async fn list(
    State(histories): State<Histories>,
    Path(name): Path<String>,
) -> Result<Json<History>, Problem> {
    let blocking = histories.blocking.clone();
    let read = move || {
        let mut history = histories.of(&name)?;
        for at in 1..history.entries.len() {
            let (old, new) = (
                &history.entries[at].snapshot,
                &history.entries[at - 1].snapshot,
            );
            history.entries[at - 1].changes = Some(Counts::between(old, new, Types::Configuration));
        }
        Ok(Json(history))
    };
    blocking.run(read).await
}

async fn diff(
    State(histories): State<Histories>,
    Path(name): Path<String>,
    uri: Uri,
) -> Result<Json<Difference<ConfigId>>, Problem> {
    let blocking = histories.blocking.clone();
    let read = move || {
        let (history, query) = (histories.of(&name)?, Query::of(&uri));
        let from = history.find(query.get("from").as_deref().unwrap_or("previous"))?;
        let to = history.find(query.get("to").as_deref().unwrap_or("model"))?;
        Ok(Json(from.difference_to(to)))
    };
    blocking.run(read).await
}
