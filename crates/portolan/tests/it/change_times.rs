//! The time from a change of the model to the ACK, and the lag of a source, as metrics.

#![cfg(feature = "metrics")]

use std::convert::Infallible;
use std::time::Duration;

use metrics_exporter_prometheus::PrometheusBuilder;
use portolan::core::well_known::CLUSTER;
use portolan::prelude::*;
use portolan::translator::{BoxError, Feed, ModelSource, WaitScope};
use portolan_harness::Delta;
use tokio::time::{advance, sleep, timeout};

fn translate(
    clusters: &Vec<&str>,
    _: &String,
    out: &mut SnapshotBuilder,
) -> Result<(), ResourceError> {
    for name in clusters {
        out.add(&build::strict_dns_cluster(*name, "localhost", 80))?;
    }
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn a_change_is_measured_until_its_ack_and_a_reconnect_is_not() {
    let recorder = PrometheusBuilder::new().build_recorder();
    let metrics = recorder.handle();
    let _guard = metrics::set_default_local_recorder(&recorder);
    let plane = ControlPlane::builder(NodeId::default(), translate).start();
    plane.publish(vec!["a"]).await.unwrap();
    for change in [vec!["a", "b"], vec!["a", "b", "c"]] {
        let mut client = Delta::open(plane.xds().ads(), "n", &[CLUSTER])
            .await
            .unwrap();
        client.accept().await.unwrap();
        let settled = plane
            .publisher()
            .wait(WaitScope::all(), Duration::from_mins(1));
        let (_, _) = tokio::join!(
            settled,
            timeout(Duration::from_secs(1), client.responses.message())
        );

        let exists = metrics
            .render()
            .contains("portolan_change_to_settled_seconds_count");
        assert!(exists, "a rate needs a sample from before the first change");
        plane.publish(change).await.unwrap();
        let second = client.next().await.unwrap();
        advance(Duration::from_secs(7)).await;
        client.ack(&second);
        let settled = plane
            .publisher()
            .wait(WaitScope::all(), Duration::from_mins(1));
        let (_, _) = tokio::join!(
            settled,
            timeout(Duration::from_secs(1), client.responses.message())
        );
    }
    let metrics = metrics.render();
    let value = |series: &str| {
        let mut lines = metrics.lines();
        let value = lines.find_map(|line| line.strip_prefix(series));
        value
            .unwrap_or_else(|| panic!("{series}: {metrics}"))
            .trim()
            .parse::<f64>()
            .unwrap()
    };
    let name = "portolan_change_to_settled_seconds";
    assert_eq!(value(&format!("{name}_count{{outcome=\"accepted\"}}")), 2.0);
    assert!(value(&format!("{name}_sum{{outcome=\"accepted\"}}")) >= 14.0);
}

#[tokio::test(start_paused = true)]
async fn the_lag_of_a_source_that_hangs_is_recorded() {
    struct Hangs;

    impl ModelSource for Hangs {
        type Model = Vec<&'static str>;

        async fn watch(&mut self, _: &mut Feed<Self::Model>) -> Result<Infallible, BoxError> {
            std::future::pending().await
        }
    }

    let recorder = PrometheusBuilder::new().build_recorder();
    let _guard = metrics::set_default_local_recorder(&recorder);
    let plane = ControlPlane::builder(NodeId::default(), translate).start();
    let _follower = plane.publisher().follow("hangs", Hangs);
    sleep(Duration::from_millis(90_500)).await;
    let metrics = recorder.handle().render();
    let expected = "portolan_source_lag_seconds{source=\"hangs\"} 90\n";
    assert!(metrics.contains(expected), "{metrics}");
}
