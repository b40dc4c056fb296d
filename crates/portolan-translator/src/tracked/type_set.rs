//! A set of resource types in 16 bits, which each run and each use can afford.

use std::ops::BitOr;

use portolan_analysis::pieces::DECIDING;
use portolan_core::TypeUrl;
use portolan_core::well_known::{
    CLUSTER, ENDPOINT, EXTENSION_CONFIG, FILTER_CHAIN, LISTENER, LOCALITY_ENDPOINT, ROUTE, RUNTIME,
    SCOPED_ROUTE, SECRET, VIRTUAL_HOST,
};

use crate::endpoint_list::ENDPOINT_LIST;

/// A set of resource types. All types that the library does not know count as one.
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
    pub(super) const ENDPOINTS: Self = Self(0b111);
    pub(super) const ENDPOINTS_AND_SECRETS: Self = Self(0b1111);

    pub(crate) fn of(type_url: &TypeUrl) -> Self {
        let known = KNOWN.iter().position(|known| known == type_url);
        Self(1 << known.unwrap_or(KNOWN.len()))
    }

    pub(super) fn of_all<'a>(type_urls: impl IntoIterator<Item = &'a TypeUrl>) -> Self {
        let mut all = Self::default();
        for type_url in type_urls {
            all = all | Self::of(type_url);
        }
        all
    }

    /// Whether one of the types decides about a request before it reaches a cluster.
    pub(super) fn decides(self) -> bool {
        DECIDING.iter().any(|url| self.contains(url))
    }

    pub(crate) fn contains(self, type_url: &TypeUrl) -> bool {
        self.intersects(Self::of(type_url))
    }

    pub(super) fn intersects(self, other: Self) -> bool {
        self.0 & other.0 != 0
    }
}

impl BitOr for Types {
    type Output = Self;

    fn bitor(self, other: Self) -> Self {
        Self(self.0 | other.0)
    }
}
