use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::Duration;

use portolan_core::Node;
use portolan_engine::Variant;
use portolan_engine::internal::Claims;

use crate::callbacks::Observers;
use crate::client_features::FeaturesOf;
use crate::limits::admission::BoxedAdmission;
use crate::limits::start_queue::StartLimits;
use crate::peer::PeerExtractor;
use crate::transitions_for::TransitionsFor;

/// The settings of a server, except for its source and its sessions.
#[derive(Debug)]
pub(crate) struct Config {
    pub(crate) observers: Observers,
    pub(crate) admission: Option<Arc<dyn BoxedAdmission>>,
    pub(crate) admission_per_request: bool,
    pub(crate) shared_secrets: Option<SharedSecrets>,
    pub(crate) peer: PeerExtractor,
    pub(crate) features: FeaturesOf,
    pub(crate) transitions: TransitionsFor,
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
pub(crate) struct SharedSecrets(pub(crate) Box<dyn Fn(&Node) -> bool + Send + Sync>);

impl std::fmt::Debug for SharedSecrets {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("SharedSecrets")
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
            features: FeaturesOf::default(),
            transitions: TransitionsFor::default(),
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
