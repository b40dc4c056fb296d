//! Adds up the streams of one group, or of all groups that share a rollout.

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};

use portolan_core::{Resource, ResourceSet, ValueId};

use super::judge::Observed;
use super::plan::Canary;
use super::state::Roll;
use super::turnover::{Attendance, Presence};
use crate::configuration::ConfigId;

/// A voter has the greatest outcome of its streams.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Outcome {
    Acked,
    Waiting,
    Nacked(String),
}

/// A stream, with the [changed resources](super::state::Coverage) to which it subscribes.
pub(crate) struct Subscriber<'a> {
    pub(crate) node: &'a str,
    pub(crate) voter: &'a str,
    pub(crate) resources: u64,
    /// Whether the current step selects it by its attributes.
    pub(crate) is_labelled: bool,
}

#[derive(Debug, Default)]
pub(crate) struct Tally {
    /// By voter.
    canaries: BTreeMap<String, (Outcome, u64)>,
    /// The voter, the resources, the rank and the node of each other stream.
    others: Vec<(String, u64, u64, String)>,
    /// The nodes that ACKed, and their groups with their configurations.
    pub(crate) acked: BTreeSet<String>,
    groups: BTreeMap<String, ConfigId>,
    /// The configurations of all canaries, and those that canaries NACKed.
    pub(crate) tested: BTreeSet<ConfigId>,
    pub(crate) nacked: BTreeSet<ConfigId>,
    /// The groups of the canaries that NACKed.
    pub(crate) nacked_in: BTreeSet<String>,
    /// The different sets of clusters that the canaries have ACKed.
    clusters: HashMap<ValueId, ResourceSet>,
    labelled: BTreeSet<String>,
    attendance: Attendance,
}

impl Tally {
    pub(crate) fn add_canary(
        &mut self,
        stream: &Subscriber<'_>,
        outcome: Outcome,
        group: &str,
        config: ConfigId,
    ) {
        self.tested.insert(config);
        match outcome {
            Outcome::Acked => {
                self.acked.insert(stream.node.to_owned());
                self.groups.insert(group.to_owned(), config);
            }
            Outcome::Nacked(_) => {
                self.nacked.insert(config);
                self.nacked_in.insert(group.to_owned());
            }
            Outcome::Waiting => {}
        }
        if stream.is_labelled {
            self.labelled.insert(stream.voter.to_owned());
        }
        let voter = self.canaries.entry(stream.voter.to_owned());
        let (greatest, resources) = voter.or_insert((Outcome::Acked, 0));
        *resources |= stream.resources;
        if *greatest < outcome {
            *greatest = outcome;
        }
    }

    pub(crate) fn add_other(&mut self, stream: &Subscriber<'_>, rank: u64) {
        self.others.push((
            stream.voter.to_owned(),
            stream.resources,
            rank,
            stream.node.to_owned(),
        ));
    }

    pub(crate) fn add_present(&mut self, node: &str, stream: Presence) {
        let oldest = self.attendance.present.entry(node.to_owned());
        let oldest = oldest.or_insert(stream);
        if stream.opened < oldest.opened {
            *oldest = stream;
        }
    }

    pub(crate) fn add_ended(&mut self, node: String, stream: Presence) {
        self.attendance.ended.push((node, stream));
    }

    pub(crate) fn has_acks(&self) -> bool {
        !self.acked.is_empty()
    }

    /// The number of voters.
    pub(crate) fn nodes(&self) -> usize {
        let others = self.others.iter().map(|(voter, ..)| voter);
        others
            .chain(self.canaries.keys())
            .collect::<HashSet<_>>()
            .len()
    }

    pub(crate) fn observed(&mut self, quorum: usize) -> Observed {
        let mut observed = Observed {
            attendance: std::mem::take(&mut self.attendance),
            ..Observed::default()
        };
        let report = &mut observed.report;
        let nacks = |voter: &&String| matches!(self.canaries[*voter], (Outcome::Nacked(_), _));
        report.roll = Some(Roll {
            labelled: self.labelled.len(),
            labelled_nacks: self.labelled.iter().filter(nacks).count(),
            ..Roll::default()
        });
        for (voter, resources, rank, node) in &self.others {
            if self.canaries.contains_key(voter) {
                continue;
            }
            report.coverage.others |= resources;
            let next = observed.candidates.get(resources);
            if next.is_none_or(|(next, _)| rank < next) {
                observed
                    .candidates
                    .insert(*resources, (*rank, node.clone()));
            }
        }
        for (voter, (outcome, resources)) in &self.canaries {
            match outcome {
                Outcome::Acked => {
                    report.acked += 1;
                    report.coverage.acked |= resources;
                }
                Outcome::Waiting => report.waiting += 1,
                Outcome::Nacked(error) => {
                    report.coverage.nacked |= resources;
                    if report.nacked.len() < quorum {
                        report.nacked.insert(voter.clone());
                        report.error.clone_from(error);
                    }
                }
            }
        }
        observed
    }

    /// The input of a health check. `step` is from 0.
    pub(crate) fn canary(&self, step: usize, shared: Option<ConfigId>) -> Canary {
        let first = self.groups.first_key_value();
        let (group, config) = first.expect("a health check only starts after an ACK");
        let others: BTreeSet<_> = self.others.iter().map(|(.., node)| node).collect();
        Canary {
            group: group.clone(),
            config: *config,
            step: step + 1,
            nodes: self.acked.iter().cloned().collect(),
            groups: self.groups.keys().cloned().collect(),
            others: others
                .into_iter()
                .filter(|node| !self.acked.contains(*node))
                .cloned()
                .collect(),
            shared,
            clusters: self.clusters.values().cloned().collect(),
        }
    }

    pub(crate) fn add_clusters(&mut self, clusters: &ResourceSet) {
        let entry = self.clusters.entry(clusters.id());
        entry.or_insert_with(|| clusters.clone());
    }
}

/// The changed resources that a shared rollout must test. Groups have different lists of them, so the name chooses the bit.
#[derive(Debug, Default)]
pub(crate) struct Common {
    /// Changes with the groups.
    pub(crate) key: u64,
    pub(crate) names: HashSet<u64>,
}

impl Common {
    /// FNV-1a, which is equal in all processes, and cheap enough for all changed resources of all groups.
    pub(crate) fn name(resource: &Resource) -> u64 {
        let url = resource.type_url().as_str();
        let bytes = url
            .rsplit('.')
            .next()
            .unwrap_or(url)
            .bytes()
            .chain(resource.name().bytes());
        bytes.fold(0xcbf2_9ce4_8422_2325, |hash, byte| {
            (hash ^ u64::from(byte)).wrapping_mul(0x0100_0000_01b3)
        })
    }

    pub(crate) fn bit(&self, resource: &Resource) -> u64 {
        let name = Self::name(resource);
        u64::from(self.names.contains(&name)) << (name % 61)
    }
}
