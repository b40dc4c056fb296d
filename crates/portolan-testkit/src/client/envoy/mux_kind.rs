use portolan_engine::Variant;

/// Envoy's protocol variants and implementations.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum EnvoyMux {
    /// SotW with the legacy mux, the default: repeats its endpoints request when a cluster changed.
    Legacy,
    /// SotW with the unified mux: sends no request when a cluster changed.
    Unified,
    /// Delta: sends no request when a cluster changed.
    Delta,
}

impl EnvoyMux {
    /// All variants.
    pub const ALL: [Self; 3] = [Self::Legacy, Self::Unified, Self::Delta];

    /// The variant of the protocol.
    #[must_use]
    pub const fn variant(self) -> Variant {
        match self {
            Self::Legacy | Self::Unified => Variant::Sotw,
            Self::Delta => Variant::Delta,
        }
    }
}
