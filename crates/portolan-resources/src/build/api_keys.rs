use std::collections::BTreeSet;

use portolan_types::envoy::extensions::filters::http::api_key_auth::v3::{
    ApiKeyAuth, ApiKeyAuthPerRoute, Credential, Forwarding, KeySource,
};

use super::InvalidSetting;

/// An HTTP filter that responds with 401 unless `key_header` has one of the route's [`api_keys`], with or without `Bearer ` before it.
///
/// The filter has no keys itself, so it denies all requests of a route without keys, and a new key does not drain the listener. gRPC
/// clients NACK it.
///
/// ```
/// use portolan_resources::build;
/// use portolan_resources::build::all_setters::*;
///
/// let manager = build::http_connection_manager("routes")
///     .with_filter("keys", &build::api_key_auth("authorization"));
/// let keys = build::api_keys("x-team", [("search", "old-key"), ("search", "new-key")])?;
/// let host = build::virtual_host("api", ["*"], [build::prefix_route("/", "web")])
///     .with_filter_config("keys", &keys);
/// # drop((manager, host));
/// # Ok::<(), build::InvalidSetting>(())
/// ```
#[must_use]
pub fn api_key_auth(key_header: impl Into<String>) -> ApiKeyAuth {
    ApiKeyAuth {
        key_sources: vec![KeySource {
            header: key_header.into(),
            ..KeySource::default()
        }],
        ..ApiKeyAuth::default()
    }
}

/// The keys of an [`api_key_auth`] filter, as pairs of a client's name and a key. A client can have several keys, as during a rotation.
/// Envoy removes the key from the request, and sets `client_header` to the client's name.
///
/// Pass the result to [`with_filter_config`](super::RouteScopeExt::with_filter_config) of a virtual host, with the filter's name.
/// Keys on single routes do not hold if a later filter selects the route again. An empty list denies all requests.
///
/// The keys are part of the route configuration, because Envoy cannot read them from SDS or a file. The fleet page, logs, diffs and
/// golden files hide them. A store omits that route configuration unless it stores secrets.
///
/// # Errors
/// A name or key is empty, or a key is repeated. The error names the client, and never the key.
pub fn api_keys<C: Into<String>, K: Into<String>>(
    client_header: impl Into<String>,
    keys: impl IntoIterator<Item = (C, K)>,
) -> Result<ApiKeyAuthPerRoute, InvalidSetting> {
    let credential = |(client, key): (C, K)| Credential {
        client: client.into(),
        key: key.into(),
    };
    let mut credentials = Vec::from_iter(keys.into_iter().map(credential));
    // The order of a `HashMap` would otherwise change the route configuration with each translation.
    credentials.sort_by(|a, b| (&a.client, &a.key).cmp(&(&b.client, &b.key)));
    let mut known = BTreeSet::new();
    for Credential { client, key } in &credentials {
        let invalid = |rule| InvalidSetting::new("api_keys", client, rule);
        if client.is_empty() || key.is_empty() {
            return Err(invalid("a client's name and key are not empty"));
        }
        if !known.insert(key) {
            return Err(invalid("its key is already in the list"));
        }
    }
    Ok(ApiKeyAuthPerRoute {
        credentials,
        // Envoy ignores the filter's own `forwarding` for a route with an override.
        forwarding: Some(Forwarding {
            header: client_header.into(),
            hide_credentials: true,
        }),
        ..ApiKeyAuthPerRoute::default()
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_error_for_a_repeated_key_names_only_the_client() {
        let error = api_keys("x-team", [("ads", "made-up"), ("search", "made-up")]).unwrap_err();
        assert_eq!(
            error.to_string(),
            r#"api_keys: cannot use "search": its key is already in the list"#
        );
        assert!(api_keys("x-team", [("ads", "")]).is_err());
    }

    #[test]
    fn the_order_of_the_keys_has_no_effect() {
        assert_eq!(
            api_keys("x-team", [("a", "1"), ("b", "2")]),
            api_keys("x-team", [("b", "2"), ("a", "1")])
        );
    }
}
