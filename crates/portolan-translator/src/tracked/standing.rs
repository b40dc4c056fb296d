//! The state of a part in one group, which can be read while the group's job runs.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use portolan_core::internal::lock;
use portolan_core::{Generation, GroupKey, Name, TypeUrl};
use portolan_references::pieces::Piece;

use super::graph::Instance;
use super::run::{Run, Types};
use super::{Groups, Key, PartError, key_of};
use crate::delivery_tracker::Place;

/// The number of parts above a value that a status visits. Above that, it counts whole types.
const MAX_VISITS: usize = 256;

#[derive(Clone)]
pub(super) struct Standing {
    pub(super) run: Arc<Run>,
    /// The types of the resources that its value can be in.
    pub(super) consumers: Types,
    /// The parts that read its value. `None` if there are many.
    pub(super) readers: Option<Arc<[Arc<Instance>]>>,
    pub(super) stage: Stage,
    /// The first publication with the present value, which can be older than the resources.
    pub(super) value_since: Option<Generation>,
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
    pub(super) cause: Result<Arc<str>, PartError>,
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

impl Instance {
    pub(super) fn standing(&self, number: u64) -> Option<Standing> {
        lock(&self.groups).get(&number).cloned()
    }
}

impl Standing {
    /// The pieces that a value which is published `since` then can be in. `None` if there are too many.
    pub(super) fn places(&self, number: u64, since: Generation) -> Option<Vec<Place>> {
        let (mut places, mut visited) = (Vec::new(), BTreeSet::new());
        let mut ahead = vec![(self.clone(), since, self.run.names.to_vec())];
        while let Some((below, since, names)) = ahead.pop() {
            // A change that has left this value as it was is in no resource above it.
            let since = below
                .value_since
                .map_or(since, |of_value| of_value.min(since));
            for reader in below.readers?.iter() {
                if !visited.insert((reader.id(), names.clone())) {
                    continue;
                }
                if visited.len() > MAX_VISITS {
                    return None;
                }
                let standing = reader.standing(number);
                let Some(reader) = standing.filter(|it| !matches!(it.stage, Stage::Unused)) else {
                    continue;
                };
                let is_new = |(url, _): &&Key| names.iter().all(|(known, _)| known != url);
                let further = reader.run.names.iter().filter(is_new);
                let names = Vec::from_iter(names.iter().chain(further).cloned());
                let since = match reader.stage {
                    Stage::Published(of_reader) => of_reader.min(since),
                    _ => since,
                };
                let pieces = pieces_of(&reader.run, &names).into_iter();
                places.extend(pieces.map(|piece| Place { piece, since }));
                ahead.push((reader, since, names));
            }
        }
        Some(places)
    }

    /// The part and all that it uses, directly or not.
    pub(super) fn with_parts_below(self, number: u64) -> Vec<Self> {
        let mut visited = BTreeSet::from([self.run.part.id()]);
        let (mut all, mut next) = (vec![self], 0);
        while let Some(run) = all.get(next).map(|standing| Arc::clone(&standing.run)) {
            let new = run
                .uses
                .iter()
                .filter(|used| visited.insert(used.part.id()));
            all.extend(new.filter_map(|used| used.part.standing(number)));
            next += 1;
        }
        all
    }
}

/// The named members of the run's resources, or all these resources if they cannot have such members.
fn pieces_of(run: &Run, names: &[(TypeUrl, Name)]) -> Vec<Piece> {
    let resources = run.resources.iter().map(Piece::of);
    let mut members = Vec::new();
    for resource in resources.clone() {
        let own = names.iter().filter(|(url, _)| *url == resource.type_url);
        members.extend(own.map(|(_, name)| resource.with_member(name.clone())));
    }
    match members.is_empty() {
        true => resources.collect(),
        false => members,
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
            let standing = part.standing(number);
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
