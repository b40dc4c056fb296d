//! Requests and responses without protobuf: the fields of the xDS messages that affect the protocol.

use alloc::boxed::Box;
use alloc::string::String;
use alloc::vec::Vec;
use core::fmt;
use core::time::Duration;

use bytes::Bytes;
use portolan_core::internal::{coalesce, empty_entry, heartbeat_entry};
use portolan_core::{Generation, Name, ReportedVersions, Resource, Selection, TypeUrl, Version};

use crate::Variant;
use crate::response::{Encoding, version};

/// A request in either variant.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub enum Request {
    /// State of the world.
    Sotw(SotwRequest),
    /// Incremental.
    Delta(DeltaRequest),
}

impl Request {
    /// Whether the request has a `version_info` or `initial_resource_versions`.
    #[must_use]
    pub fn has_versions(&self) -> bool {
        match self {
            Self::Sotw(request) => !request.version.is_empty(),
            Self::Delta(request) => !request.initial_versions.is_empty(),
        }
    }

    /// The `version_info` or the `initial_resource_versions`. A version with the mark of a NACK keeps it, and so matches no resource.
    #[must_use]
    pub fn versions(&self) -> ReportedVersions<'_> {
        match self {
            Self::Sotw(request) => ReportedVersions::OfSet(version::of_set(&request.version)),
            Self::Delta(request) => ReportedVersions::OfResources(&request.initial_versions),
        }
    }
}

/// The fields of a `DiscoveryRequest`. Names are raw bytes, because a client repeats all of them with each ACK, and the session
/// only reads them if they changed.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct SotwRequest {
    /// `type_url`
    pub type_url: String,
    /// `resource_names`, and the names in `resource_locators`
    pub names: Vec<Bytes>,
    /// Set if the request has the same names as the previous one of its type: their number. The session then ignores `names`,
    /// so a driver that detects the repetition need not decode them.
    pub repeated_names: Option<usize>,
    /// `version_info`
    pub version: String,
    /// `response_nonce`
    pub nonce: String,
    /// `error_detail`
    pub error: Option<ErrorDetail>,
}

/// The fields of a `DeltaDiscoveryRequest`.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct DeltaRequest {
    /// `type_url`
    pub type_url: String,
    /// `resource_names_subscribe`, and the names in `resource_locators_subscribe`
    pub subscribe: Vec<Bytes>,
    /// `resource_names_unsubscribe`, and the names in `resource_locators_unsubscribe`
    pub unsubscribe: Vec<Bytes>,
    /// `initial_resource_versions`: name and version
    pub initial_versions: Vec<(Bytes, Bytes)>,
    /// `response_nonce`
    pub nonce: String,
    /// `error_detail`
    pub error: Option<ErrorDetail>,
}

/// The `error_detail` of a request. A request with one is a NACK, even if the code is 0 (C-099, C-100).
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct ErrorDetail {
    /// The client's gRPC status code.
    pub code: i32,
    /// The client's error message.
    pub message: String,
    /// The message as the client sent it, if `message` differs.
    original: Option<Original>,
}

/// A text that can have secrets, so `Debug` omits it.
#[derive(Clone, PartialEq, Eq)]
struct Original(Box<[u8]>);

impl fmt::Debug for Original {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("..")
    }
}

impl ErrorDetail {
    /// Creates an error.
    pub fn new(code: i32, message: impl Into<String>) -> Self {
        Self {
            code,
            message: message.into(),
            original: None,
        }
    }

    /// Creates an error whose `message` is the client's `original` without secrets. The session reads the names of the rejected
    /// resources from the original, and reports only the message.
    #[doc(hidden)]
    #[must_use]
    pub fn redacted(code: i32, message: String, original: &[u8]) -> Self {
        let differs = message.as_bytes() != original;
        Self {
            code,
            message,
            original: differs.then(|| Original(original.into())),
        }
    }

    /// The message as the client sent it. It can have secrets.
    #[doc(hidden)]
    #[must_use]
    pub fn original(&self) -> &[u8] {
        match &self.original {
            Some(Original(text)) => text,
            None => self.message.as_bytes(),
        }
    }
}

impl From<SotwRequest> for Request {
    fn from(request: SotwRequest) -> Self {
        Self::Sotw(request)
    }
}

impl From<DeltaRequest> for Request {
    fn from(request: DeltaRequest) -> Self {
        Self::Delta(request)
    }
}

/// The number of a response on its stream. It is unique over all types and strictly increasing (C-090).
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Nonce(u64);

impl Nonce {
    pub(crate) const fn new(number: u64) -> Self {
        Self(number)
    }

    /// The number.
    #[doc(hidden)]
    #[must_use]
    pub const fn get(self) -> u64 {
        self.0
    }

    /// Reads the nonce of a request. Returns `None` for a text that no server of ours sends.
    pub(crate) fn parse(text: &str) -> Option<Self> {
        let canonical = text.bytes().all(|b| b.is_ascii_digit()) && !text.starts_with('0');
        if canonical {
            text.parse().ok().map(Self)
        } else {
            None
        }
    }
}

impl fmt::Display for Nonce {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(&self.0, f)
    }
}

/// A response in either variant.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Response {
    /// The variant of the stream.
    pub variant: Variant,
    /// `type_url`
    pub type_url: TypeUrl,
    /// `version_info`, or `system_version_info` in delta
    pub version: Version,
    /// `nonce`
    pub nonce: Nonce,
    /// `resources`. Streams share their encoding.
    pub resources: Selection,
    /// `resource_errors`, each with its [failure](Resource::failure) (C-357).
    pub errors: Vec<Resource>,
    /// Resources without a body, whose TTL starts again (C-292).
    pub heartbeats: Vec<Heartbeat>,
    /// Whether resources include their TTL. In SotW, those with a TTL are wrapped.
    pub timed: bool,
    /// Names that do not exist, for each of which a resource without a body is sent (delta only; C-221).
    pub missing: Vec<Name>,
    /// `removed_resources` (delta only)
    pub removed: Vec<Name>,
    /// The publication that this response was made from.
    pub generation: Generation,
    /// Why the response is sent.
    pub reason: Reason,
}

/// A resource without a body, whose TTL starts again.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Heartbeat {
    /// `name`
    pub name: Name,
    /// `version`: in delta the version that the client has, in SotW that of the response.
    pub version: Version,
    /// `ttl`
    pub ttl: Duration,
}

impl Heartbeat {
    pub(crate) const fn new(name: Name, version: Version, ttl: Duration) -> Self {
        Self { name, version, ttl }
    }
}

/// Why a response is sent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Reason {
    /// Subscribed resources differ from the ones that this stream was sent.
    Changed,
    /// The client waits for a reply, even if nothing changed: after a first request or a new subscription, after it
    /// unsubscribed from a name that a wildcard covers, or for endpoints after their cluster was sent (C-259).
    Reply,
    /// A TTL must be extended, or the client deletes the resource (C-292). Or an empty response confirms all versions that a reconnecting
    /// delta client has claimed. Or a delta Envoy gets a part of a NACKed response again, so that it records the versions that it has
    /// applied. None of these changes the resources of the client.
    Refresh,
}

impl Response {
    /// Returns the encoded `resources` and `resource_errors`, in parts that streams share. Concatenated, they are a part of the
    /// encoded response.
    #[must_use]
    pub fn parts(&self) -> Vec<Bytes> {
        let form = self.variant.entry_form();
        let rendering = Encoding {
            form,
            timed: self.timed,
        };
        let mut parts = rendering.parts(&self.resources, &self.version);
        if self.heartbeats.is_empty() && self.missing.is_empty() && self.errors.is_empty() {
            return parts;
        }
        let heartbeats = self.heartbeats.iter();
        let heartbeats = heartbeats.map(|h| heartbeat_entry(&h.name, &h.version, h.ttl, form));
        let missing = self.missing.iter().map(|name| empty_entry(name));
        let errors = self.errors.iter().map(|error| error.entry(form));
        parts.extend(coalesce(heartbeats.chain(missing).chain(errors)));
        parts
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TTL: Duration = Duration::from_secs(1);

    fn heartbeats(variant: Variant, names: impl Iterator<Item = Name>) -> Response {
        let beat = |name| Heartbeat::new(name, Version::from("v"), TTL);
        Response {
            variant,
            type_url: TypeUrl::from("t"),
            version: Version::from("v"),
            nonce: Nonce(1),
            resources: Selection::none(),
            errors: Vec::new(),
            heartbeats: names.map(beat).collect(),
            timed: true,
            missing: Vec::new(),
            removed: Vec::new(),
            generation: Generation::default(),
            reason: Reason::Refresh,
        }
    }

    #[test]
    fn small_entries_share_a_part() {
        let names = || (0..1_000).map(|i| Name::from(alloc::format!("{i}")));
        let mut response = heartbeats(Variant::Delta, names());
        response.missing = names().collect();
        let form = Variant::Delta.entry_form();
        let beats = names().map(|name| heartbeat_entry(&name, &Version::from("v"), TTL, form));
        let entries: Vec<_> = beats.chain(names().map(|n| empty_entry(&n))).collect();
        let parts = response.parts();
        assert_eq!(parts.concat(), entries.concat());
        assert!(parts.len() < 10, "{}", parts.len());
    }

    #[test]
    fn foreign_nonces_are_not_parsed() {
        assert_eq!(Nonce::parse("17"), Some(Nonce(17)));
        for foreign in [
            "",
            "0",
            "017",
            "+17",
            "17 ",
            "abc",
            "99999999999999999999999",
        ] {
            assert_eq!(Nonce::parse(foreign), None, "{foreign:?}");
        }
    }
}
