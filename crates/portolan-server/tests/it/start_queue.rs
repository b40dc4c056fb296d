//! Many streams that start at the same time.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use portolan_core::Peer;
use portolan_server::XdsServer;
use tokio::time::{Instant, sleep};
use tonic::Code;

use crate::client::{Client, DELTA, SOTW, clusters, delta_clusters};
use crate::observers::Journal;
use crate::source::TestSource;

/// Lets all tasks run until they wait.
const MOMENT: Duration = Duration::from_millis(1);

fn server(journal: &Arc<Journal>) -> XdsServer {
    let source = TestSource::with_clusters(&[("a", b"1")]);
    XdsServer::builder(Arc::new(source))
        .with_callbacks(journal.clone())
        .with_max_starting_streams(1)
        .build()
}

/// The nodes that were admitted, in order.
fn started(journal: &Journal) -> Vec<String> {
    let lines = journal.lines().into_iter();
    lines
        .filter_map(|line| line.strip_suffix(" admitted").map(str::to_owned))
        .collect()
}

#[tokio::test(start_paused = true)]
async fn clients_without_resources_start_before_returning_ones() {
    let journal = Arc::new(Journal::default());
    let xds = server(&journal);
    let mut first = Client::of_clusters(&xds, "first").await;
    sleep(MOMENT).await;

    let sotw = Client::open(&xds, SOTW).await;
    let mut request = clusters("returning-sotw");
    request.version_info = "v".to_owned();
    sotw.send(&request);
    let delta = Client::open(&xds, DELTA).await;
    let mut request = delta_clusters("returning-delta");
    let versions = [("a".to_owned(), "v".to_owned())];
    request.initial_resource_versions = versions.into();
    delta.send(&request);
    let _new = Client::of_clusters(&xds, "new").await;
    sleep(MOMENT).await;
    assert_eq!(started(&journal), ["first"]);
    assert_eq!(xds.starts().waiting, 3);

    let begin = Instant::now();
    first.response().await;
    first.pass(MOMENT).await;
    assert_eq!(started(&journal), ["first", "new"]);
    assert_eq!(begin.elapsed(), MOMENT);

    // The others do not read, so each starts for a second.
    sleep(Duration::from_secs(2)).await;
    let order = ["first", "new", "returning-sotw", "returning-delta"];
    assert_eq!(started(&journal), order);
    assert_eq!(xds.starts().waiting, 0);
}

#[tokio::test(start_paused = true)]
async fn an_address_with_many_streams_does_not_delay_others() {
    let journal = Arc::new(Journal::default());
    let source = TestSource::with_clusters(&[("a", b"1")]);
    let xds = XdsServer::builder(Arc::new(source))
        .with_callbacks(journal.clone())
        .with_max_starting_streams(1)
        .with_peer(|extensions| {
            let address = extensions.get::<SocketAddr>().copied();
            Peer::unknown().with_address(address.unwrap())
        })
        .build();
    let mut clients = Vec::new();
    for (node, address) in [
        ("a1", [10, 0, 0, 1]),
        ("a2", [10, 0, 0, 1]),
        ("a3", [10, 0, 0, 1]),
        ("b1", [10, 0, 0, 2]),
    ] {
        let address = SocketAddr::from((address, 1234));
        let client = Client::open_with(&xds, SOTW, |call| call.extension(address)).await;
        client.send(&clusters(node));
        clients.push(client);
        sleep(MOMENT).await;
    }
    sleep(Duration::from_secs(3)).await;
    assert_eq!(started(&journal), ["a1", "a2", "b1", "a3"]);
}

#[tokio::test(start_paused = true)]
async fn a_stream_that_waits_too_long_is_closed_and_does_not_keep_its_place() {
    let journal = Arc::new(Journal::default());
    let xds = server(&journal);
    let mut clients = Vec::new();
    for number in 0..13 {
        clients.push(Client::of_clusters(&xds, &number.to_string()).await);
    }
    let ended = clients.pop().unwrap().ended().await;
    assert_eq!(ended.code, Code::Unavailable);
    assert_eq!(ended.message, "too many clients connect at the same time");

    clients.clear();
    let begin = Instant::now();
    Client::of_clusters(&xds, "next").await.response().await;
    assert_eq!(begin.elapsed(), Duration::ZERO);
}

#[tokio::test(start_paused = true)]
async fn b82_new_streams_wait_for_the_bytes_in_flight_but_open_streams_do_not() {
    let source = TestSource::with_clusters(&[("a", &[1; 1000])]);
    let xds = XdsServer::builder(Arc::new(source.clone()))
        .with_max_starting_bytes(2000)
        .build();
    let mut open = Client::of_clusters(&xds, "open").await;
    let response = open.response().await;
    open.ack(&response);
    open.pass(MOMENT).await;
    let mut clients = Vec::new();
    for _ in 0..5 {
        clients.push(Client::of_clusters(&xds, "n").await);
    }
    sleep(MOMENT).await;
    let (starts, len) = (xds.starts(), prost::Message::encoded_len(&response));
    assert_eq!(
        (starts.streams, starts.bytes, starts.waiting),
        (2, 2 * len, 3)
    );

    let begin = Instant::now();
    source.publish(&[("a", &[2; 1000])]);
    open.response().await;
    assert_eq!(begin.elapsed(), Duration::ZERO);
    drop(clients);
    sleep(MOMENT).await;
    assert_eq!(xds.starts(), portolan_server::StartStatus::default());
}

#[tokio::test(start_paused = true)]
async fn b82_streams_join_their_groups_at_the_configured_rate() {
    let source = TestSource::with_clusters(&[("a", b"1")]);
    let xds = XdsServer::builder(Arc::new(source.clone()))
        .with_max_start_rate(2)
        .build();
    let mut clients = Vec::new();
    for _ in 0..30 {
        clients.push(Client::of_clusters(&xds, "n").await);
    }
    sleep(Duration::from_millis(2_200)).await;
    assert_eq!(source.views(), 5);
    assert_eq!(clients[29].ended().await.code, Code::Unavailable);
}

#[tokio::test(start_paused = true)]
async fn an_address_that_reads_no_response_leaves_room_for_others() {
    let xds = XdsServer::builder(Arc::new(TestSource::with_clusters(&[("a", b"1")])))
        .with_peer(|extensions| extensions.get::<Peer>().unwrap().clone())
        .build();
    let mut clients = Vec::new();
    for host in [1; 100].into_iter().chain([2]) {
        let peer = Peer::unknown().with_address(([10, 0, 0, host], 1).into());
        let client = Client::open_with(&xds, SOTW, |call| call.extension(peer)).await;
        client.send(&clusters("n"));
        clients.push(client);
    }
    sleep(MOMENT).await;
    assert_eq!(xds.starts().streams, 48 + 1);
    let begin = Instant::now();
    clients[100].response().await;
    assert_eq!(begin.elapsed(), Duration::ZERO);
}
