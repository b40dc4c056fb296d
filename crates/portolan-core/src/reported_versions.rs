use bytes::Bytes;

/// The versions in a request. The first request for a type has those of the resources from an earlier stream.
#[derive(Clone, Copy, Debug)]
#[expect(clippy::exhaustive_enums, reason = "only our crates use it")]
pub enum ReportedVersions<'a> {
    /// SotW: the version or the label of the last set that the client ACKed.
    OfSet(&'a str),
    /// Delta: the name and the version of each resource.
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
