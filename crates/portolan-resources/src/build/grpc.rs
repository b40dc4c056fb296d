//! The setters for the listeners of xDS-enabled gRPC servers.
//!
//! Import them with `use portolan::build::grpc::*`. The prelude lacks them, so they cannot collide with the methods of your own
//! traits. The functions for gRPC are in the [parent module](super#from-task-to-call).
//!
//! ```
//! use portolan_resources::build;
//! use portolan_resources::build::grpc::*;
//!
//! let cart = build::rbac_policy([build::authenticated("spiffe://example.org/cart")]);
//! let listener = build::grpc_server_listener("0.0.0.0:50051".parse()?)
//!     .with_mutual_tls("mesh")?
//!     .with_http_filter("rbac", &build::rbac([("cart", cart)]))?;
//! # drop(listener);
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! ```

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

use super::sealed::Sealed;
use super::tls::tls_socket;
use super::{HttpConnectionManagerExt, InvalidSetting, client_address};

/// Setters for a [`grpc_server_listener`](super::grpc_server_listener). They apply to each of its filter chains.
pub trait GrpcServerExt: Sealed {
    /// Requires TLS, and a client certificate of the authority. The other half is [`grpc_upstream_tls`](super::grpc_upstream_tls).
    ///
    /// The server takes its certificate and the authority from `provider`, a certificate provider of its bootstrap (gRFC A29), and
    /// NACKs the listener if there is none. **The server needs xDS credentials, or it ignores this setting and serves plain text.**
    ///
    /// Each client with a certificate of the authority can call. To admit only some, add an [`rbac`](super::rbac()) filter with
    /// [`authenticated`](super::authenticated).
    ///
    /// # Errors
    /// The listener is not one for a server, such as an [`api_listener`](super::api_listener), or the provider's name is empty.
    #[doc(
        alias = "tls_certificate_provider_instance",
        alias = "ca_certificate_provider_instance"
    )]
    fn with_mutual_tls(self, provider: impl Into<String>) -> Result<Self, InvalidSetting>;

    /// Adds an HTTP filter behind the other ones, and before the router.
    ///
    /// Of the builders' filters, gRPC servers have only [`rbac`](super::rbac()), and NACK a listener with another one. A denied call fails
    /// with `PERMISSION_DENIED`. The path of a call is `/package.Service/Method`.
    ///
    /// Any change to the listener drains the server's connections. New calls use the new rules. Open streams keep the old ones until the
    /// server ends them after its drain grace time, ten minutes by default (gRFC A36).
    ///
    /// # Errors
    /// The listener is not one for a server, such as an [`api_listener`](super::api_listener).
    #[doc(alias = "http_filters")]
    fn with_http_filter<M: Message + Name>(
        self,
        name: impl Into<String>,
        config: &M,
    ) -> Result<Self, InvalidSetting>;
}

impl GrpcServerExt for Listener {
    fn with_mutual_tls(mut self, provider: impl Into<String>) -> Result<Self, InvalidSetting> {
        const CALL: &str = "with_mutual_tls";
        let provider = provider.into();
        if provider.is_empty() {
            let rule = "a certificate provider has the name that it has in the server's bootstrap";
            return Err(InvalidSetting::new(CALL, &provider, rule));
        }
        let socket = tls_socket(&mutual_tls(provider));
        change_chains(CALL, &mut self, &|chain, _| {
            chain.transport_socket = Some(socket.clone());
        })?;
        Ok(self)
    }

    fn with_http_filter<M: Message + Name>(
        mut self,
        name: impl Into<String>,
        config: &M,
    ) -> Result<Self, InvalidSetting> {
        let name = name.into();
        change_chains("with_http_filter", &mut self, &|chain, manager| {
            let manager = client_address::resolved(manager.with_filter(&name, config));
            if let Some(last) = chain.filters.last_mut() {
                last.config_type = Some(ConfigType::TypedConfig(Any::pack(&manager)));
            }
        })?;
        Ok(self)
    }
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
        api_listener, grpc_server_listener, http_connection_manager, rbac, tcp_listener,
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
