//! The messages that forward requests, and their fields that may change together with their clusters.

use super::listener::{TCP_PROXY, UDP_PROXY};
use super::route::{ROUTE, ROUTE_ACTION};
use super::{At, Message};

/// The routes and proxies whose shift can have *details*, each with its fields that are none. These fields select the requests, are
/// settings of filters, or contain the action. Any other field only affects how Envoy forwards or reports a request.
pub(super) const BESIDE_DETAILS: [(&Message, &[At]); 4] = [
    (
        &ROUTE,
        &[
            At("match", 1),
            At("route", 2),
            At("metadata", 4),
            At("typed_per_filter_config", 13),
            At("route_specifiers", 21),
        ],
    ),
    (
        &ROUTE_ACTION,
        &[
            At("rate_limits", 13),
            At("include_vh_rate_limits", 14),
            At("cors", 17),
            At("upgrade_configs", 25),
        ],
    ),
    (&TCP_PROXY, &[]),
    (&UDP_PROXY, &[At("matcher", 9), At("session_filters", 11)]),
];

/// The details in an entry of `weighted_clusters`.
pub(crate) const WEIGHT_DETAILS: [At; 5] = [
    At("request_headers_to_add", 4),
    At("response_headers_to_add", 5),
    At("response_headers_to_remove", 6),
    At("request_headers_to_remove", 9),
    At("host_rewrite_literal", 11),
];

impl Message {
    /// Whether the field with this number is a detail of a shift.
    pub(crate) fn is_detail(&self, number: u32) -> bool {
        let entry = BESIDE_DETAILS
            .iter()
            .find(|(message, _)| message.name == self.name);
        entry.is_some_and(|(_, others)| others.iter().all(|field| field.1 != number))
    }

    /// Whether the clusters that the message names answer the requests themselves, unlike those of filters, mirrors and logs.
    pub(crate) fn forwards(&self) -> bool {
        self.is_route()
            || self.name.ends_with(".RouteAction")
            || [TCP_PROXY.name, UDP_PROXY.name].contains(&self.name)
    }

    fn is_route(&self) -> bool {
        self.name.rsplit('.').next() == Some("Route")
    }
}
