//! Adds up the streams of one group, or of all groups that share a rollout.
//!
//! The tally counts voters, not streams. Say the node `a` has one stream that has ACKed and one that has NACKed. It counts as one
//! canary that NACKs, with the changed resources of both streams.

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};

use portolan_core::internal::{ValueId, fnv64};
use portolan_core::{Resource, ResourceSet};

use super::plan::Canary;
use super::starting::Unanswered;
use super::state::{NodeCounts, Report};
use super::turnover::{ConnectedNodes, Presence};
use crate::configuration::ConfigId;

/// A voter has the greatest outcome of its streams. Other modules rely on this order too, to find out whether all streams NACK.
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
    /// Whether it has just connected, and the server expects a further request.
    pub(crate) is_starting: bool,
}

#[derive(Debug, Default)]
pub(crate) struct Tally {
    canaries: BTreeMap<String, CanaryVoter>,
    others: Vec<OtherStream>,
    /// The nodes that ACKed, and their groups with their configurations.
    pub(crate) acked: BTreeSet<String>,
    groups: BTreeMap<String, ConfigId>,
    /// The configurations of all canaries, and those that canaries NACKed. A failed cohort blames the latter, or else the former.
    pub(crate) tested: BTreeSet<ConfigId>,
    pub(crate) nacked: BTreeSet<ConfigId>,
    /// The groups of the canaries that NACKed.
    pub(crate) nacked_in: BTreeSet<String>,
    /// The different sets of clusters that the canaries have ACKed.
    clusters: HashMap<ValueId, ResourceSet>,
    connected_nodes: ConnectedNodes,
}

#[derive(Debug)]
struct CanaryVoter {
    outcome: Outcome,
    resources: u64,
    is_labelled: bool,
    /// Whether a stream that is not starting owes an answer.
    owes_answer: bool,
}

/// A stream that is no canary.
#[derive(Debug)]
struct OtherStream {
    voter: String,
    resources: u64,
    candidate: Candidate,
}

/// A node that can become a canary. The one with the lowest rank is the next that a larger share would select.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Candidate {
    rank: u64,
    node: String,
}

/// The nodes of this replica, as the judge needs them.
#[derive(Debug, Default)]
pub(crate) struct Observed {
    /// It does not count the starting canaries yet.
    pub(super) report: Report,
    pub(super) unanswered: Unanswered,
    /// The next node for each combination of changed resources to which nodes subscribe.
    pub(super) candidates: BTreeMap<u64, Candidate>,
    /// Whether the decision store is unreachable. The timeout then pauses, and the NACKs of labelled canaries need a quorum.
    pub(crate) is_isolated: bool,
    /// Whether the step selects nodes by their attributes in groups that do not share the rollout. The step may then draft other nodes.
    pub(crate) has_unaffected_canaries: bool,
    /// Whether further groups, and therefore canaries, can still join the rollout. The NACKs of labelled canaries then need a quorum.
    pub(crate) is_open: bool,
    pub(super) connected_nodes: ConnectedNodes,
}

impl Observed {
    /// The next node that subscribes to one of the untested resources. If there are none, any node helps.
    pub(super) fn best_candidate(&self, untested: u64) -> Option<&str> {
        let mut best: Option<&Candidate> = None;
        for (resources, candidate) in &self.candidates {
            let helps = untested == 0 || resources & untested != 0;
            if helps && best.is_none_or(|best| candidate < best) {
                best = Some(candidate);
            }
        }
        Some(best?.node.as_str())
    }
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
        let entry = self.canaries.entry(stream.voter.to_owned());
        let voter = entry.or_insert(CanaryVoter {
            outcome: Outcome::Acked,
            resources: 0,
            is_labelled: false,
            owes_answer: false,
        });
        voter.owes_answer |= outcome == Outcome::Waiting && !stream.is_starting;
        voter.resources |= stream.resources;
        voter.is_labelled |= stream.is_labelled;
        if voter.outcome < outcome {
            voter.outcome = outcome;
        }
    }

    pub(crate) fn add_other(&mut self, stream: &Subscriber<'_>, rank: u64) {
        let node = stream.node.to_owned();
        self.others.push(OtherStream {
            voter: stream.voter.to_owned(),
            resources: stream.resources,
            candidate: Candidate { rank, node },
        });
    }

    pub(crate) fn add_present(&mut self, node: &str, stream: Presence) {
        let oldest = self.connected_nodes.present.entry(node.to_owned());
        let oldest = oldest.or_insert(stream);
        if stream.opened < oldest.opened {
            *oldest = stream;
        }
    }

    pub(crate) fn add_ended(&mut self, node: String, stream: Presence) {
        self.connected_nodes.ended.push((node, stream));
    }

    pub(crate) fn has_acks(&self) -> bool {
        !self.acked.is_empty()
    }

    /// The number of voters.
    pub(crate) fn nodes(&self) -> usize {
        let mut voters: HashSet<_> = self.canaries.keys().collect();
        for other in &self.others {
            voters.insert(&other.voter);
        }
        voters.len()
    }

    /// Moves the connected nodes into the result, so a tally serves one run of the judge.
    pub(crate) fn observed(&mut self, quorum: usize) -> Observed {
        let mut observed = Observed {
            report: self.report_on_canaries(quorum),
            unanswered: self.unanswered(),
            connected_nodes: std::mem::take(&mut self.connected_nodes),
            ..Observed::default()
        };
        for other in &self.others {
            // Several nodes can have one voter. A second canary of it would add no vote.
            if self.canaries.contains_key(&other.voter) {
                continue;
            }
            observed.report.coverage.others |= other.resources;
            let next = observed.candidates.get(&other.resources);
            if next.is_none_or(|next| other.candidate.rank < next.rank) {
                observed
                    .candidates
                    .insert(other.resources, other.candidate.clone());
            }
        }
        observed
    }

    fn report_on_canaries(&self, quorum: usize) -> Report {
        let mut report = Report::default();
        let mut node_counts = NodeCounts::default();
        for (name, voter) in &self.canaries {
            if voter.is_labelled {
                node_counts.labelled += 1;
            }
            match &voter.outcome {
                Outcome::Acked => {
                    report.acked += 1;
                    report.coverage.acked |= voter.resources;
                }
                Outcome::Waiting if voter.owes_answer => report.waiting += 1,
                Outcome::Waiting => {}
                Outcome::Nacked(error) => {
                    report.coverage.nacked |= voter.resources;
                    if voter.is_labelled {
                        node_counts.labelled_nacks += 1;
                    }
                    // A quorum fails the step, so further names would only enlarge the record.
                    if report.nacked.len() < quorum {
                        report.nacked.insert(name.clone());
                        report.error.clone_from(error);
                    }
                }
            }
        }
        report.node_counts = Some(node_counts);
        report
    }

    fn unanswered(&self) -> Unanswered {
        let mut unanswered = Unanswered::default();
        for (name, voter) in &self.canaries {
            if voter.outcome != Outcome::Waiting {
                continue;
            }
            unanswered.all.insert(name.clone());
            if !voter.owes_answer {
                unanswered.starting.insert(name.clone());
            }
        }
        unanswered
    }

    /// The input of a health check. `step` is from 0.
    pub(crate) fn canary(&self, step: usize, shared: Option<ConfigId>) -> Canary {
        let first = self.groups.first_key_value();
        let (group, config) = first.expect("a health check only starts after an ACK");
        let mut others = BTreeSet::new();
        for other in &self.others {
            let node = &other.candidate.node;
            if !self.acked.contains(node) {
                others.insert(node);
            }
        }
        Canary {
            group: group.clone(),
            config: *config,
            step: step + 1,
            nodes: self.acked.iter().cloned().collect(),
            groups: self.groups.keys().cloned().collect(),
            others: others.into_iter().cloned().collect(),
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
    /// Changes with the groups. A stream keeps its bits until then, so `names` must not change without it.
    pub(crate) key: u64,
    pub(crate) names: HashSet<u64>,
}

impl Common {
    /// FNV-1a, which is equal in all processes, and cheap enough for all changed resources of all groups.
    pub(crate) fn name(resource: &Resource) -> u64 {
        let url = resource.type_url().as_str();
        let message = url.rsplit('.').next().unwrap_or(url);
        fnv64(message.bytes().chain(resource.name().bytes()))
    }

    /// No bit for a resource that only one group has.
    pub(crate) fn bit(&self, resource: &Resource) -> u64 {
        let name = Self::name(resource);
        if self.names.contains(&name) {
            1 << (name % 61)
        } else {
            0
        }
    }
}
