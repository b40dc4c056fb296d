//! The way from a part to the answers of the nodes, and from a resource back to its part.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::Arc;

use portolan_core::internal::lock;
use portolan_core::{Generation, GroupKey, Resource, Snapshot, SnapshotWriter};

use super::contents::entry;
use super::run::{Run, Types};
use super::{Groups, Key, Part, PartError, Tables, key_of};
use crate::delivery_tracker::Subject;
use crate::{Publisher, Rejection};

/// The state of a part in all groups that have it. Its `Display` output is a line for the status of your own object, such as
/// `ACKed by 48 of 50 nodes; NACKed by 2: …`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct PartStatus {
    /// The groups that include the part or read its value. With 0, the part has not run, so it has no error either.
    pub groups: usize,
    /// The connected nodes of these groups.
    pub nodes: usize,
    /// The nodes that ACKed the present result of the part: its resources, and those of the functions that read its value.
    /// The parts that it includes have their own status. As in a [wait](crate::NodeOutcome::Acked), a node need not subscribe to them.
    pub acked: usize,
    /// The nodes that NACKed the result. Envoy names the clusters and listeners that it rejects, and gRPC's C core all resources.
    /// Any other NACK counts for each part that has changed a resource of this type since the node last ACKed it on this stream,
    /// whether or not the node subscribes to that resource.
    pub nacked: usize,
    /// One of these NACKs. Its message can concern another object, and so another tenant.
    pub rejection: Option<Rejection>,
    /// The part failed, a check denied one of its resources, or another part adds a different resource with the same name.
    pub error: Option<PartError>,
    /// The reason why nodes do not get the result of a part without an error: another part of its unit failed, a gate denied the
    /// snapshot, or a rollback, rollout or quarantine holds it. If steering holds a route configuration, this applies to each part
    /// whose value is in one. The text can contain the error of another object.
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
        if let Some(rejection) = &self.rejection {
            write!(f, "; NACKed by {}: {}", self.nacked, rejection.message())?;
        }
        match &self.withheld {
            Some(reason) => write!(f, "; withheld: {reason}"),
            None => Ok(()),
        }
    }
}

/// The state of a part in one group.
#[derive(Clone)]
pub(super) struct Standing {
    pub(super) run: Arc<Run>,
    /// The types of the resources that its value can be in.
    pub(super) consumers: Types,
    pub(super) stage: Stage,
}

#[derive(Clone)]
pub(super) enum Stage {
    /// The group depends on the outcome, but does not have the resources.
    Unused,
    /// The job of the group is running.
    Waiting,
    /// The first publication with the result.
    Published(Generation),
    Held(Arc<Held>),
}

pub(super) struct Held {
    /// The part's own error, or another reason.
    cause: Result<Arc<str>, PartError>,
    /// The run whose resources the group still has.
    pub(super) kept: Option<Arc<Run>>,
}

impl Held {
    pub(super) fn failed(error: &PartError, kept: Option<&Arc<Run>>) -> Arc<Self> {
        Arc::new(Self {
            cause: Err(error.clone()),
            kept: kept.cloned(),
        })
    }

    pub(super) fn because(reason: &Arc<str>, kept: &Option<Arc<Run>>) -> Arc<Self> {
        Arc::new(Self {
            cause: Ok(Arc::clone(reason)),
            kept: kept.clone(),
        })
    }
}

impl<G: GroupKey, D> Publisher<Tables, G, D> {
    /// The state of a part after the last translation of each group. To include all earlier edits, [`flush`](Self::flush) first.
    /// A part runs only for groups that have nodes or are [registered](Self::serve_group).
    ///
    /// The cost depends on the nodes that have the part, so you can poll the status. Nodes are counted only if the loop has a
    /// [tracker](crate::PublishLoopBuilder::with_tracker), as that of a `ControlPlane` does.
    #[must_use]
    pub fn part_status<T>(&self, part: Part<T>, key: &str) -> PartStatus
    where
        T: PartialEq + Send + Sync + 'static,
    {
        let mut status = PartStatus::default();
        let Some((groups, stages)) = self.board.tracked().zip(self.stages()) else {
            return status;
        };
        let mut standings = Vec::new();
        if let Some(part) = groups.graph.find(part.id(), key) {
            let all = lock(&part.groups);
            standings.extend(
                all.iter()
                    .map(|(number, standing)| (*number, standing.clone())),
            );
        }
        // The same state must give the same examples of errors, or a caller would keep rewriting its object.
        standings.sort_unstable_by_key(|(number, _)| *number);
        for (number, standing) in standings {
            let Some(group) = groups.group(number) else {
                continue;
            };
            status.groups += 1;
            let subject = standing.add_to(&mut status);
            let lacking = subject
                .as_ref()
                .map(|subject| lacking(subject, &*stages.writer, &group, &mut status));
            if let Some(tracker) = &self.tracker {
                tracker.count(
                    &group,
                    subject.as_ref(),
                    &lacking.unwrap_or_default(),
                    &mut status,
                );
            }
        }
        status
    }
}

/// The nodes from which steering withholds a published result. Adds the reason to the status.
fn lacking<G: GroupKey>(
    subject: &Subject<'_>,
    cache: &dyn SnapshotWriter<G>,
    group: &G,
    status: &mut PartStatus,
) -> BTreeSet<String> {
    let Some((withheld, model)) = cache
        .withheld(group)
        .and_then(|withheld| Some((withheld, cache.get(group)?)))
    else {
        return BTreeSet::new();
    };
    // A value cannot be recognized in a resource, so each difference in a type that it can be in counts.
    let has_result = |served: &Snapshot| {
        let has = |own: &Resource| {
            entry(served, &key_of(own)).is_some_and(|theirs| theirs.same_content(own))
        };
        let mut consumers = model
            .sets()
            .filter(|(url, _)| subject.consumers.contains(url));
        subject.resources.iter().all(has)
            && consumers.all(|(url, set)| {
                served
                    .set(url)
                    .is_some_and(|theirs| theirs.same_content(set))
            })
    };
    let lacking = withheld
        .nodes
        .into_iter()
        .filter(|(_, served)| !has_result(served));
    let lacking: BTreeSet<_> = lacking.map(|(node, _)| node).collect();
    if !lacking.is_empty() {
        status
            .withheld
            .get_or_insert_with(|| withheld.reason.into());
    }
    lacking
}

impl Standing {
    /// Adds the error or the reason. Returns the result if it is published.
    fn add_to(&self, status: &mut PartStatus) -> Option<Subject<'_>> {
        let cause = match (self.run.error(), &self.stage) {
            (Some(error), _) => Err(error.clone()),
            (None, Stage::Held(held)) => held.cause.clone(),
            (None, Stage::Unused) => Ok("the function that reads its value has failed".into()),
            (None, Stage::Waiting) => return None,
            (None, Stage::Published(since)) => {
                return Some(Subject {
                    since: *since,
                    resources: &self.run.resources,
                    consumers: self.consumers,
                });
            }
        };
        match cause {
            Ok(reason) => status.withheld = status.withheld.take().or(Some(reason)),
            Err(error) => status.error = status.error.take().or(Some(error)),
        }
        None
    }
}

impl<G: GroupKey> Groups<G> {
    /// The function and the key of the part that adds each resource of a group. Costs O(parts of all groups).
    pub(crate) fn origins(&self, group: &str) -> BTreeMap<Key, (&'static str, Arc<str>)> {
        let mut origins = BTreeMap::new();
        let Some(number) = self.number(group) else {
            return origins;
        };
        for part in self.graph.parts() {
            let standing = lock(&part.groups).get(&number).cloned();
            let Some(Standing { run, stage, .. }) = &standing else {
                continue;
            };
            let kept = match stage {
                Stage::Unused => continue,
                Stage::Held(held) => held.kept.as_ref(),
                Stage::Waiting | Stage::Published(_) => None,
            };
            let origin = (part.function.name, Arc::clone(&part.key));
            for resource in kept
                .into_iter()
                .chain([run])
                .flat_map(|run| run.resources.iter())
            {
                // Of several parts with an equal resource, the page always shows the same one.
                let first = origins
                    .entry(key_of(resource))
                    .or_insert_with(|| origin.clone());
                *first = origin.clone().min(first.clone());
            }
        }
        origins
    }
}
