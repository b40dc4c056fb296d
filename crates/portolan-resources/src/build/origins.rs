//! The Gateway API's origins for CORS.

use std::num::NonZeroU16;

use portolan_types::envoy::extensions::filters::http::cors::v3::CorsPolicy;
use portolan_types::envoy::r#type::matcher::v3::StringMatcher;

use super::error::InvalidSetting;
use super::text::{escape_regex, exactly, with_regex};
use super::url::{default_port, is_host};

const CALL: &str = "wildcard_cors_policy";

/// Any number of DNS labels, as a browser sends them.
const LABELS: &str = r"[0-9a-z_.\-]+";
const IPV6_ADDRESS: &str = r"\[[0-9a-f:]+\]";

/// Each character behind the wildcard is an instruction of the regex, and Envoy's default limit is 100.
const MAX_SUFFIX_LEN: usize = 80;

/// Like [`cors_policy`](super::cors_policy), with the origins of the Gateway API. It needs the filter [`cors`](super::cors()).
///
/// | origin | allows |
/// |---|---|
/// | `https://app.example` | only this origin |
/// | `https://*.app.example` | its subdomains of any depth, but not `app.example` itself |
/// | `https://*:8443` | each host with this scheme and port |
/// | `*` | each origin |
///
/// Case does not matter, and no port means 80 for HTTP and 443 for HTTPS. Envoy itself responds to the preflight request of any
/// other origin, without allowing it. gRPC clients NACK the policy.
///
/// # Errors
/// An origin has none of these forms, for example because it ends with a slash. Or more than 80 characters follow its `*`, which
/// could exceed Envoy's default limit for a regex.
pub fn wildcard_cors_policy<S: AsRef<str>>(
    origins: impl IntoIterator<Item = S>,
) -> Result<CorsPolicy, InvalidSetting> {
    let matchers = origins.into_iter().map(|origin| matcher(origin.as_ref()));
    Ok(CorsPolicy {
        allow_origin_string_match: matchers.collect::<Result<_, _>>()?,
        forward_not_matching_preflights: Some(false),
        ..CorsPolicy::default()
    })
}

fn matcher(origin: &str) -> Result<StringMatcher, InvalidSetting> {
    if origin == "*" {
        // Envoy allows each origin if a matcher accepts the text `*`.
        return Ok(exactly(origin));
    }
    let Some(canonical) = as_browsers_send(origin) else {
        let rule = "an origin is `*` or scheme://host[:port] in ASCII, without a path; its host can be `*` or start with `*.`";
        return Err(InvalidSetting::new(CALL, &origin, rule));
    };
    let Some((start, suffix)) = canonical.split_once('*') else {
        return Ok(exactly(canonical));
    };
    if suffix.len() > MAX_SUFFIX_LEN {
        let rule = "at most 80 characters can follow `*`, because Envoy limits the size of a regex; list the origins instead";
        return Err(InvalidSetting::new(CALL, &origin, rule));
    }
    let wildcard = if suffix.starts_with('.') {
        LABELS.to_owned()
    } else {
        format!("(?:{LABELS}|{IPV6_ADDRESS})")
    };
    Ok(with_regex(format!(
        "^{}{wildcard}{}",
        escape_regex(start),
        escape_regex(suffix)
    )))
}

/// The origin in lowercase, and without the default port. `None` if it is malformed.
fn as_browsers_send(origin: &str) -> Option<String> {
    let origin = origin.to_ascii_lowercase();
    let (scheme, authority) = origin.split_once("://")?;
    let is_part_of_scheme = |c: char| c.is_ascii_alphanumeric() || "+-.".contains(c);
    if scheme.is_empty() || !scheme.chars().all(is_part_of_scheme) {
        return None;
    }
    let ends_with_ipv6 = authority.ends_with(']');
    let (host, port) = match authority.rsplit_once(':') {
        Some((host, port)) if !ends_with_ipv6 => {
            (host, Some(port.parse::<NonZeroU16>().ok()?.get()))
        }
        _ => (authority, None),
    };
    if host != "*" && !is_host(host.trim_prefix("*.")) {
        return None;
    }
    match port {
        Some(port) if Some(port) != default_port(scheme) => {
            Some(format!("{scheme}://{host}:{port}"))
        }
        _ => Some(format!("{scheme}://{host}")),
    }
}
