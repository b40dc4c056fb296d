//! The load reporting service, without a transport.

use std::sync::Arc;
use std::time::Duration;

use portolan_core::{Locality, StreamError};
use portolan_server::{Admission, AdmissionRequest, Load, LoadReports, XdsServer};
use portolan_types::envoy::config::core::v3::Locality as LocalityMessage;
use portolan_types::envoy::config::endpoint::v3::{ClusterStats, UpstreamLocalityStats};
use portolan_types::envoy::service::load_stats::v3::load_reporting_service_client::LoadReportingServiceClient;
use portolan_types::envoy::service::load_stats::v3::{LoadStatsRequest, LoadStatsResponse};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Code, Status, Streaming};

use crate::client::node;
use crate::source::TestSource;

struct Client {
    requests: mpsc::Sender<LoadStatsRequest>,
    responses: Streaming<LoadStatsResponse>,
}

impl Client {
    async fn open(loads: &LoadReports, id: &str) -> Self {
        let service = loads.service();
        let (requests, receiver) = mpsc::channel(4);
        let first = LoadStatsRequest {
            node: Some(node(id)),
            ..LoadStatsRequest::default()
        };
        requests.send(first).await.unwrap();
        let opened = LoadReportingServiceClient::new(service)
            .stream_load_stats(ReceiverStream::new(receiver))
            .await;
        let mut client = Self {
            requests,
            responses: opened.unwrap().into_inner(),
        };
        let instructions = client.responses.message().await.unwrap().unwrap();
        assert!(instructions.send_all_clusters);
        assert_eq!(instructions.load_reporting_interval.unwrap().seconds, 5);
        client
    }

    /// Reports the load of the cluster `web` during four seconds. The server reads it when the client waits for a response.
    async fn report(&mut self, zone: &str, succeeded: u64, failed: u64) {
        let locality = LocalityMessage {
            zone: zone.to_owned(),
            ..LocalityMessage::default()
        };
        let stats = UpstreamLocalityStats {
            locality: Some(locality),
            total_successful_requests: succeeded,
            total_error_requests: failed,
            total_requests_in_progress: 1,
            ..UpstreamLocalityStats::default()
        };
        let cluster = ClusterStats {
            cluster_name: "web".to_owned(),
            upstream_locality_stats: vec![stats],
            load_report_interval: Some(Duration::from_secs(4).try_into().unwrap()),
            ..ClusterStats::default()
        };
        let report = LoadStatsRequest {
            node: None,
            cluster_stats: vec![cluster],
        };
        self.requests.send(report).await.unwrap();
        let quiet = tokio::time::timeout(Duration::from_millis(1), self.responses.message());
        assert!(quiet.await.is_err());
    }
}

fn loads() -> (XdsServer, LoadReports) {
    let xds = XdsServer::builder(Arc::new(TestSource::default())).build();
    let loads = xds.load_reports(Duration::from_secs(5));
    (xds, loads)
}

#[tokio::test(start_paused = true)]
async fn the_load_of_a_cluster_is_the_sum_of_the_latest_reports() {
    let (_xds, loads) = loads();
    let mut reports = loads.subscribe();
    let mut one = Client::open(&loads, "one").await;
    let mut two = Client::open(&loads, "two").await;
    one.report("a", 400, 400).await;
    one.report("a", 40, 8).await;
    two.report("a", 4, 0).await;
    let zone = |name: &str| Locality::new("", name, "");
    let load = |succeeded, failed, in_progress| {
        let mut load = Load::default();
        load.succeeded = succeeded;
        load.failed = failed;
        load.in_progress = in_progress;
        load
    };
    let expected = [(zone("a"), load(11.0, 2.0, 2))];
    assert_eq!(loads.of_cluster("web"), expected.into());
    assert!(loads.of_cluster("api").is_empty());

    two.report("b", 8, 0).await;
    let expected = [
        (zone("a"), load(10.0, 2.0, 1)),
        (zone("b"), load(2.0, 0.0, 1)),
    ];
    assert_eq!(loads.of_cluster("web"), expected.into());
    drop(one);
    let expected = [(zone("b"), load(2.0, 0.0, 1))];
    assert_eq!(loads.of_cluster("web"), expected.into());

    for node in ["one", "one", "two", "two"] {
        let report = reports.next().await.unwrap();
        assert_eq!(report.node(), node);
        assert_eq!(report.clusters()[0].cluster_name, "web");
    }
}

#[tokio::test(start_paused = true)]
async fn a_report_without_a_node_is_an_error_and_a_shutdown_ends_the_streams() {
    let (xds, loads) = loads();
    let (requests, receiver) = mpsc::channel(1);
    requests.send(LoadStatsRequest::default()).await.unwrap();
    let opened = LoadReportingServiceClient::new(loads.service())
        .stream_load_stats(ReceiverStream::new(receiver))
        .await;
    let status: Status = opened.unwrap().into_inner().message().await.unwrap_err();
    assert_eq!(status.code(), Code::InvalidArgument);

    let mut client = Client::open(&loads, "one").await;
    xds.drain();
    assert!(client.responses.message().await.unwrap().is_none());
    drop(client);
    xds.drained().await;
    let (_requests, receiver) = mpsc::channel(1);
    let denied = LoadReportingServiceClient::new(loads.service())
        .stream_load_stats(ReceiverStream::new(receiver))
        .await;
    assert_eq!(denied.unwrap_err().code(), Code::Unavailable);
}

#[tokio::test(start_paused = true)]
async fn the_report_of_a_silent_client_counts_for_three_intervals() {
    let (_xds, loads) = loads();
    let mut client = Client::open(&loads, "one").await;
    client.report("a", 4, 0).await;
    tokio::time::advance(Duration::from_secs(14)).await;
    assert_eq!(loads.of_cluster("web").len(), 1);
    tokio::time::advance(Duration::from_secs(2)).await;
    assert!(loads.of_cluster("web").is_empty());
}

#[derive(Debug)]
struct OnlyA;

impl Admission for OnlyA {
    async fn admit(&self, request: AdmissionRequest<'_>) -> Result<(), StreamError> {
        match request.node().id() {
            "a" => Ok(()),
            _ => Err(StreamError::denied("unknown node")),
        }
    }
}

#[tokio::test(start_paused = true)]
async fn denied_invalid_and_oversized_reports_end_the_stream_and_do_not_count() {
    use http_body_util::{BodyExt, Full};
    use tower_service::Service;

    let xds = XdsServer::builder(Arc::new(TestSource::default()))
        .with_admission(OnlyA)
        .build();
    let loads = xds.load_reports(Duration::from_secs(5));
    let mut reports = loads.subscribe();
    let nested = |numbers: &[u8], inner: Vec<u8>| {
        numbers.iter().rfold(inner, |inner, number| {
            let mut outer = vec![number << 3 | 2];
            prost::encode_length_delimiter(inner.len(), &mut outer).unwrap();
            [outer, inner].concat()
        })
    };
    let many = |outer, number| nested(outer, nested(&[number], vec![]).repeat(20_001));
    let (invalid, exhausted) = (Code::InvalidArgument, Code::ResourceExhausted);
    for (id, report, code, reason) in [
        ("b", vec![], Code::PermissionDenied, "unknown node"),
        (
            &"a".repeat(3000),
            vec![],
            exhausted,
            "node id has 3000 bytes",
        ),
        ("a", b"\x12\x05".into(), invalid, "at byte 2"),
        (
            "a",
            nested(&[2, 1], vec![0xff]),
            invalid,
            "ClusterStats.cluster_name",
        ),
        ("a", vec![0; 2 << 20], exhausted, "limit of 1048576"),
        ("a", many(&[], 2), exhausted, "more than 20000"),
        ("a", many(&[2], 2), exhausted, "more than 20000"),
        ("a", many(&[2, 2], 5), exhausted, "more than 20000"),
        ("a", many(&[2, 2, 7, 6], 1), exhausted, "more than 20000"),
    ] {
        let frame =
            |message: Vec<u8>| [&[0], &(message.len() as u32).to_be_bytes()[..], &message].concat();
        let body = [nested(&[1, 1], id.into()), report].map(frame).concat();
        let path = "/envoy.service.load_stats.v3.LoadReportingService/StreamLoadStats";
        let request = http::Request::post(path).body(Full::from(body)).unwrap();
        let response = loads.service().call(request).await.unwrap();
        let response = response.into_body().collect().await.unwrap();
        let status = Status::from_header_map(response.trailers().unwrap()).unwrap();
        assert_eq!(status.code(), code, "{status}");
        assert!(status.message().contains(reason), "{status}");
    }
    drop(loads);
    assert_eq!(reports.next().await, None);
}
