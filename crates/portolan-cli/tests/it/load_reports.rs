//! `portolan serve --check-error-rates`.

use portolan::prelude::build;
use portolan_harness::connect;
use portolan_types::envoy::service::load_stats::v3::LoadStatsRequest;
use portolan_types::envoy::service::load_stats::v3::load_reporting_service_client::LoadReportingServiceClient;
use tempfile::TempDir;
use tonic::Code;
use tonic::codegen::tokio_stream::{StreamExt, once, pending};

use crate::serve::{Server, write};

#[tokio::test]
async fn the_server_requests_load_reports_only_if_it_checks_error_rates() {
    let directory = TempDir::new().unwrap();
    write(directory.path(), "all.yaml", &["web"]);
    let options = ["--rollout", "5%", "--check-error-rates"];
    for (count, expected) in [(3, Ok(5)), (2, Err(Code::Unimplemented))] {
        let server = Server::start_with(directory.path(), &options[..count]);
        let mut client = LoadReportingServiceClient::new(connect(&server.address).await.unwrap());
        let first = LoadStatsRequest {
            node: Some(build::node("proxy", "edge")),
            ..LoadStatsRequest::default()
        };
        let interval = match client.stream_load_stats(once(first).chain(pending())).await {
            Ok(mut stream) => {
                let response = stream.get_mut().message().await.unwrap().unwrap();
                Ok(response.load_reporting_interval.unwrap().seconds)
            }
            Err(status) => Err(status.code()),
        };
        assert_eq!(interval, expected);
    }
}
