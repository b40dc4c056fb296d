//! The `:authority` of Envoy's own gRPC calls.

use http::uri::Authority;

/// The value of an `authority` field for calls to this cluster.
///
/// While the field is empty, Envoy sends the cluster name, and tonic resets the call unless that name parses as an authority. The
/// result is empty for a name that parses, because any new value would drain the listener.
pub(super) fn for_cluster(name: &str) -> String {
    if name.parse::<Authority>().is_ok() {
        return String::new();
    }
    name.replace(|c: char| !c.is_ascii_alphanumeric() && c != '.', "-")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::build::HealthCheckExt as _;
    use crate::build::{ClusterExt as _, eds_cluster, grpc_health_check};

    #[test]
    fn only_an_invalid_name_is_replaced() {
        for name in ["", "rate_limits", "a.example:9000", "shop:auth", "[::1]:80"] {
            assert_eq!(for_cluster(name), "", "{name}");
        }
        for (name, authority) in [
            ("platform/authorizer", "platform-authorizer"),
            ("outbound|9000||auth.example", "outbound-9000--auth.example"),
            ("shop:auth:9000", "shop-auth-9000"),
            ("größe 1%", "gr--e-1-"),
            ("/", "-"),
        ] {
            assert_eq!(for_cluster(name), authority);
            assert!(authority.parse::<Authority>().is_ok(), "{authority}");
        }
    }

    #[test]
    fn a_health_check_keeps_an_explicit_authority() {
        let check = grpc_health_check().with_host("auth.example");
        let cluster = eds_cluster("platform/auth").with_health_check(check.clone());
        assert_eq!(cluster.health_checks, [check]);
    }
}
