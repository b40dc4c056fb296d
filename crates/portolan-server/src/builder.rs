use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::Duration;

use portolan_core::{Node, Peer, ResourceType, Source};
use portolan_engine::internal::Claims;
use portolan_engine::{ClientFeatures, Limits, SessionConfig, Transitions, Variant};

use crate::config::{Config, UserFn};
use crate::peer::PeerExtractor;
use crate::{Admission, Callbacks, XdsServer};

/// Configures an [`XdsServer`]: its callbacks, its admission check and its limits. Each setting has a default.
///
/// [`XdsServer::builder`] creates one from the reader of a cache:
///
/// ```
/// use std::sync::Arc;
///
/// use portolan_core::Source;
/// use portolan_server::{Admission, XdsServer};
///
/// fn server(reader: Arc<dyn Source>, admission: impl Admission) -> XdsServer {
///     XdsServer::builder(reader)
///         .with_admission(admission)
///         .with_max_streams(20_000)
///         .build()
/// }
/// ```
///
/// A `ControlPlane` builds its server itself. There, write `with_server(|server| server.with_max_streams(20_000))`.
#[derive(Debug)]
#[must_use]
pub struct XdsServerBuilder {
    source: Arc<dyn Source>,
    session: SessionConfig,
    config: Config,
    ready: bool,
}

impl XdsServerBuilder {
    pub(crate) fn new(source: Arc<dyn Source>) -> Self {
        Self {
            source,
            session: SessionConfig::default(),
            config: Config::default(),
            ready: true,
        }
    }

    /// Adds an observer for streams. Default: none.
    pub fn with_callbacks(mut self, callbacks: impl Callbacks + 'static) -> Self {
        self.config.observers.add(callbacks);
        self
    }

    /// Sets the admission check, which can deny streams. Default: the server accepts all streams, but
    /// [refuses secrets](crate::AdmitAll) to remote clients that could claim any group.
    pub fn with_admission(mut self, admission: impl Admission) -> Self {
        self.config.admission = Some(Arc::new(admission));
        self
    }

    /// For `portolan serve`. Grants secrets to a client with a certificate while `are_shared` holds for its node, although the node
    /// chooses its group. The server asks before each response. The function must not panic.
    #[doc(hidden)]
    pub fn with_shared_secrets(
        mut self,
        are_shared: impl Fn(&Node) -> bool + Send + Sync + 'static,
    ) -> Self {
        self.config.shared_secrets = Some(UserFn(Box::new(are_shared)));
        self
    }

    /// Sets whether the [admission check](Self::with_admission) applies to each request of a stream. Default: only to
    /// the first one.
    ///
    /// Use it if permissions can be withdrawn, or if they depend on types or names. Clients send a request for each ACK
    /// and each change of their subscriptions, and the stream waits for each check. The server keeps the headers of
    /// each call until the stream closes.
    pub fn with_admission_per_request(mut self, on: bool) -> Self {
        self.config.admission_per_request = on;
        self
    }

    /// Sets how the server reads the [`Peer`] from the extensions of a call. Default: from tonic's transport, which
    /// has the address and the client certificate, or from axum's `ConnectInfo<SocketAddr>`.
    ///
    /// Use it for a custom transport, for the listener of another tonic version, or to derive another identity from the
    /// certificate. A client without an address counts as remote. If the function panics, the server denies the call.
    pub fn with_peer(
        mut self,
        extract: impl Fn(&http::Extensions) -> Peer + Send + Sync + 'static,
    ) -> Self {
        self.config.peer = PeerExtractor::new(extract);
        self
    }

    /// Overrides the [`Transitions`] for single clients. Default, and if the function returns `None`: the value of
    /// [`SessionConfig::with_transitions`].
    ///
    /// The server calls the function once per stream. If it panics, the server closes the stream.
    ///
    /// ```
    /// use std::sync::Arc;
    ///
    /// use portolan_core::Source;
    /// use portolan_server::{Transitions, XdsServer};
    ///
    /// fn server(source: Arc<dyn Source>) -> XdsServer {
    ///     XdsServer::builder(source)
    ///         .with_transitions_for(|node, _peer| {
    ///             (!node.id().starts_with("gateway")).then_some(Transitions::Ordered)
    ///         })
    ///         .build()
    /// }
    /// ```
    pub fn with_transitions_for(
        mut self,
        choose: impl Fn(&Node, &Peer) -> Option<Transitions> + Send + Sync + 'static,
    ) -> Self {
        self.config.transitions = UserFn(Box::new(choose));
        self
    }

    /// Overrides the features of single clients: whether they support TTLs, whether a request without names
    /// subscribes to all resources, and whether claimed names count as subscriptions. Default: [`ClientFeatures::of`], which reads the features from the node.
    ///
    /// The server calls the function once per stream, after the admission check. If it panics, the server closes the stream.
    ///
    /// ```
    /// use std::sync::Arc;
    ///
    /// use portolan_core::Source;
    /// use portolan_server::{ClientFeatures, XdsServer};
    ///
    /// /// A request without names does not subscribe clients of the cluster `by-name` to anything.
    /// fn server(source: Arc<dyn Source>) -> XdsServer {
    ///     XdsServer::builder(source)
    ///         .with_client_features(|node| match node.cluster() {
    ///             "by-name" => ClientFeatures::of(node).with_legacy_wildcard(false),
    ///             _ => ClientFeatures::of(node),
    ///         })
    ///         .build()
    /// }
    /// ```
    pub fn with_client_features(
        mut self,
        of: impl Fn(&Node) -> ClientFeatures + Send + Sync + 'static,
    ) -> Self {
        self.config.features = UserFn(Box::new(of));
        self
    }

    /// Registers a resource type of your own, or replaces the settings of a type. Default: the types of the xDS APIs.
    ///
    /// The server also serves types that are not registered, but with
    /// [default settings](ResourceType::unregistered).
    pub fn with_resource_type(self, resource_type: ResourceType) -> Self {
        self.with_session(|session| {
            let types = session.types().clone().with(resource_type);
            session.with_types(types)
        })
    }

    /// Changes the settings of the protocol. Default: [`SessionConfig::default`].
    pub fn with_session(mut self, change: impl FnOnce(SessionConfig) -> SessionConfig) -> Self {
        self.session = change(self.session);
        self
    }

    /// The settings of the protocol so far.
    #[doc(hidden)]
    #[must_use]
    pub fn session(&self) -> &SessionConfig {
        &self.session
    }

    /// Replaces the source, for one that depends on the [settings](Self::session).
    #[doc(hidden)]
    pub fn serving(mut self, source: Arc<dyn Source>) -> Self {
        self.source = source;
        self
    }

    /// Disables a variant of the protocol. Clients that are configured for it get the status `UNIMPLEMENTED`. Default:
    /// the server serves both variants. You can disable only one; the last call counts.
    pub fn without_variant(mut self, variant: Variant) -> Self {
        self.config.disabled = Some(variant);
        self
    }

    /// Sets whether the first request of a stream must contain a node. Default: yes. Otherwise the server uses a node
    /// with an empty id.
    pub fn with_node_required(mut self, on: bool) -> Self {
        self.config.node_required = on;
        self
    }

    /// Sets whether the server re-sends all resources or none to an Envoy whose previous stream it does not know. Default: all
    /// with rollouts, and otherwise only those whose versions are doubtful.
    ///
    /// That concerns each Envoy after a restart of the server, after a change of replicas, and after 30 s without a stream. The
    /// re-send starts 3 to 10 s after the reconnect, and sends at most 32 MiB a second to all nodes together.
    ///
    /// Envoy applies the valid part of a NACKed response, such as the removal of a listener, and still reports its earlier
    /// versions. If a restarted server publishes those versions again, the node counts as up to date although it lacks the listener.
    /// In delta, the server that receives the NACK corrects these versions at once. A source with rollouts needs the earlier
    /// versions to recognize a node's configuration, so its server corrects none. If that source has a disk store and shares no
    /// decisions, an orderly stop stores the delta Envoys that have ACKed everything. Those that return within 60 s get no re-send,
    /// unless you pass `true`.
    ///
    /// | call | the server re-sends | choose it if |
    /// |---|---|---|
    /// | none, without rollouts | in SotW, listeners, scopes, and clusters with their endpoints. In delta, only scopes, the hosts from VHDS of an Envoy with several route configurations, and the clusters and endpoints of an Envoy that was warming | you have no reason for another row |
    /// | `true`, or none with rollouts | also in delta, all resources | your links can carry that, and a revert must also repair a proxy whose NACK was lost or cut; or you reuse a version for other content |
    /// | `false` | nothing | your links cannot carry the re-send in SotW or with rollouts. Revert a NACKed change before you restart the server |
    ///
    /// [`SessionConfig::with_resend`] is a different setting, for resources that a connected client waits for.
    pub fn with_resend_after_restart(mut self, on: bool) -> Self {
        self.config.resend_after_restart = on.then_some(Claims::All);
        self
    }

    /// Sets the `control_plane.identifier` of responses, which shows operators the replica that a client is connected
    /// to. Default: none.
    pub fn with_control_plane(mut self, identifier: impl Into<Box<str>>) -> Self {
        self.config.control_plane = identifier.into();
        self
    }

    /// Sets whether the server is ready after `build`. Default: yes. See [`XdsServer::set_ready`].
    pub fn with_ready(mut self, on: bool) -> Self {
        self.ready = on;
        self
    }

    /// Limits the number of open streams. Further streams get the status `RESOURCE_EXHAUSTED`. Default: no limit.
    ///
    /// At the limit, a new stream replaces one that has been open for a second without a first request. Otherwise the first
    /// request has no deadline, because an Envoy without subscriptions sends none. At most 16,384 streams can wait for their
    /// first request; a further one replaces the oldest of the address that has the most.
    pub fn with_max_streams(mut self, max: usize) -> Self {
        self.config.max_streams = max;
        self
    }

    /// Limits how many streams start at the same time. Default: 64. A stream counts as starting until the transport has taken its
    /// first response, and for at most a second.
    ///
    /// If all clients reconnect at once, the others wait, so that updates of open streams are not delayed. Clients without
    /// resources start first, since they serve no requests until then. Addresses and their connections are served round-robin, and one
    /// address can use three quarters of the limit. A stream that waits for 10 s is closed with the
    /// status `UNAVAILABLE`, so that its client tries again, possibly on another replica. `Fetch` calls do not wait.
    pub fn with_max_starting_streams(mut self, max: usize) -> Self {
        self.config.starts.streams = max.max(1);
        self
    }

    /// Limits the bytes in flight of [starting streams](Self::with_max_starting_streams). Default: 32 MiB per core. Further streams
    /// wait while the first responses of the others have this size together. Open streams never wait.
    ///
    /// A lower value shortens the delay of open streams during a storm. A higher one serves clients on slow connections sooner.
    pub fn with_max_starting_bytes(mut self, bytes: usize) -> Self {
        self.config.starts.bytes = bytes.max(1);
        self
    }

    /// Limits how many streams [start](Self::with_max_starting_streams) per second. Default: no limit.
    ///
    /// A stream joins its node group when it starts, so this also limits the rate of new groups. Use it if your translator
    /// queries a service that cannot answer for the whole fleet at once.
    pub fn with_max_start_rate(mut self, per_second: u32) -> Self {
        self.config.starts.interval = Duration::from_secs(1) / per_second.max(1);
        self
    }

    /// Limits the size of a request in bytes. Default: 32 MiB, because a reconnecting delta client lists all of its
    /// resources.
    pub fn with_max_request_size(mut self, bytes: usize) -> Self {
        self.config.max_request_size = bytes;
        self
    }

    /// Limits the memory for requests that have not arrived completely, in bytes. Default: 256 MiB. One connection can use a
    /// quarter of it, or more if that is needed for one request of the [largest size](Self::with_max_request_size).
    ///
    /// First requests can use half of it, so that open streams do not wait for new ones. Each connection also has 1/2048 of
    /// this size for itself, by default 128 KiB. So a request with Envoy's node does not wait for other clients.
    ///
    /// The server reserves memory for a whole request before it reads on. If there is none, the request waits. The server closes
    /// streams whose requests take a minute to arrive, or, while others wait, less than 256 KiB a second.
    pub fn with_max_unread(mut self, bytes: usize) -> Self {
        self.config.max_unread = bytes;
        self
    }

    /// Limits the size of a response in bytes, for all clients. Default: no limit for Envoy's own gRPC client, and 4 MiB for others.
    /// The server splits larger responses if the type allows it. Short for [`SessionConfig::with_max_response`].
    ///
    /// gRPC clients and an Envoy with `google_grpc` accept at most 4 MiB, so a higher limit can stop their updates. The server recognizes
    /// Envoy's own client, `envoy_grpc`, because it sends no `user-agent` header.
    pub fn with_max_response_size(self, bytes: usize) -> Self {
        self.with_session(|session| session.with_max_response(bytes))
    }

    /// Limits the size of a node in bytes. Default: 1 MiB. Envoy's node has about 60 kB. A decoded node needs many
    /// times its size.
    pub fn with_max_node_size(mut self, bytes: usize) -> Self {
        self.config.max_node_size = bytes;
        self
    }

    /// Changes the limits on the subscriptions and unanswered responses of a stream. Default: [`Limits::default`].
    pub fn with_limits(self, change: impl FnOnce(Limits) -> Limits) -> Self {
        self.with_session(|session| {
            let limits = change(session.limits().clone());
            session.with_limits(limits)
        })
    }

    /// Closes each stream at a random age in this range, so that clients are balanced anew between replicas. Default:
    /// streams have no maximum age.
    ///
    /// The client then opens a new stream. It can reach another replica only if its connection closes too, see
    /// [`XdsServer::transport`].
    pub fn with_max_stream_age(mut self, ages: RangeInclusive<Duration>) -> Self {
        self.config.max_stream_age = Some(ages);
        self
    }

    /// Sets after which time without progress the server resets a stream whose client does not read. Default: two
    /// minutes.
    ///
    /// Each part of a response that the transport writes is progress: about 64 KiB, or one larger resource. So the
    /// server does not reset a slow client that still reads.
    pub fn with_stall_after(mut self, patience: Duration) -> Self {
        self.config.stall_after = patience;
        self
    }

    /// Sets how long a `Fetch` call waits for a publication that the client does not have yet. Default: 800 ms, because
    /// Envoy cancels the call after a second.
    pub fn with_fetch_hold(mut self, wait: Duration) -> Self {
        self.config.fetch_hold = wait;
        self
    }

    /// Sets the time during which a [shutdown](XdsServer::drain_after) closes the streams, evenly spread. Default: it
    /// closes all streams at once.
    ///
    /// With many clients, use some seconds, so that they do not all reconnect to the other replicas at once. It must be
    /// shorter than the time that your platform allows a process for its shutdown.
    pub fn with_drain_window(mut self, window: Duration) -> Self {
        self.config.drain_window = window;
        self
    }

    /// Builds the server.
    #[must_use]
    pub fn build(self) -> XdsServer {
        XdsServer::new(self.source, self.session, self.config, self.ready)
    }
}
