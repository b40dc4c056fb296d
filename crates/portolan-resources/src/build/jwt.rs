use std::time::Duration;

use portolan_types::envoy::config::core::v3::HttpUri;
use portolan_types::envoy::config::core::v3::http_uri::HttpUpstreamType;
use portolan_types::envoy::config::route::v3::RouteMatch;
use portolan_types::envoy::config::route::v3::route_match::{ConnectMatcher, PathSpecifier};
use portolan_types::envoy::extensions::filters::http::jwt_authn::v3::jwt_provider::JwksSourceSpecifier;
use portolan_types::envoy::extensions::filters::http::jwt_authn::v3::jwt_requirement::RequiresType;
use portolan_types::envoy::extensions::filters::http::jwt_authn::v3::requirement_rule::RequirementType;
use portolan_types::envoy::extensions::filters::http::jwt_authn::v3::{
    JwtAuthentication, JwtProvider, JwtRequirement, RemoteJwks, RequirementRule,
};

use super::duration::duration;
use super::route::prefix_match;

/// The name of the only provider. Only the rule of the same filter refers to it.
const PROVIDER: &str = "provider";

/// An HTTP filter that denies requests without a valid JWT of this provider.
///
/// To exempt a route, disable the filter there with [`FilterConfigExt::without_filter`](super::FilterConfigExt). Before Envoy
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

/// An issuer of JWTs. Envoy requests its keys from the URL `jwks` through `cluster`, within 5 s.
///
/// With an empty `issuer`, Envoy accepts each JWT that these keys have signed.
#[must_use]
pub fn jwt_provider(
    issuer: impl Into<String>,
    jwks: impl Into<String>,
    cluster: impl Into<String>,
) -> JwtProvider {
    let uri = HttpUri {
        uri: jwks.into(),
        timeout: Some(duration(Duration::from_secs(5))),
        http_upstream_type: Some(HttpUpstreamType::Cluster(cluster.into())),
    };
    JwtProvider {
        issuer: issuer.into(),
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
