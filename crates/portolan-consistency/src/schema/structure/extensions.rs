//! Extensions without a configuration, or with that of another kind. Envoy finds an extension by the type of its `typed_config`, and not by its name.

use portolan_resources::reflect::two_types;

use super::body::{Body, NamedField};
use super::extension_kinds::{Kind, kind_of};
use super::reporter::Reporter;
use super::unused::may_be_unused;

/// `typed_config` and `config_discovery` have different numbers in the kinds of extensions.
pub(super) const CONFIG_2: NamedField = NamedField("typed_config", 2);
pub(super) const CONFIG_3: NamedField = NamedField("typed_config", 3);
pub(super) const CONFIG_4: NamedField = NamedField("typed_config", 4);
pub(super) const DISCOVERY_3: NamedField = NamedField("config_discovery", 3);
pub(super) const DISCOVERY_5: NamedField = NamedField("config_discovery", 5);
pub(super) const IS_OPTIONAL: NamedField = NamedField("is_optional", 6);

const TLS: &str = "envoy.extensions.transport_sockets.tls.v3.";

pub(super) fn http_filter(filter: Body<'_>, reporter: &mut Reporter<'_>) {
    if filter.number(IS_OPTIONAL) == 0 {
        require(
            filter,
            CONFIG_4,
            Some(DISCOVERY_5),
            Some(Kind::HttpFilter),
            reporter,
        );
    }
    // Envoy does not compare the type of a configuration without fields.
    let config = filter
        .any(CONFIG_4)
        .filter(|(_, config)| !config.as_bytes().is_empty());
    if let Some((filter, route, true)) = config.and_then(|(name, _)| two_types(name)) {
        let says = format!("has the type {route}, which is for routes; the filter needs {filter}");
        let remedy = "move this configuration to typed_per_filter_config";
        reporter.envoy(CONFIG_4.0, says, remedy);
    }
}

pub(super) fn network_filter(filter: Body<'_>, reporter: &mut Reporter<'_>) {
    require(
        filter,
        CONFIG_4,
        Some(DISCOVERY_5),
        Some(Kind::NetworkFilter),
        reporter,
    );
}

pub(super) fn listener_filter(filter: Body<'_>, reporter: &mut Reporter<'_>) {
    require(
        filter,
        CONFIG_3,
        Some(DISCOVERY_5),
        Some(Kind::ListenerFilter),
        reporter,
    );
}

pub(super) fn cluster_filter(filter: Body<'_>, reporter: &mut Reporter<'_>) {
    require(
        filter,
        CONFIG_2,
        Some(DISCOVERY_3),
        Some(Kind::NetworkFilter),
        reporter,
    );
}

pub(super) fn thrift_filter(filter: Body<'_>, reporter: &mut Reporter<'_>) {
    require(filter, CONFIG_3, None, None, reporter);
}

pub(super) fn transport_socket(socket: Body<'_>, reporter: &mut Reporter<'_>) {
    require(
        socket,
        CONFIG_3,
        None,
        Some(Kind::TransportSocket),
        reporter,
    );
    let context = socket
        .any(CONFIG_3)
        .and_then(|(name, _)| name.strip_prefix(TLS));
    let says = match (context, reporter.parent.strip_prefix("envoy.config.")) {
        (Some("UpstreamTlsContext"), Some("listener.v3.FilterChain")) => {
            "must be a DownstreamTlsContext in a listener"
        }
        (Some("DownstreamTlsContext"), Some("cluster.v3.Cluster")) => {
            "must be an UpstreamTlsContext in a cluster"
        }
        _ => return,
    };
    // Envoy reads a context without fields as one of the right type.
    if socket
        .any(CONFIG_3)
        .is_some_and(|(_, config)| !config.as_bytes().is_empty())
    {
        reporter.envoy(CONFIG_3.0, says, "change its @type");
    }
}

pub(super) fn access_log(log: Body<'_>, reporter: &mut Reporter<'_>) {
    require(log, CONFIG_4, None, Some(Kind::AccessLog), reporter);
}

/// Checks the extensions whose kind follows from the message that has them.
pub(super) fn typed(extension: Body<'_>, reporter: &mut Reporter<'_>) {
    let kind = match reporter.parent {
        "envoy.config.route.v3.RouteMatch" => Kind::PathMatcher,
        "envoy.extensions.filters.http.compressor.v3.Compressor" => Kind::Compressor,
        "envoy.extensions.filters.http.decompressor.v3.Decompressor" => Kind::Decompressor,
        _ => return,
    };
    if !may_be_unused(kind, reporter.location) {
        require(extension, CONFIG_2, None, Some(kind), reporter);
    }
}

pub(super) fn host_predicate(predicate: Body<'_>, reporter: &mut Reporter<'_>) {
    if !may_be_unused(Kind::RetryHostPredicate, reporter.location) {
        require(
            predicate,
            CONFIG_3,
            None,
            Some(Kind::RetryHostPredicate),
            reporter,
        );
    }
}

/// A client uses the priority of a retry policy exactly if it uses the host predicates.
pub(super) fn retry_priority(priority: Body<'_>, reporter: &mut Reporter<'_>) {
    if !may_be_unused(Kind::RetryHostPredicate, reporter.location) {
        require(priority, CONFIG_3, None, None, reporter);
    }
}

pub(super) fn tracer(provider: Body<'_>, reporter: &mut Reporter<'_>) {
    if let Some((message, _)) = provider.any(CONFIG_3) {
        compare_kinds(message, Kind::Tracer, reporter);
    }
}

fn compare_kinds(message: &str, needed: Kind, reporter: &mut Reporter<'_>) {
    if !needed.excludes(message) || may_be_unused(needed, reporter.location) {
        return;
    }
    let is_packed_twice = message == reporter.message || message == "google.protobuf.Any";
    let other_type = "use the type for this kind of extension, or move it to the right list";
    let (fault, remedy) = match kind_of(message) {
        _ if is_packed_twice => (
            "only wraps a configuration".to_owned(),
            "the configuration is packed twice; use the inner one directly",
        ),
        Some(found) if found == needed => (
            "is only a part of such a configuration".to_owned(),
            "use the message of the extension that has this one as a field",
        ),
        Some(found) => (format!("belongs to {}", found.text()), other_type),
        None => ("is no such configuration".to_owned(), other_type),
    };
    let says = format!("must configure {}, and {message} {fault}", needed.text());
    reporter.envoy("typed_config", says, remedy);
}

fn require(
    extension: Body<'_>,
    config: NamedField,
    discovery: Option<NamedField>,
    kind: Option<Kind>,
    reporter: &mut Reporter<'_>,
) {
    if let Some((name, _)) = extension.any(config) {
        if let Some(needed) = kind {
            compare_kinds(name, needed, reporter);
        }
    } else if !discovery.is_some_and(|field| extension.has(field)) {
        reporter.lack(
            config.0,
            "must be set, since Envoy finds an extension by its type and not by its name",
            "add typed_config with the @type of the extension, even if it has no settings",
        );
    }
}
