//! The built-in types of which a configuration consists.

use crate::TypeUrl;
use crate::well_known::{
    CLUSTER, EXTENSION_CONFIG, FILTER_CHAIN, LISTENER, ROUTE, SCOPED_ROUTE, VIRTUAL_HOST,
};

/// Clusters, and the [`DECIDING`] types. Stored ids of configurations depend on this order.
pub static CONFIGURATION: [TypeUrl; 7] = [
    CLUSTER,
    EXTENSION_CONFIG,
    LISTENER,
    SCOPED_ROUTE,
    ROUTE,
    VIRTUAL_HOST,
    FILTER_CHAIN,
];

/// The types that decide about a request before it reaches a cluster.
pub static DECIDING: &[TypeUrl] = CONFIGURATION.split_at(1).1;
