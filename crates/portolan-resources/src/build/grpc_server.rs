//! Mutual TLS and HTTP filters for the listeners of xDS-enabled gRPC servers.

use portolan_types::Any;
use portolan_types::envoy::config::listener::v3::filter::ConfigType;
use portolan_types::envoy::config::listener::v3::{FilterChain, Listener};
use portolan_types::envoy::extensions::filters::network::http_connection_manager::v3::HttpConnectionManager;
use portolan_types::envoy::extensions::transport_sockets::tls::v3::common_tls_context::ValidationContextType;
use portolan_types::envoy::extensions::transport_sockets::tls::v3::{
    CertificateProviderPluginInstance, CertificateValidationContext, CommonTlsContext,
    DownstreamTlsContext,
};
use prost::{Message, Name};

use super::tls::tls_socket;
use super::{HttpConnectionManagerExt, InvalidSetting, client_address};

pub(super) fn with_mutual_tls(
    mut listener: Listener,
    provider: impl Into<String>,
) -> Result<Listener, InvalidSetting> {
    const CALL: &str = "with_mutual_tls";
    let provider = provider.into();
    if provider.is_empty() {
        let rule = "a certificate provider has the name that it has in the server's bootstrap";
        return Err(InvalidSetting::new(CALL, &provider, rule));
    }
    let socket = tls_socket(&mutual_tls(provider));
    change_chains(CALL, &mut listener, &|chain, _| {
        chain.transport_socket = Some(socket.clone());
    })?;
    Ok(listener)
}

pub(super) fn with_http_filter<M: Message + Name>(
    mut listener: Listener,
    name: impl Into<String>,
    config: &M,
) -> Result<Listener, InvalidSetting> {
    let name = name.into();
    change_chains("with_http_filter", &mut listener, &|chain, manager| {
        let manager = client_address::resolved(manager.with_filter(&name, config));
        if let Some(last) = chain.filters.last_mut() {
            last.config_type = Some(ConfigType::TypedConfig(Any::pack(&manager)));
        }
    })?;
    Ok(listener)
}

/// Passes each chain with its connection manager. Another kind of listener is an error, because it would stay open to all callers.
fn change_chains(
    call: &'static str,
    listener: &mut Listener,
    change: &dyn Fn(&mut FilterChain, HttpConnectionManager),
) -> Result<(), InvalidSetting> {
    let rule = "the listener needs filter chains that end with a connection manager, like that of `grpc_server_listener`";
    let not_for_server = || InvalidSetting::new(call, &listener.name, rule);
    if listener.filter_chains.is_empty() && listener.default_filter_chain.is_none() {
        return Err(not_for_server());
    }
    let chains = listener.filter_chains.iter_mut();
    for chain in chains.chain(&mut listener.default_filter_chain) {
        let manager = manager_of(chain).ok_or_else(not_for_server)?;
        change(chain, manager);
    }
    Ok(())
}

fn manager_of(chain: &FilterChain) -> Option<HttpConnectionManager> {
    match &chain.filters.last()?.config_type {
        Some(ConfigType::TypedConfig(config)) => config.unpack().ok(),
        _ => None,
    }
}

fn mutual_tls(provider: String) -> DownstreamTlsContext {
    let provider = CertificateProviderPluginInstance {
        instance_name: provider,
        ..CertificateProviderPluginInstance::default()
    };
    let validation = CertificateValidationContext {
        ca_certificate_provider_instance: Some(provider.clone()),
        ..CertificateValidationContext::default()
    };
    DownstreamTlsContext {
        common_tls_context: Some(CommonTlsContext {
            tls_certificate_provider_instance: Some(provider),
            validation_context_type: Some(ValidationContextType::ValidationContext(validation)),
            ..CommonTlsContext::default()
        }),
        require_client_certificate: Some(true),
        ..DownstreamTlsContext::default()
    }
}

#[cfg(test)]
mod tests {
    use std::net::SocketAddr;

    use super::*;
    use crate::build::{
        ListenerExt, api_listener, grpc_server_listener, http_connection_manager, rbac,
        tcp_listener,
    };

    fn address() -> SocketAddr {
        ([0, 0, 0, 0], 50051).into()
    }

    #[test]
    fn both_setters_reach_each_chain_in_any_order() -> Result<(), InvalidSetting> {
        let mut plain = grpc_server_listener(address());
        plain.default_filter_chain = plain.filter_chains.first().cloned();
        let deny = rbac::<&str>([]);
        let first = plain.clone().with_mutual_tls("mesh")?;
        let first = first.with_http_filter("rbac", &deny)?;
        let second = plain.with_http_filter("rbac", &deny)?;
        assert_eq!(first, second.with_mutual_tls("mesh")?);

        let chain = &first.filter_chains[0];
        assert_eq!(first.default_filter_chain.as_ref(), Some(chain));
        assert!(chain.transport_socket.is_some());
        let filters = manager_of(chain).unwrap().http_filters;
        let names: Vec<_> = filters.iter().map(|filter| &*filter.name).collect();
        assert_eq!(names, ["rbac", "envoy.filters.http.router"]);
        Ok(())
    }

    #[test]
    fn a_listener_that_cannot_take_the_setting_is_an_error() {
        let for_clients = api_listener("greeter", &http_connection_manager("routes"));
        for other in [for_clients, tcp_listener("greeter", address(), "db")] {
            let error = other.clone().with_mutual_tls("mesh").unwrap_err();
            let start = "with_mutual_tls: cannot use \"greeter\"";
            assert!(error.to_string().starts_with(start), "{error}");
            assert!(other.with_http_filter("rbac", &rbac::<&str>([])).is_err());
        }
    }

    #[test]
    fn a_provider_without_a_name_is_an_error() {
        assert!(grpc_server_listener(address()).with_mutual_tls("").is_err());
    }
}
