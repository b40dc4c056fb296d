//! The released metrics, REST routes and flags of the testbed exist. Changing a documented one needs an upgrade step.

use std::collections::BTreeSet;
use std::convert::Infallible;
use std::process::Command;
use std::time::Duration;

use axum::body::Body;
use axum::http::{Request, StatusCode};
use metrics_exporter_prometheus::PrometheusBuilder;
use portolan::core::well_known::CLUSTER;
use portolan::prelude::*;
use portolan::steering::{RolloutPlan, Steering, Step, Until};
use portolan::translator::{Feed, ModelSource};
use portolan::types::envoy::config::core::v3::Node;
use portolan::types::envoy::service::discovery::v3::DeltaDiscoveryRequest;
use portolan::types::envoy::service::discovery::v3::aggregated_discovery_service_client::AggregatedDiscoveryServiceClient;
use portolan_tests::TestError;
use tokio::sync::mpsc;
use tokio::time::{sleep, timeout};
use tokio_stream::wrappers::ReceiverStream;
use tower::ServiceExt as _;

type Model = Vec<&'static str>;

fn translate(clusters: &Model, _: &String, out: &mut SnapshotBuilder) -> Result<(), ResourceError> {
    for name in clusters {
        out.add(&build::strict_dns_cluster(*name, "localhost", 80))?;
    }
    Ok(())
}

struct Silent;

impl ModelSource for Silent {
    type Model = Model;

    async fn watch(&mut self, _: &mut Feed<Model>) -> Result<Infallible, BoxError> {
        std::future::pending().await
    }
}

/// Lets a control plane record all metrics: a change, a rollback, a closed stream and a denied one.
async fn cause_all_metrics() -> Result<(), TestError> {
    let plan = RolloutPlan::new([Step::percent(100).with_soak_time(Duration::ZERO)]);
    let plane = ControlPlane::builder(NodeId::default(), translate)
        .with_steering(Steering::builder().with_rollout(plan))
        .start();
    let _follower = plane.publisher().follow("silent", Silent);
    let (requests, outbound) = mpsc::channel(4);
    let mut ads = AggregatedDiscoveryServiceClient::new(plane.xds().ads());
    let opened = ads.delta_aggregated_resources(ReceiverStream::new(outbound));
    let mut responses = opened.await?.into_inner();
    let request = |nonce: String| DeltaDiscoveryRequest {
        node: Some(Node {
            id: "n".to_owned(),
            ..Node::default()
        }),
        type_url: CLUSTER.to_string(),
        response_nonce: nonce,
        ..DeltaDiscoveryRequest::default()
    };
    requests.send(request(String::new())).await?;
    for model in [vec!["a"], vec!["a", "b"]] {
        plane.publish(model).await?;
        while let Ok(response) = timeout(Duration::from_secs(10), responses.message()).await {
            requests
                .send(request(response?.ok_or("the stream ended")?.nonce))
                .await?;
        }
    }
    let steering = plane.steering().ok_or("no steering")?;
    let first = steering.status("n").ok_or("no group")?.history[1].id;
    steering.rollback("n", first, Until::Released).await?;
    drop((requests, responses));
    sleep(Duration::from_secs(10)).await;
    plane.xds().drain();
    assert!(
        ads.delta_aggregated_resources(tokio_stream::empty())
            .await
            .is_err()
    );
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn the_released_metrics_have_their_names_kinds_and_labels() -> Result<(), TestError> {
    let recorder = PrometheusBuilder::new()
        .set_buckets(&[1.0])?
        .build_recorder();
    let _guard = metrics::set_default_local_recorder(&recorder);
    cause_all_metrics().await?;

    let rendered = recorder.handle().render();
    let mut found = BTreeSet::new();
    for line in rendered.lines() {
        if let Some(kind) = line.strip_prefix("# TYPE ") {
            found.insert(kind.to_owned());
        } else if let Some((series, _)) = line.rsplit_once("} ").filter(|_| !line.starts_with('#'))
        {
            // A series of another type or service has the same labels.
            let (name, labels) = series.split_once('{').ok_or(line)?;
            let labels = labels.split(',').map(|label| match label.split_once('=') {
                Some((name @ ("type" | "service" | "le" | "version"), _)) => name,
                _ => label,
            });
            found.insert(format!("{name} {}", labels.collect::<Vec<_>>().join(" ")));
        }
    }
    let version = env!("CARGO_PKG_VERSION");
    assert!(rendered.contains(&format!("portolan_build_info{{version=\"{version}\"}} 1")));
    let released = include_str!("released_metrics.txt").lines();
    let (kept, missing): (Vec<_>, Vec<_>) = released.partition(|line| found.contains(*line));
    assert!(
        missing.is_empty() && !kept.is_empty(),
        "missing: {missing:#?}"
    );
    Ok(())
}

/// The names of the rendered metrics. Fails if one has no help text.
fn described_metrics(rendered: &str) -> BTreeSet<&str> {
    let named = |prefix| {
        let lines = rendered.lines().filter_map(|it| it.strip_prefix(prefix));
        let names = lines.filter_map(|it| Some(it.trim().split_once(' ')?.0));
        names.collect::<BTreeSet<_>>()
    };
    let (all, described) = (named("# TYPE "), named("# HELP "));
    let missing: Vec<_> = all.difference(&described).collect();
    assert!(missing.is_empty(), "no help text: {missing:?}");
    all
}

#[tokio::test(start_paused = true)]
async fn each_metric_of_the_reference_has_a_help_text() -> Result<(), TestError> {
    let recorder = PrometheusBuilder::new().build_recorder();
    let _guard = metrics::set_default_local_recorder(&recorder);
    cause_all_metrics().await?;
    let rows = include_str!("../../../../docs/reference/metrics.md").lines();
    let names = rows.filter_map(|row| row.strip_prefix("| `")?.split('`').next());
    let documented: BTreeSet<_> = names.filter(|it| it.starts_with("portolan_")).collect();
    assert_eq!(described_metrics(&recorder.handle().render()), documented);
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn a_call_that_is_denied_before_the_first_stream_has_a_help_text() {
    let recorder = PrometheusBuilder::new().build_recorder();
    let _guard = metrics::set_default_local_recorder(&recorder);
    let plane = ControlPlane::builder(NodeId::default(), translate).start();
    plane.xds().drain();
    let mut ads = AggregatedDiscoveryServiceClient::new(plane.xds().ads());
    let call = ads.delta_aggregated_resources(tokio_stream::empty());
    assert!(call.await.is_err());
    let rendered = recorder.handle().render();
    assert!(described_metrics(&rendered).contains("portolan_streams_not_opened_total"));
}

#[tokio::test(start_paused = true)]
async fn the_released_rest_routes_exist() -> Result<(), TestError> {
    let plane = ControlPlane::builder(NodeId::default(), translate).start();
    let status = async |kind: &str| {
        let request = Request::post(format!("/v3/discovery:{kind}")).body(Body::from("no JSON"))?;
        let response = portolan::rest::routes(plane.xds()).oneshot(request).await?;
        Ok::<_, TestError>(response.status())
    };
    for kind in [
        "listeners",
        "routes",
        "scoped-routes",
        "clusters",
        "endpoints",
        "secrets",
        "runtime",
        "extension_configs",
    ] {
        assert_eq!(status(kind).await?, StatusCode::BAD_REQUEST, "{kind}");
    }
    assert_eq!(status("unknown").await?, StatusCode::NOT_FOUND);
    Ok(())
}

#[test]
fn the_testbed_accepts_its_released_flags() -> Result<(), TestError> {
    let flags = "--xds-listen 127.0.0.1:1 --adapter-listen 127.0.0.1:2 --nack-retry 3 --help";
    let mut testbed = Command::new(env!("CARGO_BIN_EXE_testbed-process"));
    let output = testbed.args(flags.split(' ')).output()?;
    assert!(output.status.success(), "{output:?}");
    Ok(())
}
