//! `GET /api/v1/nodes/{id}`: a node with its streams and types.

use std::time::{Duration, SystemTime};

use axum::extract::{Path, State as Shared};
use axum::response::{IntoResponse, Response};
use portolan_core::internal::WaitingHost;
use portolan_core::well_known::ROUTE;
use portolan_core::{Locality, ResourceTypes};
use portolan_server::internal::StreamInspection;
use portolan_server::{
    DelayedRemoval, DelayedUpdate, EndedStream, HoldingState, Holdings, Method, NodeStatus,
    RemovalDelay, ResponseStatus, StreamStatus, TypeStatus, XdsServer,
};
use serde::Serialize;
use tokio::time::timeout;

use crate::api::{
    NodeDescription, NodeVerdict, StepAsideJson, TypeVerdictJson, UnmatchedNamesJson,
};
use crate::nack::Nack;
use crate::reply::{Json, Problem};
use crate::type_names::type_name;

/// How long a busy stream can take to report its resources. Without them, the response lacks the latest versions.
const PATIENCE: Duration = Duration::from_secs(2);

/// Answers `GET /api/v1/nodes/{id}`. A node that is not connected has no streams, but its last ones may be known.
pub(crate) async fn get(
    Shared(xds): Shared<XdsServer>,
    Path(id): Path<String>,
) -> Result<Response, Problem> {
    let status = xds.status();
    let inspected = timeout(PATIENCE, status.inspect(&id)).await;
    let inspected = inspected.unwrap_or_default();
    let connected = status.node(&id);
    // A stream is listed here before it is removed from the node.
    let ended = status.ended_streams(&id);
    let status = match (&connected, ended.last()) {
        (Some(node), _) => NodeFacts::of(node, &inspected, status.resource_types()),
        (None, Some(last)) => NodeFacts::of_ended(last),
        (None, None) => return Err(Problem::not_found("this node is not connected")),
    };
    let details = NodeDetails {
        id,
        status,
        ended_streams: ended.iter().rev().map(Ended::of).collect(),
    };
    Ok(Json(details).into_response())
}

#[derive(Serialize)]
struct NodeDetails<'a> {
    id: String,
    #[serde(flatten)]
    status: NodeFacts<'a>,
    /// Newest first.
    ended_streams: Vec<Ended>,
}

#[derive(Serialize)]
struct NodeFacts<'a> {
    #[serde(flatten)]
    description: NodeDescription<'a>,
    #[serde(flatten)]
    verdict: NodeVerdict,
    locality: String,
    #[serde(flatten)]
    unmatched: UnmatchedNamesJson,
    streams: Vec<Stream>,
}

impl<'a> NodeFacts<'a> {
    fn of_ended(stream: &'a EndedStream) -> Self {
        Self {
            description: NodeDescription::of_ended(stream),
            verdict: NodeVerdict::of_ended(stream),
            locality: String::new(),
            unmatched: UnmatchedNamesJson::default(),
            streams: Vec::new(),
        }
    }

    fn of(node: &'a NodeStatus, inspected: &[StreamInspection], types: &ResourceTypes) -> Self {
        let stream = |stream: &StreamStatus| {
            let mut of_streams = inspected.iter();
            let found = of_streams.find(|found| found.stream == stream.info().id());
            Stream::of(stream, found.map_or(&[], |found| &found.holdings), types)
        };
        Self {
            description: NodeDescription::of(node),
            verdict: NodeVerdict::of_node(node, types),
            locality: locality(node.node().locality()),
            unmatched: UnmatchedNamesJson::of(node, inspected),
            streams: node.streams().iter().map(stream).collect(),
        }
    }
}

fn locality(locality: &Locality) -> String {
    let parts = [locality.region(), locality.zone(), locality.sub_zone()];
    parts.join("/").trim_end_matches('/').to_owned()
}

#[derive(Serialize)]
struct Ended {
    number: u64,
    #[serde(with = "crate::time")]
    opened_at: SystemTime,
    #[serde(with = "crate::time")]
    ended_at: SystemTime,
    reason: String,
    code: String,
}

impl Ended {
    fn of(stream: &EndedStream) -> Self {
        Self {
            number: stream.id(),
            opened_at: stream.opened(),
            ended_at: stream.ended(),
            reason: stream.reason().to_owned(),
            code: format!("{:?}", stream.code()),
        }
    }
}

#[derive(Serialize)]
struct Stream {
    number: u64,
    peer: Option<String>,
    service: &'static str,
    method: &'static str,
    #[serde(with = "crate::time")]
    opened_at: SystemTime,
    types: Vec<Type>,
}

impl Stream {
    fn of(stream: &StreamStatus, holdings: &[Holdings], types: &ResourceTypes) -> Self {
        let info = stream.info();
        let address = info.peer().address();
        let of_type = |ty: &TypeStatus| {
            let mut of_types = holdings.iter();
            let held = of_types.find(|held| held.type_url == *ty.type_url());
            Type::of(stream, ty, held, NodeVerdict::of_type(stream, ty, types))
        };
        Self {
            number: info.id(),
            peer: address.map(|address| address.to_string()),
            service: info.service(),
            method: match info.method() {
                Method::Delta => "delta",
                _ => "sotw",
            },
            opened_at: stream.connected_since(),
            types: stream.types().iter().map(of_type).collect(),
        }
    }
}

#[derive(Serialize)]
struct Type {
    #[serde(flatten)]
    state: TypeVerdictJson,
    type_url: String,
    latest_version: Option<String>,
    sent_version: Option<String>,
    acked_version: Option<String>,
    /// Number of resources that the client has.
    resources: Option<usize>,
    subscribed_names: usize,
    wildcard: bool,
    nack: Option<Nack>,
    delays: Vec<Delay>,
}

impl Type {
    fn of(
        stream: &StreamStatus,
        ty: &TypeStatus,
        holdings: Option<&Holdings>,
        verdict: NodeVerdict,
    ) -> Self {
        let sent = ty.sent().map(ResponseStatus::version);
        let latest = holdings.and_then(|held| held.latest_version.as_ref());
        let held = holdings.map(|held| {
            let exists = |state| state != HoldingState::Missing;
            held.resources
                .iter()
                .filter(|held| exists(held.state))
                .count()
        });
        Self {
            state: TypeVerdictJson {
                name: type_name(ty.type_url()).into_owned(),
                verdict,
                stepped_aside: StepAsideJson::of(ty),
            },
            type_url: ty.type_url().to_string(),
            latest_version: latest.map(ToString::to_string),
            sent_version: sent.map(ToString::to_string),
            acked_version: ty.accepted_version().map(ToString::to_string),
            resources: held,
            subscribed_names: ty.names(),
            wildcard: ty.is_wildcard(),
            nack: ty.rejection().map(|nack| Nack::of(nack, holdings)),
            delays: Delay::of(stream, ty),
        }
    }
}

impl StepAsideJson {
    fn of(ty: &TypeStatus) -> Option<Self> {
        let last = ty.transition().last_step_aside()?;
        let mut text = format!("{} was sent without waiting", last.name());
        text.extend(
            last.awaits()
                .map(|cluster| format!(" for the cluster {cluster}")),
        );
        text += &format!(": {}", last.reason());
        text.extend(last.cause().map(|cause| format!(" ({cause})")));
        Some(Self {
            text,
            count: ty.transition().stepped_aside(),
            name: last.name().to_string(),
            cluster: last.awaits().map(ToString::to_string),
            reason: last.reason().as_str().to_owned(),
            cause: last.cause().map(ToString::to_string),
            at: last.at(),
        })
    }
}

/// An update or removal that is delayed until the client is ready for it.
#[derive(Serialize)]
struct Delay {
    name: String,
    kind: &'static str,
    waits_for: String,
    #[serde(with = "crate::time")]
    since: SystemTime,
    /// Only updates have a unit.
    #[serde(skip_serializing_if = "Option::is_none")]
    unit: Option<Unit>,
    /// When a removal is due, if that is known.
    #[serde(skip_serializing_if = "Option::is_none")]
    until: Option<String>,
    /// The first virtual hosts that wait, if the rest of this route configuration is sent.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    hosts: Vec<Host>,
}

/// A virtual host that keeps its old version.
#[derive(Serialize)]
struct Host {
    name: String,
    cluster: String,
}

/// The resources that are delayed together.
#[derive(Serialize)]
struct Unit {
    name: String,
    type_url: String,
    cluster: String,
    /// When the unit is sent at the latest. `null` without a limit.
    until: Option<String>,
}

impl Delay {
    fn of(stream: &StreamStatus, ty: &TypeStatus) -> Vec<Self> {
        let mut waiting: &[WaitingHost] = &[];
        if *ty.type_url() == ROUTE {
            (waiting, _) = stream.waiting_hosts();
        }
        let updates = ty.transition().delayed_updates().iter();
        let updates = updates.map(|delayed| Self::of_update(delayed, waiting));
        let removals = ty.transition().delayed_removals().iter();
        updates.chain(removals.map(Self::of_removal)).collect()
    }

    fn of_update(delayed: &DelayedUpdate, waiting: &[WaitingHost]) -> Self {
        let mut hosts = Vec::new();
        for host in waiting {
            if host.route_configuration == *delayed.name() {
                hosts.push(Host {
                    name: host.name.to_string(),
                    cluster: host.cluster.to_string(),
                });
            }
        }
        Self {
            name: delayed.name().to_string(),
            kind: "update",
            waits_for: format!("the cluster {}", delayed.awaits()),
            unit: Some(Unit {
                name: delayed.unit().to_string(),
                type_url: delayed.unit_type().to_string(),
                cluster: delayed.awaits().to_string(),
                until: delayed.until().map(crate::time::text),
            }),
            since: delayed.since(),
            until: None,
            hosts,
        }
    }

    fn of_removal(delayed: &DelayedRemoval) -> Self {
        let waits_for = match delayed.reason() {
            RemovalDelay::ReferencesChanging => {
                "the ACK of a resource that refers to it, and the grace period"
            }
            RemovalDelay::ReferencesNacked => "a valid version of a resource that refers to it",
            RemovalDelay::Subscribed => "draining connections",
            _ => "the client",
        };
        Self {
            name: delayed.name().to_string(),
            kind: "removal",
            waits_for: waits_for.to_owned(),
            unit: None,
            until: delayed.until().map(crate::time::text),
            since: delayed.since(),
            hosts: Vec::new(),
        }
    }
}
