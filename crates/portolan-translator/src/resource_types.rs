//! Identifies resources and their types.

use std::ops::BitOr;

use portolan_analysis::pieces::DECIDING;
use portolan_core::well_known::{
    CLUSTER, ENDPOINT, EXTENSION_CONFIG, FILTER_CHAIN, LISTENER, LOCALITY_ENDPOINT, ROUTE, RUNTIME,
    SCOPED_ROUTE, SECRET, VIRTUAL_HOST,
};
use portolan_core::{Name, TypeUrl};

/// A list collection of endpoints (LEDS). The members of a glob collection have the type `LOCALITY_ENDPOINT`.
pub(crate) const ENDPOINT_LIST: TypeUrl =
    TypeUrl::from_static("type.googleapis.com/envoy.config.endpoint.v3.LbEndpointCollection");

/// Identifies a resource in a snapshot.
pub(crate) type Key = (TypeUrl, Name);

/// A set of resource types in 16 bits, which each run and each use of a part can afford. All types that the library does
/// not know count as one.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Types(u16);

/// The constants of [`Types`] depend on this order.
static KNOWN: [TypeUrl; 12] = [
    ENDPOINT,
    LOCALITY_ENDPOINT,
    ENDPOINT_LIST,
    SECRET,
    CLUSTER,
    RUNTIME,
    LISTENER,
    FILTER_CHAIN,
    SCOPED_ROUTE,
    ROUTE,
    VIRTUAL_HOST,
    EXTENSION_CONFIG,
];

impl Types {
    pub(crate) const ENDPOINTS: Self = Self(0b111);
    pub(crate) const ENDPOINTS_AND_SECRETS: Self = Self(0b1111);

    pub(crate) fn of(type_url: &TypeUrl) -> Self {
        let known = KNOWN.iter().position(|known| known == type_url);
        Self(1 << known.unwrap_or(KNOWN.len()))
    }

    pub(crate) fn of_all<'a>(type_urls: impl IntoIterator<Item = &'a TypeUrl>) -> Self {
        let mut all = Self::default();
        for type_url in type_urls {
            all = all | Self::of(type_url);
        }
        all
    }

    /// Whether one of the types decides about a request before it reaches a cluster.
    pub(crate) fn decides(self) -> bool {
        DECIDING.iter().any(|url| self.contains(url))
    }

    pub(crate) fn contains(self, type_url: &TypeUrl) -> bool {
        self.intersects(Self::of(type_url))
    }

    pub(crate) fn intersects(self, other: Self) -> bool {
        self.0 & other.0 != 0
    }
}

impl BitOr for Types {
    type Output = Self;

    fn bitor(self, other: Self) -> Self {
        Self(self.0 | other.0)
    }
}
