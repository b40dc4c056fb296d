//! Compares the number of upstream requests of the canaries with that of the other nodes. A request that a proxy answers itself is in
//! no report, so it only shows as a lower number.

use std::collections::HashMap;
use std::hash::{BuildHasher, RandomState};
use std::sync::Arc;
use std::time::Duration;

use portolan_steering::internal::NodeLoad;
use tokio::time::Instant;

use super::errors::{SIGNIFICANT, deviance};
use super::sample::Sample;

/// The time in which a report loses two thirds of its weight in the usual rate of its node.
const MEMORY: Duration = Duration::from_mins(5);
/// A node has a usual rate after reports for this time. It is also the least lag by which `joined_after` recognizes a successor.
const MIN_HISTORY: Duration = Duration::from_secs(15);
const MAX_NODES: usize = 100_000;
/// The nodes in the report to other replicas.
const MAX_SHARED_NODES: usize = 32;
/// The least deviation of a healthy node from its expected number of requests, as a share: if that number follows from the node's
/// usual rate, and if all nodes are taken to be equal. A few other nodes can agree by chance.
const SPREAD: f64 = 0.2;
const BLIND_SPREAD: f64 = 0.45;
/// The standard deviations by which the canaries must fall short.
const DEVIATIONS: f64 = 3.0;
/// Canaries with this share of their expected requests always pass.
const ENOUGH: f64 = 0.8;
/// A node is silent below this share of its usual requests. A draining proxy still gets some on its open connections.
const SILENT: f64 = 0.1;

/// The usual rates of the nodes, by the hash of their ids.
#[derive(Debug, Default)]
pub(super) struct History {
    hasher: RandomState,
    nodes: HashMap<u64, Known>,
    swept: Option<Instant>,
}

#[derive(Debug)]
struct Known {
    usual: Volume,
    first_report: Instant,
    last_report: Instant,
}

/// The requests of one node in some time.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Volume {
    requests: f64,
    seconds: f64,
}

/// The nodes of one side in one call.
pub(super) type Volumes = HashMap<Arc<str>, Volume>;

impl History {
    pub(super) fn add(&mut self, sample: &Sample) {
        let now = sample.received;
        let key = self.hasher.hash_one(&*sample.node);
        if self.swept.is_none_or(|at| now >= at + MEMORY) {
            self.nodes.retain(|_, node| now < node.last_report + MEMORY);
            self.swept = Some(now);
        }
        if self.nodes.len() < MAX_NODES || self.nodes.contains_key(&key) {
            let node = self.nodes.entry(key).or_insert_with(|| Known {
                usual: Volume::default(),
                first_report: now,
                last_report: now,
            });
            let pause = now.duration_since(node.last_report);
            let weight = (-pause.div_duration_f64(MEMORY)).exp();
            let usual = &mut node.usual;
            (usual.requests, usual.seconds) = (usual.requests * weight, usual.seconds * weight);
            usual.add(sample);
            node.last_report = now;
        }
    }

    /// The requests per second of those nodes that have reported for long enough.
    pub(super) fn rates<'a>(&self, nodes: [&'a [String]; 2]) -> HashMap<&'a str, f64> {
        let rate = |node: &'a String| {
            let usual = self.get(node)?.usual;
            let is_known = usual.seconds >= MIN_HISTORY.as_secs_f64();
            is_known.then(|| (node.as_str(), usual.requests / usual.seconds))
        };
        nodes.into_iter().flatten().filter_map(rate).collect()
    }

    /// The number of nodes that can be the successors of these ones, and have begun to report within the time `lately`.
    pub(super) fn joined_after(&self, nodes: &[String], lately: Duration) -> usize {
        let known = nodes.iter().filter_map(|node| self.get(node));
        let Some(oldest) = known.map(|node| node.first_report).min() else {
            return 0;
        };
        // After a restart of the server, all nodes begin to report at about the same time.
        let has_joined = |node: &&Known| {
            node.first_report >= oldest + MIN_HISTORY && node.first_report.elapsed() < lately
        };
        self.nodes.values().filter(has_joined).count()
    }

    fn get(&self, node: &str) -> Option<&Known> {
        self.nodes.get(&self.hasher.hash_one(node))
    }
}

impl Volume {
    pub(super) fn add(&mut self, sample: &Sample) {
        self.requests += sample.total().count() as f64;
        self.seconds += sample.interval.as_secs_f64();
    }

    /// `usual` is in requests per second.
    pub(super) fn is_silent(self, usual: Option<f64>) -> bool {
        self.requests <= SILENT * usual.unwrap_or_default() * self.seconds
    }
}

/// Some of these nodes, for other replicas.
pub(super) fn to_loads(nodes: &Volumes, usual: &HashMap<&str, f64>) -> Vec<NodeLoad> {
    let mut loads = Vec::new();
    for (id, volume) in nodes.iter().take(MAX_SHARED_NODES) {
        loads.push(NodeLoad {
            requests: volume.requests as u64,
            milliseconds: (volume.seconds * 1000.0) as u64,
            usual_per_hour: usual.get(&**id).map(|rate| (rate * 3600.0) as u64),
        });
    }
    loads
}

/// Fails if the canaries send fewer requests than their usual rates and the present traffic of the other nodes predict.
/// `elsewhere` are the other nodes on other replicas.
pub(super) fn compare(
    sides: [&Volumes; 2],
    usual: &HashMap<&str, f64>,
    elsewhere: &[NodeLoad],
) -> Result<(), String> {
    let mut sides = sides.map(|side| {
        Vec::from_iter(
            side.iter()
                .map(|(id, volume)| (*volume, usual.get(&**id).copied())),
        )
    });
    for node in elsewhere {
        let volume = Volume {
            requests: node.requests as f64,
            seconds: node.milliseconds as f64 / 1000.0,
        };
        sides[1].push((
            volume,
            node.usual_per_hour.map(|usual| usual as f64 / 3600.0),
        ));
    }
    // The requests of each node, and its weight. A node without a usual rate may have had the change since its start.
    let weigh = |same_rate: Option<f64>| {
        sides.each_ref().map(|side| {
            let nodes = side.iter().filter(|(volume, _)| volume.seconds > 0.0);
            let nodes = nodes.filter_map(|(volume, usual)| {
                Some((volume.requests, same_rate.or(*usual)? * volume.seconds))
            });
            nodes.collect::<Vec<_>>()
        })
    };
    let mut weighed = weigh(None);
    let mut spread = SPREAD;
    if weighed[0].is_empty() || weighed[1].iter().all(|(_, weight)| *weight == 0.0) {
        (weighed, spread) = (weigh(Some(1.0)), BLIND_SPREAD);
    }
    let sum = |nodes: &[(f64, f64)], term: &dyn Fn(f64, f64) -> f64| -> f64 {
        nodes
            .iter()
            .map(|(count, weight)| term(*count, *weight))
            .sum()
    };
    let [canaries, others] = &weighed;
    let sent = sum(canaries, &|observed, _| observed);
    let seen = sum(others, &|observed, _| observed);
    let scale = seen / sum(others, &|_, expected| expected);
    let expected = scale * sum(canaries, &|_, expected| expected);
    if expected.is_nan() || expected <= 0.0 {
        return Ok(());
    }
    let scatter = sum(others, &|count, weight| (count - scale * weight).powi(2))
        / sum(others, &|_, weight| (scale * weight).powi(2));
    let nodes = others.len() as f64;
    let variance = (scatter * nodes / (nodes - 1.0).max(1.0)).max(spread * spread);
    // A sum varies less than its nodes, unless one of them has most of the weight.
    let of_sum = |side: &[(f64, f64)]| {
        (variance * sum(side, &|_, expected| expected * expected)
            / sum(side, &|_, expected| expected).powi(2))
        .ln_1p()
    };
    let deviation = (of_sum(canaries) + of_sum(others)).sqrt();
    let least = expected * (-DEVIATIONS * deviation).exp().min(ENOUGH);
    if sent < least && deviance(sent, least) >= SIGNIFICANT / 2.0 {
        return Err(format!(
            "the canaries sent {sent:.0} upstream requests, but the traffic of the other nodes predicts {expected:.0}"
        ));
    }
    Ok(())
}
