use std::time::Duration;

use portolan_types::envoy::config::core::v3::HttpUri;
use portolan_types::envoy::config::core::v3::http_uri::HttpUpstreamType;
use portolan_types::envoy::config::route::v3::RouteMatch;
use portolan_types::envoy::config::route::v3::route_match::{ConnectMatcher, PathSpecifier};
use portolan_types::envoy::extensions::filters::http::jwt_authn::v3::jwt_provider::JwksSourceSpecifier;
use portolan_types::envoy::extensions::filters::http::jwt_authn::v3::jwt_requirement::RequiresType;
use portolan_types::envoy::extensions::filters::http::jwt_authn::v3::per_route_config::RequirementSpecifier;
use portolan_types::envoy::extensions::filters::http::jwt_authn::v3::requirement_rule::RequirementType;
use portolan_types::envoy::extensions::filters::http::jwt_authn::v3::{
    JwtAuthentication, JwtProvider, JwtRequirement, JwtRequirementOrList, PerRouteConfig,
    RemoteJwks, RequirementRule,
};

use super::duration::duration;
use super::error::InvalidSetting;
use super::route::prefix_match;

/// The name of the only provider. Only the rule of the same filter refers to it.
const PROVIDER: &str = "provider";

/// Replaces an empty issuer, with which Envoy would accept any. RFC 2606 reserves the domain.
const NO_ISSUER: &str = "https://no-issuer.invalid";

/// An HTTP filter that denies requests without a valid JWT of this provider. For several issuers, use [`jwt_per_route`].
///
/// To exempt a route, use [`skip_jwt`]. Before Envoy
/// 1.39.1, `/public/..;/admin` takes the route for `/public/`, and some backends read that as `/admin`.
#[must_use]
pub fn jwt_authentication(provider: JwtProvider) -> JwtAuthentication {
    let requirement = JwtRequirement {
        requires_type: Some(RequiresType::ProviderName(PROVIDER.to_owned())),
    };
    let rule = |requests| RequirementRule {
        r#match: Some(requests),
        requirement_type: Some(RequirementType::Requires(requirement.clone())),
    };
    // A CONNECT request has no path, and the filter allows requests that match no rule.
    let connect = RouteMatch {
        path_specifier: Some(PathSpecifier::ConnectMatcher(ConnectMatcher {})),
        ..RouteMatch::default()
    };
    JwtAuthentication {
        providers: [(PROVIDER.to_owned(), provider)].into(),
        rules: vec![rule(prefix_match("/")), rule(connect)],
        ..JwtAuthentication::default()
    }
}

/// An HTTP filter with named requirements. A valid JWT of any of its providers meets a requirement.
///
/// **Only the routes with [`require_jwt`] need a JWT.** To protect routes by default, set that on their virtual host or route
/// configuration, and exempt some with [`skip_jwt`]. Add the filter behind the one
/// for CORS, because preflight requests have no JWT. gRPC clients NACK the filter.
///
/// ```
/// use portolan_resources::build;
/// use portolan_resources::build::all_setters::*;
///
/// let staff = build::jwt_provider("https://staff.example", "https://staff.example/keys", "staff-keys");
/// let buyers = build::jwt_provider("https://login.example", "https://login.example/keys", "login-keys");
/// let filter = build::jwt_per_route([("staff", vec![staff.clone()]), ("users", vec![staff, buyers])])?;
/// let manager = build::http_connection_manager("routes").with_filter("jwt", &filter);
/// let route = build::prefix_route("/admin", "admin").with_filter_config("jwt", &build::require_jwt("staff"));
/// # drop((manager, route));
/// # Ok::<(), build::InvalidSetting>(())
/// ```
///
/// # Errors
/// A requirement has no provider, or its name is empty or repeated.
pub fn jwt_per_route<S: Into<String>, P: IntoIterator<Item = JwtProvider>>(
    requirements: impl IntoIterator<Item = (S, P)>,
) -> Result<JwtAuthentication, InvalidSetting> {
    let mut filter = JwtAuthentication::default();
    for (name, providers) in requirements {
        add_requirement(&mut filter, name.into(), providers.into_iter().collect())?;
    }
    Ok(filter)
}

fn add_requirement(
    filter: &mut JwtAuthentication,
    name: String,
    providers: Vec<JwtProvider>,
) -> Result<(), InvalidSetting> {
    let invalid = |rule| InvalidSetting::new("jwt_per_route", &name, rule);
    if name.is_empty() || filter.requirement_map.contains_key(&name) {
        return Err(invalid("each requirement needs a name of its own"));
    }
    let mut requirements = Vec::new();
    for (index, provider) in providers.into_iter().enumerate() {
        // The issuer is no key, because two providers can differ only in their audiences.
        let key = format!("{name}/{index}");
        filter.providers.insert(key.clone(), provider);
        requirements.push(JwtRequirement {
            requires_type: Some(RequiresType::ProviderName(key)),
        });
    }
    let requirement = match requirements.len() {
        0 => return Err(invalid("a requirement needs a provider")),
        // Envoy NACKs a list with one entry.
        1 => requirements.remove(0),
        _ => JwtRequirement {
            requires_type: Some(RequiresType::RequiresAny(JwtRequirementOrList {
                requirements,
            })),
        },
    };
    filter.requirement_map.insert(name, requirement);
    Ok(())
}

/// Selects a requirement of [`jwt_per_route`]. Pass it to [`with_filter_config`](super::RouteScopeExt::with_filter_config),
/// with the name of that filter.
///
/// Envoy denies all requests of the route if the filter lacks the requirement. gRPC clients NACK it.
#[must_use]
pub fn require_jwt(requirement: impl Into<String>) -> PerRouteConfig {
    PerRouteConfig {
        requirement_specifier: Some(RequirementSpecifier::RequirementName(requirement.into())),
    }
}

/// Exempts a route, a virtual host or a route configuration from a JWT filter. Pass it to
/// [`with_filter_config`](super::RouteScopeExt::with_filter_config), with the name of that filter. gRPC clients NACK it.
///
/// Unlike [`without_filter`](super::RouteScopeExt::without_filter), it is safe if an earlier filter selects the route again.
#[must_use]
pub fn skip_jwt() -> PerRouteConfig {
    PerRouteConfig {
        requirement_specifier: Some(RequirementSpecifier::Disabled(true)),
    }
}

/// An issuer of JWTs. Envoy requests its keys from the URL `jwks` through `cluster`, within 5 s.
///
/// An empty `issuer` matches no JWT. To accept each JWT that these keys have signed, clear the `issuer` field of the result.
#[must_use]
pub fn jwt_provider(
    issuer: impl Into<String>,
    jwks: impl Into<String>,
    cluster: impl Into<String>,
) -> JwtProvider {
    let mut issuer = issuer.into();
    if issuer.is_empty() {
        NO_ISSUER.clone_into(&mut issuer);
    }
    let uri = HttpUri {
        uri: jwks.into(),
        timeout: Some(duration(Duration::from_secs(5))),
        http_upstream_type: Some(HttpUpstreamType::Cluster(cluster.into())),
    };
    JwtProvider {
        issuer,
        jwks_source_specifier: Some(JwksSourceSpecifier::RemoteJwks(RemoteJwks {
            http_uri: Some(uri),
            ..RemoteJwks::default()
        })),
        ..JwtProvider::default()
    }
}

/// Setters for issuers of JWTs.
pub trait JwtProviderExt: Sized {
    /// Accepts only JWTs for one of these audiences. By default, and with an empty list, the audience is not checked.
    #[must_use]
    fn with_audiences<S: Into<String>>(self, audiences: impl IntoIterator<Item = S>) -> Self;
}

impl JwtProviderExt for JwtProvider {
    fn with_audiences<S: Into<String>>(mut self, audiences: impl IntoIterator<Item = S>) -> Self {
        self.audiences = audiences.into_iter().map(Into::into).collect();
        self
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_empty_issuer_is_replaced() {
        let issuer = |given| jwt_provider(given, "https://a.example/keys", "keys").issuer;
        assert_eq!(issuer(""), NO_ISSUER);
        assert_eq!(issuer("https://a.example"), "https://a.example");
    }
}
