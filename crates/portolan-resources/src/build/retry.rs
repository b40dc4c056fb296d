use std::time::Duration;

use bytes::Bytes;
use portolan_types::Any;
use portolan_types::envoy::config::route::v3::RetryPolicy;
use portolan_types::envoy::config::route::v3::retry_policy::retry_host_predicate::ConfigType;
use portolan_types::envoy::config::route::v3::retry_policy::{RetryBackOff, RetryHostPredicate};

use super::duration::duration;
use super::error::InvalidSetting;

/// Envoy ignores the list of status codes without this word in `retry_on`.
const STATUS_CONDITION: &str = "retriable-status-codes";

/// This message has no fields, and its generated type would need the feature `clusters`.
const PREVIOUS_HOSTS: &str =
    "type.googleapis.com/envoy.extensions.retry.host.previous_hosts.v3.PreviousHostsPredicate";

/// A random balancer with two endpoints then repeats the failed one about once in a million retries.
const HOST_SELECTIONS: i64 = 20;

/// Setters for a [`retry_policy`](crate::build::retry_policy).
pub trait RetryPolicyExt: Sized {
    /// Also retries the responses with one of these codes, and adds Envoy's condition for that. gRPC clients ignore it.
    ///
    /// # Errors
    /// A code is not from 400 to 599.
    #[doc(alias = "retriable_status_codes")]
    fn with_status_codes(
        self,
        codes: impl IntoIterator<Item = u16>,
    ) -> Result<Self, InvalidSetting>;

    /// Limits the time until the response of each try starts, also of the first. gRPC clients ignore it.
    ///
    /// Envoy retries after this timeout if the policy has the condition `reset`, `5xx` or `gateway-error`, and otherwise responds with
    /// 504. It ignores zero, and a time that is not below the route's [`with_timeout`](crate::build::HttpRouteExt::with_timeout).
    /// That is 15 s by default, so a longer try needs both.
    #[must_use]
    #[doc(alias = "per_try_timeout")]
    fn with_try_timeout(self, timeout: Duration) -> Self;

    /// Waits for a random time before each retry. Its limit starts at `first`, and doubles up to `longest`.
    ///
    /// The defaults are 25 ms and 250 ms. Envoy has no minimum for the wait. gRPC clients accept it.
    ///
    /// # Errors
    /// `first` is below 1 ms, or above `longest`.
    #[doc(alias = "retry_back_off")]
    fn with_back_off(self, first: Duration, longest: Duration) -> Result<Self, InvalidSetting>;

    /// Sends a retry to an endpoint that the request has not tried. If the balancer offers none in 20 further choices, Envoy takes
    /// the last one. gRPC clients ignore it.
    #[must_use]
    #[doc(alias = "retry_host_predicate")]
    fn with_other_host(self) -> Self;
}

impl RetryPolicyExt for RetryPolicy {
    fn with_status_codes(
        mut self,
        codes: impl IntoIterator<Item = u16>,
    ) -> Result<Self, InvalidSetting> {
        for code in codes {
            if !(400..=599).contains(&code) {
                let rule = "a status code to retry is from 400 to 599";
                return Err(InvalidSetting::new("with_status_codes", &code, rule));
            }
            self.retriable_status_codes.push(code.into());
        }
        let has_condition = self
            .retry_on
            .split(',')
            .any(|word| word.trim() == STATUS_CONDITION);
        if has_condition || self.retriable_status_codes.is_empty() {
            return Ok(self);
        }
        if !self.retry_on.is_empty() {
            self.retry_on.push(',');
        }
        self.retry_on.push_str(STATUS_CONDITION);
        Ok(self)
    }

    fn with_try_timeout(mut self, timeout: Duration) -> Self {
        self.per_try_timeout = Some(duration(timeout));
        self
    }

    fn with_back_off(mut self, first: Duration, longest: Duration) -> Result<Self, InvalidSetting> {
        if first < Duration::from_millis(1) || first > longest {
            let rule = "the first wait is at least 1 ms, and at most the longest wait";
            return Err(InvalidSetting::new(
                "with_back_off",
                &(first, longest),
                rule,
            ));
        }
        self.retry_back_off = Some(RetryBackOff {
            base_interval: Some(duration(first)),
            max_interval: Some(duration(longest)),
        });
        Ok(self)
    }

    fn with_other_host(mut self) -> Self {
        let predicate = RetryHostPredicate {
            name: "envoy.retry_host_predicates.previous_hosts".to_owned(),
            config_type: Some(ConfigType::TypedConfig(Any {
                type_url: PREVIOUS_HOSTS.to_owned(),
                value: Bytes::new(),
            })),
        };
        if !self.retry_host_predicate.contains(&predicate) {
            self.retry_host_predicate.push(predicate);
        }
        self.host_selection_retry_max_attempts = HOST_SELECTIONS;
        self
    }
}
