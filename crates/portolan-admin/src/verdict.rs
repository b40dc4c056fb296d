//! Whether a node has the latest configuration, and if not, since when and why.
//!
//! Each type of each stream gets a verdict, and the node gets the most urgent one. Say a node has NACKed its listeners at 10:00, and
//! a route of it waits for a new cluster. The verdict is `nacking` since 10:00, and its reason names the NACK and then the delay.
//! Only a stream that has ACKed all responses is checked for the responses that it has not got. The fleet list caches a verdict until the
//! node's status changes, so a reason must not depend on the current time.

use std::time::SystemTime;

use portolan_core::internal::StreamKind;
use portolan_core::well_known::{CLUSTER, ENDPOINT, LISTENER, ROUTE, SECRET};
use portolan_core::{Name, ResourceTypes, TypeUrl};
use portolan_server::{EndedStream, NodeStatus, StreamStatus, TypeStatus};

use crate::api::{NodeState, NodeVerdict};
use crate::type_names::type_name;

/// The group has no publication, or only a stored one that may be older than what a running node has.
const UNPUBLISHED: &str = "gets no response until its group has a configuration for it";

/// Envoy watches the files of a secret that it has NACKed, and does not report that it has loaded them. `page/nack_text.js` recognizes
/// the start of this text.
const SECRET_FILES: &str = "; the secret names files, which Envoy 1.37 or newer loads by itself when they arrive, so check its /certs";

/// The most waiting virtual hosts that a reason names.
const MAX_NAMED_HOSTS: usize = 3;

/// Envoy's error if the directory of such a file is missing. It then never loads the file.
const NO_WATCH: &str = "unable to add filesystem watch";

impl NodeVerdict {
    fn new(state: NodeState, since: SystemTime, reason: Option<String>) -> Self {
        Self {
            state,
            since,
            reason,
            waits_for_secrets: false,
        }
    }

    fn latest(since: SystemTime) -> Self {
        Self::new(NodeState::Latest, since, None)
    }

    fn behind(since: SystemTime, reason: impl Into<String>) -> Self {
        Self::new(NodeState::Behind, since, Some(reason.into()))
    }

    /// The node waits for resources of this type that no source has published. `details` follows the name of the type.
    fn waiting_for_source(
        since: SystemTime,
        ty: &TypeStatus,
        short_name: &str,
        details: &str,
    ) -> Self {
        let reason = format!("waits for the source of {short_name}{details}");
        Self {
            waits_for_secrets: *ty.type_url() == SECRET,
            ..Self::behind(since, reason)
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
        let reason = Some(stream.reason().to_owned());
        Self::new(NodeState::Disconnected, stream.disconnected_since(), reason)
    }

    pub(crate) fn of_node(node: &NodeStatus, types: &ResourceTypes) -> Self {
        let (first, others) = node
            .streams()
            .split_first()
            .expect("a connected node has a stream");
        let mut worst = Self::of_stream(first, types);
        for stream in others {
            worst = worst.worse(Self::of_stream(stream, types));
        }
        if let Some(lost) = Self::of_lost_stream(node, types) {
            worst = worst.worse(lost);
        }
        worst
    }

    /// Without ADS, the open streams of a node can have ACKed everything while another type has yet to reconnect.
    pub(crate) fn of_lost_stream(node: &NodeStatus, types: &ResourceTypes) -> Option<Self> {
        let (kind, since) = node.lost_stream()?;
        let service = match kind {
            StreamKind::Aggregated => "ADS".to_owned(),
            StreamKind::Single(url) => types.get(url.as_str()).short_name().to_owned(),
        };
        Some(Self::behind(
            *since,
            format!("has not reconnected its {service} stream"),
        ))
    }

    fn of_stream(stream: &StreamStatus, types: &ResourceTypes) -> Self {
        let mut worst = Self::latest(stream.connected_since());
        for ty in stream.types() {
            worst = worst.worse(Self::of_responses(stream, ty, types));
        }
        if worst.state == NodeState::Latest {
            return Self::of_unsettled(stream, types).unwrap_or(worst);
        }
        // A missing ACK of clusters or an old NACK is more urgent, but would hide the change that waits.
        let delayed = stream
            .types()
            .iter()
            .find_map(|ty| Self::of_delay(stream, ty, types));
        if let Some(delayed) = delayed
            && let Some(delay) = delayed.reason
            && let Some(reason) = &mut worst.reason
            && *reason != delay
        {
            *reason += &format!("; {delay}");
        }
        worst
    }

    /// Explains why a stream has not settled although it has ACKed all responses. Returns `None` if only removals are left: a
    /// listener drains for ten minutes, and requests follow the new configuration in that time.
    fn of_unsettled(stream: &StreamStatus, types: &ResourceTypes) -> Option<Self> {
        let requested = stream.types();
        let unanswered = requested
            .iter()
            .find_map(|ty| Self::of_unanswered(stream, ty, types));
        let Some(since) = stream.unsettled_since() else {
            return unanswered;
        };
        if stream.generation().is_none() {
            return Some(Self::behind(since, UNPUBLISHED));
        }
        if unanswered.is_some() {
            return unanswered;
        }
        if let Some(url) = stream.expected_request() {
            return Some(Self::behind(since, missing_request(stream, url, types)));
        }
        let delays_removals = requested
            .iter()
            .any(|ty| ty.transition().delayed_removals_len() > 0);
        if delays_removals {
            return None;
        }
        Some(Self::behind(
            since,
            "has not been sent the newest publication",
        ))
    }

    pub(crate) fn of_type(stream: &StreamStatus, ty: &TypeStatus, types: &ResourceTypes) -> Self {
        let verdict = Self::of_responses(stream, ty, types);
        match verdict.state {
            NodeState::Latest => Self::of_unanswered(stream, ty, types).unwrap_or(verdict),
            _ => verdict,
        }
    }

    /// The verdict from what was sent. A NACK comes first, and then the reasons for `behind`, of which the first one that applies counts.
    fn of_responses(stream: &StreamStatus, ty: &TypeStatus, types: &ResourceTypes) -> Self {
        if let Some(rejection) = ty.rejection() {
            let message = crate::nack::trimmed(rejection.message());
            let mut reason = format!("{} NACK: {message}", short_name(ty, types));
            if stream.rejects_only_draining(ty.type_url()) {
                reason += "; only a draining listener uses this secret";
            }
            let names_files = *ty.type_url() == SECRET && stream.rejects_secret_files();
            if names_files && !message.contains(NO_WATCH) {
                reason += SECRET_FILES;
            }
            return Self::new(NodeState::Nacking, rejection.since(), Some(reason));
        }
        if let Some(missing) = Self::of_missing_secrets(stream, ty) {
            return missing;
        }
        if let Some(since) = ty.pending_since() {
            // Without the version, nodes that wait for the same update have the same reason.
            let reason = format!("waits for the ACK of {}", short_name(ty, types));
            return Self::behind(since, reason);
        }
        if let Some(delayed) = Self::of_delay(stream, ty, types) {
            return delayed;
        }
        match ty.accepted() {
            Some(accepted) => Self::latest(accepted.at()),
            None => Self::latest(stream.connected_since()),
        }
    }

    /// Envoy ACKs a listener or cluster without its secret, and then fails each handshake.
    pub(crate) fn of_missing_secrets(stream: &StreamStatus, ty: &TypeStatus) -> Option<Self> {
        let (secrets, since) = stream.missing_secrets()?;
        if *ty.type_url() != SECRET {
            return None;
        }
        let (first, others) = secrets.split_first()?;
        let mut details = not_published(&first.name, &first.needed_by);
        if !others.is_empty() {
            details += &format!("; and for {} more", others.len());
        }
        Some(Self::waiting_for_source(since, ty, "SDS", &details))
    }

    /// gRPC ACKs each response while it lacks a resource, but applies none.
    fn of_missing_resource(
        stream: &StreamStatus,
        ty: &TypeStatus,
        types: &ResourceTypes,
    ) -> Option<Self> {
        let missing = stream.missing_resource()?;
        if missing.type_url != *ty.type_url() {
            return None;
        }
        let details = not_published(&missing.name, &missing.needed_by);
        let since = stream.unsettled_since()?;
        let name = short_name(ty, types);
        Some(Self::waiting_for_source(since, ty, &name, &details))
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
        if let Some(verdict) = Self::of_missing_resource(stream, ty, types) {
            return Some(verdict);
        }
        let is_needed = stream.unsettled_since().is_some() || *ty.type_url() == SECRET;
        let is_subscribed = ty.is_wildcard() || (ty.names() > 0 && is_needed);
        let is_answered = ty.sent().is_some() || ty.accepted_version().is_some();
        if !is_subscribed || is_answered {
            return None;
        }
        // A client requests a type after the response that refers to it.
        let since = stream.unsettled_since().unwrap_or_else(|| last_ack(stream));
        if stream.generation().is_none() {
            return Some(Self::behind(since, UNPUBLISHED));
        }
        let name = short_name(ty, types);
        Some(Self::waiting_for_source(since, ty, &name, ""))
    }

    /// A SotW client that reconnects does not name its resources, so it counts as waiting even if it has a version of a pending one.
    fn of_pending(stream: &StreamStatus, ty: &TypeStatus, types: &ResourceTypes) -> Option<Self> {
        let (first, len) = ty.awaited()?;
        let names: Vec<_> = first.iter().map(Name::as_str).collect();
        let mut details = format!(" {}", names.join(", "));
        if len > first.len() {
            details += &format!(" and {} more", len - first.len());
        }
        let since = stream
            .unsettled_since()
            .unwrap_or_else(|| stream.connected_since());
        let name = short_name(ty, types);
        Some(Self::waiting_for_source(since, ty, &name, &details))
    }

    /// The first delayed update of a type.
    fn of_delay(stream: &StreamStatus, ty: &TypeStatus, types: &ResourceTypes) -> Option<Self> {
        let delayed = ty.transition().delayed_updates().first()?;
        let resource = delayed.name();
        let name = short_name(ty, types);
        let mut reason = format!(
            "{name} {resource} waits for the cluster {}",
            delayed.awaits()
        );
        let is_own_unit = delayed.unit_type() == ty.type_url() && delayed.unit() == resource;
        if *ty.type_url() == ROUTE
            && let Some(hosts) = waiting_hosts(stream)
        {
            reason = hosts;
        } else if !is_own_unit {
            reason += &format!(", in the unit {}", delayed.unit());
        }
        // The time that remains is in the view of the node, so that equal reasons stay equal.
        if delayed.until().is_none() {
            reason += ", without a time limit";
        }
        Some(Self::behind(delayed.since(), reason))
    }
}

/// Names the first waiting virtual hosts with their clusters. The other hosts of their route configurations do not wait.
fn waiting_hosts(stream: &StreamStatus) -> Option<String> {
    let (hosts, len) = stream.waiting_hosts();
    let mut named = Vec::new();
    for host in hosts.iter().take(MAX_NAMED_HOSTS) {
        named.push(format!(
            "virtual host {} of RDS {} waits for the cluster {}",
            host.name, host.route_configuration, host.cluster
        ));
    }
    if named.is_empty() {
        return None;
    }
    let mut text = named.join(", ");
    if len > named.len() {
        text += &format!(", and {} more", len - named.len());
    }
    Some(text)
}

fn not_published(name: &Name, (user_type, user): &(TypeUrl, Name)) -> String {
    let user_type = type_name(user_type);
    format!(" {name}, which is not published, but the {user_type} {user} needs it")
}

fn short_name(ty: &TypeStatus, types: &ResourceTypes) -> String {
    types.get(ty.type_url().as_str()).short_name().to_owned()
}

/// The reason of a stream on which the server expects a request for this type.
fn missing_request(stream: &StreamStatus, url: &TypeUrl, types: &ResourceTypes) -> String {
    let plurals = [
        (CLUSTER, "clusters"),
        (ENDPOINT, "endpoints"),
        (LISTENER, "listeners"),
        (ROUTE, "routes"),
        (SECRET, "secrets"),
    ];
    let resources = match plurals.iter().find(|(known, _)| known == url) {
        Some((_, plural)) => (*plural).to_owned(),
        None => format!("{} resources", types.get(url.as_str()).short_name()),
    };
    match stream.of_type(url) {
        Some(_) => format!("has not requested the new {resources}"),
        None => format!("has not requested {resources}"),
    }
}

/// The start of the stream if its client has ACKed nothing.
fn last_ack(stream: &StreamStatus) -> SystemTime {
    let acks = stream
        .types()
        .iter()
        .filter_map(|ty| Some(ty.accepted()?.at()));
    acks.max().unwrap_or_else(|| stream.connected_since())
}
