//! The commands that end a rollback, a rollout or a quarantine.

use std::collections::HashSet;

use futures_util::StreamExt as _;
use futures_util::stream::iter;
use portolan_core::internal::LogLimit;
use portolan_steering::{
    ConfigId, FleetStatus, GroupStatus, Hold, HoldCause, Steering, SteeringError,
};

use super::CommandContext;
use super::plan::{MAX_PARALLEL, Plan, all_succeeded, digest, fingerprint, nothing_to_do, problem};
use super::request::{Arguments, Command, Signature};
use super::resumed::Resumed;
use crate::api::AffectedGroup;
use crate::history::Entry;
use crate::reply::Problem;

/// The number of warnings about the quarantines of single groups.
const MAX_WARNINGS: usize = 20;
/// The holds that a release can end.
const RELEASED: [HoldCause; 5] = [
    HoldCause::Rollback,
    HoldCause::NoEarlierConfig,
    HoldCause::ReplicasDiffer,
    HoldCause::Restored,
    HoldCause::StoreFailed,
];

impl CommandContext {
    pub(super) fn plan_release(&self, arguments: &Arguments) -> Result<Plan, Problem> {
        let steering = self.steering()?;
        let resumed = &Resumed::by_release(&steering, arguments.group.as_deref());
        let summary = format!("Release {}", arguments.describe_target());
        let (mut plan, statuses) = self.plan_each(Command::Release, arguments, summary, resumed)?;
        plan.report.expect = fingerprint(statuses.iter().map(|status| resumed.model_for(status)));
        if let Some(status) = statuses.iter().find(|status| resumed.is_denied(status)) {
            let name = &status.name;
            let model = resumed.model_for(status);
            let warning = format!(
                "the model {model} of group {name:?} is still the one that was rolled back"
            );
            plan.report.warnings.push(warning);
        }
        let lagging = statuses
            .iter()
            .filter_map(|status| resumed.warning(&steering, status));
        plan.report.warnings.extend(lagging.take(MAX_WARNINGS));
        if let [status] = &statuses[..] {
            let history = self.histories.of(&status.name)?;
            // This replica can lack the configuration that the nodes have, and the model of another replica.
            let served = history.find(&status.served.to_string()).ok();
            if let Ok(sent) = history.find(&resumed.model_for(status).to_string()) {
                plan.report.diff = served.map(|served| served.preview_to(sent));
                plan.report.warnings.extend(withheld(sent));
            }
        }
        Ok(plan)
    }

    pub(super) fn plan_end_of_rollout(
        &self,
        command: Command,
        arguments: &Arguments,
    ) -> Result<Plan, Problem> {
        let completes = command == Command::CompleteRollout;
        let verb = if completes { "Complete" } else { "Cancel" };
        let summary = format!("{verb} the rollout in {}", arguments.describe_target());
        let (mut plan, statuses) =
            self.plan_each(command, arguments, summary, &Resumed::default())?;
        let targets = || {
            statuses
                .iter()
                .filter_map(|status| Some(status.rollout.as_ref()?.to))
        };
        plan.report.expect = fingerprint(targets());
        let warning = if completes {
            "the remaining steps and their checks are skipped"
        } else {
            "the change stays in the source, so the next commit brings it back; `portolan rollback` lasts until you release it"
        };
        plan.report.warnings.push(warning.to_owned());
        if let ([status], Some(target)) = (&statuses[..], targets().next()) {
            let history = self.histories.of(&status.name)?;
            let base = history.served();
            let target = history.find(&target.to_string()).ok();
            plan.report.diff = target.map(|target| {
                if completes {
                    base.preview_to(target)
                } else {
                    target.preview_to(base)
                }
            });
            let sent = target.filter(|_| completes);
            plan.report.warnings.extend(sent.and_then(withheld));
        }
        Ok(plan)
    }

    pub(super) fn plan_release_of_quarantine(
        &self,
        arguments: &Arguments,
    ) -> Result<Plan, Problem> {
        let target = arguments.describe_target();
        let summary = format!("Send the quarantined resources of {target} again");
        let command = Command::ReleaseQuarantine;
        let (mut plan, statuses) =
            self.plan_each(command, arguments, summary, &Resumed::default())?;
        let mut sent = Vec::new();
        let mut warnings = Vec::new();
        for status in &statuses {
            let history = self.histories.of(&status.name)?;
            // The command sends the parts of the configurations that the nodes have, and these need not be the model.
            let canaries = status.rollout.as_ref().map(|rollout| rollout.to);
            let ids = [status.served].into_iter().chain(canaries);
            let entries: Vec<_> = ids
                .filter_map(|id| history.find(&id.to_string()).ok())
                .collect();
            for part in &status.quarantine {
                let versions = Vec::from_iter(entries.iter().map(|entry| entry.version_of(part)));
                // `expect` covers these versions, so a quarantine that changes after the dry run refuses the command.
                let url = &part.type_url;
                let name = &part.name;
                let host = &part.virtual_host;
                sent.push(format!("{:?}", (&status.name, url, name, host, versions)));
            }
            let mut origins =
                (entries.into_iter()).filter(|entry| entry.without_quarantined().is_some());
            let origin = origins.next();
            warnings.extend(origins.next().map(|target| of_canaries(status, target)));
            warnings
                .extend(origin.and_then(|entry| not_from_source(status, entry, history.model())));
            if status.quarantine.iter().any(|held| held.clients.is_some()) {
                warnings.push(format!(
                    "group {:?} withholds resources from some client versions only; the command sends these too, but no difference shows them",
                    status.name
                ));
            }
            if statuses.len() == 1 {
                plan.report.diff = origin.and_then(Entry::preview_of_quarantined);
            }
        }
        plan.report.expect = Some(digest(sent));
        plan.report
            .warnings
            .extend(warnings.into_iter().take(MAX_WARNINGS));
        Ok(plan)
    }

    pub(super) fn steering(&self) -> Result<Steering, Problem> {
        self.histories.steering.clone().ok_or_else(|| {
            Problem::unsupported("this control plane has no steering, so it has no rollbacks, rollouts and quarantines")
        })
    }

    /// A plan that gives a command to each group on which it has an effect. Also returns these groups.
    fn plan_each(
        &self,
        command: Command,
        arguments: &Arguments,
        summary: String,
        resumed: &Resumed,
    ) -> Result<(Plan, Vec<GroupStatus>), Problem> {
        let steering = self.steering()?;
        let is_for_all = arguments.all;
        let statuses = match &arguments.group {
            Some(group) => {
                let status = steering.status(group);
                vec![status.ok_or_else(|| Problem::unknown_group(group))?]
            }
            None => steering.statuses().collect(),
        };
        let selected = statuses.into_iter().filter_map(|status| {
            let name = status.name.clone();
            let effect = effect(command, &status, resumed)?;
            Some((status, AffectedGroup { name, effect }))
        });
        let (statuses, mut groups): (Vec<_>, Vec<_>) = selected.unzip();
        let lack = match command {
            Command::Release => "rollback",
            Command::ReleaseQuarantine => "quarantine",
            _ => "rollout in progress",
        };
        let nothing = nothing_to_do(format!("{} has no {lack}", arguments.describe_target()));
        let fleet = steering.fleet_status();
        // The rollback of the fleet outlasts the groups of this replica, and so does an unreadable record of it.
        let is_fleet_held = || {
            let has_failed = |hold: &Hold| hold.cause == HoldCause::StoreFailed;
            fleet.rollback.is_some() || steering.holds().iter().any(has_failed)
        };
        if groups.is_empty() && !(is_for_all && command == Command::Release && is_fleet_held()) {
            return Err(nothing);
        }
        let mut warning = None;
        if let Some(status) = statuses.first().filter(|_| !is_for_all) {
            groups.extend(companions(&steering, command, status, resumed));
            warning = shared(command, status).and_then(|id| of_shared_rollout(&fleet, id));
        }
        let outdated = if command.sends_model() {
            self.check_models(arguments, &statuses)?
        } else {
            Vec::new()
        };
        // The model can also change between the check of `expect` and the command.
        let sent = |status: &GroupStatus| match command {
            _ if arguments.expect.is_none() => None,
            Command::Release => Some(status.model),
            Command::CompleteRollout => status.rollout.as_ref().map(|rollout| rollout.to),
            _ => None,
        };
        let names = statuses
            .iter()
            .filter(|status| !resumed.includes(&status.name))
            .map(|status| (status.name.clone(), sent(status)));
        let names: Vec<_> = names.collect();
        let resumed = resumed.clone();
        let action = move |signature: Signature| async move {
            let signed = signature.sign(&steering);
            let has_effect = give_all(signed, command, names, is_for_all, &resumed).await?;
            if has_effect { Ok(()) } else { Err(nothing) }
        };
        let mut plan = self.new_plan(summary, groups, action);
        plan.report
            .warnings
            .extend(outdated.into_iter().chain(warning));
        Ok((plan, statuses))
    }
}

/// The warning if a command for one group acts on others too.
fn of_shared_rollout(fleet: &FleetStatus, id: ConfigId) -> Option<String> {
    let mut rollouts = fleet.rollouts.iter();
    let rollout = rollouts.find(|rollout| rollout.id == id && rollout.groups > 1)?;
    let groups = rollout.groups;
    let names = LogLimit::cut(rollout.names.join(", "));
    Some(format!(
        "{groups} groups share this rollout, and the command acts on all of them: {names}"
    ))
}

fn withheld(sent: &Entry) -> Option<String> {
    sent.without_quarantined()?;
    Some(format!(
        "the quarantined changes of {} stay withheld, so the difference lacks them; `portolan release-quarantine` sends them",
        sent.json.id
    ))
}

/// The warning if the release of a quarantine sends the parts of another configuration than the model.
fn not_from_source(status: &GroupStatus, origin: &Entry, model: &Entry) -> Option<String> {
    let group = &status.name;
    let id = origin.json.id;
    if id == status.model {
        return None;
    }

    let source = match model.without_quarantined() {
        Some(_) => "the source may no longer have all of them",
        None => {
            "the source no longer has them, and the quarantine ends when the nodes get the source"
        }
    };
    Some(format!(
        "group {group:?} gets the quarantined changes of the earlier configuration {id}; {source}"
    ))
}

/// The warning if the target of a rollout has quarantined changes too. A preview has only one difference.
fn of_canaries(status: &GroupStatus, target: &Entry) -> String {
    format!(
        "the canaries of group {:?} get the quarantined changes of {} instead, and its rollout goes on with them; `portolan diff` shows what that configuration changes",
        status.name, target.json.id
    )
}

/// `None` if the command would not change the group. The plan then leaves the group out, and `give_all` checks again before it acts.
fn effect(command: Command, status: &GroupStatus, resumed: &Resumed) -> Option<String> {
    let of = |cause: HoldCause| status.holds.iter().filter(move |hold| hold.cause == cause);
    match command {
        Command::Release => {
            let hold = RELEASED.into_iter().flat_map(of).next();
            let now = hold.map(|hold| format!("{} {}", hold.cause.name(), hold.reason));
            // A group without nodes has no hold for a rollback that a change can end.
            let now =
                now.or_else(|| Some(format!("rollback {}", status.rollback.as_ref()?.reason)))?;
            Some(format!(
                "gets the model {}; now: {now}",
                resumed.model_for(status)
            ))
        }
        Command::ReleaseQuarantine => {
            let holds = [HoldCause::Quarantine, HoldCause::Probing]
                .into_iter()
                .flat_map(of);
            let mut reasons: Vec<_> = holds.map(|hold| hold.reason.as_str()).collect();
            // The resources of one change are held for the same reason.
            reasons.dedup();
            (!reasons.is_empty()).then(|| LogLimit::cut(reasons.join("; ")))
        }
        _ => {
            let rollout = status.rollout.as_ref()?;
            let effect = if command == Command::CompleteRollout {
                format!("all nodes get {}", rollout.to)
            } else {
                format!(
                    "the canaries return from {} to {}",
                    rollout.to, status.served
                )
            };
            Some(format!(
                "{effect}; now in step {} of {}, {} ACKed, {} NACKed",
                rollout.step, rollout.steps, rollout.acked, rollout.nacked
            ))
        }
    }
}

/// The shared rollout on which a command for this group acts.
fn shared(command: Command, status: &GroupStatus) -> Option<ConfigId> {
    match command {
        Command::Release => status.rollback.as_ref()?.shared,
        Command::ReleaseQuarantine => None,
        _ => status.rollout.as_ref()?.shared,
    }
}

/// The other groups on this replica that a command for this group changes, because they share its rollout.
fn companions(
    steering: &Steering,
    command: Command,
    own: &GroupStatus,
    resumed: &Resumed,
) -> Vec<AffectedGroup> {
    let Some(id) = shared(command, own) else {
        return Vec::new();
    };
    let is_companion =
        |other: &GroupStatus| other.name != own.name && shared(command, other) == Some(id);
    let affected = |status: GroupStatus| {
        let effect = effect(command, &status, resumed)?;
        let name = status.name;
        Some(AffectedGroup { name, effect })
    };
    let companions = steering.statuses().filter(is_companion);
    companions.filter_map(affected).collect()
}

/// Gives the command to the fleet, and then to each group that still needs it, with the configuration that it may send.
///
/// Returns whether anything happened.
async fn give_all(
    steering: Steering,
    command: Command,
    mut groups: Vec<(String, Option<ConfigId>)>,
    is_for_all: bool,
    resumed: &Resumed,
) -> Result<bool, Problem> {
    let of_fleet = match command {
        Command::Release if is_for_all => steering.release_fleet().await,
        Command::ReleaseQuarantine if is_for_all => steering.release_fleet_quarantine().await,
        _ => Err(SteeringError::NothingToRelease),
    };
    // Thousands of groups can follow one decision. They must not cause a write to the store each.
    let mut seen = HashSet::new();
    groups.retain(|(group, _)| {
        let status = steering
            .status(group)
            .filter(|status| effect(command, status, resumed).is_some());
        status.is_some_and(|status| shared(command, &status).is_none_or(|id| seen.insert(id)))
    });
    let commands = iter(groups).map(move |(name, sent)| {
        let steering = sent.map_or_else(|| steering.clone(), |id| steering.expecting(id));
        give(steering, command, name)
    });
    let results: Vec<_> = commands.buffer_unordered(MAX_PARALLEL).collect().await;
    let has_effect =
        of_fleet.is_ok() || results.iter().any(|(_, result)| matches!(result, Ok(true)));
    let results = results
        .into_iter()
        .map(|(name, result)| (name, result.map(drop).map_err(problem)));
    match of_fleet {
        Ok(()) | Err(SteeringError::NothingToRelease) => {
            all_succeeded(results.collect()).map(|()| has_effect)
        }
        Err(error) => Err(problem(error)),
    }
}

async fn give(
    steering: Steering,
    command: Command,
    group: String,
) -> (String, Result<bool, SteeringError>) {
    let result = match command {
        Command::CancelRollout => steering.cancel_rollout(&group).await.map(|()| true),
        Command::CompleteRollout => steering.complete_rollout(&group).await.map(|()| true),
        Command::ReleaseQuarantine => steering.try_release_quarantine(&group).await,
        _ => steering.try_release(&group).await,
    };
    match result {
        Err(SteeringError::NoRollout) => (group, Ok(false)),
        result => (group, result),
    }
}
