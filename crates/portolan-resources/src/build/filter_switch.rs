//! Chooses the override that turns a filter off.
//!
//! Envoy reads `FilterConfig.disabled` once, when it creates the filters of a request. An access filter reads its own override when it
//! runs, and so follows a route that an earlier filter has selected. Only the overrides of the routes inside show the filter's type.

use portolan_types::Any;
use portolan_types::envoy::config::route::v3::route::Action;
use portolan_types::envoy::config::route::v3::route_action::ClusterSpecifier;
use portolan_types::envoy::config::route::v3::weighted_cluster::ClusterWeight;
use portolan_types::envoy::config::route::v3::{
    FilterConfig, Route, RouteConfiguration, VirtualHost,
};

/// `disabled: true` in field 1.
const DISABLED: &[u8] = b"\x08\x01";

/// The override of each access filter that has a switch, and its encoded form that turns the filter off. The message of `ext_authz`
/// exists only with a feature.
const OWN_SWITCHES: [(&str, &[u8]); 3] = [
    (".filters.http.ext_authz.v3.ExtAuthzPerRoute", DISABLED),
    (".filters.http.jwt_authn.v3.PerRouteConfig", DISABLED),
    (".filters.http.rbac.v3.RBACPerRoute", b""),
];

/// The override that turns a filter off, except where one of the `inner` overrides applies.
pub(super) fn off_switch(inner: Option<Vec<&Any>>) -> Any {
    let for_any_filter = Any::pack(&FilterConfig {
        disabled: true,
        ..FilterConfig::default()
    });
    let mut enabling = inner.unwrap_or_default();
    enabling.retain(|config| **config != for_any_filter);
    own_switch(&enabling).unwrap_or(for_any_filter)
}

fn own_switch(enabling: &[&Any]) -> Option<Any> {
    let mut switch = Any::clone(enabling.first()?);
    // Only an override of the same type undoes the filter's own switch. An empty `FilterConfig` would leave its route open.
    if enabling
        .iter()
        .any(|other| other.type_url != switch.type_url)
    {
        return None;
    }
    let mut known = OWN_SWITCHES.into_iter();
    let (_, off) = known.find(|(message, _)| switch.type_url.ends_with(message))?;
    switch.value = off.to_vec().into();
    Some(switch)
}

/// A message with `typed_per_filter_config`.
pub(super) trait InnerOverrides {
    /// The overrides for the filter `name` in all messages inside this one. `None` if some of them are out of sight.
    fn inner_overrides(&self, name: &str) -> Option<Vec<&Any>>;
}

impl InnerOverrides for RouteConfiguration {
    fn inner_overrides(&self, name: &str) -> Option<Vec<&Any>> {
        if self.vhds.is_some() {
            return None;
        }
        let mut found = Vec::new();
        for host in &self.virtual_hosts {
            found.extend(host.typed_per_filter_config.get(name));
            found.extend(host.inner_overrides(name)?);
        }
        Some(found)
    }
}

impl InnerOverrides for VirtualHost {
    fn inner_overrides(&self, name: &str) -> Option<Vec<&Any>> {
        if self.matcher.is_some() {
            return None;
        }
        let mut found = Vec::new();
        for route in &self.routes {
            found.extend(route.typed_per_filter_config.get(name));
            found.extend(route.inner_overrides(name)?);
        }
        Some(found)
    }
}

impl InnerOverrides for Route {
    fn inner_overrides(&self, name: &str) -> Option<Vec<&Any>> {
        let mut found = Vec::new();
        if let Some(Action::Route(action)) = &self.action
            && let Some(ClusterSpecifier::WeightedClusters(split)) = &action.cluster_specifier
        {
            for cluster in &split.clusters {
                found.extend(cluster.typed_per_filter_config.get(name));
            }
        }
        Some(found)
    }
}

impl InnerOverrides for ClusterWeight {
    fn inner_overrides(&self, _: &str) -> Option<Vec<&Any>> {
        Some(Vec::new())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::build::all_setters::*;
    use crate::build::{self, prefix_route, route_configuration, virtual_host};

    fn overriding(configs: &[Any]) -> RouteConfiguration {
        let route = |config| prefix_route("/", "web").with_filter_config("guard", config);
        let host = virtual_host("all", ["*"], configs.iter().map(route));
        route_configuration("routes", [host])
    }

    fn switch_of(routes: RouteConfiguration) -> Any {
        routes.without_filter("guard").typed_per_filter_config["guard"].clone()
    }

    #[test]
    fn an_access_filter_is_turned_off_with_its_own_override() {
        let disabled = off_switch(None);
        for (inner, expected) in [
            (
                Any::pack(&build::require_jwt("staff")),
                Any::pack(&build::skip_jwt()),
            ),
            (
                Any::pack(&build::rbac_per_route::<&str>([])),
                Any::pack(&build::skip_rbac()),
            ),
            #[cfg(feature = "http-filters")]
            (
                Any::pack(&build::require_ext_authz()),
                Any::pack(&build::skip_ext_authz()),
            ),
        ] {
            assert_eq!(switch_of(overriding(&[disabled.clone(), inner])), expected);
        }
    }

    #[test]
    fn a_filter_is_disabled_if_a_route_could_not_undo_its_own_override() {
        let required = Any::pack(&build::require_jwt("staff"));
        let only_enables = Any::pack(&FilterConfig {
            config: Some(Any::default()),
            ..FilterConfig::default()
        });
        let mut with_vhds = overriding(std::slice::from_ref(&required));
        with_vhds.vhds = Some(Default::default());
        for routes in [
            overriding(&[]),
            overriding(&[Any::pack(&build::cors_policy(["https://a.example"]))]),
            overriding(&[required, only_enables]),
            with_vhds,
        ] {
            assert!(switch_of(routes).unpack::<FilterConfig>().unwrap().disabled);
        }
    }
}
