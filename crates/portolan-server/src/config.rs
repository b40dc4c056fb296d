use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::Duration;

use portolan_core::{Node, Peer};
use portolan_engine::internal::Claims;
use portolan_engine::{ClientFeatures, SessionConfig, Transitions, Variant};

use crate::callbacks::Observers;
use crate::limits::admission::BoxedAdmission;
use crate::limits::start_queue::StartLimits;
use crate::peer::PeerExtractor;

/// The settings of a server, except for its source and its sessions.
#[derive(Debug)]
pub(crate) struct Config {
    pub(crate) observers: Observers,
    pub(crate) admission: Option<Arc<dyn BoxedAdmission>>,
    pub(crate) admission_per_request: bool,
    pub(crate) shared_secrets: Option<UserFn<SharedSecrets>>,
    pub(crate) peer: PeerExtractor,
    pub(crate) features: UserFn<FeaturesOf>,
    pub(crate) transitions: UserFn<TransitionsFor>,
    pub(crate) control_plane: Box<str>,
    pub(crate) disabled: Option<Variant>,
    pub(crate) node_required: bool,
    /// The claims whose resources an Envoy from an unknown stream gets again.
    pub(crate) resend_after_restart: Option<Claims>,
    pub(crate) max_request_size: usize,
    pub(crate) max_unread: usize,
    pub(crate) max_node_size: usize,
    pub(crate) max_streams: usize,
    pub(crate) starts: StartLimits,
    pub(crate) max_stream_age: Option<RangeInclusive<Duration>>,
    pub(crate) stall_after: Duration,
    pub(crate) fetch_hold: Duration,
    pub(crate) drain_window: Duration,
}

/// Whether each client with a certificate may read the secrets of a node.
type SharedSecrets = dyn Fn(&Node) -> bool + Send + Sync;
type FeaturesOf = dyn Fn(&Node) -> ClientFeatures + Send + Sync;
/// Overrides the transitions of a client. `None` stands for the server's setting.
type TransitionsFor = dyn Fn(&Node, &Peer) -> Option<Transitions> + Send + Sync;

/// A function of the user. It runs in the task of a stream, which catches a panic and closes that stream.
pub(crate) struct UserFn<F: ?Sized>(pub(crate) Box<F>);

impl UserFn<FeaturesOf> {
    pub(crate) fn node(&self, node: &Node) -> ClientFeatures {
        (self.0)(node)
    }
}

impl UserFn<TransitionsFor> {
    /// The configuration for a new stream's session. Clients without an override share `config`.
    pub(crate) fn session(
        &self,
        config: &Arc<SessionConfig>,
        node: &Node,
        peer: &Peer,
    ) -> Arc<SessionConfig> {
        match (self.0)(node, peer) {
            Some(chosen) if chosen != *config.transitions() => {
                let config = SessionConfig::clone(config);
                Arc::new(config.with_transitions(chosen))
            }
            _ => Arc::clone(config),
        }
    }
}

impl<F: ?Sized> std::fmt::Debug for UserFn<F> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("UserFn")
    }
}

impl Default for Config {
    fn default() -> Self {
        Self {
            observers: Observers::default(),
            admission: None,
            admission_per_request: false,
            shared_secrets: None,
            peer: PeerExtractor::default(),
            features: UserFn(Box::new(ClientFeatures::of)),
            transitions: UserFn(Box::new(|_, _| None)),
            control_plane: Box::default(),
            disabled: None,
            node_required: true,
            resend_after_restart: Some(Claims::Doubtful),
            max_request_size: 32 << 20,
            max_unread: 256 << 20,
            max_node_size: 1 << 20,
            max_streams: usize::MAX,
            starts: StartLimits {
                streams: 64,
                bytes: std::thread::available_parallelism()
                    .map_or(1, usize::from)
                    .saturating_mul(32 << 20),
                interval: Duration::ZERO,
            },
            max_stream_age: None,
            stall_after: Duration::from_mins(2),
            fetch_hold: Duration::from_millis(800),
            drain_window: Duration::ZERO,
        }
    }
}
