//! The nodes: Envoys with a stream, and a REST client that polls for listeners.

use std::sync::Arc;
use std::task::Waker;
use std::time::Duration;

use portolan_core::well_known::{EXTENSION_CONFIG, FILTER_CHAIN, LISTENER};
use portolan_core::{
    Node, Peer, ReportedVersions, Snapshot, Source as _, SubscriptionChange, TurnEnd,
};

use super::source::Revisions;
use crate::bed::{Envoy, Replica};

pub(super) enum Client {
    Envoy(Box<Envoy>),
    /// With the last snapshot whose listeners it has ACKed.
    Rest(Option<Snapshot>),
}

impl Client {
    pub(super) fn connect_to(&mut self, replica: &Replica) {
        if let Self::Envoy(envoy) = self {
            envoy.connect_to(&replica.0);
        }
    }

    pub(super) fn advance(&mut self, time: Duration, replica: &Replica) {
        match self {
            Self::Envoy(envoy) => envoy.advance(time),
            Self::Rest(acked) => poll(replica, acked),
        }
    }

    pub(super) fn revisions(&self) -> Revisions {
        let mut bodies = Vec::new();
        match self {
            Self::Envoy(envoy) => {
                bodies.extend(envoy.client.listeners());
                bodies.extend(envoy.client.routes());
                bodies.extend(envoy.client.clusters());
                bodies.extend(envoy.client.discovered(&EXTENSION_CONFIG));
                bodies.extend(envoy.client.discovered(&FILTER_CHAIN));
            }
            Self::Rest(Some(acked)) => {
                for listener in acked.set(&LISTENER).unwrap().iter() {
                    let body = String::from_utf8_lossy(&listener.body()).into_owned();
                    bodies.push((listener.name().clone(), body));
                }
            }
            Self::Rest(None) => {}
        }
        let mut revisions = Revisions::new();
        for (name, body) in bodies {
            if let Some(revision) = body.split(' ').find_map(|word| word.strip_prefix("rev=")) {
                revisions.insert(name.to_string(), revision.parse().unwrap());
            }
        }
        revisions
    }

    pub(super) fn last_messages(&self) -> String {
        let Self::Envoy(envoy) = self else {
            return String::new();
        };
        let transcript = envoy.transcript().to_string();
        let lines = Vec::from_iter(transcript.lines());
        lines[lines.len().saturating_sub(40)..].join("\n")
    }

    /// Whether the client has this configuration. The other resources of a removed listener may stay while it drains.
    pub(super) fn has(&self, config: &Revisions) -> bool {
        let is_listener = |name: &str| name.starts_with('l');
        let mut own = self.revisions();
        own.retain(|name, _| is_listener(name) || config.contains_key(name));
        let mut expected = config.clone();
        if matches!(self, Self::Rest(_)) {
            expected.retain(|name, _| is_listener(name));
        }
        own == expected
    }
}

/// One request, with the calls that the REST service makes.
fn poll(replica: &Replica, acked: &mut Option<Snapshot>) {
    let node = Arc::new(Node::new("rest"));
    let view = replica
        .0
        .open(&node, &Peer::unknown(), Waker::noop().clone());
    let mut view = view.unwrap();
    let version = acked.as_ref().map(|acked| acked.version_info(&LISTENER));
    let reported = version.as_ref().map_or("", |version| version.as_str());
    view.request_received(LISTENER.as_str(), ReportedVersions::OfSet(reported));
    view.subscription_changed(&SubscriptionChange::new(&LISTENER, &[], &[], true));
    let Some(publication) = view.load() else {
        return;
    };
    let snapshot = publication.snapshot();
    let Some(listeners) = snapshot.set(&LISTENER) else {
        return;
    };
    let is_current = version == Some(snapshot.version_info(&LISTENER));
    view.turn_ended(&TurnEnd::new(snapshot, snapshot, is_current.then_some(&[])).polled());
    let is_invalid = |body: &[u8]| body.split(|byte| *byte == b' ').any(|word| word == b"bad");
    if !listeners
        .iter()
        .any(|listener| is_invalid(&listener.body()))
    {
        *acked = Some(snapshot.clone());
    }
}
