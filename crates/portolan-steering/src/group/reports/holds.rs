//! The reasons why the nodes of a group do not get the model.

use std::time::{Duration, SystemTime};

use portolan_core::internal::Withheld;

use super::notices::{Notice, update_notice};
use crate::configuration::ConfigId;
use crate::decisions::{Phase, Until};
use crate::group::choices::arrivals;
use crate::group::node_group::Group;
use crate::group::quarantine::searches;
use crate::group::state::{GroupState, Origin};
use crate::quarantine::Suspect;
use crate::status::hold::{Hold, HoldCause};

/// During a rollout, a replica may lack the model for this time without a hold. A ConfigMap can arrive 90 s late.
const USUAL_LAG: Duration = Duration::from_mins(2);

/// The holds of one group.
struct Holds<'a> {
    group: &'a str,
    list: Vec<Hold>,
}

impl Group {
    /// Sorted by their causes.
    pub(crate) fn holds(&self, name: &str) -> Vec<Hold> {
        let state = &self.state;
        let mut holds = Holds {
            group: name,
            list: Vec::new(),
        };
        if self.is_parked() {
            // Only a rollback until a release is sure to last. The source may have ended other holds, but the group is not translated.
            if let Some((Until::Released, _)) = state.decisions().rollback()
                && let Some(model) = state.archive.model()
            {
                holds.add_phase(state, model.since);
                holds.list.retain(|hold| hold.cause == HoldCause::Rollback);
            }
            return holds.list;
        }
        let Some(model) = self.newest_model() else {
            return Vec::new();
        };
        self.add_store_holds(&mut holds);
        let notices = &self.notices;
        holds.add_notice(HoldCause::MissingSecret, &notices.missing_secret);
        holds.add_notice(HoldCause::Probing, self.quarantine.search_notice());
        if !self.membership.has_nodes_of_other_groups(state) {
            holds.add_notice(HoldCause::SmallGroup, &notices.too_small.confirmed());
        }
        holds.add_notice(HoldCause::NameClash, &notices.name_clash);
        holds.add_unsearchable(state);
        holds.add_phase(state, model.since);
        self.add_lag(&mut holds, model.since);
        holds.mention_waiting_trust(&notices.waiting_trust);
        for suspect in &state.decisions().quarantine.0 {
            // A suspect is no hold while it lacks a quorum, or if only other replicas still need it.
            if !self.quarantine.protected_clients(state, suspect).is_empty() {
                let since = suspect.since.or_else(|| state.decisions().since());
                let reason = describe_quarantine(state, suspect);
                holds.add(HoldCause::Quarantine, reason, since.unwrap_or(model.since));
            }
        }
        holds.list.sort_by_key(|hold| hold.cause);
        holds.list
    }

    /// Describes the new authorities that the nodes do not receive, with the start of their wait.
    pub(crate) fn waiting_trust(&self) -> Notice {
        if self.is_parked() || self.newest_model().is_none() {
            return None;
        }
        self.notices.waiting_trust.clone()
    }

    /// Returns the text of a new wait of authorities once.
    pub(crate) fn take_trust_warning(&mut self) -> Option<String> {
        self.notices.unlogged_trust.take()
    }

    fn add_lag(&self, holds: &mut Holds<'_>, model_since: SystemTime) {
        let state = &self.state;
        let (Some(model), Some(served)) = (state.model_id(), state.served()) else {
            return;
        };
        let decisions = state.decisions();
        let since = decisions.since().unwrap_or(model_since).max(model_since);
        let clock = &state.settings.clock;
        // A stored model is not the content of the source, which may be up to date.
        let other_model = state.model_of_other_replicas().filter(|_| state.is_live());
        let difference = match (&decisions.phase, other_model) {
            (Phase::Follow, _) if served != model => format!("the nodes get {served}"),
            (Phase::Follow, _) | (_, None) => return,
            (Phase::Rollout(_), Some(other)) => {
                let judge = self.rollout.judge();
                if judge.is_some_and(|judge| judge.is_abandoned(clock.elapsed())) {
                    format!("the rollout is for {other}, and no replica with that model reports")
                } else if clock.time().duration_since(since).unwrap_or_default() >= USUAL_LAG {
                    format!("the rollout is for {other}, so the nodes here are no canaries")
                } else {
                    return;
                }
            }
            (_, Some(other)) => format!("the group has gone on to {other}"),
        };
        let text = format!("the model of this replica is {model}, but {difference}");
        holds.add(HoldCause::ReplicasDiffer, text, since);
    }

    /// Returns a warning once if the record has ignored the model. A replica that only has yet to read a change gets none.
    pub(crate) fn check_for_late_model(&mut self) -> Option<String> {
        let state = &self.state;
        let model = state.model_id()?;
        let is_proposed =
            state.is_live() && state.revision.is_some() && !state.has_pending_decisions();
        if !is_proposed || self.notices.compared_model.replace(model) == Some(model) {
            return None;
        }
        let other = state.model_of_other_replicas()?;
        Some(format!(
            "the model {model} is not rolled out, because the group has gone on to {other}; if this is a revert, release the group, and otherwise update the source of this replica"
        ))
    }

    fn add_store_holds(&self, holds: &mut Holds<'_>) {
        let state = &self.state;
        let clock = &state.settings.clock;
        holds.add_notice(HoldCause::StoreFailed, &self.disk_error);
        if let Some((mut reason, since)) = state.store_error.clone() {
            if !state.knows_decisions() {
                reason.push_str("; reconnected nodes keep their configuration until the store works or the group is released");
            }
            holds.add(HoldCause::StoreFailed, reason, since);
        }
        if let Some(since) = self.staging.slow_since(clock.elapsed()) {
            let reason = format!(
                "a write to the disk takes more than {:?}; endpoints and secrets go ahead",
                self.staging.wait()
            );
            holds.add(HoldCause::StoreSlow, reason, clock.time_at(since));
        }
        // The model source has a model, which the group gets with its first node.
        let awaits_node = state.origin == Origin::DiskUntilTranslated && state.streams.is_empty();
        if self.is_restored() && !awaits_node {
            let reason =
                "no model has been published since the start; new nodes get the stored one";
            let start = clock.time_at(Duration::ZERO);
            holds.add(HoldCause::Restored, reason.to_owned(), start);
        }
    }

    /// Another group key has this name. Returns a warning once.
    pub(crate) fn name_clashes(&mut self, name: &str) -> Option<String> {
        let text = format!(
            "another group key has the name {name:?}; give the keys distinct names with `with_group_names`"
        );
        let now = self.state.settings.clock.time();
        update_notice(&mut self.notices.name_clash, Some(text), now)
    }

    /// The snapshots that nodes have instead of the model, for the status of a translator's parts. `None` without a hold, because a
    /// node then only lags behind the model.
    pub(crate) fn withheld(&self) -> Option<Withheld> {
        // The result has no name of a group. Warnings withhold nothing, so they do not count.
        let mut holds = self.holds("");
        holds.retain(|hold| {
            !matches!(
                hold.cause,
                HoldCause::StoreDamaged
                    | HoldCause::CannotSearch
                    | HoldCause::SmallGroup
                    | HoldCause::NameClash
            )
        });
        // The problems of a store come first, but a decision is the more likely reason.
        let reason = with_cause(holds.last()?);
        let mut nodes = Vec::new();
        for stream in self.state.streams.open() {
            if let Some(loaded) = &stream.loaded {
                nodes.push((stream.node.clone(), loaded.snapshot.clone()));
            }
        }
        let mut quarantined = Vec::new();
        for suspect in &self.state.decisions().quarantine.0 {
            let piece = &suspect.finding.piece;
            let title = piece.to_string();
            let Some(hold) = holds.iter().find(|hold| hold.reason.starts_with(&title)) else {
                continue;
            };
            let host = match suspect.tied_to {
                // The error of tied hosts can belong to another tenant, so only the whole route configuration gets it.
                Some(_) => None,
                None => piece.host.as_deref().map(Into::into),
            };
            let name = piece.name.as_str().into();
            quarantined.push((piece.url(), name, host, with_cause(hold)));
        }
        Some(Withheld {
            reason,
            quarantined,
            nodes,
        })
    }
}

impl Holds<'_> {
    fn add(&mut self, cause: HoldCause, reason: String, since: SystemTime) {
        self.list.push(Hold {
            group: self.group.to_owned(),
            cause,
            reason,
            since,
        });
    }

    fn add_notice(&mut self, cause: HoldCause, notice: &Notice) {
        if let Some((reason, since)) = notice {
            self.add(cause, reason.clone(), *since);
        }
    }

    /// Adds the notice to the hold that causes it.
    fn mention_waiting_trust(&mut self, notice: &Notice) {
        let causes = [
            HoldCause::Rollback,
            HoldCause::Rollout,
            HoldCause::ReplicasDiffer,
        ];
        let is_cause = |hold: &&mut Hold| causes.contains(&hold.cause);
        if let Some((text, _)) = notice
            && let Some(hold) = self.list.iter_mut().find(is_cause)
        {
            hold.reason = format!("{}; {text}", hold.reason);
        }
    }

    fn add_unsearchable(&mut self, state: &GroupState) {
        let streams = searches::unsearchable(state);
        let first = streams
            .iter()
            .min_by_key(|stream| stream.unsearchable_since);
        let Some(first) = first else {
            return;
        };
        let text = format!(
            "{} streams, such as that of {:?}, have NACKed since they reconnected; this replica does not know which resources they use instead, for example after a quarantine on another replica",
            streams.len(),
            first.node
        );
        let since = first.unsearchable_since.unwrap_or_default();
        let since = state.settings.clock.time_at(since);
        self.add(HoldCause::CannotSearch, text, since);
    }

    /// Adds the holds that follow from a rollback or a rollout.
    fn add_phase(&mut self, state: &GroupState, model_since: SystemTime) {
        let Some(served) = state.served() else {
            return;
        };
        let decisions = state.decisions();
        let since = decisions.since().unwrap_or(model_since);
        if served != ConfigId::UNKNOWN && state.archive.config(served).is_none() {
            // During a rollout, new nodes get its target instead.
            let effect = match decisions.rollout() {
                Some(_) => "",
                None => ", so new nodes get no configuration",
            };
            let text = format!(
                "cannot read the stored decisions: their configuration {served} is lost{effect}; correct the model, and then release the group"
            );
            self.add(HoldCause::StoreFailed, text, since);
        }
        if let Some((until, reason)) = decisions.rollback() {
            if served == ConfigId::UNKNOWN {
                let text = format!(
                    "this replica has no earlier configuration of the group, so running nodes keep theirs and new nodes wait: {reason}"
                );
                self.add(HoldCause::NoEarlierConfig, text, since);
                return;
            }
            let end = match until {
                Until::Released => "it is released",
                Until::ModelChanges => "the model changes",
            };
            let mut text = format!("to {served} until {end}: {reason}");
            let left_alone = arrivals::streams_left_alone(state);
            if left_alone > 0 {
                text.push_str(&format!(
                    "; {left_alone} streams keep the configuration that they connected with, until a rollback command"
                ));
            }
            self.add(HoldCause::Rollback, text, since);
        } else if let Some(rollout) = decisions.rollout() {
            let text = format!("rollout of {} in step {}", rollout.to, rollout.step + 1);
            self.add(HoldCause::Rollout, text, since);
        }
    }
}

/// Must start with the piece's text, by which `withheld` finds the hold of a suspect.
fn describe_quarantine(state: &GroupState, suspect: &Suspect) -> String {
    let piece = &suspect.finding.piece;
    let mut text = format!("{piece} is quarantined");
    // A rollback keeps a piece in use after its correction.
    if state.is_live()
        && state.decisions().rollback().is_some()
        && let Some(model) = state.archive.model()
        && piece.version(&model.snapshot) != Some(suspect.finding.version)
    {
        text.push_str(" in a version that the source no longer has");
    }
    if let Some(host) = &suspect.tied_to {
        text.push_str(&format!(
            ", together with {host:?}, which can be the cause instead"
        ));
    }
    format!("{text}: {}", suspect.error)
}

fn with_cause(hold: &Hold) -> String {
    format!("{}: {}", hold.cause.name(), hold.reason)
}
