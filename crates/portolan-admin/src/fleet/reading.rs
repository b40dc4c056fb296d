//! Combines the nodes of all replicas into one encoded list.

use std::collections::HashMap;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::iter::repeat_n;
use std::time::{Duration, SystemTime};

use axum::body::Bytes;
use http::HeaderValue;
use serde::{Deserialize, Serialize};
use tokio::time::Instant;

use super::Fleet;
use super::listed_node::{Fields, ListedNode};
use crate::problems::Line;
use crate::replica::Replica;
use crate::verdict::State;

/// The age from which a node that is behind needs attention. Clusters can take some seconds to warm.
const LONG: Duration = Duration::from_secs(30);

/// The list of another replica, or the reason why it is unreachable.
pub(super) type Answer = (Replica, Result<Bytes, String>);

/// The fleet at some time, encoded.
#[derive(Debug)]
pub(crate) struct Reading {
    pub(super) at: Instant,
    pub(super) tag: HeaderValue,
    pub(super) body: Bytes,
    /// The nodes of other replicas, by id.
    elsewhere: HashMap<Box<str>, Replica>,
}

impl Reading {
    pub(super) fn new(fleet: &Fleet, max: usize, answers: &[Answer]) -> Self {
        let (at, now) = (Instant::now(), SystemTime::now());
        let mut others = ListedNode::of_ended_streams(&fleet.xds, now);
        let mut problems = fleet.origins.lines();
        let other_replicas = answers
            .iter()
            .map(|answer| add(&mut others, &mut problems, answer));
        let mut other_replicas: Vec<_> = other_replicas.collect();
        let (status, mut connected) = (fleet.xds.status(), fleet.connected.blocking_lock());
        let connected =
            connected.update(status, |node| ListedNode::of(node, status.resource_types()));
        let mut nodes = current_entries(connected.chain(&others));
        let mut elsewhere = HashMap::new();
        for ((replica, _), other) in answers.iter().zip(&mut other_replicas) {
            let is_there = |node: &&ListedNode| node.replica.as_deref() == Some(replica.name());
            for node in nodes.iter().copied().filter(is_there) {
                other.nodes += 1;
                elsewhere.insert(node.id.clone(), replica.clone());
            }
        }
        let summary = Summary::of(&nodes, now);
        if nodes.len() > max {
            let by_attention = |a: &&ListedNode, b: &&ListedNode| {
                let by_name = || padded(&a.id).cmp(padded(&b.id));
                urgency(a, now).cmp(&urgency(b, now)).then_with(by_name)
            };
            nodes.select_nth_unstable_by(max, by_attention);
            nodes.truncate(max);
            nodes.sort_unstable_by_key(|node| &node.id);
        }
        let listed = Listed {
            generated_at: now,
            replica: fleet.replica.as_deref(),
            other_replicas,
            omitted: summary.nodes - nodes.len(),
            summary,
            problems,
        };
        let body = listed.json(&nodes);
        Self {
            at,
            tag: tag(&body),
            body: body.into(),
            elsewhere,
        }
    }

    /// The replica of a node, unless it is this one.
    pub(crate) fn replica_of(&self, node: &str) -> Option<&Replica> {
        self.elsewhere.get(node)
    }
}

/// The order of the page: by state, and then the problem that has lasted longest.
fn urgency(node: &ListedNode, now: SystemTime) -> (u8, SystemTime) {
    match node.state {
        State::Nacking => (0, node.since),
        State::Behind if is_long(node, now) => (1, node.since),
        State::Disconnected => (2, node.since),
        State::Behind => (3, node.since),
        State::Latest => (4, now),
    }
}

fn is_long(node: &ListedNode, now: SystemTime) -> bool {
    now.duration_since(node.since).is_ok_and(|age| age > LONG)
}

/// A name whose numbers have eight digits, so that `edge-9` is before `edge-10`.
fn padded(name: &str) -> impl Iterator<Item = &u8> {
    let runs = name
        .as_bytes()
        .chunk_by(|a, b| a.is_ascii_digit() == b.is_ascii_digit());
    runs.flat_map(|run| {
        let width: usize = if run[0].is_ascii_digit() { 8 } else { 0 };
        repeat_n(&b'0', width.saturating_sub(run.len())).chain(run)
    })
}

/// One entry for each node, ordered by id.
fn current_entries<'a>(entries: impl Iterator<Item = &'a ListedNode>) -> Vec<&'a ListedNode> {
    let mut entries: Vec<_> = entries.map(|node| (&*node.id, node)).collect();
    entries.sort_by(|a, b| a.0.cmp(b.0).then_with(|| b.1.recency().cmp(&a.1.recency())));
    entries.dedup_by_key(|(id, _)| *id);
    entries.into_iter().map(|(_, node)| node).collect()
}

/// Adds the nodes and the problems of another replica.
fn add<'a>(
    nodes: &mut Vec<ListedNode>,
    problems: &mut Vec<Line>,
    (replica, body): &'a Answer,
) -> OtherReplica<'a> {
    #[derive(Deserialize)]
    struct List {
        nodes: Vec<Fields<'static>>,
        /// Replicas of earlier releases have no such field.
        #[serde(default)]
        problems: Vec<Line>,
    }
    let name = replica.name();
    let added = body.clone().and_then(|body| {
        let list = serde_json::from_slice::<List>(&body);
        let list = list.map_err(|error| format!("invalid list of nodes: {error}"))?;
        nodes.extend(
            list.nodes
                .into_iter()
                .map(|node| ListedNode::of_replica(node, name)),
        );
        for mut problem in list.problems {
            problem.replica = Some(name.to_owned());
            problems.push(problem);
        }
        Ok(())
    });
    OtherReplica {
        name,
        nodes: 0,
        error: added.err(),
    }
}

/// The `ETag` of an encoded [`Listed`]. It covers all fields after the time.
fn tag(body: &[u8]) -> HeaderValue {
    let mut hasher = DefaultHasher::new();
    body.splitn(2, |byte| *byte == b',')
        .nth(1)
        .hash(&mut hasher);
    let tag = format!("W/\"{:016x}\"", hasher.finish());
    HeaderValue::try_from(tag).expect("a tag has only hexadecimal digits")
}

#[derive(Serialize)]
struct Listed<'a> {
    #[serde(with = "crate::time")]
    generated_at: SystemTime,
    replica: Option<&'a str>,
    other_replicas: Vec<OtherReplica<'a>>,
    summary: Summary,
    omitted: usize,
    problems: Vec<Line>,
}

impl Listed<'_> {
    /// The JSON of these fields, followed by the field `nodes`.
    fn json(&self, nodes: &[&ListedNode]) -> Vec<u8> {
        let mut json = serde_json::to_vec(self).expect("maps have keys of text");
        json.pop();
        json.extend(b",\"nodes\":[");
        json.reserve(nodes.iter().map(|node| node.json.len() + 2).sum());
        for node in nodes {
            json.extend(&node.json);
            json.push(b',');
        }
        json.pop_if(|last| *last == b',');
        json.extend(b"]}");
        json
    }
}

#[derive(Serialize)]
struct OtherReplica<'a> {
    name: &'a str,
    nodes: usize,
    /// The reason why the replica is unreachable.
    error: Option<String>,
}

#[derive(Debug, Default, PartialEq, Eq, Serialize)]
struct Summary {
    nodes: usize,
    latest: usize,
    nacking: usize,
    behind: usize,
    behind_over_30s: usize,
    disconnected: usize,
}

impl Summary {
    fn of(nodes: &[&ListedNode], now: SystemTime) -> Self {
        let mut summary = Self::default();
        for node in nodes {
            summary.nodes += 1;
            match node.state {
                State::Latest => summary.latest += 1,
                State::Nacking => summary.nacking += 1,
                State::Disconnected => summary.disconnected += 1,
                State::Behind => {
                    summary.behind += 1;
                    summary.behind_over_30s += usize::from(is_long(node, now));
                }
            }
        }
        summary
    }
}
