use std::net::IpAddr;

use portolan_types::envoy::config::core::v3::CidrRange;
use portolan_types::envoy::config::rbac::v3::permission::Rule;
use portolan_types::envoy::config::rbac::v3::principal::{Authenticated, Identifier, Set};
use portolan_types::envoy::config::rbac::v3::{Permission, Policy, Principal, Rbac as Rules, rbac};
use portolan_types::envoy::extensions::filters::http::rbac::v3::{Rbac, RbacPerRoute};
use portolan_types::envoy::r#type::matcher::v3::{PathMatcher, path_matcher};

use super::text::{exactly, with_prefix};

/// An HTTP filter that responds with 403 to requests that no policy allows. Each policy has a name.
/// `rbac::<&str>([])` denies all requests.
///
/// The rules are part of the listener. After a change, open connections keep the old rules until Envoy's drain time has passed. For
/// rules that you revoke, use [`rbac_per_route`].
///
/// gRPC servers have this filter too, see [`with_http_filter`](super::ListenerExt::with_http_filter). gRPC clients NACK it.
#[must_use]
pub fn rbac<S: Into<String>>(policies: impl IntoIterator<Item = (S, Policy)>) -> Rbac {
    let policies = policies.into_iter();
    Rbac {
        rules: Some(Rules {
            action: rbac::Action::Allow as i32,
            policies: policies
                .map(|(name, policy)| (name.into(), policy))
                .collect(),
            ..Rules::default()
        }),
        ..Rbac::default()
    }
}

/// Replaces the policies of an [`rbac()`] filter for a route, a virtual host or a route configuration. Pass it to
/// [`with_filter_config`](super::RouteScopeExt::with_filter_config) with the name of that filter.
///
/// A change of routes applies to the next request, also on an open connection. Give the filter itself no policies, so that a route
/// without this override denies each request. Without the filter, Envoy ignores the override and allows each request.
#[must_use]
pub fn rbac_per_route<S: Into<String>>(
    policies: impl IntoIterator<Item = (S, Policy)>,
) -> RbacPerRoute {
    RbacPerRoute {
        rbac: Some(rbac(policies)),
    }
}

/// Allows all requests of these principals, unless you add conditions. Without principals, it allows none.
#[must_use]
pub fn rbac_policy(principals: impl IntoIterator<Item = Principal>) -> Policy {
    let mut principals: Vec<_> = principals.into_iter().collect();
    // Clients NACK an empty list, and would keep the previous rule after its last principal was removed.
    if principals.is_empty() {
        principals.push(nobody());
    }
    Policy {
        permissions: vec![permission(Rule::Any(true))],
        principals,
        ..Policy::default()
    }
}

/// Clients whose certificate has this name as a URI, for example a SPIFFE ID, as a DNS name, or as its subject. An empty name
/// matches no client.
///
/// The listener must validate client certificates, see
/// [`DownstreamTlsExt::with_client_ca`](super::DownstreamTlsExt::with_client_ca), or for a gRPC server
/// [`with_mutual_tls`](super::ListenerExt::with_mutual_tls).
#[must_use]
pub fn authenticated(name: impl Into<String>) -> Principal {
    let name = name.into();
    // Envoy would match each certificate without a subject, which is usual for SPIFFE.
    if name.is_empty() {
        return nobody();
    }
    principal(Identifier::Authenticated(Authenticated {
        principal_name: Some(exactly(name)),
    }))
}

/// Clients in a range of IP addresses. By default, a client cannot enter the range by sending a header.
///
/// In a filter of a connection manager, [`http_filter_chain`](super::http_filter_chain) makes it match the address of the
/// connection (`direct_remote_ip`). Behind an HTTP load balancer, that is the address of the load balancer, so set
/// [trusted hops](super::HttpConnectionManagerExt::with_trusted_hops) there. It then matches the forwarded address (`remote_ip`). In the filters
/// of a listener [with the PROXY protocol](super::ListenerExt::with_proxy_protocol), it matches the header's address.
///
/// **Setting `use_remote_address` or `xff_num_trusted_hops` yourself, for example in a patch, also selects the forwarded address.** With
/// `use_remote_address: false` or any trusted hop, a client that reaches Envoy directly can pass with a forged `x-forwarded-for`.
///
/// In other places, such as the override of a route, the builders do not know the trusted hops. The principal then matches only if
/// both the address of the connection and the forwarded address are in the range. To deny a range there, or to allow one behind a
/// load balancer, create the `Principal` with `direct_remote_ip` or `remote_ip` yourself.
#[must_use]
pub fn remote_range(address: IpAddr, prefix_length: u8) -> Principal {
    let range = CidrRange {
        address_prefix: address.to_string(),
        prefix_len: Some(prefix_length.into()),
    };
    let both = [
        Identifier::DirectRemoteIp(range.clone()),
        Identifier::RemoteIp(range),
    ];
    principal(Identifier::AndIds(Set {
        ids: both.map(principal).into(),
    }))
}

/// Setters for RBAC policies.
pub trait RbacPolicyExt: Sized {
    /// Allows only requests whose path starts with one of these prefixes. Without prefixes, the policy allows none.
    ///
    /// The prefix `/public` also matches `/publications`, so end it with a slash. The rule relies on the normalized paths of an
    /// [`http_connection_manager`](super::http_connection_manager). Before Envoy 1.39.1, `/public/..;/admin` passes it, and
    /// some backends read that as `/admin`.
    #[must_use]
    #[doc(alias = "permissions", alias = "url_path")]
    fn with_path_prefixes<S: Into<String>>(self, prefixes: impl IntoIterator<Item = S>) -> Self;
}

impl RbacPolicyExt for Policy {
    fn with_path_prefixes<S: Into<String>>(
        mut self,
        prefixes: impl IntoIterator<Item = S>,
    ) -> Self {
        let path = |prefix: S| {
            permission(Rule::UrlPath(PathMatcher {
                rule: Some(path_matcher::Rule::Path(with_prefix(prefix))),
            }))
        };
        self.permissions = prefixes.into_iter().map(path).collect();
        if self.permissions.is_empty() {
            let all = permission(Rule::Any(true));
            self.permissions.push(permission(Rule::NotRule(all.into())));
        }
        self
    }
}

fn nobody() -> Principal {
    let all = principal(Identifier::Any(true));
    principal(Identifier::NotId(all.into()))
}

fn permission(rule: Rule) -> Permission {
    Permission { rule: Some(rule) }
}

fn principal(identifier: Identifier) -> Principal {
    Principal {
        identifier: Some(identifier),
    }
}

#[cfg(test)]
mod tests {
    use portolan_types::envoy::config::listener::v3::filter;
    use portolan_types::envoy::extensions::filters::network::http_connection_manager::v3::{
        HttpConnectionManager, http_filter,
    };

    use super::*;
    use crate::build::all_setters::*;
    use crate::build::{global_rate_limit, http_connection_manager, http_filter_chain};

    fn office() -> Principal {
        remote_range([192, 0, 2, 0].into(), 24)
    }

    fn of(identifier: fn(CidrRange) -> Identifier) -> Principal {
        principal(identifier(CidrRange {
            address_prefix: "192.0.2.0".to_owned(),
            prefix_len: Some(24),
        }))
    }

    fn allowing(principal: Principal) -> HttpConnectionManager {
        let filter = rbac([("policy", rbac_policy([principal]))]);
        http_connection_manager("routes").with_filter("rbac", &filter)
    }

    /// The connection manager as a client receives it.
    fn finished(manager: &HttpConnectionManager) -> HttpConnectionManager {
        match http_filter_chain(manager).filters.remove(0).config_type {
            Some(filter::ConfigType::TypedConfig(config)) => config.unpack().unwrap(),
            other => panic!("{other:?}"),
        }
    }

    fn principal_in(manager: &HttpConnectionManager) -> Principal {
        let filter: Rbac = match finished(manager).http_filters.remove(0).config_type {
            Some(http_filter::ConfigType::TypedConfig(config)) => config.unpack().unwrap(),
            other => panic!("{other:?}"),
        };
        filter.rules.unwrap().policies["policy"].principals[0].clone()
    }

    #[test]
    fn a_range_matches_the_connection_unless_the_manager_has_trusted_hops() {
        let (connection, client) = (of(Identifier::DirectRemoteIp), of(Identifier::RemoteIp));
        assert_eq!(principal_in(&allowing(office())), connection);
        assert_eq!(
            principal_in(&allowing(office()).with_trusted_hops(1)),
            client
        );
        let by_hand = HttpConnectionManager {
            xff_num_trusted_hops: 2,
            ..allowing(office())
        };
        assert_eq!(principal_in(&by_hand), client);
        let not = |id: Principal| principal(Identifier::NotId(id.into()));
        assert_eq!(principal_in(&allowing(not(office()))), not(connection));
    }

    #[test]
    fn principals_of_the_user_remain_as_they_are() {
        for own in [of(Identifier::DirectRemoteIp), of(Identifier::RemoteIp)] {
            let manager = allowing(own.clone());
            assert_eq!(principal_in(&manager), own);
            assert_eq!(principal_in(&manager.with_trusted_hops(1)), own);
        }
    }

    #[test]
    fn only_a_rate_limit_changes_how_a_manager_treats_forwarded_headers() {
        assert_eq!(finished(&allowing(office())).use_remote_address, None);
        let mut limited = allowing(office()).with_filter("limit", &global_rate_limit("d", "c"));
        assert_eq!(finished(&limited).use_remote_address, Some(true));
        limited.xff_num_trusted_hops = 1;
        assert_eq!(finished(&limited).use_remote_address, None);
    }

    #[test]
    fn an_empty_name_matches_nobody() {
        assert_eq!(rbac_policy([authenticated("")]), rbac_policy([]));
        assert_ne!(rbac_policy([authenticated("cart")]), rbac_policy([]));
    }
}
