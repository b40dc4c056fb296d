use portolan_engine::Variant;

/// The methods of discovery services.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[non_exhaustive]
pub enum Method {
    /// SotW, for example `StreamClusters`.
    Stream,
    /// Delta, for example `DeltaClusters`.
    Delta,
    /// A single request and response, for example `FetchClusters`.
    Fetch,
}

impl Method {
    /// The protocol variant of the method.
    #[must_use]
    pub const fn variant(self) -> Variant {
        match self {
            Self::Stream | Self::Fetch => Variant::Sotw,
            Self::Delta => Variant::Delta,
        }
    }
}
