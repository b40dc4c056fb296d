//! Logs, errors and reports of a whole control plane contain neither private keys nor forged lines. The test of the log has its
//! own process, because it installs the global subscriber.

use std::convert::Infallible;
use std::fmt::Debug;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use portolan::ControlPlane;
use portolan::consistency::Checks;
use portolan::consistency::schema::{RegexLimit, Validator};
use portolan::core::well_known::SECRET;
use portolan::core::{NodeId, SnapshotBuilder, StreamError};
use portolan::resources::build::HttpRouteExt as _;
use portolan::resources::{AddTyped, EnvoyReferences, build};
use portolan::server::{Admission, AdmissionRequest, Callbacks, Event, ResponseInfo, StreamInfo};
use portolan::translator::{BoxError, Feed, Follower, ModelSource};
use portolan_files::Reader;
use portolan_tests::{Delta, TestError};
use tokio::net::TcpListener;
use tokio::time::timeout;
use tonic::Request;
use tonic::service::interceptor::InterceptedService;
use tower::ServiceExt as _;
use tracing_subscriber::filter::LevelFilter;
use tracing_subscriber::util::SubscriberInitExt as _;

const KEY: &str = "PRIVATE-KEY";
const FORGED: &str = "x\nforged";

#[track_caller]
fn assert_no_key(text: &str) {
    let numbers = format!("{:?}", KEY.as_bytes()).replace(['[', ']'], "");
    assert!(!text.contains(KEY) && !text.contains(&numbers), "{text}");
}

/// Collects the `Debug` output of all values that the server passes to a program.
#[derive(Default)]
struct Shown(std::sync::Mutex<String>);

impl Shown {
    fn add(&self, value: impl Debug) {
        let text = format!("{value:?}\n");
        self.0.lock().expect("no panic").push_str(&text);
    }
}

impl Debug for Shown {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Shown")
    }
}

impl Admission for Shown {
    async fn admit(&self, request: AdmissionRequest<'_>) -> Result<(), StreamError> {
        self.add(request);
        Ok(())
    }
}

impl Callbacks for Shown {
    fn response(&self, stream: &StreamInfo, response: &ResponseInfo<'_>) {
        self.add((stream, response));
    }

    fn event(&self, _: &StreamInfo, event: &Event) {
        self.add(event);
    }
}

/// A source with many invalid models before a valid one.
struct Forging;

impl ModelSource for Forging {
    type Model = ();

    async fn watch(&mut self, feed: &mut Feed<()>) -> Result<Infallible, BoxError> {
        for number in 0..100 {
            feed.update(move || Err(format!("{FORGED} {number}"))).await;
        }
        feed.update(|| Ok::<_, BoxError>(())).await;
        std::future::pending().await
    }
}

#[tokio::test]
async fn a_control_plane_shows_no_key_or_token_and_logs_no_forged_line() -> Result<(), TestError> {
    if crate::own_process::has_run(
        "logs::a_control_plane_shows_no_key_or_token_and_logs_no_forged_line",
    ) {
        return Ok(());
    }
    let log = tempfile::NamedTempFile::new()?;
    let subscriber = tracing_subscriber::fmt().with_max_level(LevelFilter::TRACE);
    subscriber.with_writer(log.reopen()?).init();
    let translate = |keys: &Vec<String>, group: &String, snapshot: &mut SnapshotBuilder| {
        for key in keys {
            let added = snapshot.add(&build::tls_certificate("cert", "chain", key.clone()));
            added.map_err(|error| std::io::Error::other(format!("{group}: {error} {error:?}")))?;
        }
        Ok::<_, std::io::Error>(())
    };
    let shown = Arc::new(Shown::default());
    let plane = ControlPlane::builder(NodeId::default(), translate)
        .with_checks(Checks::new(EnvoyReferences::default()).with_schema(Validator::new()))
        .with_admission(Arc::clone(&shown))
        .with_callbacks(Arc::clone(&shown))
        .start();
    plane.publish(vec![KEY.to_owned()]).await?;
    let with_token = InterceptedService::new(plane.xds().ads(), |mut call: Request<()>| {
        call.metadata_mut()
            .insert("authorization", KEY.parse().expect("ASCII"));
        Ok(call)
    });
    let mut client = Delta::open(with_token, FORGED, &[FORGED.into()]).await?;
    client.subscribe(&SECRET, &["cert", FORGED]);
    while client.next().await?.type_url != SECRET.as_str() {}
    shown.add(plane.publish(vec![KEY.repeat(2)]).await?);
    for _ in 0..3 {
        let duplicate = plane.publish(vec![KEY.to_owned(), KEY.repeat(3)]).await;
        let error = duplicate.err().ok_or("a name occurs twice")?;
        shown.add((error.to_string(), error));
    }
    Follower::spawn("forging", Forging, drop).loaded().await;
    let status = plane.xds().status();
    shown.add((
        status.holdings(FORGED).await,
        status.node(FORGED),
        plane.admin(),
        &plane,
    ));

    assert_no_key(&shown.0.lock().expect("no panic"));
    let log = std::fs::read_to_string(log.path())?;
    assert_no_key(&log);
    assert!((1..100).contains(&log.matches("source is invalid").count()));
    assert!(
        log.contains("response sent") && !log.contains(FORGED),
        "{log}"
    );
    assert_eq!(log.matches("not published").count(), 1, "{log}");
    Ok(())
}

#[test]
fn the_errors_of_a_file_do_not_quote_its_private_key() {
    for key in [
        "{inline_string: KEY}",
        "{inline_string: KEY, unknown: 1}",
        "{inline_string: KEY, inline_string: KEY}",
        "{inline_string: [KEY]}",
        "{inline_bytes: KEY!}",
        "{inline_string: 'KEY}",
        "KEY",
    ] {
        let file =
            format!("'@type': {SECRET}\nname: cert\ntls_certificate:\n  private_key: {key}\n");
        let read = Reader::new().read("secret.yaml", file.replace("KEY", KEY).as_bytes());
        assert!(read.is_ok() || key != "{inline_string: KEY}", "{read:?}");
        assert_no_key(&format!(
            "{read:?} {:?}",
            read.as_ref().map_err(ToString::to_string)
        ));
    }
}

#[tokio::test]
async fn a_setting_without_effect_is_logged_once_until_it_is_repaired() -> Result<(), TestError> {
    if crate::own_process::has_run(
        "logs::a_setting_without_effect_is_logged_once_until_it_is_repaired",
    ) {
        return Ok(());
    }
    let log = tempfile::NamedTempFile::new()?;
    let subscriber = tracing_subscriber::fmt().with_max_level(LevelFilter::WARN);
    subscriber.with_writer(log.reopen()?).init();
    let translate = |hosts: &Range<u16>, _: &String, snapshot: &mut SnapshotBuilder| {
        let route = build::prefix_route("/", "web").with_retries(build::retry_policy("503", 1));
        let host = |n: u16| build::virtual_host(n.to_string(), [n.to_string()], [route.clone()]);
        snapshot.add(&build::route_configuration(
            "routes",
            hosts.clone().map(host),
        ))?;
        snapshot.add(&build::static_cluster("web", ["127.0.0.1:1".parse()?]))?;
        Ok::<_, BoxError>(())
    };
    let plane = ControlPlane::builder(NodeId::default(), translate)
        .with_all_checks(RegexLimit::RAISED)
        .start();
    for group in ["a", "b"] {
        plane.publisher().serve_group(&group.to_owned());
    }
    let count = |text| std::fs::read_to_string(log.path()).map(|log| log.matches(text).count());
    // Host 0 moves all others. It is then removed, and added again.
    for (hosts, lines) in [(1..21, 20), (0..21, 21), (1..21, 21), (0..21, 22)] {
        plane.publish(hosts).await?;
        assert_eq!(count("a published setting does not work")?, lines);
    }
    plane.publish(0..600).await?;
    assert!(count("a published setting does not work")? < 600);
    assert_eq!(count("further settings do not work")?, 1);
    Ok(())
}

#[tokio::test]
async fn the_log_promises_a_last_known_good_snapshot_only_if_there_is_one() -> Result<(), TestError>
{
    if crate::own_process::has_run(
        "logs::the_log_promises_a_last_known_good_snapshot_only_if_there_is_one",
    ) {
        return Ok(());
    }
    let log = tempfile::NamedTempFile::new()?;
    tracing_subscriber::fmt().with_writer(log.reopen()?).init();
    let translate = |model: &Result<(), String>, _: &String, _: &mut SnapshotBuilder| model.clone();
    let plane = ControlPlane::builder(NodeId::default(), translate).start();
    plane.publisher().serve_group(&"edge".to_owned());
    for (error, has_snapshot) in [("first", false), ("second", true)] {
        assert!(plane.publish(Err(error.to_owned())).await.is_err());
        let text = std::fs::read_to_string(log.path())?;
        assert!(text.contains("not published"), "{text}");
        assert_eq!(text.contains("last known good"), has_snapshot, "{text}");
        plane.publish(Ok(())).await?;
    }
    Ok(())
}

#[tokio::test]
async fn a_fleet_page_without_a_token_logs_once_why_it_denies_remote_clients()
-> Result<(), TestError> {
    let log = tempfile::NamedTempFile::new()?;
    let subscriber = tracing_subscriber::fmt().with_writer(log.reopen()?);
    let _guard = subscriber.finish().set_default();
    let translate = |(): &(), _: &String, _: &mut SnapshotBuilder| Ok::<_, Infallible>(());
    let plane = ControlPlane::builder(NodeId::default(), translate).start();

    for address in ["127.0.0.1:0", "0.0.0.0:0"] {
        let serving = plane.admin().serve(TcpListener::bind(address).await?);
        assert!(timeout(Duration::ZERO, serving).await.is_err());
    }
    let routes = plane.admin().routes();
    for _ in 0..3 {
        let request = axum::http::Request::new(axum::body::Body::empty());
        assert_eq!(routes.clone().oneshot(request).await?.status(), 403);
    }

    let log = std::fs::read_to_string(log.path())?;
    for event in ["admits only clients on this machine", "denied a client"] {
        let lines = Vec::from_iter(log.lines().filter(|line| line.contains(event)));
        assert!(lines.len() == 1 && lines[0].contains("with_token"), "{log}");
    }
    Ok(())
}
