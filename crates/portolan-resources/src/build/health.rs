use std::time::Duration;

use portolan_types::envoy::config::cluster::v3::{Cluster, OutlierDetection};
use portolan_types::envoy::config::core::v3::HealthCheck;
use portolan_types::envoy::config::core::v3::health_check::{
    GrpcHealthCheck, HealthChecker, HttpHealthCheck, TcpHealthCheck, TlsOptions,
};
use portolan_types::envoy::extensions::transport_sockets::tls::v3::UpstreamTlsContext;
use portolan_types::envoy::r#type::v3::CodecClientType;

use super::InvalidSetting;
use super::duration::duration;
use super::proxy_protocol::config_behind_header;

/// Requests `path` from each endpoint. The endpoint is healthy if it responds with 200.
///
/// The check uses HTTP/2 in a cluster [with HTTP/2](super::ClusterExt::with_http2), unless you call
/// [`with_http1`](HealthCheckExt::with_http1).
///
/// All health checks begin with an interval of 5 s and a timeout of 1 s. Three failures make an endpoint unhealthy, and
/// two successes make it healthy again.
#[must_use]
pub fn http_health_check(path: impl Into<String>) -> HealthCheck {
    of(HealthChecker::HttpHealthCheck(HttpHealthCheck {
        path: path.into(),
        ..HttpHealthCheck::default()
    }))
}

/// Requests the status of the whole server from the gRPC health service of each endpoint. The cluster needs HTTP/2.
#[must_use]
pub fn grpc_health_check() -> HealthCheck {
    of(HealthChecker::GrpcHealthCheck(GrpcHealthCheck::default()))
}

/// Connects to each endpoint.
#[must_use]
pub fn tcp_health_check() -> HealthCheck {
    of(HealthChecker::TcpHealthCheck(TcpHealthCheck::default()))
}

/// Ejects an endpoint after this number of consecutive responses with a status of 500 or more.
///
/// Envoy's defaults apply to everything else: it ejects an endpoint for 30 s, then longer each time, and at most 10 % of
/// the endpoints at once. In a cluster with fewer than ten endpoints, it ejects one. gRPC clients do not count such responses;
/// give them a [`grpc_outlier_detection`].
#[must_use]
pub fn outlier_detection(consecutive_5xx: u32) -> OutlierDetection {
    OutlierDetection {
        consecutive_5xx: Some(consecutive_5xx),
        always_eject_one_host: Some(true),
        ..OutlierDetection::default()
    }
}

/// Makes a gRPC client eject an endpoint if more than this percentage of its calls fail. Each status other than `OK` is a failure,
/// also `NOT_FOUND`, so choose a percentage above the usual share of such errors.
///
/// Each client counts its own calls, for 10 s at a time. It judges the endpoints that got at least ten calls, if the cluster has
/// two or more of them. It ejects an endpoint for 30 s, then longer each time, and stops once half of the endpoints are ejected.
/// The fields of the result change these numbers.
///
/// Envoy obeys the percentage too, for responses with a status of 500 or more. It also ejects an endpoint after five such responses
/// in a row.
///
/// # Errors
/// The percentage is not from 1 to 99.
pub fn grpc_outlier_detection(failure_percent: u32) -> Result<OutlierDetection, InvalidSetting> {
    // With 100, gRPC would eject no endpoint. With 0, Envoy would eject one that has no failure.
    if !(1..=99).contains(&failure_percent) {
        return Err(InvalidSetting::new(
            "grpc_outlier_detection",
            &failure_percent,
            "the percentage of failed calls is from 1 to 99",
        ));
    }
    Ok(OutlierDetection {
        failure_percentage_threshold: Some(failure_percent),
        // The defaults turn this rule off, and need five endpoints that each got 50 calls.
        enforcing_failure_percentage: Some(100),
        failure_percentage_minimum_hosts: Some(2),
        failure_percentage_request_volume: Some(10),
        // This other rule is on by default, and would eject endpoints below the percentage.
        enforcing_success_rate: Some(0),
        // A client ejects no endpoint that would exceed this share (gRFC A50), so the default of 10 needs ten endpoints.
        max_ejection_percent: Some(50),
        always_eject_one_host: Some(true),
        ..OutlierDetection::default()
    })
}

/// Setters for health checks.
pub trait HealthCheckExt: Sized {
    /// Sets the time between two checks of an endpoint, whether or not the cluster has had requests.
    #[must_use]
    fn with_interval(self, interval: Duration) -> Self;

    /// Sets how long a check may take.
    #[must_use]
    fn with_timeout(self, timeout: Duration) -> Self;

    /// Sends an HTTP check in HTTP/1.1 even if the cluster uses HTTP/2, as a separate health port may require. Through TLS, the check
    /// then offers only `http/1.1`. It has no effect on other checks. Default: the protocol of the cluster.
    #[must_use]
    #[doc(alias = "codec_client_type")]
    fn with_http1(self) -> Self;

    /// Sets the `Host` of an HTTP check, or the `:authority` of a gRPC check. Default: the cluster name. If that is invalid,
    /// its separators become dashes.
    ///
    /// It has no effect on a TCP check. gRPC clients ignore health checks.
    #[must_use]
    #[doc(alias = "authority")]
    fn with_host(self, host: impl Into<String>) -> Self;
}

impl HealthCheckExt for HealthCheck {
    fn with_interval(mut self, interval: Duration) -> Self {
        // Envoy's default for a cluster without requests is 60 s. A value that the user has chosen remains.
        if self.no_traffic_interval.is_none() || self.no_traffic_interval == self.interval {
            self.no_traffic_interval = Some(duration(interval));
        }
        self.interval = Some(duration(interval));
        self
    }

    fn with_timeout(mut self, timeout: Duration) -> Self {
        self.timeout = Some(duration(timeout));
        self
    }

    fn with_http1(mut self) -> Self {
        if let Some(HealthChecker::HttpHealthCheck(http)) = &mut self.health_checker {
            http.set_codec_client_type(CodecClientType::Http1);
            // HTTP/1 is the codec's default, so only this list records the choice.
            self.tls_options = Some(offering("http/1.1"));
        }
        self
    }

    fn with_host(mut self, host: impl Into<String>) -> Self {
        match &mut self.health_checker {
            Some(HealthChecker::HttpHealthCheck(check)) => check.host = host.into(),
            Some(HealthChecker::GrpcHealthCheck(check)) => check.authority = host.into(),
            _ => {}
        }
        self
    }
}

/// Switches an HTTP check of an HTTP/2 cluster to that protocol, unless the user has chosen one.
pub(super) fn follow_http2(check: &mut HealthCheck) {
    let Some(HealthChecker::HttpHealthCheck(http)) = &mut check.health_checker else {
        return;
    };
    let offered = check
        .tls_options
        .as_ref()
        .map_or(&[][..], |tls| &tls.alpn_protocols);
    let excludes_http2 = !offered.is_empty() && !offered.iter().any(|protocol| protocol == "h2");
    if excludes_http2 || http.codec_client_type() != CodecClientType::Http1 {
        return;
    }
    http.set_codec_client_type(CodecClientType::Http2);
    // Envoy offers `h2` by default for requests, but not for checks.
    if offered.is_empty() {
        check.tls_options = Some(offering("h2"));
    }
}

/// Envoy offers `h2` by default for requests, but not for checks, and a gRPC server closes a TLS connection without it. A check's
/// list replaces that of the TLS context, so a context with its own list needs none.
pub(super) fn offer_http2_in_grpc_checks(cluster: &mut Cluster) {
    let is_silent = |check: &HealthCheck| {
        matches!(
            check.health_checker,
            Some(HealthChecker::GrpcHealthCheck(_))
        ) && check.tls_options.is_none()
    };
    if !cluster.health_checks.iter().any(is_silent) || !has_tls_without_alpn(cluster) {
        return;
    }
    for check in &mut cluster.health_checks {
        if is_silent(check) {
            check.tls_options = Some(offering("h2"));
        }
    }
}

/// Whether a TLS socket lists no protocols. A check's list applies to all sockets, so the others must list none or only `h2`.
fn has_tls_without_alpn(cluster: &Cluster) -> bool {
    let matched = cluster
        .transport_socket_matches
        .iter()
        .flat_map(|entry| &entry.transport_socket);
    let configs = cluster
        .transport_socket
        .iter()
        .chain(matched)
        .filter_map(config_behind_header);
    let lists: Vec<_> = configs
        .filter_map(|config| config.unpack::<UpstreamTlsContext>().ok())
        .map(|tls| tls.common_tls_context.unwrap_or_default().alpn_protocols)
        .collect();
    lists.iter().any(Vec::is_empty) && lists.iter().flatten().all(|protocol| protocol == "h2")
}

fn offering(protocol: &str) -> TlsOptions {
    TlsOptions {
        alpn_protocols: vec![protocol.to_owned()],
    }
}

fn of(checker: HealthChecker) -> HealthCheck {
    HealthCheck {
        health_checker: Some(checker),
        unhealthy_threshold: Some(3),
        healthy_threshold: Some(2),
        ..HealthCheck::default()
    }
    .with_interval(Duration::from_secs(5))
    .with_timeout(Duration::from_secs(1))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::build::all_setters::*;
    use crate::build::{eds_cluster, upstream_tls};

    #[test]
    fn a_grpc_check_offers_http2_through_tls_without_its_own_protocols() {
        let web = || eds_cluster("web").with_proxy_protocol(ProxyProtocolVersion::V2);
        let tls = upstream_tls("web.example", "ca");
        for (tls, offered) in [
            (tls.clone(), Some(offering("h2"))),
            (tls.with_alpn(["mesh-h2"]), None),
        ] {
            let cluster = web().with_tls(&tls).with_health_check(grpc_health_check());
            assert_eq!(
                cluster,
                web().with_health_check(grpc_health_check()).with_tls(&tls)
            );
            assert_eq!(cluster.health_checks[0].tls_options, offered);
        }
        assert_eq!(
            web().with_health_check(grpc_health_check()).health_checks,
            [grpc_health_check()]
        );
    }

    #[test]
    fn a_grpc_check_keeps_the_protocols_of_a_matched_socket() {
        let tls = upstream_tls("web.example", "ca");
        for (matched, offered) in [
            (tls.clone(), Some(offering("h2"))),
            (tls.clone().with_alpn(["h2"]), Some(offering("h2"))),
            (tls.clone().with_alpn(["mesh-h2"]), None),
        ] {
            let mut cluster = eds_cluster("web").with_tls(&tls);
            cluster.transport_socket_matches.push(Default::default());
            cluster.transport_socket_matches[0].transport_socket =
                eds_cluster("web").with_tls(&matched).transport_socket;
            let cluster = cluster.with_health_check(grpc_health_check());
            assert_eq!(cluster.health_checks[0].tls_options, offered);
        }
    }

    #[test]
    fn a_grpc_client_may_eject_one_of_two_endpoints() {
        assert_eq!(
            grpc_outlier_detection(30).unwrap().max_ejection_percent,
            Some(50)
        );
    }

    #[test]
    fn a_failure_percentage_is_from_1_to_99() {
        let is_valid = [0, 1, 99, 100].map(|percent| grpc_outlier_detection(percent).is_ok());
        assert_eq!(is_valid, [false, true, true, false]);
    }

    #[test]
    fn the_interval_also_applies_to_a_cluster_without_requests() {
        let seconds = |seconds| Some(duration(Duration::from_secs(seconds)));
        let mut check = tcp_health_check();
        assert_eq!(check.no_traffic_interval, seconds(5));
        check = check.with_interval(Duration::from_secs(2));
        assert_eq!(check.no_traffic_interval, seconds(2));
        check.no_traffic_interval = seconds(60);
        check = check.with_interval(Duration::from_secs(3));
        assert_eq!(check.no_traffic_interval, seconds(60));
    }

    fn http_check_of(cluster: &Cluster) -> &HttpHealthCheck {
        match &cluster.health_checks[0].health_checker {
            Some(HealthChecker::HttpHealthCheck(http)) => http,
            other => panic!("{other:?}"),
        }
    }

    #[test]
    fn an_http_check_follows_http2_in_any_order_unless_it_chooses_http1() {
        let web = || eds_cluster("web");
        let plain = web().with_health_check(http_health_check("/"));
        assert_eq!(plain.health_checks, [http_health_check("/")]);
        for (check, codec, protocol) in [
            (http_health_check("/"), CodecClientType::Http2, "h2"),
            (
                http_health_check("/").with_http1(),
                CodecClientType::Http1,
                "http/1.1",
            ),
        ] {
            let cluster = web().with_http2().with_health_check(check.clone());
            assert_eq!(cluster, web().with_health_check(check).with_http2());
            assert_eq!(http_check_of(&cluster).codec_client_type(), codec);
            assert_eq!(
                cluster.health_checks[0].tls_options,
                Some(offering(protocol))
            );
        }
    }

    #[test]
    fn an_http_check_gets_a_valid_host_unless_it_has_one() {
        let host = |check| {
            http_check_of(&eds_cluster("shop/cart").with_health_check(check))
                .host
                .clone()
        };
        assert_eq!(host(http_health_check("/")), "shop-cart");
        assert_eq!(
            host(http_health_check("/").with_host("a.example")),
            "a.example"
        );
    }
}
