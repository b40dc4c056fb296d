use std::time::Duration;

use portolan_types::envoy::config::core::v3::RuntimeFractionalPercent;
use portolan_types::envoy::extensions::filters::http::local_ratelimit::v3::LocalRateLimit;
use portolan_types::envoy::r#type::v3::fractional_percent::DenominatorType;
use portolan_types::envoy::r#type::v3::{FractionalPercent, TokenBucket};

use super::duration::duration;

/// An HTTP filter that allows `requests` per `interval` in each Envoy, and responds to the others with 429.
///
/// Envoy rejects intervals under 50 ms. To set another limit for a route, override the configuration of the filter
/// there with a second `local_rate_limit`.
///
/// A limit of 0 needs Envoy 1.39. An older one NACKs the resource, so its previous version still admits requests.
#[must_use]
pub fn local_rate_limit(requests: u32, interval: Duration) -> LocalRateLimit {
    // Without these two percentages, the filter limits nothing.
    let always = RuntimeFractionalPercent {
        default_value: Some(FractionalPercent {
            numerator: 100,
            denominator: DenominatorType::Hundred as i32,
        }),
        ..RuntimeFractionalPercent::default()
    };
    LocalRateLimit {
        token_bucket: Some(TokenBucket {
            max_tokens: requests,
            // Envoy rejects 0 here. An empty bucket stays empty anyway.
            tokens_per_fill: Some(requests.max(1)),
            fill_interval: Some(duration(interval)),
        }),
        filter_enabled: Some(always.clone()),
        filter_enforced: Some(always),
        ..local_rate_limit_per_route()
    }
}

/// An HTTP filter that limits only the routes and virtual hosts that override it with a [`local_rate_limit`].
///
/// Use it on a listener with several tenants, where a limit of the filter itself would be one bucket for all of them.
#[must_use]
pub fn local_rate_limit_per_route() -> LocalRateLimit {
    LocalRateLimit {
        stat_prefix: "http_local_rate_limiter".to_owned(),
        ..LocalRateLimit::default()
    }
}
