//! The virtual hosts that a route configuration gets through VHDS, and whether each Envoy has them.

use std::collections::HashMap;

use portolan_core::Snapshot;
use portolan_core::well_known::{ROUTE, VIRTUAL_HOST};
use portolan_types::envoy::config::core::v3::config_source::ConfigSourceSpecifier;
use portolan_types::envoy::config::route::v3::RouteConfiguration;

use super::FieldPlace;
use super::table::{HostRoutes, RouteTable};

/// How a virtual host reaches Envoy.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum HostOrigin {
    Inline,
    /// This server sends it to each Envoy that has the route configuration.
    AlwaysSent,
    /// It is always sent, but shares a domain or its name. Envoy keeps one of the hosts, depending on the order of their arrival.
    Contested,
    /// It is sent on demand, or the route configuration may get its hosts from another server.
    Uncertain,
}

impl RouteTable {
    /// Why an Envoy can choose another host than the result of [`find`](Self::find).
    pub(crate) fn doubt_of_vhds(&self, found: Option<(usize, bool)>) -> Option<&'static str> {
        self.config.vhds.as_ref()?;
        match found.map(|(at, is_exact)| (self.hosts[at].origin, is_exact)) {
            Some((HostOrigin::AlwaysSent, _) | (HostOrigin::Inline, true)) => None,
            Some((HostOrigin::Contested, _)) => Some(
                "the virtual host shares a domain or its name with another one, and Envoy keeps only one of them",
            ),
            _ => Some("the virtual hosts depend on Envoy's subscriptions to VHDS"),
        }
    }
}

/// Appends the hosts of the snapshot that belong to the route configuration `name`.
pub(super) fn add_discovered(
    hosts: &mut Vec<HostRoutes>,
    name: &str,
    config: &RouteConfiguration,
    place: &FieldPlace,
    snapshot: &Snapshot,
) {
    let Some(set) = snapshot.set(&VIRTUAL_HOST) else {
        return;
    };
    // Outside of RDS, the support for `vhds` depends on the version of Envoy.
    let is_subscribed = uses_ads(config) && place.type_url == ROUTE.as_str();
    let ignores_parameters = config.ignore_path_parameters_in_path_matching;
    let mut uncertain = Vec::new();
    for resource in set.iter() {
        let routes = resource.name().rsplit_once('/').map(|(routes, _)| routes);
        if routes != Some(name) {
            continue;
        }
        let place = FieldPlace::of(resource);
        let Some(mut host) = HostRoutes::decode(resource.body(), place, ignores_parameters) else {
            continue;
        };
        if is_subscribed && !resource.on_demand() {
            host.origin = HostOrigin::AlwaysSent;
            hosts.push(host);
        } else {
            host.origin = HostOrigin::Uncertain;
            uncertain.push(host);
        }
    }
    mark_contested(hosts);
    // The first host with a domain gets it. Envoy has the other hosts before it can request one on demand.
    hosts.append(&mut uncertain);
}

fn uses_ads(config: &RouteConfiguration) -> bool {
    let source = config
        .vhds
        .as_ref()
        .and_then(|vhds| vhds.config_source.as_ref());
    let specifier = source.and_then(|source| source.config_source_specifier.as_ref());
    matches!(specifier, Some(ConfigSourceSpecifier::Ads(_)))
}

fn mark_contested(hosts: &mut [HostRoutes]) {
    let mut by_domain = HashMap::new();
    let mut by_name = HashMap::new();
    let mut contested = Vec::new();
    for (at, host) in hosts.iter().enumerate() {
        for domain in &host.domains {
            if let Some(earlier) = by_domain.insert(domain.to_ascii_lowercase(), at) {
                contested.extend([earlier, at]);
            }
        }
        if host.origin == HostOrigin::AlwaysSent
            && let Some(earlier) = by_name.insert(&host.name, at)
        {
            contested.extend([earlier, at]);
        }
    }
    for at in contested {
        if hosts[at].origin == HostOrigin::AlwaysSent {
            hosts[at].origin = HostOrigin::Contested;
        }
    }
}
