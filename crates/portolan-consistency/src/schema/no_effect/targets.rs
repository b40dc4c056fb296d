//! The clusters to which routes and TCP proxies send traffic.

use portolan_core::Name;
use portolan_core::internal::RouteFields;

use super::fields::{
    action, extension, group_member, host, plugin, priority_group, priority_groups, route, routes,
    split, tcp_proxy, tcp_split, tcp_weighted, weighted,
};
use crate::schema::structure::Body;

#[derive(Clone, Debug, Default)]
pub(super) struct Targets {
    pub(super) clusters: Vec<Name>,
    /// Whether a header, a plugin, a matcher or VHDS can select further clusters.
    pub(super) is_open: bool,
}

impl Targets {
    /// The targets of a route configuration, of one of its parts, or of a TCP proxy. `message` is the full name of its type.
    pub(super) fn of(message: &str, body: Body<'_>) -> Self {
        let mut targets = Self::default();
        targets.add(message, body);
        targets.sorted()
    }

    /// The targets of a route configuration that is a resource.
    pub(super) fn of_routes(fields: &RouteFields<'_>) -> Self {
        let mut targets = Self {
            is_open: Body::new(fields.outer()).has(routes::VHDS),
            ..Self::default()
        };
        for encoded in fields.hosts() {
            targets.add(host::TYPE, Body::new(encoded));
        }
        targets.sorted()
    }

    fn sorted(mut self) -> Self {
        self.clusters.sort();
        self.clusters.dedup();
        self
    }

    fn add(&mut self, message: &str, body: Body<'_>) {
        let (field, inner_message) = match message {
            routes::TYPE => {
                self.is_open |= body.has(routes::VHDS);
                (routes::HOSTS, host::TYPE)
            }
            host::TYPE => {
                self.is_open |= body.has(host::MATCHER);
                (host::ROUTES, route::TYPE)
            }
            route::TYPE => (route::ACTION, action::TYPE),
            action::TYPE if body.has(action::SPLIT) => (action::SPLIT, split::TYPE),
            action::TYPE => {
                return match priority_groups_of(body) {
                    Some(groups) => self.add(priority_groups::TYPE, groups),
                    None => self.add_cluster(body.text(action::CLUSTER)),
                };
            }
            priority_groups::TYPE => {
                // A filter can then replace the groups of a request.
                self.is_open |= !body.text(priority_groups::OVERRIDES).is_empty();
                (priority_groups::GROUPS, priority_group::TYPE)
            }
            priority_group::TYPE => (priority_group::MEMBERS, group_member::TYPE),
            group_member::TYPE => return self.add_cluster(body.text(group_member::NAME)),
            split::TYPE => (split::CLUSTERS, weighted::TYPE),
            weighted::TYPE => return self.add_cluster(body.text(weighted::NAME)),
            tcp_proxy::TYPE if body.has(tcp_proxy::SPLIT) => (tcp_proxy::SPLIT, tcp_split::TYPE),
            tcp_proxy::TYPE => return self.add_cluster(body.text(tcp_proxy::CLUSTER)),
            tcp_split::TYPE => (tcp_split::CLUSTERS, tcp_weighted::TYPE),
            tcp_weighted::TYPE => return self.add_cluster(body.text(tcp_weighted::NAME)),
            _ => return,
        };
        for inner in body.all(field) {
            self.add(inner_message, inner);
        }
    }

    fn add_cluster(&mut self, name: &str) {
        if name.is_empty() {
            self.is_open = true;
        } else {
            self.clusters.push(Name::from(name));
        }
    }
}

/// Whether a `RouteAction` selects its cluster by the hash of its `hash_policy`.
pub(super) fn selects_by_hash(forwarding: Body<'_>) -> bool {
    let flag = match priority_groups_of(forwarding) {
        Some(groups) => groups.wrapped(priority_groups::USES_HASH),
        None => forwarding
            .message(action::SPLIT)
            .and_then(|weights| weights.wrapped(split::USES_HASH)),
    };
    flag.is_some_and(|flag| flag != 0)
}

/// The inline plugin of a `RouteAction`, if it is a `priority_group` specifier.
fn priority_groups_of(forwarding: Body<'_>) -> Option<Body<'_>> {
    let (message, config) = forwarding
        .message(action::INLINE_PLUGIN)?
        .message(plugin::EXTENSION)?
        .any(extension::CONFIG)?;
    (message == priority_groups::TYPE).then_some(config)
}
