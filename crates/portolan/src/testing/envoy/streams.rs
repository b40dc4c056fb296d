//! The server's view of one Envoy's xDS streams.

use std::time::{Duration, Instant};

use portolan_engine::Nonce;
use portolan_server::tonic::Code;
use portolan_server::{EndedStream, NodeStatus, XdsServer};

use super::error::TestEnvoyError;
use super::poll::pause;

/// How long the server may take to notice that a dropped Envoy has disconnected.
const DISCONNECT_TIME: Duration = Duration::from_secs(3);

#[derive(Debug)]
pub(super) struct Streams {
    pub(super) xds: XdsServer,
    pub(super) node_id: String,
}

/// The stream ID, the number of subscribed names and the last nonce of each type. Any new response changes it.
pub(super) type Position = Vec<(u64, usize, Option<Nonce>)>;

impl Streams {
    /// `None` while Envoy is not connected.
    pub(super) fn status(&self) -> Option<NodeStatus> {
        self.xds.status().node(&self.node_id)
    }

    /// Fails if another client has the node ID, because its ACKs could not be told from ours.
    pub(super) async fn ensure_unused(&self) -> Result<(), TestEnvoyError> {
        let started = Instant::now();
        while self.status().is_some() {
            if started.elapsed() > DISCONNECT_TIME {
                let id = &self.node_id;
                return Err(TestEnvoyError::new(format!(
                    "node {id:?} is already connected; give each Envoy a different ID"
                )));
            }
            pause(started).await;
        }
        Ok(())
    }

    /// Returns `None` while Envoy is disconnected or has responses to answer, and an error if it has NACKed one.
    pub(super) fn acked_position(&self) -> Result<Option<Position>, TestEnvoyError> {
        let Some(node) = self.status().filter(NodeStatus::is_settled) else {
            return Ok(None);
        };
        let nacks = nacks(&node);
        if !nacks.is_empty() {
            return Err(TestEnvoyError::new(nacks.join("\n")));
        }
        let mut position = Vec::new();
        for (stream, status) in node.types() {
            let nonce = status.sent().map(|response| response.nonce());
            position.push((stream.info().id(), status.names(), nonce));
        }
        Ok(Some(position))
    }

    /// Ends a safe transition, which would otherwise keep an old cluster for up to ten minutes.
    pub(super) fn end_delays(&self) {
        let Some(node) = self.status() else {
            return;
        };
        for (stream, status) in node.types() {
            let transition = status.transition();
            if transition.delayed_updates_len() + transition.delayed_removals_len() > 0 {
                self.xds
                    .end_delays(|other| other.id() == stream.info().id());
            }
        }
    }

    pub(super) fn last_ended(&self) -> Option<EndedStream> {
        self.xds.status().ended_streams(&self.node_id).pop()
    }

    /// Fails if the server has denied a stream after `known` ended.
    pub(super) fn ensure_admitted(
        &self,
        known: Option<&EndedStream>,
    ) -> Result<(), TestEnvoyError> {
        let Some(ended) = self.last_ended() else {
            return Ok(());
        };
        let is_new = known.map(EndedStream::id) != Some(ended.id());
        // A broken connection ends as `Internal`. If such an error persists, the timeout reports it.
        let is_transient = matches!(
            ended.code(),
            Code::Ok | Code::Cancelled | Code::Unavailable | Code::Internal
        );
        if is_new && !is_transient {
            return Err(TestEnvoyError::new(format!(
                "the server denied Envoy's stream: {}",
                ended.reason()
            )));
        }
        Ok(())
    }

    /// Describes everything that keeps the streams from settling.
    pub(super) fn problems(&self) -> Vec<String> {
        let Some(node) = self.status() else {
            let mut lines = vec!["Envoy is not connected".to_owned()];
            if let Some(ended) = self.last_ended() {
                lines.push(format!("its last stream ended: {}", ended.reason()));
            }
            return lines;
        };
        let mut lines = nacks(&node);
        for (_, status) in node.types() {
            let kind = status.type_url().message_name();
            if status.is_pending() {
                lines.push(format!("Envoy has not ACKed the last {kind} response"));
            }
            if let Some((names, _)) = status.awaited() {
                lines.push(format!("the source has not resolved {kind} {names:?}"));
            }
        }
        lines
    }
}

fn nacks(node: &NodeStatus) -> Vec<String> {
    let mut lines = Vec::new();
    for (stream, status) in node.types() {
        // New connections never reach a draining listener.
        if let Some(rejection) = status.rejection()
            && !stream.rejects_only_draining(status.type_url())
        {
            let kind = status.type_url().message_name();
            lines.push(format!("Envoy NACKed: {kind}: {}", rejection.message()));
        }
    }
    lines
}
