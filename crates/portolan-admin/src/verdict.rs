//! Whether a node has the latest configuration, and if not, since when and why.

use std::time::SystemTime;

use portolan_core::well_known::{CLUSTER, ENDPOINT, LISTENER, SECRET};
use portolan_core::{Name, ResourceTypes};
use portolan_server::{EndedStream, NodeStatus, StreamStatus, TypeStatus};

use crate::api::{NodeState, NodeVerdict};
use crate::type_names::type_name;

/// The group has no publication, or only a stored one that may be older than what a running node has.
const UNPUBLISHED: &str = "gets no response until its group has a configuration for it";

/// Envoy requests no clusters on a new stream while one is warming.
const NO_CLUSTERS: &str = "has not requested clusters";

const ADS: &str = "envoy.service.discovery.v3.AggregatedDiscoveryService";

impl NodeVerdict {
    fn latest(since: SystemTime) -> Self {
        Self {
            state: NodeState::Latest,
            since,
            reason: None,
        }
    }

    fn behind(since: SystemTime, reason: impl Into<String>) -> Self {
        Self {
            state: NodeState::Behind,
            since,
            reason: Some(reason.into()),
        }
    }

    /// The most urgent state. Of several equal ones, the oldest, except that a node has the latest configuration only
    /// since its last ACK.
    fn worse(self, other: Self) -> Self {
        let is_older = match self.state {
            NodeState::Latest => other.since > self.since,
            _ => other.since < self.since,
        };
        if other.state > self.state || (other.state == self.state && is_older) {
            other
        } else {
            self
        }
    }

    pub(crate) fn of_ended(stream: &EndedStream) -> Self {
        Self {
            state: NodeState::Disconnected,
            since: stream.ended(),
            reason: Some(stream.reason().to_owned()),
        }
    }

    pub(crate) fn of_node(node: &NodeStatus, types: &ResourceTypes) -> Self {
        let streams = node.streams().iter();
        let streams = streams.map(|stream| Self::of_stream(stream, types));
        let worst = streams.reduce(Self::worse);
        worst.expect("a connected node has a stream")
    }

    fn of_stream(stream: &StreamStatus, types: &ResourceTypes) -> Self {
        let connected = Self::latest(stream.connected_since());
        let of_types = stream.types().iter();
        let of_types = of_types.map(|ty| Self::of_responses(stream, ty, types));
        let mut worst = of_types.fold(connected, Self::worse);
        // A missing ACK of clusters or an old NACK is more urgent, but would hide the change that waits.
        let delay = stream
            .types()
            .iter()
            .find_map(|ty| Self::of_delay(ty, types));
        if let (Some(reason), Some(delay)) =
            (&mut worst.reason, delay.and_then(|verdict| verdict.reason))
            && *reason != delay
        {
            *reason += &format!("; {delay}");
        }
        match worst.state {
            NodeState::Latest => Self::of_unsettled(stream, types).unwrap_or(worst),
            _ => worst,
        }
    }

    /// Explains why a stream has not settled although it has ACKed all responses. Returns `None` if only removals are left: a
    /// listener drains for ten minutes, and requests follow the new configuration in that time.
    fn of_unsettled(stream: &StreamStatus, types: &ResourceTypes) -> Option<Self> {
        let all = || stream.types().iter();
        let unanswered = all().find_map(|ty| Self::of_unanswered(stream, ty, types));
        let Some(since) = stream.unsettled_since() else {
            return unanswered;
        };
        let has = |url| all().any(|ty| *ty.type_url() == url);
        let reason = if stream.generation().is_none() {
            UNPUBLISHED.to_owned()
        } else if has(ENDPOINT) && !has(CLUSTER) && all().any(TypeStatus::is_wildcard) {
            NO_CLUSTERS.to_owned()
        } else if unanswered.is_some() {
            return unanswered;
        } else if all().any(|ty| ty.transition().delayed_removals_len() > 0) {
            return None;
        } else if has(LISTENER) && !has(CLUSTER) && stream.info().service() == ADS {
            // Without endpoints, only the lack of another reason shows that the stream waits for this request.
            NO_CLUSTERS.to_owned()
        } else {
            "has not been sent the newest publication".to_owned()
        };
        Some(Self::behind(since, reason))
    }

    pub(crate) fn of_type(stream: &StreamStatus, ty: &TypeStatus, types: &ResourceTypes) -> Self {
        let verdict = Self::of_responses(stream, ty, types);
        match verdict.state {
            NodeState::Latest => Self::of_unanswered(stream, ty, types).unwrap_or(verdict),
            _ => verdict,
        }
    }

    fn of_responses(stream: &StreamStatus, ty: &TypeStatus, types: &ResourceTypes) -> Self {
        let resource_type = || types.get(ty.type_url().as_str());
        if let Some(rejection) = ty.rejection() {
            // Envoy ends some messages with a line break, which the engine has escaped.
            let message = rejection.message().trim_end_matches("\\n");
            let mut reason = format!("{} NACK: {message}", resource_type().short_name());
            if stream.rejects_only_draining(ty.type_url()) {
                reason += "; only a draining listener uses this secret";
            }
            return Self {
                state: NodeState::Nacking,
                since: rejection.since(),
                reason: Some(reason),
            };
        }
        if let Some(missing) = Self::of_missing_secrets(stream, ty) {
            return missing;
        }
        if let Some(sent) = ty.sent().filter(|_| ty.is_pending()) {
            // Without the version, nodes that wait for the same update have the same reason.
            let reason = ["waits for the ACK of ", resource_type().short_name()].concat();
            return Self::behind(sent.at(), reason);
        }
        let accepted = ty.accepted().map(|accepted| accepted.at());
        let latest = || Self::latest(accepted.unwrap_or_else(|| stream.connected_since()));
        Self::of_delay(ty, types).unwrap_or_else(latest)
    }

    /// Envoy ACKs a listener or cluster without its secret, and then fails each handshake.
    pub(crate) fn of_missing_secrets(stream: &StreamStatus, ty: &TypeStatus) -> Option<Self> {
        let (secrets, since) = stream.missing_secrets()?;
        if *ty.type_url() != SECRET {
            return None;
        }
        let (first, others) = secrets.split_first()?;
        let (user_type, user) = &first.needed_by;
        let mut reason = format!(
            "waits for the source of SDS {}, which is not published, but the {} {user} needs it",
            first.name,
            type_name(user_type)
        );
        if !others.is_empty() {
            reason += &format!("; and for {} more", others.len());
        }
        Some(Self::behind(since, reason))
    }

    /// Each type can have its own source, and one without a publication answers nothing. A stream stays settled if it requests such a
    /// type later. Then only a wildcard and secrets count: in SotW, the request for another name that does not exist has no answer.
    fn of_unanswered(
        stream: &StreamStatus,
        ty: &TypeStatus,
        types: &ResourceTypes,
    ) -> Option<Self> {
        if let Some(verdict) = Self::of_pending(stream, ty, types) {
            return Some(verdict);
        }
        let is_needed = stream.unsettled_since().is_some() || *ty.type_url() == SECRET;
        let is_subscribed = ty.is_wildcard() || (ty.names() > 0 && is_needed);
        if !is_subscribed || ty.sent().is_some() || ty.accepted_version().is_some() {
            return None;
        }
        // A client requests a type after the response that refers to it.
        let acks = stream
            .types()
            .iter()
            .filter_map(|ty| Some(ty.accepted()?.at()));
        let since = stream.unsettled_since().or_else(|| acks.max());
        let reason = match stream.generation() {
            None => UNPUBLISHED.to_owned(),
            Some(_) => {
                let ty = types.get(ty.type_url().as_str());
                format!("waits for the source of {}", ty.short_name())
            }
        };
        Some(Self::behind(
            since.unwrap_or_else(|| stream.connected_since()),
            reason,
        ))
    }

    /// A SotW client that reconnects does not name its resources, so it counts as waiting even if it has a version of a pending one.
    fn of_pending(stream: &StreamStatus, ty: &TypeStatus, types: &ResourceTypes) -> Option<Self> {
        let (first, len) = ty.awaited()?;
        let kind = types.get(ty.type_url().as_str()).short_name().to_owned();
        let names = Vec::from_iter(first.iter().map(Name::as_str)).join(", ");
        let more = match len - first.len() {
            0 => String::new(),
            more => format!(" and {more} more"),
        };
        let since = stream.unsettled_since();
        Some(Self::behind(
            since.unwrap_or_else(|| stream.connected_since()),
            format!("waits for the source of {kind} {names}{more}"),
        ))
    }

    /// The first delayed update of a type.
    fn of_delay(ty: &TypeStatus, types: &ResourceTypes) -> Option<Self> {
        let delayed = ty.transition().delayed_updates().first()?;
        let resource = delayed.name();
        let awaits = delayed.awaits();
        let name = types.get(ty.type_url().as_str()).short_name().to_owned();
        let mut reason = format!("{name} {resource} waits for the cluster {awaits}");
        if (delayed.unit_type(), delayed.unit()) != (ty.type_url(), resource) {
            reason += &format!(", in the unit {}", delayed.unit());
        }
        // The time that remains is in the view of the node, so that equal reasons stay equal.
        if delayed.until().is_none() {
            reason += ", without a time limit";
        }
        Some(Self::behind(delayed.since(), reason))
    }
}
