//! `GET /api/v1/steering` and below: rollbacks, rollouts and quarantines.

use axum::Router;
use axum::extract::{Path, State};
use axum::routing::get;
use portolan_steering::{
    Event, FleetStatus, GroupStatus, Hold, HoldCause, QuarantineStatus, Revision, SharedRollout,
    Steering,
};
use serde_json::{Value, json};

use crate::reply::{Json, Problem};
use crate::time;
use crate::type_names::type_name;

/// The number of listed groups.
const MAX_GROUPS: usize = 100;
/// The causes that withhold nothing.
const WARNINGS: [HoldCause; 2] = [HoldCause::SmallGroup, HoldCause::NameClash];

pub(crate) fn routes(steering: Option<Steering>) -> Router {
    Router::new()
        .route("/api/v1/steering", get(list))
        .route("/api/v1/steering/{name}", get(details))
        .with_state(steering)
}

async fn list(State(steering): State<Option<Steering>>) -> Json<Value> {
    let read = move || {
        let statuses = steering.iter().flat_map(Steering::statuses);
        let mut groups: Vec<_> = statuses.filter(|status| !status.holds.is_empty()).collect();
        // A warning about thousands of groups must not hide a rollback, and their shared rollout must not hide another one.
        groups.sort_by_key(|status| {
            let rollout = status.rollout.as_ref().and_then(|it| it.shared);
            let rollback = status.rollback.as_ref().and_then(|it| it.shared);
            let is_warning = |hold: &Hold| WARNINGS.contains(&hold.cause);
            (
                status.holds.iter().all(is_warning),
                rollout.or(rollback).is_some(),
            )
        });
        let mut groups = groups.into_iter();
        let listed: Vec<_> = groups
            .by_ref()
            .take(MAX_GROUPS)
            .map(|status| summary(&status))
            .collect();
        json!({
            "enabled": steering.is_some(),
            "groups": listed,
            "omitted": groups.count(),
            "fleet": steering.as_ref().map(|steering| fleet(&steering.fleet_status())),
        })
    };
    Json(
        tokio::task::spawn_blocking(read)
            .await
            .expect("reading does not panic"),
    )
}

async fn details(
    State(steering): State<Option<Steering>>,
    Path(name): Path<String>,
) -> Result<Json<Value>, Problem> {
    let status = steering.and_then(|steering| steering.status(&name));
    let status =
        status.ok_or_else(|| Problem::not_found("there is no steered group with this name"))?;
    let history = status.history.iter().map(|config| {
        json!({
            "id": config.id,
            "since": time::text(config.since),
            "label": config.label,
            "denied": config.is_denied,
            "omitted": config.omitted,
        })
    });
    let mut details = summary(&status);
    details["history"] = history.collect();
    details["events"] = status.events.iter().map(event).collect();
    Ok(Json(details))
}

fn fleet(status: &FleetStatus) -> Value {
    json!({
        "rollback": status.rollback.as_ref().map(|rollback| json!({
            "label": if let Revision::Label(label) = &rollback.to { Some(label) } else { None },
            "time": if let Revision::Time(at) = rollback.to { Some(time::text(at)) } else { None },
            "since": time::text(rollback.since),
        })),
        "rollouts": status.rollouts.iter().map(shared).collect::<Value>(),
        "events": status.events.iter().map(event).collect::<Value>(),
    })
}

fn shared(rollout: &SharedRollout) -> Value {
    json!({
        "id": rollout.id,
        "since": time::text(rollout.since),
        "step": rollout.step,
        "steps": rollout.steps,
        "groups": rollout.groups,
        "names": rollout.names,
        "nodes": rollout.nodes,
        "acked": rollout.acked,
        "nacked": rollout.nacked,
        "waiting": rollout.waiting,
        "failure": rollout.failure,
    })
}

fn event(event: &Event) -> Value {
    json!({ "at": time::text(event.at), "kind": event.kind, "text": event.text })
}

fn summary(status: &GroupStatus) -> Value {
    json!({
        "name": status.name,
        "model": status.model,
        "served": status.served,
        "restored": status.is_restored,
        "errors": status.errors,
        "holds": status.holds.iter().map(hold).collect::<Value>(),
        "rollback": status.rollback.as_ref().map(|rollback| json!({
            "until": rollback.until,
            "reason": rollback.reason,
            "shared": rollback.shared,
        })),
        "rollout": status.rollout.as_ref().map(|rollout| json!({
            "to": rollout.to,
            "step": rollout.step,
            "steps": rollout.steps,
            "acked": rollout.acked,
            "nacked": rollout.nacked,
            "waiting": rollout.waiting,
            "overtaken": rollout.overtaken,
            "shared": rollout.shared,
            "joining": rollout.is_joining,
        })),
        "quarantine": status.quarantine.iter().map(quarantined).collect::<Value>(),
    })
}

fn hold(hold: &Hold) -> Value {
    json!({ "cause": hold.cause.name(), "reason": hold.reason, "since": time::text(hold.since) })
}

fn quarantined(resource: &QuarantineStatus) -> Value {
    json!({
        "type": type_name(&resource.type_url),
        "name": resource.name,
        "virtual_host": resource.virtual_host,
        "left_out": resource.is_left_out,
        "error": resource.error,
        "nacked_by": resource.nacked_by,
        "clients": resource.clients,
        "withheld_with": resource.withheld_with,
    })
}
