//! The turns that observers receive.

use std::sync::mpsc::{Receiver, Sender, channel};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use portolan_server::{Callbacks, RequestInfo, StreamInfo, TurnInfo, TurnOutcome, XdsServer};
use portolan_types::envoy::service::discovery::v3::DeltaDiscoveryResponse;
use tokio::task::yield_now;
use tokio::time::{Instant, advance};

use crate::client::{Client, DELTA, SOTW, clusters, delta_answer, delta_clusters};
use crate::loopback::TOO_LONG;
use crate::source::TestSource;

/// Records all turns with their times.
#[derive(Debug, Default)]
struct Turns(Mutex<Vec<(TurnInfo, Instant)>>);

impl Turns {
    /// The turns since the last call.
    fn take(&self) -> Vec<(TurnInfo, Instant)> {
        std::mem::take(&mut self.0.lock().unwrap())
    }

    /// The outcomes of new publications since the last call.
    fn first_loads(&self) -> Vec<(u64, u64, TurnOutcome)> {
        let turns = self.take().into_iter().map(|(turn, _)| turn);
        turns
            .filter(TurnInfo::is_first_load)
            .map(|turn| (turn.generation().get(), turn.superseded(), turn.outcome()))
            .collect()
    }
}

impl Callbacks for Turns {
    fn turn(&self, _: &StreamInfo, turn: &TurnInfo) {
        self.0.lock().unwrap().push((*turn, Instant::now()));
    }
}

fn observed(source: &TestSource) -> (XdsServer, Arc<Turns>) {
    let turns = Arc::new(Turns::default());
    let xds = XdsServer::builder(Arc::new(source.clone()))
        .with_callbacks(turns.clone())
        .build();
    (xds, turns)
}

#[tokio::test(start_paused = true)]
async fn a_turn_has_the_outcome_of_its_publication() {
    let source = TestSource::with_clusters(&[("a", b"1")]);
    let (xds, turns) = observed(&source);
    let mut client = Client::of_clusters(&xds, "n").await;
    let first = client.response().await;
    assert_eq!(turns.first_loads(), [(1, 0, TurnOutcome::Answered)]);
    client.ack(&first);
    client.assert_quiet().await;
    assert_eq!(
        turns.first_loads(),
        [],
        "the stream loaded the same publication again"
    );

    source.publish(&[("a", b"1")]);
    client.assert_quiet().await;
    assert_eq!(turns.first_loads(), [(2, 0, TurnOutcome::Unchanged)]);

    source.publish(&[("a", b"2")]);
    client.response().await;
    source.publish(&[("a", b"3")]);
    client.assert_quiet().await;
    let expected = [(3, 0, TurnOutcome::Answered), (4, 0, TurnOutcome::Paced)];
    assert_eq!(turns.first_loads(), expected);
}

#[tokio::test(start_paused = true)]
async fn publications_between_two_turns_are_superseded() {
    let source = TestSource::with_clusters(&[("a", b"1")]);
    let (xds, turns) = observed(&source);
    let mut client = Client::of_clusters(&xds, "n").await;
    let first = client.response().await;
    client.ack(&first);
    client.assert_quiet().await;
    turns.take();
    source.publish(&[("a", b"2")]);
    source.publish(&[("a", b"3")]);
    source.publish(&[("a", b"4")]);
    client.response().await;
    assert_eq!(turns.first_loads(), [(4, 2, TurnOutcome::Answered)]);
}

#[tokio::test(start_paused = true)]
async fn a_turn_has_the_time_of_the_first_notification() {
    let source = TestSource::with_clusters(&[("a", b"1")]);
    let (xds, turns) = observed(&source);
    let mut client = Client::of_clusters(&xds, "n").await;
    let first = client.response().await;
    client.ack(&first);
    client.assert_quiet().await;
    let noticed = |(turn, _): &(TurnInfo, _)| turn.noticed();
    assert!(turns.take().iter().filter_map(noticed).next().is_none());

    // The client reads this response and requests no further one, so the stream does not load the next two
    // publications.
    source.publish(&[("a", b"2")]);
    let second = client.response().await;
    client.ack(&second);
    yield_now().await;
    turns.take();
    let published = Instant::now();
    source.publish(&[("a", b"3")]);
    advance(Duration::from_secs(2)).await;
    yield_now().await;
    source.publish(&[("a", b"4")]);
    advance(Duration::from_secs(3)).await;
    yield_now().await;
    assert_eq!(turns.take().len(), 0);
    client.response().await;
    let (turn, at) = turns.take().swap_remove(0);
    assert_eq!(turn.noticed(), Some(published.into_std()));
    assert_eq!(at - published, Duration::from_secs(5));
}

/// Blocks the stream of one node until the test releases it.
#[derive(Debug)]
struct Blocked {
    started: Mutex<Sender<()>>,
    released: Mutex<Receiver<()>>,
}

impl Callbacks for Blocked {
    fn request(&self, stream: &StreamInfo, _: &RequestInfo<'_>) {
        if stream.node().is_some_and(|node| node.id() == "large") {
            self.started.lock().unwrap().send(()).unwrap();
            let released = self.released.lock().unwrap();
            let _ = released.recv_timeout(TOO_LONG);
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn a_long_turn_of_a_stream_with_many_names_does_not_delay_others() {
    let (started, has_started) = channel();
    let (release, released) = channel();
    let xds = XdsServer::builder(Arc::new(TestSource::with_clusters(&[("a", b"1")])))
        .with_callbacks(Blocked {
            started: Mutex::new(started),
            released: Mutex::new(released),
        })
        .build();
    let mut request = clusters("large");
    request.resource_names = (0..2_001).map(|n| n.to_string()).collect();
    let large = Client::open(&xds, SOTW).await;
    large.send(&request);
    // This runs outside of the worker, which the stream blocks.
    has_started.recv_timeout(TOO_LONG).unwrap();
    let begin = Instant::now();
    let small = tokio::spawn(async move {
        let mut small = Client::of_clusters(&xds, "small").await;
        small.response().await;
    });
    small.await.unwrap();
    assert!(begin.elapsed() < TOO_LONG, "it waited for the large stream");
    release.send(()).unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn a_settled_stream_with_a_few_thousand_names_does_not_delay_others() {
    let (started, has_started) = channel();
    let (release, released) = channel();
    let source = TestSource::with_clusters(&[("0", b"1")]);
    let xds = XdsServer::builder(Arc::new(source))
        .with_callbacks(Blocked {
            started: Mutex::new(started),
            released: Mutex::new(released),
        })
        .build();
    let mut large = Client::open(&xds, DELTA).await;
    // No request is large by itself, and the start of the stream is over before the last one.
    for batch in 0..4 {
        let mut request = delta_clusters("large");
        let numbers = batch * 700..(batch + 1) * 700;
        request.resource_names_subscribe = numbers.map(|number| number.to_string()).collect();
        release.send(()).unwrap();
        large.send(&request);
        let response: DeltaDiscoveryResponse = large.message().await;
        release.send(()).unwrap();
        large.send(&delta_answer(&response, None));
        for _ in ["request", "ACK"] {
            has_started.recv_timeout(TOO_LONG).unwrap();
        }
    }
    let begin = Instant::now();
    large.send(&delta_clusters("large"));
    has_started.recv_timeout(TOO_LONG).unwrap();
    let small = tokio::spawn(async move {
        let mut small = Client::of_clusters(&xds, "small").await;
        small.response().await;
    });
    small.await.unwrap();
    assert!(begin.elapsed() < TOO_LONG, "it waited for the large stream");
    release.send(()).unwrap();
}
