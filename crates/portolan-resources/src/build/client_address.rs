//! Decides which address counts as the client's in access rules and rate limits.
//!
//! By default, Envoy takes it from the last entry of `x-forwarded-for`, which any client can write. `use_remote_address` ends
//! that, but it also rewrites `x-forwarded-proto` and `x-request-id`, so only connection managers that need it get it.

use portolan_types::Any;
use portolan_types::envoy::extensions::filters::http::local_ratelimit::v3::LocalRateLimit;
use portolan_types::envoy::extensions::filters::http::ratelimit::v3::RateLimit;
use portolan_types::envoy::extensions::filters::http::rbac::v3::Rbac;
use portolan_types::envoy::extensions::filters::network::http_connection_manager::v3::HttpConnectionManager;
use portolan_types::envoy::extensions::filters::network::http_connection_manager::v3::http_filter::ConfigType;
use prost::Name as _;

use super::address_rules::{AddressOf, resolve_ranges};

/// Whether the user has chosen where the address of a client comes from.
pub(super) fn is_chosen(manager: &HttpConnectionManager) -> bool {
    manager.use_remote_address.is_some()
        || manager.xff_num_trusted_hops > 0
        || !manager.original_ip_detection_extensions.is_empty()
}

/// The address for the ranges of a manager that [is chosen](is_chosen).
fn chosen_address(manager: &HttpConnectionManager) -> AddressOf {
    let has_proxies =
        manager.xff_num_trusted_hops > 0 || !manager.original_ip_detection_extensions.is_empty();
    // `use_remote_address: false` may mean that a load balancer writes the header, or only repeat Envoy's default.
    if manager.use_remote_address == Some(false) && !has_proxies {
        return AddressOf::Unknown;
    }
    AddressOf::Client
}

/// Makes the filters of a finished connection manager use the chosen address, or else that of the connection.
pub(super) fn resolved(mut manager: HttpConnectionManager) -> HttpConnectionManager {
    if !is_chosen(&manager) && filter_configs(&mut manager).any(|config| reads_descriptors(config))
    {
        manager.use_remote_address = Some(true);
    }
    let address = if is_chosen(&manager) {
        chosen_address(&manager)
    } else {
        AddressOf::Connection
    };
    resolve_filters(&mut manager, address);
    manager
}

/// Makes the rules of a manager in a listener read the address that the manager determines. Returns whether the manager has changed.
///
/// If the user has not chosen that address, a manager that can have rules gets 0 trusted hops. Its filters and the overrides of its
/// routes then read the address in the PROXY header, or that of the connection on a listener without the protocol.
pub(super) fn use_client_address(manager: &mut HttpConnectionManager) -> bool {
    if is_chosen(manager) {
        let address = chosen_address(manager);
        return resolve_filters(manager, address);
    }
    if !filters(manager).any(|filter| may_be_rbac(filter)) {
        return false;
    }
    resolve_filters(manager, AddressOf::ClientInsteadOfConnection);
    manager.use_remote_address = Some(true);
    true
}

fn may_be_rbac(filter: &ConfigType) -> bool {
    match filter {
        ConfigType::TypedConfig(config) => config.is::<Rbac>(),
        ConfigType::ConfigDiscovery(source) => {
            let mut urls = source.type_urls.iter();
            urls.any(|url| url.ends_with(&Rbac::full_name()))
        }
    }
}

fn resolve_filters(manager: &mut HttpConnectionManager, address: AddressOf) -> bool {
    let mut has_changed = false;
    for config in filter_configs(manager) {
        has_changed |= resolve_ranges(config, address);
    }
    has_changed
}

fn filters(manager: &mut HttpConnectionManager) -> impl Iterator<Item = &mut ConfigType> {
    let upgrades = manager.upgrade_configs.iter_mut();
    let of_upgrades = upgrades.flat_map(|upgrade| &mut upgrade.filters);
    let filters = manager.http_filters.iter_mut().chain(of_upgrades);
    filters.filter_map(|filter| filter.config_type.as_mut())
}

fn filter_configs(manager: &mut HttpConnectionManager) -> impl Iterator<Item = &mut Any> {
    filters(manager).filter_map(|filter| match filter {
        ConfigType::TypedConfig(config) => Some(config),
        ConfigType::ConfigDiscovery(_) => None,
    })
}

/// Whether a filter limits requests by descriptors. These are part of the routes, so any of them can have the address.
fn reads_descriptors(config: &Any) -> bool {
    let local = config.unpack::<LocalRateLimit>();
    config.is::<RateLimit>() || local.is_ok_and(|local| !local.descriptors.is_empty())
}
