//! The health of clusters, and the time of their first health checks.

use std::time::Duration;

use super::*;
use crate::changes::health::{first_check_time, has_only_unhealthy};

const NO_PANIC: &str = "common_lb_config { healthy_panic_threshold { value: 0 } }";
const FAIL_ON_PANIC: &str = "zone_aware_lb_config { fail_traffic_on_panic: true }";

/// Each endpoint has a health status.
fn assignment(statuses: &[&str]) -> Bytes {
    let mut text = String::new();
    for status in statuses {
        text += &format!("lb_endpoints {{ health_status: {status} }}");
    }
    body(&ENDPOINT, &format!("endpoints {{ {text} }}"))
}

/// A `LoadBalancingPolicy`.
fn policy(name: &str, fields: &str) -> String {
    let url = format!("type.googleapis.com/envoy.extensions.load_balancing_policies.{name}");
    format!(
        "{{ policies {{ typed_extension_config {{ typed_config {{ [{url}] {{ {fields} }} }} }} }} }}"
    )
}

#[test]
fn draining_endpoints_are_unhealthy_only_without_panic_routing() {
    let locality = format!("locality_lb_config {{ {FAIL_ON_PANIC} }}");
    let typed = |name, fields: &str| format!("load_balancing_policy {}", policy(name, fields));
    let below_subsets = format!("subset_lb_policy {}", policy("random.v3.Random", &locality));
    for (cluster, fails) in [
        (String::new(), false),
        (NO_PANIC.to_owned(), true),
        (NO_PANIC.replace("value: 0", "value: 0.99"), true),
        (NO_PANIC.replace("value: 0", "value: 1"), false),
        (NO_PANIC.replace("value: 0", "value: 10"), false),
        (format!("common_lb_config {{ {FAIL_ON_PANIC} }}"), true),
        (
            "common_lb_config { zone_aware_lb_config {} }".to_owned(),
            false,
        ),
        (
            format!("lb_policy: RANDOM common_lb_config {{ {FAIL_ON_PANIC} }}"),
            true,
        ),
        (
            format!("lb_policy: MAGLEV common_lb_config {{ {FAIL_ON_PANIC} }}"),
            false,
        ),
        (typed("round_robin.v3.RoundRobin", ""), false),
        (typed("round_robin.v3.RoundRobin", &locality), true),
        (typed("least_request.v3.LeastRequest", &locality), true),
        (typed("subset.v3.Subset", &below_subsets), true),
    ] {
        let encoded = body(&CLUSTER, &cluster);
        let is_failing = |status| {
            let assignment = assignment(&["DRAINING", status]);
            has_only_unhealthy(&encoded, &assignment)
        };
        assert_eq!(is_failing("UNHEALTHY"), fails, "{cluster}");
        assert!(!is_failing("HEALTHY"), "{cluster}");
    }
}

#[test]
fn the_first_health_check_takes_at_most_its_timeout_and_its_initial_jitter() {
    let time = |text| first_check_time(&body(&CLUSTER, text));
    assert_eq!(time(""), None);
    assert_eq!(
        time("health_checks { timeout { seconds: 3 } interval { seconds: 60 } }"),
        Some(Duration::from_secs(3))
    );
    assert_eq!(
        time("health_checks { timeout { seconds: 3 } initial_jitter { nanos: 500000000 } }"),
        Some(Duration::from_millis(3500))
    );
}
