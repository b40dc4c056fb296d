use bytes::Bytes;

/// *For implementers:* The versions in a request, see [`View::request_received`](crate::View::request_received).
///
/// The first request for a type has those of the resources from an earlier stream.
#[derive(Clone, Copy, Debug)]
#[expect(clippy::exhaustive_enums, reason = "only our crates use its variants")]
pub enum ReportedVersions<'a> {
    /// SotW: the version or the label of the last set that the client ACKed.
    #[doc(hidden)]
    OfSet(&'a str),
    /// Delta: the name and the version of each resource.
    #[doc(hidden)]
    OfResources(&'a [(Bytes, Bytes)]),
}

impl ReportedVersions<'_> {
    /// Whether the client reports no version.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        match self {
            Self::OfSet(version) => version.is_empty(),
            Self::OfResources(versions) => versions.is_empty(),
        }
    }
}
