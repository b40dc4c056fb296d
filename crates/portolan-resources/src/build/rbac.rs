use std::net::IpAddr;

use portolan_types::envoy::config::core::v3::CidrRange;
use portolan_types::envoy::config::rbac::v3::permission::Rule;
use portolan_types::envoy::config::rbac::v3::principal::{Authenticated, Identifier};
use portolan_types::envoy::config::rbac::v3::{Permission, Policy, Principal, Rbac as Rules, rbac};
use portolan_types::envoy::extensions::filters::http::rbac::v3::{Rbac, RbacPerRoute};
use portolan_types::envoy::r#type::matcher::v3::{PathMatcher, path_matcher};

use super::address_rules::{pair, set_of};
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

/// Exempts a route, a virtual host or a route configuration from an [`rbac()`] filter. Pass it to
/// [`with_filter_config`](super::RouteScopeExt::with_filter_config). A more specific [`rbac_per_route`] applies its policies again.
///
/// Unlike [`without_filter`](super::RouteScopeExt::without_filter), it is safe if an earlier filter selects the route again.
#[must_use]
pub fn skip_rbac() -> RbacPerRoute {
    RbacPerRoute::default()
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

/// Clients in a range of IP addresses. A client can neither enter the range nor evade a ban by sending a header.
///
/// The client's address is that of the connection. If the listener reads the [PROXY protocol](super::ListenerExt::with_proxy_protocol),
/// it is the one in that header. Behind an HTTP load balancer, set [trusted hops](super::HttpConnectionManagerExt::with_trusted_hops),
/// or the range matches the load balancer.
///
/// The builders apply these settings to the filters of a listener. They cannot see them from the override of a route, an ECDS filter or
/// a manager that you pack yourself. There, the range compares both the connection's address and the forwarded one, and refuses the
/// client if they disagree. The checks deny the cases in which that is not enough:
///
/// | situation | remedy |
/// |---|---|
/// | the listener reads the PROXY protocol, or the manager has trusted hops | [`forwarded_range`] |
/// | an ECDS filter or a later patch bans the range, and the manager has no trusted hops | `with_trusted_hops(0)` |
/// | the manager of the filter sets `use_remote_address: false`, but no hops | `with_trusted_hops`, or remove the field |
#[must_use]
pub fn remote_range(address: IpAddr, prefix_length: u8) -> Principal {
    principal(Identifier::AndIds(pair(cidr(address, prefix_length))))
}

/// Like [`remote_range`], for the override of a route or an ECDS filter behind a load balancer. It matches the address from the
/// [PROXY protocol](super::ListenerExt::with_proxy_protocol) or the [trusted hops](super::HttpConnectionManagerExt::with_trusted_hops).
///
/// **Without one of these settings, a client can choose that address with `x-forwarded-for`.** The checks deny the range there. Give each
/// further listener of the same routes `with_trusted_hops(0)`.
///
/// ```
/// use portolan_resources::build;
/// use portolan_resources::build::all_setters::*;
///
/// let manager = build::http_connection_manager("routes")
///     .with_filter("rbac", &build::rbac::<&str>([]))
///     .with_trusted_hops(1);
/// let office = build::rbac_policy([build::forwarded_range("192.0.2.0".parse()?, 24)]);
/// let route = build::prefix_route("/admin/", "admin")
///     .with_filter_config("rbac", &build::rbac_per_route([("office", office)]));
/// # drop((manager, route));
/// # Ok::<(), std::net::AddrParseError>(())
/// ```
#[must_use]
#[doc(alias = "remote_ip")]
pub fn forwarded_range(address: IpAddr, prefix_length: u8) -> Principal {
    let forwarded = Identifier::RemoteIp(cidr(address, prefix_length));
    // The repetition lets the checks tell this range from a handwritten `remote_ip`, whose author may trust the header.
    principal(Identifier::AndIds(set_of([forwarded.clone(), forwarded])))
}

fn cidr(address: IpAddr, prefix_length: u8) -> CidrRange {
    CidrRange {
        address_prefix: address.to_string(),
        prefix_len: Some(prefix_length.into()),
    }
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
    use crate::build::address_rules::marked_pair;
    use crate::build::all_setters::*;
    use crate::build::{
        global_rate_limit, http_connection_manager, http_filter_chain, prefix_route,
    };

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
    fn use_remote_address_false_does_not_make_a_range_trust_the_header() {
        let manager = HttpConnectionManager {
            use_remote_address: Some(false),
            ..allowing(office())
        };
        assert_eq!(principal_in(&manager), office());
    }

    #[test]
    fn a_handwritten_choice_of_both_addresses_stays_as_it_is() {
        let either = principal(Identifier::OrIds(pair(cidr([192, 0, 2, 0].into(), 24))));
        assert_eq!(principal_in(&allowing(either.clone())), either);
    }

    #[test]
    fn an_override_admits_by_both_addresses_and_refuses_by_either() {
        let not = |id: Principal| principal(Identifier::NotId(id.into()));
        let either = principal(Identifier::OrIds(marked_pair(cidr(
            [192, 0, 2, 0].into(),
            24,
        ))));
        for (action, written, expected) in [
            (rbac::Action::Allow, office(), office()),
            (rbac::Action::Allow, not(office()), not(either.clone())),
            (rbac::Action::Deny, office(), either),
            (rbac::Action::Deny, not(office()), not(office())),
        ] {
            let with_action = |principal| {
                let mut config = rbac_per_route([("policy", rbac_policy([principal]))]);
                let rules = config.rbac.as_mut().unwrap().rules.as_mut().unwrap();
                rules.set_action(action);
                config
            };
            let route = prefix_route("/", "web").with_filter_config("rbac", &with_action(written));
            let sent: RbacPerRoute = route.typed_per_filter_config["rbac"].unpack().unwrap();
            assert_eq!(sent, with_action(expected));
        }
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
