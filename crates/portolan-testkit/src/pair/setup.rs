use std::sync::Arc;
use std::time::Duration;

use portolan_core::Node;
use portolan_engine::internal::Scope;
use portolan_engine::{ClientFeatures, SessionConfig};

use crate::fixture::FixtureReferences;

/// How a [`Pair`](super::Pair) is set up.
///
/// ```
/// use std::time::Duration;
/// use portolan_testkit::{PlainClient, Pair, Setup, TestSource};
///
/// let setup = Setup::default().with_latency(Duration::from_millis(10));
/// let pair = Pair::open(PlainClient::sotw(), &TestSource::new(), setup);
/// assert_eq!(pair.now(), Duration::ZERO);
/// ```
#[derive(Clone, Debug)]
pub struct Setup {
    pub(super) config: Arc<SessionConfig>,
    pub(super) scope: Scope,
    pub(super) latency: Duration,
    pub(super) window: usize,
    pub(super) node: Arc<Node>,
    pub(super) features: fn(&Node) -> ClientFeatures,
    pub(super) omits_first_response: bool,
}

impl Default for Setup {
    fn default() -> Self {
        Self {
            config: Arc::new(Self::default_config()),
            scope: Scope::Aggregated,
            latency: Duration::ZERO,
            window: usize::MAX,
            node: Arc::new(Node::new("testkit")),
            features: ClientFeatures::of,
            omits_first_response: false,
        }
    }
}

impl Setup {
    /// The default configuration of sessions, with references read from [fixtures](crate::fixture).
    #[must_use]
    pub fn default_config() -> SessionConfig {
        SessionConfig::default().with_references(Arc::new(FixtureReferences))
    }

    /// The session's configuration. Default: [`default_config`](Self::default_config).
    #[must_use]
    pub fn with_config(mut self, config: SessionConfig) -> Self {
        self.config = Arc::new(config);
        self
    }

    /// The types of the stream. Default: an aggregated stream of all types.
    #[must_use]
    pub fn with_scope(mut self, scope: Scope) -> Self {
        self.scope = scope;
        self
    }

    /// The latency of each message, in both directions. Default: zero, so that messages never cross.
    #[must_use]
    pub fn with_latency(mut self, latency: Duration) -> Self {
        self.latency = latency;
        self
    }

    /// How many responses fit into the connection before the client reads them. Default: no limit.
    #[must_use]
    pub fn with_window(mut self, responses: usize) -> Self {
        self.window = responses;
        self
    }

    /// The node in the client's requests.
    #[must_use]
    pub fn with_node(mut self, node: Node) -> Self {
        self.node = Arc::new(node);
        self
    }

    /// The features of the client. Default: [`ClientFeatures::of`].
    #[must_use]
    pub fn with_features(mut self, of: fn(&Node) -> ClientFeatures) -> Self {
        self.features = of;
        self
    }

    /// Sends no response to a delta wildcard whose claims are current, as for Envoy, whichever client is simulated.
    #[must_use]
    pub fn omitting_first_response(mut self) -> Self {
        self.omits_first_response = true;
        self
    }
}
