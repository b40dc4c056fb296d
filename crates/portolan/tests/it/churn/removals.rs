use std::time::Duration;

use portolan::core::well_known::{CLUSTER, ROUTE};
use portolan::prelude::*;
use portolan::translator::WaitReport;
use portolan_harness::Delta;
use tokio::time::sleep;

use super::gateway::{MOMENT, Plane, ack_all, delete, envoy, put, start};

const HOSTS: [&str; 3] = ["blog", "mail", "shop"];
const GRACE_PERIOD: Duration = Duration::from_secs(5);

/// A gateway whose Envoy has ACKed the deletion of the host `shop`, apart from the delayed removals.
async fn after_a_deletion() -> (Plane, Delta) {
    let plane = start(&HOSTS).await;
    let mut client = envoy(&plane, &HOSTS).await;
    delete(&plane, "shop").await;
    ack_all(&mut client).await;
    (plane, client)
}

async fn wait(plane: &Plane, scope: WaitScope<String>) -> WaitReport<String> {
    plane.publisher().wait(scope, MOMENT * 100).await.unwrap()
}

/// The hosts whose clusters the report lists as delayed removals.
fn delayed_clusters(report: &WaitReport<String>) -> Vec<&str> {
    let group = report.get(&"edge".to_owned()).unwrap();
    let removals = group.delayed_removals("proxy").iter();
    let clusters = removals.filter(|(url, _)| *url == CLUSTER);
    clusters.map(|(_, name)| name.as_str()).collect()
}

#[tokio::test(start_paused = true)]
async fn a_report_names_the_removals_only_if_the_node_has_acked_everything_else() {
    let (plane, mut client) = after_a_deletion().await;
    put(&plane, "blog", 1).await;
    let report = wait(&plane, WaitScope::all()).await;
    assert_eq!(delayed_clusters(&report), [""; 0]);
    assert!(
        report.to_string().contains(r#"pending: "proxy""#),
        "{report}"
    );

    ack_all(&mut client).await;
    let report = wait(&plane, WaitScope::all()).await;
    assert!(!report.is_accepted());
    assert_eq!(delayed_clusters(&report), ["shop"]);
    let group = report.get(&"edge".to_owned()).unwrap();
    assert!(
        group
            .delayed_removals("proxy")
            .contains(&(ROUTE, "shop".into()))
    );
    let text = report.to_string();
    assert!(text.contains("pending only for delayed removals"), "{text}");
    assert!(text.contains(r#"Cluster "shop""#), "{text}");
}

#[tokio::test(start_paused = true)]
async fn a_wait_for_one_removal_lasts_until_its_ack_and_ignores_the_others() {
    let (plane, mut client) = after_a_deletion().await;
    sleep(GRACE_PERIOD / 2).await;
    delete(&plane, "mail").await;
    ack_all(&mut client).await;
    let of_shop = || WaitScope::all().with_removal_of(["shop"]);
    assert_eq!(delayed_clusters(&wait(&plane, of_shop()).await), ["shop"]);

    sleep(GRACE_PERIOD * 3 / 4).await;
    assert!(!wait(&plane, of_shop()).await.is_accepted());
    ack_all(&mut client).await;
    assert!(wait(&plane, of_shop()).await.is_accepted());
    let default = wait(&plane, WaitScope::all()).await;
    assert_eq!(delayed_clusters(&default), ["mail"]);
}

#[tokio::test(start_paused = true)]
async fn a_cluster_that_is_still_published_fails_the_wait_and_an_unknown_one_covers_all_removals() {
    let (plane, _client) = after_a_deletion().await;
    let report = wait(&plane, WaitScope::all().with_removal_of(["blog", "other"])).await;
    assert!(!report.is_accepted());
    let group = report.get(&"edge".to_owned()).unwrap();
    assert_eq!(group.kept_clusters(), ["blog".into()]);
    assert!(
        report
            .to_string()
            .contains(r#"clusters still published: "blog""#),
        "{report}"
    );

    let report = wait(&plane, WaitScope::all().with_removal_of(["other"])).await;
    assert!(!report.is_accepted());
    assert_eq!(delayed_clusters(&report), ["shop"]);
}

#[cfg(feature = "metrics")]
#[tokio::test(start_paused = true)]
async fn the_metrics_count_a_stream_with_only_delayed_removals_as_settled() {
    let recorder = metrics_exporter_prometheus::PrometheusBuilder::new().build_recorder();
    let _guard = metrics::set_default_local_recorder(&recorder);
    // The sum of all series of a metric.
    let value = |name: &str| -> f64 {
        let text = recorder.handle().render();
        let series = text.lines().filter(|line| line.starts_with(name));
        let values = series.map(|line| line.rsplit_once(' ').unwrap().1.parse::<f64>().unwrap());
        values.sum()
    };
    let histograms = [
        "portolan_change_to_settled_seconds_count",
        "portolan_notice_to_settled_seconds_count",
    ];
    let (plane, mut client) = after_a_deletion().await;
    assert_eq!(value("portolan_unsettled_streams"), 0.0);
    let before = histograms.map(value);

    put(&plane, "blog", 1).await;
    sleep(MOMENT).await;
    assert_eq!(value("portolan_unsettled_streams"), 1.0);
    ack_all(&mut client).await;
    assert_eq!(value("portolan_unsettled_streams"), 0.0);
    assert_eq!(histograms.map(value), before.map(|count| count + 1.0));

    sleep(GRACE_PERIOD * 2).await;
    assert_eq!(
        value("portolan_unsettled_streams"),
        1.0,
        "a removal is sent"
    );
    ack_all(&mut client).await;
    assert_eq!(value("portolan_unsettled_streams"), 0.0);
}

/// With a second source, a stream numbers its snapshots itself.
#[cfg(feature = "metrics")]
#[tokio::test(start_paused = true)]
async fn with_a_second_source_a_change_is_measured_until_its_own_ack() {
    use portolan::cache::LinearCache;
    use portolan::core::well_known::RUNTIME;
    use portolan::tracked::Tracked;

    let recorder = metrics_exporter_prometheus::PrometheusBuilder::new().build_recorder();
    let _guard = metrics::set_default_local_recorder(&recorder);
    let (layers, reader) = LinearCache::new(RUNTIME).split();
    layers.replace_all([]).map(drop).unwrap();
    let plane = ControlPlane::builder(NodeCluster::default(), Tracked::new(super::gateway::group))
        .with_source([RUNTIME], reader)
        .start();
    plane.publisher().serve_group(&"edge".to_owned());
    for revision in 0..10 {
        for host in HOSTS {
            put(&plane, host, revision).await;
        }
    }
    let mut client = envoy(&plane, &HOSTS).await;
    sleep(Duration::from_secs(30)).await;
    delete(&plane, "shop").await;
    ack_all(&mut client).await;

    let text = recorder.handle().render();
    let series = "portolan_change_to_settled_seconds_count{outcome=\"accepted\"} 1\n";
    assert!(text.contains(series), "{text}");
}
