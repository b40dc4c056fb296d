//! A table of the fields in Envoy's messages that can contain references.
//!
//! `tests.rs` compares each entry with the schema of `portolan-types`.
//!
//! The reader follows the table to a depth of 64, and skips all other fields. `coverage_tests.rs` fails if the schema gets a
//! field for a cluster or secret that is neither in the table nor listed as ignored.

pub(crate) mod access;
pub(crate) mod chain_match;
mod cluster;
mod code;
#[cfg(test)]
mod coverage_tests;
mod filters;
mod listener;
mod matching;
mod proxies;
mod route;
pub(crate) mod routing;
mod services;
pub(crate) mod shifts;
#[cfg(test)]
mod tests;
mod tls;

use std::collections::HashMap;
use std::sync::LazyLock;

use portolan_core::internal::field_numbers::{assignment, locality_endpoints};
use portolan_core::well_known::{
    CLUSTER, ENDPOINT, EXTENSION_CONFIG, FILTER_CHAIN, LISTENER, LOCALITY_ENDPOINT, ROUTE,
    SCOPED_ROUTE, VIRTUAL_HOST,
};
use portolan_core::{Strength, TypeUrl};

/// The most fields that a message has in the table.
pub(crate) const MAX_FIELDS: usize = 12;

/// The fields of a message that can contain references.
pub(crate) struct Message {
    /// Full name.
    pub(crate) name: &'static str,
    pub(crate) fields: &'static [Field],
    /// The resources that the message itself requests from a management server.
    pub(crate) discovers: Option<Discovers>,
}

impl Message {
    /// A message that requests no resource itself.
    const fn new(name: &'static str, fields: &'static [Field]) -> Self {
        Self {
            name,
            fields,
            discovers: None,
        }
    }
}

/// A field that contains the name of a resource, or a message with such a field.
pub(crate) struct Field {
    pub(crate) name: &'static str,
    pub(crate) number: u32,
    pub(crate) repeated: bool,
    pub(crate) holds: Holds,
    pub(crate) needed: Needed,
}

/// Whether requests fail without the clusters in a field.
#[derive(Clone, Copy)]
pub(crate) enum Needed {
    /// Determined by the message in the field.
    Inherited,
    Always,
    /// If this field of the same message is true.
    If(At),
    /// If this field of the same message is false.
    Unless(At),
}

impl Field {
    const fn needed(mut self) -> Self {
        self.needed = Needed::Always;
        self
    }

    const fn needed_if(mut self, on: At) -> Self {
        self.needed = Needed::If(on);
        self
    }

    const fn needed_unless(mut self, on: At) -> Self {
        self.needed = Needed::Unless(on);
        self
    }
}

pub(crate) enum Holds {
    /// The name of a resource. A `TypeUrl` by value has a destructor, which would keep the arguments of [`Message::new`] from being static.
    Name(&'static TypeUrl, Strength),
    /// The name of a secret that the enclosing [`ON_DEMAND_SELECTOR`] requests. The reference is soft, because a resolver
    /// can provide the secret on demand.
    SelectedSecret,
    /// A message.
    Message(&'static Message),
    /// A message in an `Any`, which contains its type.
    Any,
    /// The value of a map entry with a string key.
    Entry(&'static Self),
}

/// A field in a path.
#[derive(Clone, Copy)]
pub(crate) struct At(pub(crate) &'static str, pub(crate) u32);

/// A resource that the message requests by name through a `ConfigSource`.
pub(crate) struct Discovers {
    pub(crate) target: TypeUrl,
    /// The path of the `ConfigSource`.
    pub(crate) source: &'static [At],
    /// The path of the name.
    pub(crate) named: &'static [At],
    /// The last part of the reference's path.
    pub(crate) path: &'static str,
    /// The requested resource if there is no name.
    pub(crate) unnamed: Unnamed,
    /// A suffix for the name.
    pub(crate) suffix: &'static str,
    /// The condition that this field has this value.
    pub(crate) only_if: Option<(At, u64)>,
    /// The reference is soft if this field is set.
    pub(crate) softened_by: &'static [At],
    /// Another type for names that are not glob collections.
    pub(crate) list: Option<&'static TypeUrl>,
}

pub(crate) enum Unnamed {
    /// None. The message is invalid, and clients report this.
    Nothing,
    /// The resource with the name of the message itself.
    Namesake(At),
    /// All resources of the type (`*`).
    Everything,
}

impl Discovers {
    const fn new(
        target: TypeUrl,
        source: &'static [At],
        named: &'static [At],
        path: &'static str,
    ) -> Self {
        Self {
            target,
            source,
            named,
            path,
            unnamed: Unnamed::Nothing,
            suffix: "",
            only_if: None,
            softened_by: &[],
            list: None,
        }
    }

    /// The configuration of an extension, which has the extension's name. Soft if there is a default.
    const fn extension(source: &'static [At], default: &'static [At]) -> Self {
        let name = &[At("name", 1)];
        let mut discovers = Self::new(EXTENSION_CONFIG, source, name, "config_discovery");
        discovers.softened_by = default;
        discovers
    }

    const fn or(mut self, unnamed: Unnamed) -> Self {
        self.unnamed = unnamed;
        self
    }

    const fn only_if(mut self, field: At, value: u64) -> Self {
        self.only_if = Some((field, value));
        self
    }

    const fn or_list(mut self, target: &'static TypeUrl) -> Self {
        self.list = Some(target);
        self
    }

    const fn with_suffix(mut self, suffix: &'static str) -> Self {
        self.suffix = suffix;
        self
    }
}

/// The provider of a resource with a `ConfigSource`.
#[derive(Clone, Copy)]
pub(crate) enum Supplier {
    /// The management server that sent the message.
    Sender,
    /// Another management server.
    Named,
    /// No management server.
    Elsewhere,
}

/// The specifiers of `ConfigSource`. Without one, the message is invalid, and there is no provider.
pub(crate) const CONFIG_SOURCE: &[(At, Supplier)] = &[
    (At("ads", 3), Supplier::Sender),
    (At("self", 5), Supplier::Sender),
    (At("api_config_source", 2), Supplier::Named),
    (At("path", 1), Supplier::Elsewhere),
    (At("path_config_source", 8), Supplier::Elsewhere),
];

pub(crate) use cluster::ENDPOINT_LIST;
pub(crate) use listener::{FILTER_CHAIN as CHAIN, TCP_PROXY};
pub(crate) use matching::MATCHER;
pub(crate) use route::{
    CLUSTER_SPECIFIER_PLUGIN, CLUSTER_WEIGHT, GROUP_MEMBERS, GROUP_OVERRIDES, GROUPS,
    PLUGIN_CONFIG, PRIORITY_GROUPS, REQUEST_MIRROR_POLICY, ROUTE as ROUTE_ENTRY, ROUTE_ACTION,
    ROUTE_CONFIGURATION, VIRTUAL_HOST as HOST,
};
pub(crate) use services::NAMED_SERVER;
pub(crate) use tls::ON_DEMAND_SELECTOR;

/// The `ConfigSource` of all secrets in an [`ON_DEMAND_SELECTOR`].
pub(crate) const SELECTOR_SOURCE: [At; 1] = [At("config_source", 1)];

/// The fields of a listener that discovers filter chains, and the name of a chain.
pub(crate) const CHAIN_DISCOVERY: At = At("fcds_config", 36);
pub(crate) const CHAIN_SOURCE: [At; 2] = [CHAIN_DISCOVERY, At("config_source", 2)];
pub(crate) const CHAIN_MATCHER: At = At("filter_chain_matcher", 32);
pub(crate) const INLINE_CHAINS: At = At("filter_chains", 3);
pub(crate) const CHAIN_NAME: At = At("name", 7);

/// The fields of a listener and of its filter chains by which Envoy selects a chain.
pub(crate) const DEFAULT_CHAIN: At = At("default_filter_chain", 25);
pub(crate) const UDP_LISTENER: At = At("udp_listener_config", 18);
pub(crate) const CHAIN_MATCH: At = At("filter_chain_match", 1);

/// The value of a wrapper, such as `UInt32Value`.
pub(crate) const WRAPPED: At = At("value", 1);

/// `Listener.bind_to_port`, which is on by default.
pub(crate) const BIND_TO_PORT: At = At("bind_to_port", 26);

/// The fields of a listener that have no effect on where a request goes, or on whether it is allowed.
pub(crate) const LISTENER_TUNING: [At; 4] = [
    At("stat_prefix", 28),
    At("access_log", 22),
    At("per_connection_buffer_limit_bytes", 5),
    At("tcp_backlog_size", 24),
];

/// The virtual hosts of a route configuration, their fields, and the action of a route.
pub(crate) const INLINE_HOSTS: At = At("virtual_hosts", 2);
pub(crate) const HOST_NAME: At = At("name", 1);
pub(crate) const DOMAINS: At = At("domains", 2);
pub(crate) const ROUTES: At = At("routes", 3);
pub(crate) const ROUTE_ACTION_FIELD: At = At("route", 2);

/// The fields of a `RouteAction` that name its clusters, and those that choose one at run time.
pub(crate) const NAMED_CLUSTERS: [At; 2] = [At("cluster", 1), WEIGHTED_CLUSTERS];
pub(crate) const WEIGHTED_CLUSTERS: At = At("weighted_clusters", 3);
pub(crate) const CHOSEN_CLUSTERS: [At; 3] = [
    At("cluster_header", 2),
    At("cluster_specifier_plugin", 37),
    INLINE_PLUGIN,
];
pub(crate) const INLINE_PLUGIN: At = At("inline_cluster_specifier_plugin", 39);
pub(crate) const CLUSTER_WEIGHTS: At = At("clusters", 1);
pub(crate) const WEIGHTED_NAME: At = At("name", 1);
pub(crate) const WEIGHT: At = At("weight", 2);
pub(crate) const WEIGHT_HEADER: At = At("cluster_header", 12);

/// `RouteConfiguration.validate_clusters`. With it, and by default in a listener, Envoy rejects routes to missing clusters
/// (`RouteEntryImplBase::validateClusters`).
pub(crate) const VALIDATE_CLUSTERS: At = At("validate_clusters", 7);

/// `Cluster.health_checks`. A cluster with health checks stays warming until they have passed.
pub(crate) const HEALTH_CHECKS: At = At("health_checks", 8);

/// `Cluster.type`, which is `STATIC` by default, and `Cluster.cluster_type` for extensions.
pub(crate) const DISCOVERY_TYPE: At = At("type", 2);
pub(crate) const CLUSTER_TYPE: At = At("cluster_type", 38);

pub(crate) const LOCALITIES: u32 = assignment::ENDPOINTS;
/// The fields of a locality with endpoints, or with the source of endpoints.
pub(crate) const LOCALITY_MEMBERS: [u32; 3] = [
    locality_endpoints::LB_ENDPOINTS,
    locality_endpoints::LOAD_BALANCER_ENDPOINTS,
    locality_endpoints::LEDS_CLUSTER_LOCALITY_CONFIG,
];

/// `ClusterLoadAssignment.policy`, and its time after which Envoy discards the endpoints (`EdsClusterImpl::onAssignmentTimeout`).
pub(crate) const ASSIGNMENT_POLICY: At = At("policy", 4);
pub(crate) const STALE_AFTER: At = At("endpoint_stale_after", 4);

/// The messages of resource types with references.
const ROOTS: &[(TypeUrl, &Message)] = &[
    (CLUSTER, &cluster::CLUSTER),
    (ENDPOINT, &cluster::CLUSTER_LOAD_ASSIGNMENT),
    (LOCALITY_ENDPOINT, &cluster::LB_ENDPOINT),
    (ENDPOINT_LIST, &cluster::LB_ENDPOINT_COLLECTION),
    (LISTENER, &listener::LISTENER),
    (FILTER_CHAIN, &listener::FILTER_CHAIN),
    (ROUTE, &ROUTE_CONFIGURATION),
    (SCOPED_ROUTE, &route::SCOPED_ROUTE_CONFIGURATION),
    (VIRTUAL_HOST, &route::VIRTUAL_HOST),
    (EXTENSION_CONFIG, &matching::TYPED_EXTENSION_CONFIG),
];

/// Other messages that an `Any` can contain.
const IN_ANY: &[&[&Message]] = &[
    cluster::IN_ANY,
    code::IN_ANY,
    filters::IN_ANY,
    listener::IN_ANY,
    matching::IN_ANY,
    proxies::IN_ANY,
    route::IN_ANY,
    services::IN_ANY,
    tls::IN_ANY,
];

/// The message of this resource type.
pub(crate) fn of_type(type_url: &TypeUrl) -> Option<&'static Message> {
    let root = ROOTS.iter().find(|(url, _)| url == type_url);
    root.map(|(_, message)| *message)
}

/// The message with this full name in an `Any`.
pub(crate) fn in_any(name: &str) -> Option<&'static Message> {
    static BY_NAME: LazyLock<HashMap<&str, &Message>> = LazyLock::new(|| {
        let all = IN_ANY.iter().flat_map(|family| family.iter());
        all.map(|message| (message.name, *message)).collect()
    });
    BY_NAME.get(name).copied()
}

const fn field(name: &'static str, number: u32, holds: Holds) -> Field {
    Field {
        name,
        number,
        repeated: false,
        holds,
        needed: Needed::Inherited,
    }
}

/// The name of a cluster that the message needs to work.
const fn needs_cluster(name: &'static str, number: u32) -> Field {
    field(
        name,
        number,
        Holds::Name(const { &CLUSTER }, Strength::Hard),
    )
}

/// The name of a cluster that the message can work without.
const fn uses_cluster(name: &'static str, number: u32) -> Field {
    field(
        name,
        number,
        Holds::Name(const { &CLUSTER }, Strength::Soft),
    )
}

const fn one(name: &'static str, number: u32, message: &'static Message) -> Field {
    field(name, number, Holds::Message(message))
}

const fn any(name: &'static str, number: u32) -> Field {
    field(name, number, Holds::Any)
}

const fn many(name: &'static str, number: u32, message: &'static Message) -> Field {
    repeated(field(name, number, Holds::Message(message)))
}

/// A map with string keys and messages in an `Any`.
const fn any_by_key(name: &'static str, number: u32) -> Field {
    repeated(field(name, number, Holds::Entry(&Holds::Any)))
}

const fn repeated(mut field: Field) -> Field {
    field.repeated = true;
    field
}
