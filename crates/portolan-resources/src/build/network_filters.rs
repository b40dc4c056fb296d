use portolan_types::Any;
use portolan_types::envoy::config::listener::v3::Listener;
use portolan_types::envoy::config::listener::v3::filter::ConfigType;

/// The configuration of each network filter, also in the default chain.
pub(super) fn filter_configs(listener: &mut Listener) -> impl Iterator<Item = &mut Any> {
    let chains = listener.filter_chains.iter_mut();
    let chains = chains.chain(&mut listener.default_filter_chain);
    let filters = chains.flat_map(|chain| &mut chain.filters);
    filters.filter_map(|filter| match &mut filter.config_type {
        Some(ConfigType::TypedConfig(config)) => Some(config),
        _ => None,
    })
}
