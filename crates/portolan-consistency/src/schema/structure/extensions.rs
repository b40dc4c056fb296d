//! Extensions without a configuration. Envoy finds an extension by the type of its `typed_config`, and not by its name.

use super::body::{Body, Field};
use super::reporter::Reporter;

/// `typed_config` and `config_discovery` have different numbers in the kinds of extensions.
pub(super) const CONFIG_2: Field = Field("typed_config", 2);
pub(super) const CONFIG_3: Field = Field("typed_config", 3);
pub(super) const CONFIG_4: Field = Field("typed_config", 4);
pub(super) const DISCOVERY_3: Field = Field("config_discovery", 3);
pub(super) const DISCOVERY_5: Field = Field("config_discovery", 5);
pub(super) const IS_OPTIONAL: Field = Field("is_optional", 6);

pub(super) fn http_filter(filter: Body<'_>, reporter: &mut Reporter<'_>) {
    if filter.any(CONFIG_4).is_none() && filter.number(IS_OPTIONAL) == 0 {
        require(filter, CONFIG_4, Some(DISCOVERY_5), reporter);
    }
}

pub(super) fn network_filter(filter: Body<'_>, reporter: &mut Reporter<'_>) {
    require(filter, CONFIG_4, Some(DISCOVERY_5), reporter);
}

pub(super) fn listener_filter(filter: Body<'_>, reporter: &mut Reporter<'_>) {
    require(filter, CONFIG_3, Some(DISCOVERY_5), reporter);
}

pub(super) fn cluster_filter(filter: Body<'_>, reporter: &mut Reporter<'_>) {
    require(filter, CONFIG_2, Some(DISCOVERY_3), reporter);
}

pub(super) fn thrift_filter(filter: Body<'_>, reporter: &mut Reporter<'_>) {
    require(filter, CONFIG_3, None, reporter);
}

pub(super) fn transport_socket(socket: Body<'_>, reporter: &mut Reporter<'_>) {
    require(socket, CONFIG_3, None, reporter);
}

pub(super) fn access_log(log: Body<'_>, reporter: &mut Reporter<'_>) {
    require(log, CONFIG_4, None, reporter);
}

fn require(
    extension: Body<'_>,
    config: Field,
    discovery: Option<Field>,
    reporter: &mut Reporter<'_>,
) {
    if extension.any(config).is_none() && !discovery.is_some_and(|field| extension.has(field)) {
        reporter.envoy(
            config.0,
            "must be set, since Envoy finds an extension by its type and not by its name",
            "add typed_config with the @type of the extension, even if it has no settings",
        );
    }
}
