use core::time::Duration;

/// How long a change waits that may block requests.
const SHORT_WAIT: Duration = Duration::from_secs(2);

/// The time that a reconnecting client has to request its next type. The server removes none of its clusters earlier. It also limits the
/// pause for an unknown version of clusters (`Resume::infer_clusters`), and the wait after the ACKs in `RoutesFirst`.
pub(super) const RESUME_TIME: Duration = Duration::from_secs(1);

/// The order and timing in which the server sends the changes of a publication.
///
/// ```
/// use core::time::Duration;
/// use portolan_engine::{SafeTimes, SessionConfig, Transitions};
///
/// let times = SafeTimes::default().with_grace_period(Duration::from_secs(15));
/// let config = SessionConfig::default().with_transitions(Transitions::Safe(times));
/// ```
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Transitions {
    /// The server sends each type as soon as possible, independently of other types.
    Immediate,
    /// The server sends types in the order of their ranks: clusters, endpoints, listeners, routes. A resource waits until
    /// the resources that it refers to were sent, but not until they are active. The server removes clusters together with
    /// other changes of clusters, before it sends the routes that no longer refer to them.
    Ordered,
    /// The server delays a route with a new reference to a cluster until the cluster is active. A virtual host that only moves
    /// or adds routes waits by itself. Any other change waits briefly, together with all changes of its listeners. The server
    /// also delays the removal of a cluster until no resource that the client may have refers to the cluster. Where a delay would
    /// combine old and new resources, the server behaves as with `Ordered`.
    ///
    /// This applies to aggregated streams whose client was already sent clusters. Other streams behave as with
    /// [`Ordered`](Self::Ordered). Routes are not delayed for clients that subscribe to clusters by name, as gRPC does.
    Safe(SafeTimes),
}

impl Default for Transitions {
    fn default() -> Self {
        Self::Safe(SafeTimes::default())
    }
}

impl Transitions {
    /// Whether a resource waits until the resources that it refers to were sent.
    pub(crate) fn keep_order(&self) -> bool {
        !matches!(self, Self::Immediate)
    }

    pub(crate) fn safe(&self) -> Option<&SafeTimes> {
        match self {
            Self::Safe(times) => Some(times),
            _ => None,
        }
    }
}

/// The delays of [`Transitions::Safe`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SafeTimes {
    max_update_delay: Duration,
    grace_period: Duration,
    max_removal_delay: Duration,
    drain_time: Duration,
}

impl Default for SafeTimes {
    fn default() -> Self {
        Self {
            max_update_delay: Duration::from_secs(20),
            grace_period: Duration::from_secs(5),
            max_removal_delay: Duration::from_mins(1),
            drain_time: Duration::from_mins(10),
        }
    }
}

impl SafeTimes {
    /// Sets for how long a virtual host or listener keeps its old version until its new clusters are active. Default 20 s: Envoy
    /// stops waiting for endpoints after 15 s, and activates the cluster without them. `Duration::MAX` sets no limit.
    /// [`Event::SteppedAside`](crate::Event::SteppedAside) reports updates that reached it.
    ///
    /// The limit applies to a change that only moves requests to other clusters, and to a virtual host that only gets further
    /// forwarding routes. No later publication restarts it. A move to a cluster that the client NACKed waits until the repair. Any
    /// other change waits at most 2 s.
    #[must_use]
    pub fn with_max_update_delay(mut self, time: Duration) -> Self {
        // For Envoy's 15 s, see `Utility::configSourceInitialFetchTimeout` and `EdsClusterImpl::onConfigUpdateFailed`.
        self.max_update_delay = time;
        self
    }

    /// Sets the time between the ACK of the last reference to a cluster and the removal of the cluster. Default 5 s. Requests
    /// that have already selected their route still need the cluster, for example for retries. For long retries use the
    /// timeout of the route.
    #[must_use]
    pub fn with_grace_period(mut self, time: Duration) -> Self {
        self.grace_period = time;
        self
    }

    /// Sets for how long a removal is delayed if the client does not answer. Default 60 s. A NACK is an answer: resources that
    /// the client needs because of a NACK are not removed.
    #[must_use]
    pub fn with_max_removal_delay(mut self, time: Duration) -> Self {
        self.max_removal_delay = time;
        self
    }

    /// Sets the client's drain time, during which connections of a replaced listener continue with its old configuration.
    /// Default 600 s, as Envoy's `--drain-time-s`. The removal of clusters that such a listener refers to is delayed as long,
    /// unless only deleted routes and TCP proxies used them.
    /// The same applies to route configurations that the client subscribes to and no listener refers to, and to their
    /// clusters, for at most the [maximum delay](Self::with_max_update_delay) and the
    /// [grace period](Self::with_grace_period) longer.
    #[must_use]
    pub fn with_drain_time(mut self, time: Duration) -> Self {
        self.drain_time = time;
        self
    }

    /// See [`with_max_update_delay`](Self::with_max_update_delay).
    #[doc(hidden)]
    #[must_use]
    pub fn max_update_delay(&self) -> Duration {
        self.max_update_delay
    }

    /// See [`with_grace_period`](Self::with_grace_period).
    #[doc(hidden)]
    #[must_use]
    pub fn grace_period(&self) -> Duration {
        self.grace_period
    }

    /// See [`with_max_removal_delay`](Self::with_max_removal_delay).
    #[doc(hidden)]
    #[must_use]
    pub fn max_removal_delay(&self) -> Duration {
        self.max_removal_delay
    }

    /// See [`with_drain_time`](Self::with_drain_time).
    #[doc(hidden)]
    #[must_use]
    pub fn drain_time(&self) -> Duration {
        self.drain_time
    }

    /// The time limit of a unit that is no pure move.
    pub(super) fn short_wait(&self) -> Duration {
        self.max_update_delay.min(SHORT_WAIT)
    }

    /// How long the removal of a route configuration is delayed after the last listener that refers to it was replaced. The
    /// client keeps the old listener until the new one has its own route configuration, which the server delays for at most
    /// the maximum update delay.
    pub(super) fn route_drain_time(&self) -> Duration {
        let replaced = self.max_update_delay.saturating_add(self.drain_time);
        replaced.saturating_add(self.grace_period)
    }
}

/// The earlier of two times. Unlike with `Option::min`, `None` stands for no time at all.
pub(super) fn earliest(first: Option<Duration>, second: Option<Duration>) -> Option<Duration> {
    match (first, second) {
        (Some(first), Some(second)) => Some(first.min(second)),
        (Some(time), None) | (None, Some(time)) => Some(time),
        (None, None) => None,
    }
}
