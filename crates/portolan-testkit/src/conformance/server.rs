use std::time::Duration;

use bytes::Bytes;
use portolan_core::{Name, Node, Snapshot, TypeUrl};
use portolan_engine::internal::{Request, Response};
use portolan_engine::{Event, SessionConfig, Variant};

use crate::fixture::Body;

/// The requirements of a run on the server and its clients.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Requirements {
    /// The node of all streams.
    pub node: Node,
    /// The protocol variant of the streams.
    pub variant: Variant,
    /// The type of a single-type service; `None` for the aggregated service.
    pub single: Option<TypeUrl>,
    /// The configuration of the server's sessions, with transitions and the reader of references.
    pub config: SessionConfig,
}

/// A server that cases run against, in this process or over a network, with virtual time.
///
/// The case numbers the streams. All of them have the node [`NODE`](super::NODE).
pub trait ServerUnderTest {
    /// Publishes a snapshot for the node.
    fn publish(&mut self, snapshot: Snapshot);

    /// Withdraws the publication of the node.
    fn unpublish(&mut self);

    /// Opens a stream. It replaces an earlier one of this number.
    fn open(&mut self, stream: usize);

    /// Ends all streams, and replaces the server by a new one that serves `snapshot`.
    fn restart(&mut self, snapshot: Option<Snapshot>);

    /// Sends a request. The server may handle it as late as in [`settle`](Self::settle).
    fn send(&mut self, stream: usize, request: Request);

    /// Makes the client of a stream stop or resume reading. Returns whether the client supports that. Default: `false`,
    /// so runs that [need it](super::Run::has_slow_reader) fail.
    fn set_reading(&mut self, _stream: usize, _on: bool) -> bool {
        false
    }

    /// Lets time pass, and exchanges all messages that are due.
    fn settle(&mut self, time: Duration);

    /// The responses since the last call.
    fn received(&mut self, stream: usize) -> Vec<ReceivedResponse>;

    /// The status of a stream that the server ended because of the client: a gRPC code in lower case, such as
    /// `invalid_argument`.
    fn ended(&mut self, stream: usize) -> Option<String>;

    /// The events since the last call; `None` if they cannot be observed.
    fn events(&mut self, stream: usize) -> Option<Vec<Event>>;
}

/// A response as a client reads it.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct ReceivedResponse {
    /// `type_url`
    pub type_url: TypeUrl,
    /// `version_info` or `system_version_info`
    pub version: String,
    /// `nonce`
    pub nonce: String,
    /// The resources that have a body.
    pub resources: Vec<ReceivedResource>,
    /// `resources` without a body that extend a TTL.
    pub heartbeats: Vec<ReceivedHeartbeat>,
    /// Names of `resources` without a body, which do not exist.
    pub missing: Vec<Name>,
    /// `removed_resources`
    pub removed: Vec<Name>,
    /// `resource_errors`
    pub errors: Vec<ReceivedError>,
}

/// An error of a [`ReceivedResponse`], in place of a resource.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct ReceivedError {
    /// The name of the resource.
    pub name: Name,
    /// The gRPC code.
    pub code: i32,
    /// The error message.
    pub message: String,
}

impl ReceivedError {
    /// An error.
    #[must_use]
    pub fn new(name: impl Into<Name>, code: i32, message: impl Into<String>) -> Self {
        Self {
            name: name.into(),
            code,
            message: message.into(),
        }
    }
}

/// A resource of a [`ReceivedResponse`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct ReceivedResource {
    /// Its name.
    pub name: Name,
    /// Its version; `None` in SotW.
    pub version: Option<String>,
    /// Its body.
    pub body: Vec<u8>,
    /// Its TTL.
    pub ttl: Option<Duration>,
    /// Its aliases; none in SotW.
    pub aliases: Vec<Name>,
}

/// A heartbeat of a [`ReceivedResponse`]: a resource with a TTL and without a body.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct ReceivedHeartbeat {
    /// Its name.
    pub name: Name,
    /// Its version.
    pub version: String,
    /// Its TTL.
    pub ttl: Duration,
}

impl ReceivedHeartbeat {
    /// A heartbeat.
    #[must_use]
    pub fn new(name: impl Into<Name>, version: impl Into<String>, ttl: Duration) -> Self {
        Self {
            name: name.into(),
            version: version.into(),
            ttl,
        }
    }
}

impl ReceivedResource {
    /// A SotW resource, whose name is only in its body, as with real types. The bodies of resources in cases contain it
    /// as `name=`.
    #[must_use]
    pub fn in_sotw(body: Vec<u8>) -> Self {
        let text = Body::parse(&Bytes::copy_from_slice(&body));
        let name = text.value("name").unwrap_or_default().to_owned();
        Self::new(name, None, body)
    }

    /// A resource.
    #[must_use]
    pub fn new(name: impl Into<Name>, version: Option<String>, body: Vec<u8>) -> Self {
        let name = name.into();
        Self {
            name,
            version,
            body,
            ttl: None,
            aliases: Vec::new(),
        }
    }

    /// Sets the aliases.
    #[must_use]
    pub fn with_aliases(mut self, aliases: Vec<Name>) -> Self {
        self.aliases = aliases;
        self
    }

    /// Sets the TTL.
    #[must_use]
    pub fn with_ttl(mut self, ttl: Option<Duration>) -> Self {
        self.ttl = ttl;
        self
    }
}

impl ReceivedResponse {
    /// An empty response.
    #[must_use]
    pub fn new(
        type_url: impl Into<TypeUrl>,
        version: impl Into<String>,
        nonce: impl Into<String>,
    ) -> Self {
        Self {
            type_url: type_url.into(),
            version: version.into(),
            nonce: nonce.into(),
            resources: Vec::new(),
            heartbeats: Vec::new(),
            missing: Vec::new(),
            removed: Vec::new(),
            errors: Vec::new(),
        }
    }
}

impl From<&Response> for ReceivedResponse {
    fn from(response: &Response) -> Self {
        let version = response.version.as_str();
        let mut answer = Self::new(
            response.type_url.clone(),
            version,
            response.nonce.to_string(),
        );
        let resources = response.resources.iter().map(|resource| {
            let version = resource.version().as_str().to_owned();
            let version = (response.variant == Variant::Delta).then_some(version);
            let body = resource.body().to_vec();
            let ttl = resource.ttl().filter(|_| response.timed);
            let aliases = match response.variant {
                Variant::Delta => resource.aliases().to_vec(),
                _ => Vec::new(),
            };
            ReceivedResource::new(resource.name().clone(), version, body)
                .with_ttl(ttl)
                .with_aliases(aliases)
        });
        answer.resources = resources.collect();
        let heartbeats = response.heartbeats.iter();
        let heartbeats =
            heartbeats.map(|h| ReceivedHeartbeat::new(h.name.clone(), h.version.as_str(), h.ttl));
        answer.heartbeats = heartbeats.collect();
        answer.missing.clone_from(&response.missing);
        answer.removed.clone_from(&response.removed);
        let errors = response.errors.iter().filter_map(|entry| {
            let (name, failure) = (entry.name().clone(), entry.failure()?);
            let code = i32::from(failure.code().number());
            Some(ReceivedError::new(name, code, failure.message()))
        });
        answer.errors = errors.collect();
        answer
    }
}
