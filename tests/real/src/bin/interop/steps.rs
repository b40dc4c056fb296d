//! The steps of a scenario, in order.

use std::pin::Pin;
use std::time::Duration;

use portolan_tests::{Recorded, TestError, ensure, eventually};

use crate::scenario::Scenario;
use crate::world::ClusterSpec;

type Step =
    for<'a> fn(&'a mut Scenario) -> Pin<Box<dyn Future<Output = Result<(), TestError>> + 'a>>;

pub(crate) const ALL: [(&str, Step); 7] = [
    ("endpoints change", |s| Box::pin(endpoints_change(s))),
    ("cluster and route added", |s| Box::pin(cluster_added(s))),
    ("cluster and route removed", |s| {
        Box::pin(cluster_removed(s))
    }),
    ("settings change, endpoints unchanged: no stall", |s| {
        Box::pin(settings_change(s))
    }),
    (
        "a change while another cluster warms takes effect at once",
        |s| Box::pin(change_while_warming(s)),
    ),
    ("an invalid cluster is NACKed once and corrected", |s| {
        Box::pin(rejection(s))
    }),
    ("the control plane restarts", |s| Box::pin(restart(s))),
];

const SOON: Duration = Duration::from_secs(2);

/// How long to watch for something that must not happen.
const QUIET: Duration = Duration::from_millis(500);

async fn endpoints_change(s: &mut Scenario) -> Result<(), TestError> {
    s.world
        .clusters
        .insert("a", ClusterSpec::of([s.two.address()]));
    let mark = s.plane.recorder().mark();
    s.publish()?;
    s.answers("/", "two", SOON).await?;
    ensure(
        s.plane.recorder().responses("CDS", mark) == 0,
        "clusters did not change, yet were sent",
    )
}

async fn cluster_added(s: &mut Scenario) -> Result<(), TestError> {
    s.world
        .clusters
        .insert("b", ClusterSpec::of([s.one.address()]));
    s.world.routes = vec![("/b", "b"), ("/", "a")];
    s.publish()?;
    s.answers("/b", "one", SOON).await?;
    s.answers("/", "two", SOON).await
}

async fn cluster_removed(s: &mut Scenario) -> Result<(), TestError> {
    s.world.clusters.remove("b");
    s.world.routes = vec![("/", "a")];
    s.publish()?;
    s.answers("/b", "two", SOON).await?;
    removed(s, "b").await
}

/// Waits for the end of the delayed removal of a cluster.
async fn removed(s: &Scenario, cluster: &str) -> Result<(), TestError> {
    eventually(&format!("cluster {cluster} is removed"), SOON, || async {
        match s.envoy.resources().await?.active.contains(cluster) {
            true => Err::<(), TestError>("still there".into()),
            false => Ok(()),
        }
    })
    .await?;
    Ok(())
}

/// A changed cluster warms until its unchanged endpoints are re-sent. If they were not, Envoy would wait for 15 s.
async fn settings_change(s: &mut Scenario) -> Result<(), TestError> {
    let cluster = s.world.clusters.get_mut("a").ok_or("no cluster a")?;
    cluster.timeout_seconds += 1;
    let expected = format!("{}s", cluster.timeout_seconds);
    let mark = s.plane.recorder().mark();
    s.publish()?;
    eventually(
        "the changed cluster in use",
        Duration::from_secs(1),
        || async {
            let resources = s.envoy.resources().await?;
            let a = resources.clusters.iter().find(|c| c["name"] == "a");
            match a.map(|c| c["connect_timeout"] == *expected) {
                Some(true) if !resources.warming.contains("a") => Ok::<_, TestError>(()),
                _ => Err(format!("{a:?}, warming {:?}", resources.warming).into()),
            }
        },
    )
    .await?;
    s.answers("/", "two", SOON).await?;
    tokio::time::sleep(QUIET).await;
    let sent = s.plane.recorder().responses("EDS", mark);
    ensure(sent == 1, format!("endpoints were sent {sent} times"))
}

/// Envoy withholds the ACK of clusters while any of them warms. The control plane must not wait for it.
async fn change_while_warming(s: &mut Scenario) -> Result<(), TestError> {
    s.world
        .clusters
        .insert("cold", ClusterSpec::without_assignment());
    s.publish()?;
    eventually("cold warming", SOON, || async {
        ensure(
            s.envoy.resources().await?.warming.contains("cold"),
            "not warming",
        )
    })
    .await?;
    s.world
        .clusters
        .insert("c", ClusterSpec::of([s.one.address()]));
    s.world.routes = vec![("/c", "c"), ("/", "a")];
    s.publish()?;
    s.answers("/c", "one", Duration::from_secs(1)).await?;
    let warms = s.envoy.resources().await?.warming.contains("cold");
    ensure(warms, "the cold cluster should still be warming")?;

    s.world.clusters.remove("cold");
    s.world.clusters.remove("c");
    s.world.routes = vec![("/", "a")];
    s.publish()?;
    s.answers("/c", "two", SOON).await?;
    // The next step counts responses with clusters, and a NACK does not hold this removal back.
    removed(s, "c").await?;
    s.settles().await
}

async fn rejection(s: &mut Scenario) -> Result<(), TestError> {
    let mut bad = ClusterSpec::of([s.one.address()]);
    bad.broken = true;
    s.world.clusters.insert("bad", bad);
    let mark = s.plane.recorder().mark();
    s.publish()?;
    let recorder = s.plane.recorder();
    let nack = eventually("a NACK", SOON, || async {
        let events = recorder.since(mark);
        events
            .into_iter()
            .find_map(|event| match event {
                Recorded::Nacked { kind, message, .. } => Some((kind, message)),
                _ => None,
            })
            .ok_or("none")
    })
    .await?;
    ensure(
        nack.0 == "CDS" && nack.1.contains("bad"),
        format!("NACKs: {nack:?}"),
    )?;
    tokio::time::sleep(QUIET).await;
    let sent = recorder.responses("CDS", mark);
    ensure(
        sent == 1,
        format!("the NACKed clusters were sent {sent} times"),
    )?;
    s.answers("/", "two", SOON).await?;

    s.world
        .clusters
        .insert("bad", ClusterSpec::of([s.one.address()]));
    s.world.routes = vec![("/bad", "bad"), ("/", "a")];
    s.publish()?;
    s.answers("/bad", "one", SOON).await?;
    s.settles().await
}

/// A restarted control plane has the same content, and so the same versions. A client that reconnects with them is sent
/// nothing at first.
async fn restart(s: &mut Scenario) -> Result<(), TestError> {
    tokio::time::sleep(QUIET).await;
    let mark = s.plane.recorder().mark();
    let world = s.world.clone();
    // In SotW, the server re-sends the resources once, at the earliest after this time.
    let resend = tokio::time::Instant::now() + Duration::from_secs(3);
    s.plane
        .restart(Duration::from_millis(300), |out| world.fill(out))
        .await?;
    let recorder = s.plane.recorder();
    eventually("a new stream", Duration::from_secs(5), || async {
        let opened = |e: &Recorded| matches!(e, Recorded::Opened { .. });
        recorder
            .since(mark)
            .iter()
            .any(opened)
            .then_some(())
            .ok_or("none")
    })
    .await?;
    s.answers("/", "two", SOON).await?;
    tokio::time::sleep(QUIET).await;
    let again = recorder.resources("CDS", mark) + recorder.resources("LDS", mark);
    let all = recorder.resources("RDS", mark) + recorder.resources("EDS", mark);
    let may_resend = !s.variant.delta && resend <= tokio::time::Instant::now();
    ensure(
        again == 0 || may_resend,
        format!("{again} unchanged resources were sent again"),
    )?;
    // On a stream of its own, the endpoints may belong to a cluster that warms, so they are re-sent.
    if s.variant.delta && !s.variant.per_type {
        ensure(
            all == 0,
            format!("{all} unchanged routes and assignments were sent again"),
        )?;
    }

    s.world
        .clusters
        .insert("a", ClusterSpec::of([s.one.address()]));
    s.publish()?;
    s.answers("/", "one", SOON).await
}
