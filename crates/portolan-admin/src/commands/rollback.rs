//! Rolls one group or the whole fleet back.

use std::collections::BTreeSet;

use portolan_core::Snapshot;
use portolan_core::internal::LogLimit;
use portolan_core::well_known::LISTENER;
use portolan_steering::{ConfigId, GroupRollback, Revision, Steering, SteeringError, Until};

use super::CommandContext;
use super::plan::{Plan, nothing_to_do, problem};
use super::request::{Arguments, Signature};
use crate::api::AffectedGroup;
use crate::history::{Entry, History};
use crate::reply::Problem;

/// The number of warnings of each kind.
const MAX_WARNINGS: usize = 10;

impl CommandContext {
    pub(super) fn plan_rollback(&self, arguments: &Arguments) -> Result<Plan, Problem> {
        // Someone else's next change must not end a rollback by surprise.
        let until = arguments.until.unwrap_or(Until::Released);
        let Some(group) = arguments.group.clone() else {
            return self.plan_rollback_of_fleet(arguments);
        };
        let steering = self.steering()?;
        let history = self.histories.of(&group)?;
        let named = history.find(arguments.to.as_deref().unwrap_or("previous"))?;
        let stand_in = named.as_nodes_had_it();
        let target = stand_in.as_ref().unwrap_or(named);
        let name = arguments.describe_target();
        let to = target.json.id;
        let title = title(named, target);
        let status = steering
            .status(&group)
            .ok_or_else(|| Problem::unknown_group(&group))?;
        let has_other_streams = history.streams_without(&[to]) > 0;
        let has_same_end = status
            .rollback
            .is_some_and(|rollback| rollback.until == until);
        if status.served == to && !has_other_streams && has_same_end {
            return Err(nothing_to_do(format!(
                "{name} is already rolled back to {title}"
            )));
        }
        let preview = steering.preview_rollback(&group, to).map_err(problem)?;
        let mut warnings = Vec::new();
        for resource in preview.inline_credentials.iter().take(MAX_WARNINGS) {
            warnings.push(format!(
                "{resource} has an older inline credential, which may be revoked"
            ));
        }
        if target.json.denied {
            warnings.push(format!("{to} was itself rolled back before"));
        }
        if history.newest_model() == to {
            warnings.push(format!(
                "{to} is the newest model, so this only freezes the group"
            ));
        }
        warnings.extend(doubt(target, history.streams_with(to)));
        warnings.extend(old_endpoints(&steering, &group, to));
        let from = history.replaced_by(to);
        warnings.extend(not_previewed(&history, from.json.id, to));
        warnings.extend(history.updates_since(named).map(|updates| {
            format!("a rollback does not restore {updates}, which changed later; revert them in the source")
        }));
        let effect = match &status.rollout {
            Some(rollout) => format!("the rollout of {} ends, and all nodes get {to}", rollout.to),
            None => format!("from {} to {title}", from.title()),
        };
        // During a rollout, the canaries lose most.
        let canaries = status
            .rollout
            .and_then(|rollout| history.find(&rollout.to.to_string()).ok());
        let replaced = canaries.into_iter().chain([from]).map(|old| &old.snapshot);
        warnings.extend(grpc_servers(&group, replaced, &target.snapshot));
        let diff = canaries.unwrap_or(from).preview_to(target);
        // An empty difference would be wrong for streams with an unknown configuration.
        let is_diff_known = canaries.is_some() || from.json.id != to || !has_other_streams;
        let diff = is_diff_known.then_some(diff);
        let groups = vec![AffectedGroup {
            name: group.clone(),
            effect,
        }];
        let action = move |signature: Signature| async move {
            let steering = signature.sign(&steering);
            steering.rollback(&group, to, until).await.map_err(problem)
        };
        let mut plan = self.new_plan(
            format!("Roll {name} back to {title}, {}", end(until)),
            groups,
            action,
        );
        (plan.report.warnings, plan.report.diff, plan.report.to) = (warnings, diff, Some(to));
        Ok(plan)
    }

    fn plan_rollback_of_fleet(&self, arguments: &Arguments) -> Result<Plan, Problem> {
        let to = match (&arguments.to, &arguments.time) {
            (Some(label), _) => Revision::Label(label.clone()),
            (None, Some(time)) => {
                let text = "the time must have the form 2026-01-31T14:05:00Z";
                let time = humantime::parse_rfc3339(time).map_err(|_| Problem::invalid(text))?;
                Revision::Time(time)
            }
            (None, None) => {
                let text = "a rollback of all groups needs a label or a time";
                return Err(Problem::invalid(text));
            }
        };
        if arguments.until.is_some_and(|end| end != Until::Released) {
            return Err(Problem::invalid(
                "a rollback of all groups always lasts until it is released",
            ));
        }
        let steering = self.steering()?;
        let others = self.histories.other_replicas();
        let preview = steering.preview_fleet_rollback(&to);
        let preview = preview.map_err(|error| refusal(error, others.as_deref()))?;
        let is_repeated = steering
            .fleet_status()
            .rollback
            .is_some_and(|rollback| rollback.to == to);
        if is_repeated && preview.changed.is_empty() {
            return Err(nothing_to_do(format!(
                "the fleet is already rolled back to {to}"
            )));
        }
        let mut warnings = Vec::new();
        warnings.extend(unavailable(&preview.unavailable, others.as_deref()));
        warnings.extend(warnings_of_groups(&steering, &preview.changed));
        if preview.unchanged > 0 {
            warnings.push(format!(
                "groups that keep their configuration, but get no later change either: {}",
                preview.unchanged
            ));
        }
        let diff = match &preview.changed[..] {
            [only] => {
                let history = self.histories.of(&only.group)?;
                let [from, to] = [only.from, only.to].map(|id| history.find(&id.to_string()).ok());
                let stand_in = to.and_then(Entry::as_nodes_had_it);
                let ends = from.zip(stand_in.as_ref().or(to));
                ends.map(|(from, to)| from.preview_to(to))
            }
            _ => None,
        };
        let groups = preview.changed.into_iter().map(|change| AffectedGroup {
            effect: format!("from {} to {}", change.from, change.to),
            name: change.group,
        });
        let summary = format!("Roll the fleet back to {to}, until it is released");
        let action = move |signature: Signature| async move {
            let steering = signature.sign(&steering);
            steering.rollback_fleet(to).await.map(drop).map_err(problem)
        };
        let mut plan = self.new_plan(summary, groups.collect(), action);
        (plan.report.warnings, plan.report.diff) = (warnings, diff);
        Ok(plan)
    }
}

fn refusal(error: SteeringError, other_replicas: Option<&str>) -> Problem {
    let problem = problem(error);
    match other_replicas {
        Some(names) => problem.with_suffix(&format!(". The other replicas are {names}")),
        None => problem,
    }
}

/// The warning about the groups for which this replica has no target.
fn unavailable(groups: &[(String, String)], other_replicas: Option<&str>) -> Option<String> {
    let (group, reason) = groups.first()?;
    let groups = format!("{}, such as {group:?} ({reason})", groups.len());
    let effect = "their running nodes keep their configuration, and new nodes get none";
    Some(match other_replicas {
        Some(names) => format!(
            "groups that this preview lacks: {groups}. They are rolled back too if a replica that shares its decisions has their target, so read the preview on {names}. Otherwise {effect}"
        ),
        None => format!("groups that cannot be rolled back: {groups}; {effect}"),
    })
}

fn warnings_of_groups(steering: &Steering, changes: &[GroupRollback]) -> Vec<String> {
    let of_endpoints = |change: &GroupRollback| old_endpoints(steering, &change.group, change.to);
    let of_servers = |change: &GroupRollback| {
        let snapshot = |id| steering.configuration(&change.group, id);
        let canaries = steering.placement(&change.group)?.canaries;
        let replaced = [snapshot(change.from), canaries.and_then(snapshot)];
        grpc_servers(
            &change.group,
            replaced.iter().flatten(),
            &snapshot(change.to)?,
        )
    };
    let endpoints = changes.iter().filter_map(of_endpoints).take(MAX_WARNINGS);
    let servers = changes.iter().filter_map(of_servers).take(MAX_WARNINGS);
    endpoints.chain(servers).collect()
}

/// The warning if the target is older than some gRPC servers. Their listeners are rolled back, but their endpoints are not.
fn grpc_servers<'a>(
    group: &str,
    replaced: impl Iterator<Item = &'a Snapshot>,
    target: &Snapshot,
) -> Option<String> {
    let mut removed = BTreeSet::new();
    for listeners in replaced.filter_map(|old| old.set(&LISTENER)) {
        for listener in listeners.iter() {
            let name = listener.name();
            // An `xdstp:` name has the usual template at its end.
            let is_of_server = name.starts_with("grpc/server?") || name.contains("/grpc/server?");
            if is_of_server && target.lookup(&LISTENER, name).present().is_none() {
                removed.insert(name);
            }
        }
    }
    let first = LogLimit::cut(removed.first()?);
    Some(format!(
        "this removes gRPC server listeners from group {group:?}: {}, such as {first:?}. These servers stop serving while clients still call them; revert the change in the source instead",
        removed.len()
    ))
}

/// The warning about the clusters whose endpoints can have moved since the target was stored.
fn old_endpoints(steering: &Steering, group: &str, to: ConfigId) -> Option<String> {
    let clusters = steering.clusters_with_recorded_endpoints(group, to);
    let first = LogLimit::cut(clusters.first()?);
    Some(format!(
        "clusters of group {group:?} for which this replica only has the endpoints of an earlier rollout, which may be retired: {}, such as {first:?}; restore their endpoints in the source",
        clusters.len()
    ))
}

fn title(named: &Entry, sent: &Entry) -> String {
    if named.json.id == sent.json.id {
        named.title()
    } else {
        format!(
            "{}, which is {} without the changes that were quarantined",
            sent.json.id,
            named.title()
        )
    }
}

fn not_previewed(history: &History, from: ConfigId, to: ConfigId) -> Option<String> {
    let streams = history.streams_without(&[from, to]);
    if streams == 0 {
        return None;
    }
    Some(format!(
        "streams that have another configuration than this preview shows, and get {to} too: {streams}"
    ))
}

/// The reason why a target may not work on all nodes.
fn doubt(target: &Entry, streams_with_it: usize) -> Option<String> {
    let to = target.json.id;
    let ack_status = target.ack_status?;
    match (ack_status.has_ack, ack_status.has_nack) {
        (_, true) => Some(format!("nodes have NACKed {to}")),
        (false, _) if streams_with_it == 0 => {
            Some(format!("no node on this replica has ever had {to}"))
        }
        _ if ack_status.periods_ago.is_none() => Some(format!("only canaries have had {to}")),
        _ if ack_status.is_doubtful_base => Some(format!(
            "this replica had withheld {to} from most nodes, so those that have not reconnected yet may never have had it"
        )),
        _ => None,
    }
}

fn end(until: Until) -> &'static str {
    match until {
        Until::ModelChanges => "until the model changes",
        _ => "until it is released",
    }
}
