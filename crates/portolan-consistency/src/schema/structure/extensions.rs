//! Extensions without a configuration, or with that of another kind. Envoy finds an extension by the type of its `typed_config`, and not by its name.

use portolan_resources::reflect::two_types;

use super::body::{Body, Field};
use super::reporter::Reporter;

/// `typed_config` and `config_discovery` have different numbers in the kinds of extensions.
pub(super) const CONFIG_2: Field = Field("typed_config", 2);
pub(super) const CONFIG_3: Field = Field("typed_config", 3);
pub(super) const CONFIG_4: Field = Field("typed_config", 4);
pub(super) const DISCOVERY_3: Field = Field("config_discovery", 3);
pub(super) const DISCOVERY_5: Field = Field("config_discovery", 5);
pub(super) const IS_OPTIONAL: Field = Field("is_optional", 6);

const TLS: &str = "envoy.extensions.transport_sockets.tls.v3.";

/// The kinds of extensions whose configurations have packages of their own.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    HttpFilter,
    NetworkFilter,
    ListenerFilter,
    TransportSocket,
    AccessLog,
    PathMatcher,
    ProtocolOptions,
}

impl Kind {
    fn text(self) -> &'static str {
        match self {
            Self::HttpFilter => "an HTTP filter",
            Self::NetworkFilter => "a network filter",
            Self::ListenerFilter => "a listener filter",
            Self::TransportSocket => "a transport socket",
            Self::AccessLog => "an access log",
            Self::PathMatcher => "a path matcher",
            Self::ProtocolOptions => "the protocol options of a cluster",
        }
    }
}

pub(super) fn kind_of(message: &str) -> Option<Kind> {
    let name = message.strip_prefix("envoy.extensions.")?;
    let packages = [
        ("filters.http.", Kind::HttpFilter),
        ("filters.network.", Kind::NetworkFilter),
        ("filters.listener.", Kind::ListenerFilter),
        ("transport_sockets.", Kind::TransportSocket),
        ("access_loggers.", Kind::AccessLog),
        ("path.match.", Kind::PathMatcher),
        ("upstreams.http.v3.", Kind::ProtocolOptions),
    ];
    let mut packages = packages.into_iter();
    packages.find_map(|(package, kind)| name.starts_with(package).then_some(kind))
}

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
    if reporter.parent == "envoy.config.route.v3.RouteMatch" {
        require(extension, CONFIG_2, None, Some(Kind::PathMatcher), reporter);
    }
}

fn require(
    extension: Body<'_>,
    config: Field,
    discovery: Option<Field>,
    kind: Option<Kind>,
    reporter: &mut Reporter<'_>,
) {
    if let Some((name, _)) = extension.any(config) {
        if let Some(needed) = kind
            && let Some(found) = kind_of(name)
            && needed != found
        {
            let needed = needed.text();
            let found = found.text();
            let says = format!("must configure {needed}, and {name} belongs to {found}");
            let remedy = "use the type for this kind of extension, or move it to the right list";
            reporter.envoy(config.0, says, remedy);
        }
    } else if !discovery.is_some_and(|field| extension.has(field)) {
        reporter.lack(
            config.0,
            "must be set, since Envoy finds an extension by its type and not by its name",
            "add typed_config with the @type of the extension, even if it has no settings",
        );
    }
}
